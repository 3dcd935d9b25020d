/** Retained messages: their topics, and one of them with its payload. */

import { useAnswer } from "../answer.js";
import { may, request, segment } from "../api.js";
import { number, time } from "../format.js";
import { html } from "../html.js";
import { ask, note } from "../parts/dialog.js";
import { List } from "../parts/list.js";
import { clientLink } from "../parts/names.js";
import { Card, Facts, Page, State } from "../parts/page.js";
import { href } from "../route.js";
import { t } from "../words.js";
import { Value } from "./tree/value.js";

const SHOWN_BYTES = 64 * 1024;

/**
 * @typedef {{ topic: string, qos: number, payload: string, size: number, publisher: string, at: number, expires_at: number | null,
 *   properties: Record<string, unknown>, json?: string }} Message
 */

/** @param {string} filter */
const drop = (filter) => request("DELETE", `retainer/topics/${segment(filter)}`);

/** Asks, and deletes the retained messages that match a filter. @param {string} filter @param {() => void} done */
function remove(filter, done) {
  ask({
    title: t("Delete retained messages?"),
    text: t("New subscribers no longer get the last message of {filter}. It is deleted on all nodes.", { filter }),
    yes: t("Delete"),
    isDanger: true,
    action: async () => {
      const { data } = await drop(filter);
      note(t("Deleted: {n}", { n: number(data.cleaned) }));
      done();
    },
  });
}

export function RetainedTopics() {
  const note = t("Wildcards find several: plant/+/state, plant/#");
  /** @type {(reload: () => void) => import("../parts/table.js").Column<string>[]} */
  const columns = (reload) => [
    { title: t("Topic"), cell: (topic) => html`<a class="code" href=${href(["topics", "retained", topic])}>${topic}</a>` },
    ...(may("operator")
      ? [
          {
            title: "",
            cell: (/** @type {string} */ topic) => html`<button onClick=${() => remove(topic, reload)}>${t("Delete")}</button>`,
          },
        ]
      : []),
  ];
  /** @type {(onDone: () => void) => import("../parts/selection.js").Bulk<string> | false} */
  const bulk = (onDone) => may("operator") && { onDone, actions: [{ label: t("Delete"), run: drop }] };
  return html`<${List} name="retained" bulk=${bulk} path="retainer/topics" caption=${t("Retained messages")} columns=${columns} id=${String}
    fields=${[{ name: "_match_topic", label: t("Topic"), note }]} empty=${t("No retained message matches.")} />`;
}

/** @param {{ topic: string }} props */
export function RetainedMessage({ topic }) {
  /** @type {import("../answer.js").Live<Message>} */
  const found = useAnswer("retainer/message", { topic, bytes: SHOWN_BYTES });
  const back = href(["topics", "retained"]);
  const leave = () => {
    location.hash = back;
  };
  const message = found.data;
  const actions =
    message && may("operator") && html`<button class="danger" onClick=${() => remove(topic, leave)}>${t("Delete")}</button>`;
  return html`
    <${Page} title=${topic} actions=${actions}>
      <p><a href=${back}>${t("All retained messages")}</a></p>
      <${State} of=${found} />
      ${message && html`<${Value} sample=${message} fetchWhole=${() => wholeRetained(topic)} /><${About} message=${message} />`}
    <//>
  `;
}

/** @param {{ message: Message }} props */
const About = ({ message }) => html`
  <${Card} title=${t("Message")}>
    <${Facts} rows=${[
      [t("Publisher"), message.publisher ? clientLink(message.publisher) : t("the node")],
      [t("Published at"), time(message.at)],
      [t("Expires at"), message.expires_at ? time(message.expires_at) : t("never")],
      [t("QoS"), message.qos],
      ...Object.entries(message.properties).map(([name, value]) => [
        name,
        typeof value === "string" ? value : JSON.stringify(value),
      ]),
    ]} />
  <//>
`;

/** @param {string} topic */
export const wholeRetained = async (topic) => (await request("GET", "retainer/message", { query: { topic } })).data;
