/** The list of all clients, with a search. */

import { useAnswer } from "../answer.js";
import { may, request, scope, segment } from "../api.js";
import { bytes, duration, number } from "../format.js";
import { html } from "../html.js";
import { banTerms, sendBan } from "../parts/ban.js";
import { numberColumn, timeColumn } from "../parts/columns.js";
import { ask, note } from "../parts/dialog.js";
import { anyOf, Filters } from "../parts/filters.js";
import { Rows, useList } from "../parts/list.js";
import { nodeLink } from "../parts/names.js";
import { Badge, Page, Tabs } from "../parts/page.js";
import { ROWS } from "../parts/table.js";
import { useTenants } from "../parts/tenant.js";
import { href, setQuery, useRoute } from "../route.js";
import { useRef } from "../vendor/preact.js";
import { t } from "../words.js";
import { ClientPage, given, kick, kickWord, waitingFor } from "./client.js";
import { ClientQueue } from "./queue.js";
import { checkAccess } from "./why.js";

/**
 * @typedef {{ node: string, clientid: string, username: string, proto_name: string, proto_ver: number | string, ip_address: string,
 *   port: number, connected: boolean, created_at_ms: number, connected_at_ms: number, disconnected_at_ms?: number, clean_start: boolean,
 *   keepalive: number, expiry_interval: number, zone: string, mountpoint: string, subscriptions_cnt: number, max_subscriptions: number,
 *   inflight: number, max_inflight: number, mqueue_len: number, mqueue_bytes: number, max_mqueue: number, mqueue_dropped: number, awaiting_rel: number,
 *   max_awaiting_rel: number, recv_pkt: number, recv_msg: number, send_msg: number, acl_denied?: Denials,
 *   tenant?: string | null, listener?: string, client_attrs?: Record<string, string>, auth_expire_at?: number }} Client
 * @typedef {{ publish: number, subscribe: number, last_action: "publish" | "subscribe", last_topic: string, last_qos: number,
 *   last_retain: boolean, last_at: number }} Denials
 * @typedef {import("../parts/list.js").Listed<Client>} Answer
 */

/** @param {{ parts: string[] }} props */
export function Clients({ parts: [id, tab] }) {
  if (id === undefined) return html`<${List} />`;
  return html`<${tab ? ClientQueue : ClientPage} key=${id} id=${id} tab=${tab} />`;
}

function List() {
  const { query } = useRoute();
  const { searches, shown } = useSearch(query);
  const { found } = shown;
  const tabs = searches.map((one) => ({ name: one.name, title: titleOf(one) }));
  const { meta, data = [] } = found;
  // The API does not count a filtered list, but its last page shows the number.
  const total = !meta ? -1 : meta.count < 0 && !meta.hasnext ? (meta.page - 1) * meta.limit + data.length : meta.count;
  const about = { n: number(total) };
  const counted = found.meta?.silent?.length ? t("{n} found on the nodes that have answered", about) : t("{n} found", about);
  const count = total >= 0 ? counted : "";
  const actions = html`<span class="note">${count}</span>
    ${may("operator") && html`<button onClick=${() => endOffline(found)}>${t("End offline sessions")}</button>`}
    ${!scope() && html`<button onClick=${() => checkAccess(query.text)}>${t("Check access")}</button>`}`;
  return html`
    <${Page} title=${t("Clients")} actions=${actions}>
      <${ClientFilters} />
      ${
        query.text &&
        html`<${Tabs} tabs=${tabs} current=${shown.name} href=${(/** @type {string} */ by) => href(["clients"], { ...query, page: undefined, by })} />`
      }
      <${Found} found=${found} text=${query.text} onPage=${(/** @type {number} */ page) => setQuery({ page, by: shown.name })} />
    <//>
  `;
}

/**
 * Looks for one text in client ids, user names and addresses. Without a choice the first search that finds something is shown.
 * @param {Record<string, string>} query
 */
function useSearch({ text: typed = "", by, page = "1", node, since, absent, ...filters }) {
  const text = typed.trim();
  const path = node ? `nodes/${node}/clients` : "clients";
  const span = Number(since);
  const minute = Math.floor(Date.now() / 60_000) * 60;
  if (span > 0) filters._gte_connected_at = String(minute - span);
  if (span < 0) filters._lte_connected_at = String(minute + span);
  if (Number(absent) > 0) filters._lte_disconnected_at = String(minute - Number(absent));
  const isAddress = /^\d+\.\d+\.\d+\.\d+$|:.*:/.test(text);
  const search = (/** @type {string} */ name, /** @type {string} */ title, /** @type {string} */ filter, isUseful = true) => {
    const asked = { ...filters, [filter]: text, page: by === name ? page : "1" };
    /** @type {Answer} */
    const found = useList(isUseful ? path : null, asked, { isSortedByApi: true });
    return { name, title, found, isUseful };
  };
  const searches = [
    search("id", t("Client id"), "_like_clientid"),
    search("user", t("User name"), "_like_username", Boolean(text)),
    search("address", t("Address"), "ip_address", isAddress),
  ].filter((one) => one.isUseful);
  // The first search with a result stays, also when another one finds something later.
  const first = useRef({ text, name: "" });
  if (first.current.text !== text) first.current = { text, name: "" };
  const next = searches.find(({ found }) => found.isOld || found.data?.length !== 0);
  if (next?.found.data && !next.found.isOld) first.current.name ||= next.name;
  const wanted = by ?? first.current.name;
  return { searches, shown: searches.find((one) => one.name === wanted) ?? searches[0] };
}

