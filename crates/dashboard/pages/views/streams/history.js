/** The messages of a stream as a list and a plot: on the page of the stream, and for a topic of the tree. */

import { useAnswer } from "../../answer.js";
import { scope, segment } from "../../api.js";
import { html } from "../../html.js";
import { timeColumn } from "../../parts/columns.js";
import { Field } from "../../parts/field.js";
import { choices } from "../../parts/filters.js";
import { clientLink, topicText } from "../../parts/names.js";
import { Card, State } from "../../parts/page.js";
import { CursorPager, ROWS, Table } from "../../parts/table.js";
import { href, setQuery, useRoute } from "../../route.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { Plot, pointOf } from "../tree/value.js";
import { asSample, FOLLOW_EVERY, PAYLOAD_BYTES, payloadColumn } from "./messages.js";
import { usePoints } from "./points.js";

/**
 * @typedef {import("./messages.js").Stored} Stored
 * @typedef {{ name: string, filter?: string }} Source
 */

/** @param {Source} props */
function History(props) {
  const { period = "earliest", from = "", until = "" } = useRoute().query;
  const own = { from, until };
  const periods = {
    earliest: t("everything"),
    "-5m": t("5 minutes"),
    "-1h": t("1 hour"),
    "-1d": t("1 day"),
    "-7d": t("7 days"),
    own: t("from … until …"),
  };
  // The field has the time zone of the browser, and the node may have another.
  const utc = (/** @type {string} */ local) => (Date.parse(local) > 0 ? new Date(local).toISOString() : undefined);
  const range = period === "own" ? { from: utc(own.from), until: utc(own.until) } : { from: period };
  const bound = (/** @type {"from" | "until"} */ name, /** @type {string} */ label) =>
    html`<${Field} name=${name} label=${label} type="datetime-local" step="1" value=${own[name]}
      onChange=${(/** @type {string} */ value) => setQuery({ [name]: value })} />`;
  return html`
    <${Card} title=${t("History")} note=${props.name} wide>
      <div class="filters">
        <${Field} name="period" label=${t("Period")} choices=${choices(periods)} value=${period} onChange=${(/** @type {string} */ period) => setQuery({ period })} />
        ${period === "own" && [bound("from", t("From")), bound("until", t("Until"))]}
      </div>
      ${
        period === "own" && until && from > until
          ? html`<p class="message warn" role="status">${t("The period ends before it begins.")}</p>`
          : html`<${Messages} key=${JSON.stringify([props, range])} ...${props} range=${range} />`
      }
    <//>
  `;
}

/** @param {Source & { range: { from?: string, until?: string } }} props */
function Messages({ name, filter, range }) {
  const [path, query] = [`streams/${segment(name)}/messages`, { filter, ...range }];
  const [passed, setPassed] = useState(/** @type {string[]} */ ([]));
  const until = passed.at(-1) ?? range.until;
  const wanted = { ...query, until, order: "newest", limit: ROWS, truncate: PAYLOAD_BYTES };
  /** @type {import("../../answer.js").Live<{ messages: any[], until: number, hasnext: boolean, has_gap: boolean }>} */
  const found = useAnswer(path, wanted, { every: until ? 0 : FOLLOW_EVERY, isKept: true });
  const { data } = found;
  const rows = data?.messages.map(asSample);
  const isOneTopic = Boolean(filter) && !/[+#]/.test(filter ?? "");
  /** @type {import("../../parts/table.js").Column<Stored>[]} */
  const columns = [
    timeColumn(t("Time"), (one) => one.at),
    ...(isOneTopic ? [] : [{ title: t("Topic"), cell: (/** @type {Stored} */ one) => topicLink(name, one.topic) }]),
    { title: t("Publisher"), cell: (one) => clientLink(one.publisher) },
    payloadColumn(path, (one) => ({ from: one.ts })),
  ];
  const empty = data?.hasnext
    ? t("Nothing so far. Next searches further back.")
    : t("The stream has no such message in this period.");
  const hasNumbers = isOneTopic && rows?.some((one) => pointOf(one).numbers.size > 0);
  return html`
    <${State} of=${found} />
    <div class="state">
      ${data?.has_gap && html`<p class="message warn" role="status">${t("Some messages of this page are lost.")}</p>`}
      ${hasNumbers && html`<${WholePlot} path=${path} query=${query} />`}
    </div>
    <${Table} caption=${t("History")} columns=${columns} rows=${rows} id=${(/** @type {Stored} */ one) => one.ts} empty=${empty} />
    <${CursorPager} passed=${passed} next=${data?.hasnext && String(data.until)} onChange=${found.isOld ? () => {} : setPassed} />
  `;
}

/** @param {{ path: string, query: import("./points.js").Query }} props */
function WholePlot({ path, query }) {
  const { points, step, next, error } = usePoints(path, query);
  return html`
    <${State} of=${{ data: next, error }} />
    <${Plot} points=${points} note=${step ? t("A sample of the whole period. A shorter one has each message.") : ""} />
  `;
}

/** @param {string} name @param {string} topic */
const topicLink = (name, topic) => html`<a href=${href(["streams", "streams", name], { filter: topic })}>${topicText(topic)}</a>`;

/** @param {{ name: string }} props */
export function StreamHistory({ name }) {
  const { filter } = useRoute().query;
  const submit = (/** @type {any} */ event) => {
    event.preventDefault();
    setQuery({ filter: event.target.elements.filter.value.trim() });
  };
  return html`
    <form class="watch" onSubmit=${submit} key=${filter}>
      <label for="history-filter">${t("Topic filter")}</label>
      <input id="history-filter" name="filter" class="code" autocomplete="off" spellcheck=${false} defaultValue=${filter} placeholder="dev/4711/#" />
      <button class="main">${t("Search")}</button>
    </form>
    <${History} name=${name} filter=${filter} />
  `;
}

/** @param {string} filter @param {string} topic */
function matches(filter, topic) {
  const [wanted, levels] = [filter.split("/"), topic.split("/")];
  const end = wanted.at(-1) === "#" ? wanted.length - 1 : Math.max(wanted.length, levels.length);
  const fits = (/** @type {number} */ at) => at < levels.length && [levels[at], "+"].includes(wanted[at]);
  return !(topic.startsWith("$") && /^[+#]/.test(filter)) && Array.from({ length: end }).every((_, at) => fits(at));
}

/** The history of a topic in each stream that takes it. @param {{ topic: string }} props */
export function TopicHistory({ topic }) {
  /** @type {import("../../answer.js").Live<import("../streams.js").Declared[]>} */
  const { data = [] } = useAnswer("streams", {}, { every: 0 });
  const streams = data.filter((one) => Boolean(one.tenant) === Boolean(scope()) && matches(one.filter, topic));
  return html`<div class="state">${streams.map(({ name }) => html`<${History} key=${name} name=${name} filter=${topic} />`)}</div>`;
}
