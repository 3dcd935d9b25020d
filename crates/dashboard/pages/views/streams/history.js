/** The messages of a stream as a list and a plot: on the page of the stream, and for a topic of the tree. */

import { useAnswer } from "../../answer.js";
import { request, scope, segment } from "../../api.js";
import { number, time } from "../../format.js";
import { html } from "../../html.js";
import { timeColumn } from "../../parts/columns.js";
import { ask } from "../../parts/dialog.js";
import { clientLink, topicText } from "../../parts/names.js";
import { Card, Facts, Page, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { href, setQuery, useRoute } from "../../route.js";
import { useEffect, useMemo, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { numberPaths, Plot, preview, Value } from "../tree/value.js";

/** @typedef {import("../tree/live.js").Sample & { topic: string }} Stored */

/** A page reads so many messages, and so many bytes of each. */
const MESSAGES_MAX = 5000;
export const PAYLOAD_BYTES = 4096;

/** A message of a stream or a dead letter, as the topic tree has messages. @param {any} one @returns {Stored} */
export const asSample = (one) => ({
  ...one,
  // A position in the future is no time.
  at: one.ts && one.ts / 1000 <= Date.now() ? one.ts / 1000 : one.publish_at,
  publisher: one.from_clientid,
});

/** @param {Stored} one */
const show = (one) =>
  ask({
    title: one.topic,
    text: html`<${Value} sample=${one}>
      <${Facts} rows=${[[t("Published at"), time(one.at)], [t("Publisher"), one.publisher || t("the node")]]} />
    <//>`,
    yes: t("Close"),
  });

/** @returns {import("../../parts/table.js").Column<Stored>} */
export const payloadColumn = () => ({
  title: t("Payload"),
  cell: (one) => html`<span class="code">${preview(one)}</span> <button onClick=${() => show(one)}>${t("Show")}</button>`,
});

/** Reads page by page, as a search may need several to find anything. @param {string} path @param {Record<string, string | undefined>} query */
function useMessages(path, query) {
  const [state, setState] = useState(/** @type {{ data?: Stored[], isCut?: boolean, error?: string }} */ ({}));
  useEffect(() => {
    const aborter = new AbortController();
    const read = async () => {
      let [data, range, hasMore] = [/** @type {Stored[]} */ ([]), {}, true];
      while (hasMore && data.length < MESSAGES_MAX) {
        const wanted = { ...query, ...range, limit: MESSAGES_MAX - data.length, truncate: PAYLOAD_BYTES };
        const page = (await request("GET", path, { query: wanted, signal: aborter.signal })).data;
        [data, range, hasMore] = [data.concat(page.messages.map(asSample)), { from: page.next, until: page.until }, page.hasnext];
      }
      setState({ data, isCut: hasMore });
    };
    setState({});
    read().catch((error) => aborter.signal.aborted || setState({ error: error.message }));
    return () => aborter.abort();
  }, [path, JSON.stringify(query)]);
  return state;
}

/** @param {{ name: string, tenant?: string, filter?: string }} props */
function History({ name, tenant, filter }) {
  const [from, setFrom] = useState("-1h");
  const found = useMessages(`streams/${segment(name)}/messages`, { filter, from, _tenant: tenant });
  const samples = found.data ?? [];
  const newestFirst = useMemo(() => found.data && [...found.data].reverse(), [found.data]);
  const paths = filter && !/[+#]/.test(filter) ? numberPaths(samples) : [];
  const periods = { "-5m": t("5 minutes"), "-1h": t("1 hour"), "-1d": t("1 day"), "-7d": t("7 days"), earliest: t("everything") };
  const actions = html`<select aria-label=${t("Period")} value=${from} onChange=${(/** @type {any} */ event) => setFrom(event.target.value)}>
    ${Object.entries(periods).map(([value, label]) => html`<option value=${value}>${label}</option>`)}
  </select>`;
  /** @type {import("../../parts/table.js").Column<Stored>[]} */
  const columns = [
    timeColumn(t("Time"), (one) => one.at),
    ...(paths.length ? [] : [{ title: t("Topic"), cell: (/** @type {Stored} */ one) => topicLink(name, tenant, one.topic) }]),
    { title: t("Publisher"), cell: (one) => clientLink(one.publisher) },
    payloadColumn(),
  ];
  const cut = t("These are the first {n} messages of the period. A shorter one shows the latest.", { n: number(samples.length) });
  return html`
    <${Card} title=${t("History")} note=${name} actions=${actions} wide>
      <${State} of=${found} />
      <div class="state">${found.isCut && html`<p class="message warn" role="status">${cut}</p>`}</div>
      ${paths.length > 0 && html`<${Plot} samples=${samples} paths=${paths} />`}
      <${Table} caption=${t("History")} columns=${columns} rows=${newestFirst} empty=${t("The stream has no such message in this period.")} />
    <//>
  `;
}

/** @param {string} name @param {string | undefined} tenant @param {string} topic */
const topicLink = (name, tenant, topic) =>
  html`<a href=${href(["streams", "streams", name, ...(tenant ? [tenant] : [])], { filter: topic })}>${topicText(topic)}</a>`;

/** @param {{ name: string, tenant?: string }} props */
export function StreamPage({ name, tenant }) {
  const { filter } = useRoute().query;
  const submit = (/** @type {any} */ event) => {
    event.preventDefault();
    setQuery({ filter: event.target.elements.filter.value });
  };
  return html`
    <${Page} title=${name}>
      <p><a href=${href(["streams"])}>${t("Streams and queues")}</a></p>
      <form class="watch" onSubmit=${submit} key=${filter}>
        <label for="history-filter">${t("Topic filter")}</label>
        <input id="history-filter" name="filter" class="code" autocomplete="off" spellcheck=${false} defaultValue=${filter} placeholder="dev/4711/#" />
        <button class="main">${t("Search")}</button>
      </form>
      <${History} name=${name} tenant=${tenant} filter=${filter} />
    <//>
  `;
}

/** @param {string} filter @param {string} topic */
function matches(filter, topic) {
  const [wanted, levels] = [filter.split("/"), topic.split("/")];
  const end = wanted.at(-1) === "#" ? wanted.length - 1 : Math.max(wanted.length, levels.length);
  const fits = (/** @type {number} */ at) => at < levels.length && [levels[at], "+"].includes(wanted[at]);
  return !(topic.startsWith("$") && /^[+#]/.test(filter)) && Array.from({ length: end }).every((_, at) => fits(at));
}

/** The history of a topic in the first stream that has it. @param {{ topic: string }} props */
export function TopicHistory({ topic }) {
  /** @type {import("../../answer.js").Live<import("../streams.js").Declared[]>} */
  const { data = [] } = useAnswer("streams", {}, { every: 0 });
  const stream = data.find((one) => Boolean(one.tenant) === Boolean(scope()) && matches(one.filter, topic));
  return html`<div>${stream && html`<${History} name=${stream.name} filter=${topic} />`}</div>`;
}