/**
 * Counts the sessions of the whole list that have no connection, and ends them after a confirmation.
 * @param {Answer} found
 */
async function endOffline({ source, reload }) {
  const path = source.path.replace(/clients$/, "sessions/end");
  const end = async (/** @type {boolean} */ isDryRun, /** @type {true | undefined} */ yes = undefined) => {
    /** @type {{ data: { sessions: number, messages: number, bytes: number, examples: string[], unfinished: string[] } }} */
    const { data } = await request("POST", path, { query: { ...source.query, yes }, body: { dry_run: isDryRun } });
    const left = t("Sessions may be left: {nodes} did not answer or had no quorum.", { nodes: data.unfinished.join(", ") });
    const about = { n: number(data.sessions), messages: number(data.messages), size: bytes(data.bytes) };
    return { ...data, about, warning: data.unfinished.length > 0 ? left : "" };
  };
  const plan = await end(true).catch((/** @type {Error} */ error) => note(error.message, { isError: true }));
  if (!plan) return;
  if (plan.sessions === 0) return note(plan.warning || t("No offline session matches the filters."));
  ask({
    title: t("End offline sessions"),
    text: html`<p>${t("{n} sessions match the filters. They are lost, with their subscriptions and {messages} waiting messages ({size}). For example:", plan.about)}</p>
      <ul class="names code" tabindex="0">${plan.examples.map((id) => html`<li>${id}</li>`)}</ul>
      ${plan.warning && html`<p class="message warn">${plan.warning}</p>`}`,
    yes: t("End {n} sessions", plan.about),
    isDanger: true,
    action: async () => {
      const { about, warning } = await end(false, plan.messages > 0 || undefined);
      note(`${t("{n} sessions have ended.", about)} ${warning}`, { isError: warning !== "" });
      reload();
    },
  });
}

/** The name of a search, with the number of clients that it found. @param {{ title: string, found: Answer }} search */
function titleOf({ title, found: { data, meta } }) {
  const isLong = meta && (meta.hasnext || meta.page > 1);
  return data ? `${title} (${isLong ? `${ROWS}+` : data.length})` : title;
}

/** @type {Record<string, string>} */
const VERSIONS = { 3: "MQTT 3.1", 4: "MQTT 3.1.1", 5: "MQTT 5.0" };
const GATEWAYS = Object.fromEntries(["MQTT-SN", "STOMP", "CoAP", "LwM2M"].map((name) => [name, name]));

function ClientFilters() {
  const nodes = useAnswer(scope() ? null : "nodes", {}, { every: 0 });
  const names = /** @type {{ node: string }[]} */ (nodes.data ?? []).map((one) => [one.node, one.node]);
  const spans = {
    300: t("in the last 5 minutes"),
    3600: t("in the last hour"),
    "-3600": t("over an hour ago"),
    "-86400": t("over a day ago"),
  };
  const absences = { 600: t("10 minutes"), 3600: t("1 hour"), 86400: t("1 day"), 604800: t("1 week") };
  const states = { connected: t("connected"), disconnected: t("disconnected") };
  /** @type {import("../parts/dialog.js").Field[]} */
  const more = [
    { name: "node", label: t("Node"), type: "select", choices: anyOf(Object.fromEntries(names)) },
    { name: "conn_state", label: t("State"), type: "select", choices: anyOf(states) },
    { name: "since", label: t("Connected since"), type: "select", choices: anyOf(spans) },
    { name: "absent", label: t("Offline for at least"), type: "select", choices: anyOf(absences) },
    { name: "_gte_mqueue_len", label: t("Messages waiting, at least"), type: "number" },
    { name: "_gte_mqueue_dropped", label: t("Messages dropped, at least"), type: "number" },
    { name: "proto_ver", label: t("Protocol"), type: "select", choices: anyOf(VERSIONS) },
    { name: "proto_name", label: t("Gateway"), type: "select", choices: anyOf(GATEWAYS) },
    { name: "clean_start", label: t("Clean start"), type: "select", choices: anyOf({ true: t("yes"), false: t("no") }) },
    { name: "zone", label: t("Zone") },
  ];
  const shown = more.filter((one) => !scope() || !["node", "zone"].includes(one.name));
  return html`<${Filters} fields=${[{ name: "text", label: t("Client id, user name or address") }]} more=${shown} />`;
}

