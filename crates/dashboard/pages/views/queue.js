/** The messages that wait for a client or a shared group. */

import { useAnswer } from "../answer.js";
import { segment } from "../api.js";
import { bytes, duration, number, time } from "../format.js";
import { html } from "../html.js";
import { ask } from "../parts/dialog.js";
import { clientLink, topicText } from "../parts/names.js";
import { Card, Facts, Meter, Page, Silent, State, Tabs } from "../parts/page.js";
import { formOf, isJson, payloadText } from "../parts/payload.js";
import { buttonColumn, CursorPager, ROWS, Table } from "../parts/table.js";
import { href } from "../route.js";
import { useState } from "../vendor/preact.js";
import { t } from "../words.js";
import { askToSave } from "./queue/save.js";

/**
 * @typedef {{ count: number, bytes: number, max_count: number, max_bytes: number, oldest_age_ms: number | null }} Size
 * @typedef {{ topic: string, qos: number, from_clientid: string, publish_at: number, age_ms: number, expires_at: number | null,
 *   properties: Record<string, unknown>, size: number, encoding: string, payload: string, json?: string }} Message
 * @typedef {Size & { position: string, hasnext: boolean, messages: Message[] }} Listed
 */

/** Bytes of each payload that the page fetches, and characters that a row shows. */
const PAYLOAD_BYTES = 16_384;
const ROW_CHARACTERS = 60;

/** @param {{ id: string, tab: string }} props */
export function ClientQueue({ id, tab }) {
  const path = `clients/${segment(id)}`;
  const tabs = [
    { name: "queue", title: t("Queue") },
    { name: "inflight", title: t("In flight") },
  ];
  return html`
    <${QueuePage} name=${id} path=${path}>
      <p><a href=${href(["clients", id])}>${t("Back to the client")}</a></p>
      <${Tabs} tabs=${tabs} current=${tab} href=${(/** @type {string} */ name) => href(["clients", id, name])} />
      <${Messages} key=${tab} path=${`${path}/${tab === "inflight" ? "inflight" : "mqueue"}_messages`} />
    <//>
  `;
}

/** @param {{ filter: string }} props */
export const GroupQueue = ({ filter }) => html`
  <${QueuePage} name=${filter} path=${`shared/${segment(filter)}`}>
    <p><a href=${href(["topics", "shared"])}>${t("Shared subscriptions")}</a></p>
    <p class="note">${t("Messages that a member has got are in the queue of that member.")}</p>
    <${Messages} key=${filter} path=${`shared/${segment(filter)}/mqueue_messages`} />
  <//>
`;

/** @param {{ name: string, path: string, children?: unknown }} props */
const QueuePage = ({ name, path, children }) => html`
  <${Page} title=${t("Queue of {name}", { name })}
    actions=${html`<button onClick=${() => askToSave(name, path)}>${t("Save as JSON Lines")}</button>`}>${children}<//>
`;

/** @param {string} name @param {number} value @param {number} limit @param {typeof number} format @returns {[string, unknown]} */
const usageRow = (name, value, limit, format) => [
  name,
  limit
    ? html`${t("{n} of {limit}", { n: format(value), limit: format(limit) })} <${Meter} value=${value} limit=${limit} label=${name} />`
    : format(value),
];

/** The size of a queue, as rows of facts. @param {string} name @param {Size} size @returns {unknown[][]} */
export const sizeRows = (name, size) => [
  usageRow(name, size.count, size.max_count, number),
  usageRow(t("Size of the messages"), size.bytes, size.max_bytes, bytes),
  [t("Age of the oldest"), duration(size.oldest_age_ms)],
];

/** @param {Message} message */
const bytesOf = ({ encoding, payload, json }) =>
  json !== undefined || encoding === "plain"
    ? new TextEncoder().encode(json ?? payload)
    : Uint8Array.from(atob(payload), (one) => one.charCodeAt(0));

/** @param {string} text */
const shortened = (text) => (text.length > ROW_CHARACTERS ? `${text.slice(0, ROW_CHARACTERS)}…` : text);

/** @param {Message} message */
function preview(message) {
  const payload = bytesOf(message);
  const text = payloadText(payload.subarray(0, 4 * ROW_CHARACTERS), formOf(payload) === "hex" ? "hex" : "text");
  return html`<span class="code">${shortened(text)}</span>`;
}

/** @param {Message} message */
function show(message) {
  const payload = bytesOf(message);
  const rows = [
    [t("Published at"), time(message.publish_at)],
    ...(message.expires_at ? [[t("Expires"), time(message.expires_at)]] : []),
    ...Object.entries(message.properties).map(([name, value]) => [name, JSON.stringify(value)]),
  ];
  const cut = t("The first {shown} of {size}. A saved queue has the whole payload.", {
    shown: bytes(payload.length),
    size: bytes(message.size),
  });
  const text = html`
    <${Facts} rows=${rows} />
    ${(message.json === undefined ? message.size > PAYLOAD_BYTES : !isJson(message.json)) && html`<p class="note">${cut}</p>`}
    <pre tabindex="0">${payloadText(payload, formOf(payload))}</pre>
  `;
  ask({ title: shortened(message.topic), text, yes: t("Done") });
}

/** Each fetch is in the audit log, so the list is not renewed by a timer. @param {{ path: string, title?: string }} props */
export function Messages({ path, title = t("Messages") }) {
  const [positions, setPositions] = useState(/** @type {string[]} */ ([]));
  const query = { position: positions.at(-1), limit: ROWS, payload: "plain", truncate: PAYLOAD_BYTES };
  /** @type {import("../answer.js").Live<Listed>} */
  const found = useAnswer(path, query, { every: 0, isKept: true });
  const { data, meta, isOld } = found;
  /** @type {import("../parts/table.js").Column<Message>[]} */
  const columns = [
    { title: t("Topic"), cell: (one) => topicText(one.topic) },
    { title: t("Age"), isNumber: true, cell: (one) => duration(one.age_ms) },
    { title: t("QoS"), cell: (one) => one.qos },
    { title: t("Publisher"), cell: (one) => clientLink(one.from_clientid) },
    { title: t("Size"), isNumber: true, cell: (one) => bytes(one.size) },
    { title: t("Payload"), cell: preview },
    ...buttonColumn(true, (/** @type {Message} */ one) => html`<button onClick=${() => show(one)}>${t("Show")}</button>`),
  ];
  return html`
    <${Card} title=${title} note=${t("Looking at them consumes nothing.")}
      actions=${html`<button onClick=${found.reload}>${t("Refresh")}</button>`} wide>
      <${State} of=${found} />
      <${Silent} silent=${meta?.silent} />
      ${data && html`<${Facts} rows=${sizeRows(t("Messages"), data)} />`}
      <${Table} caption=${t("Messages")} columns=${columns} rows=${data?.messages} silent=${meta?.silent} empty=${t("No message waits here.")} />
      <${CursorPager} passed=${positions} next=${data?.hasnext && data.position} onChange=${isOld ? () => {} : setPositions} />
    <//>
  `;
}