/** @param {{ found: Answer, text: string, onPage: (page: number) => void }} props */
function Found({ found, text, onPage }) {
  const empty = text
    ? html`${t("No client matches. Upper and lower case differ.")} <a href=${href(["clients", text])}>${t("Why can't “{id}” connect?", { id: text })}</a>`
    : t("No client matches.");
  const columns = clientColumns().toSpliced(1, 0, ...useTenants().columns);
  if (may("operator")) {
    columns.push({
      title: "",
      cell: (one) => html`<button onClick=${() => kick(one, found.reload)}>${kickWord(one)}</button>`,
    });
  }
  /** @type {import("../parts/selection.js").Bulk<Client>} */
  const bulk = {
    nameOf: (one) => one.clientid,
    onDone: found.reload,
    actions: [
      {
        label: t("Disconnect"),
        text: t("Their sessions are lost, with their subscriptions and waiting messages. They may connect again."),
        run: (one) => request("DELETE", `clients/${segment(one.clientid)}`),
      },
      { label: t("Ban"), ...banTerms(), run: (one, values) => sendBan(one.clientid, { ...values, as: "clientid" }) },
    ],
  };
  return html`<${Rows} name="clients" isBrief bulk=${may("operator") && bulk} of=${found} caption=${t("Clients")} columns=${columns} empty=${empty} onPage=${onPage}
    id=${(/** @type {Client} */ one) => `${one.node} ${one.clientid}`} />`;
}

/** @returns {import("../parts/table.js").Column<Client>[]} */
const clientColumns = () => [
  {
    title: t("Client id"),
    field: "clientid",
    by: (one) => one.clientid,
    cell: (one) =>
      html`<a href=${href(["clients", one.clientid])}><b>${one.clientid}</b></a>${GATEWAYS[one.proto_name] && html`${" "}<${Badge}>${GATEWAYS[one.proto_name]}<//>`}`,
  },
  { title: t("User name"), field: "username", cell: (one) => given(one.username) || "–" },
  { title: t("Address"), field: "ip_address", cell: (one) => one.ip_address },
  { title: t("Node"), field: "node", by: (one) => one.node, cell: (one) => nodeLink(one.node) },
  {
    title: t("State"),
    field: "connected",
    by: (one) => Number(one.connected),
    cell: (one) =>
      html`<${Badge} kind=${one.connected ? "good" : "warn"}>${one.connected ? t("connected") : t("disconnected")}<//>`,
  },
  { ...timeColumn(t("Connected at"), (one) => one.connected_at_ms), field: "connected_at" },
  { ...timeColumn(t("Disconnected at"), (one) => one.disconnected_at_ms ?? 0), field: "disconnected_at", isOptional: true },
  { ...timeColumn(t("Session since"), (one) => one.created_at_ms), field: "created_at", isOptional: true },
  {
    title: t("Protocol"),
    field: "proto_ver",
    isOptional: true,
    cell: (one) => GATEWAYS[one.proto_name] ?? VERSIONS[one.proto_ver],
  },
  { title: t("Zone"), field: "zone", isOptional: true, cell: (one) => given(one.zone) },
  { ...numberColumn(t("Keep-alive"), (one) => one.keepalive * 1000, duration), isOptional: true },
  { ...numberColumn(t("Subscriptions"), (one) => one.subscriptions_cnt), field: "subscriptions_cnt", isOptional: true },
  { ...numberColumn(t("From the client"), (one) => one.recv_msg), isOptional: true },
  { ...numberColumn(t("To the client"), (one) => one.send_msg), isOptional: true },
  { ...numberColumn(t("In flight"), (one) => one.inflight), isOptional: true },
  { ...numberColumn(t("Waiting"), waitingFor), field: "mqueue_len" },
  { ...numberColumn(t("Size of the queue"), (one) => one.mqueue_bytes, bytes), field: "mqueue_bytes", isOptional: true },
  { ...numberColumn(t("Dropped"), (one) => one.mqueue_dropped), field: "mqueue_dropped" },
  {
    ...numberColumn(t("Denied"), denials),
    cell: (one) => (denials(one) ? html`<${Badge} kind="bad">${number(denials(one))}<//>` : "0"),
  },
];

/** @param {Client} client */
const denials = ({ acl_denied: denied }) => (denied ? denied.publish + denied.subscribe : 0);
