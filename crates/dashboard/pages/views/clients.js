/** The list of all clients, with a search. */

import { useAnswer } from "../answer.js";
import { may } from "../api.js";
import { number, time } from "../format.js";
import { html } from "../html.js";
import { ask } from "../parts/dialog.js";
import { anyOf, Filters } from "../parts/filters.js";
import { ROWS, Rows } from "../parts/list.js";
import { Badge, Page, Tabs } from "../parts/page.js";
import { href, setQuery, useRoute } from "../route.js";
import { useRef } from "../vendor/preact.js";
import { t } from "../words.js";
import { ClientPage, given, kick, kickWord } from "./client.js";

/**
 * @typedef {{ node: string, clientid: string, username: string, proto_name: string, proto_ver: number, ip_address: string, port: number,
 *   connected: boolean, created_at_ms: number, connected_at_ms: number, disconnected_at_ms?: number, clean_start: boolean,
 *   keepalive: number, expiry_interval: number, zone: string, mountpoint: string, subscriptions_cnt: number, max_subscriptions: number,
 *   inflight: number, max_inflight: number, mqueue_len: number, max_mqueue: number, mqueue_dropped: number, awaiting_rel: number,
 *   max_awaiting_rel: number, recv_pkt: number, recv_msg: number, send_msg: number, acl_denied?: Denials }} Client
 * @typedef {{ publish: number, subscribe: number, last_action: "publish" | "subscribe", last_topic: string, last_qos: number,
 *   last_retain: boolean, last_at: number }} Denials
 * @typedef {import("../answer.js").Live<Client[]>} Answer
 */

/** @param {{ parts: string[] }} props */
export const Clients = ({ parts }) => (parts.length ? html`<${ClientPage} key=${parts[0]} id=${parts[0]} />` : html`<${List} />`);

function List() {
  const { query } = useRoute();
  const { searches, shown } = useSearch(query);
  const { found } = shown;
  const tabs = searches.map((one) => ({ name: one.name, title: titleOf(one) }));
  const why = () =>
    ask({
      title: t("Check access"),
      text: t("Shows why a client may or may not connect, publish or subscribe. It need not be connected."),
      fields: [{ name: "id", label: t("Client id"), required: true, value: query.text }],
      yes: t("Continue"),
      action: async ({ id }) => {
        location.hash = href(["clients", id]);
      },
    });
  const { meta, data = [] } = found;
  // The API does not count a filtered list, but its last page shows the number.
  const total = !meta ? -1 : meta.count < 0 && !meta.hasnext ? (meta.page - 1) * meta.limit + data.length : meta.count;
  const about = { n: number(total) };
  const counted = found.meta?.silent?.length ? t("{n} found on the nodes that have answered", about) : t("{n} found", about);
  const count = total >= 0 ? counted : "";
  const actions = html`<span class="note">${count}</span><button onClick=${why}>${t("Check access")}</button>`;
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
function useSearch({ text: typed = "", by, page, node, since, ...filters }) {
  const text = typed.trim();
  const path = node ? `nodes/${node}/clients` : "clients";
  const span = Number(since);
  const minute = Math.floor(Date.now() / 60_000) * 60;
  if (span > 0) filters._gte_connected_at = String(minute - span);
  if (span < 0) filters._lte_connected_at = String(minute + span);
  const isAddress = /^\d+\.\d+\.\d+\.\d+$|:.*:/.test(text);
  const search = (/** @type {string} */ name, /** @type {string} */ title, /** @type {string} */ filter, isUseful = true) => {
    const asked = { ...filters, [filter]: text, _page: by === name ? page : undefined, _limit: ROWS };
    /** @type {Answer} */
    const found = useAnswer(isUseful ? path : null, asked, { isKept: true });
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

/** The name of a search, with the number of clients that it found. @param {{ title: string, found: Answer }} search */
function titleOf({ title, found: { data, meta } }) {
  const isLong = meta && (meta.hasnext || meta.page > 1);
  return data ? `${title} (${isLong ? `${ROWS}+` : data.length})` : title;
}

function ClientFilters() {
  const nodes = useAnswer("nodes", {}, { every: 0 });
  const names = /** @type {{ node: string }[]} */ (nodes.data ?? []).map((one) => [one.node, one.node]);
  const spans = {
    300: t("in the last 5 minutes"),
    3600: t("in the last hour"),
    "-3600": t("over an hour ago"),
    "-86400": t("over a day ago"),
  };
  const states = { connected: t("connected"), disconnected: t("disconnected") };
  const versions = { 3: "MQTT 3.1", 4: "MQTT 3.1.1", 5: "MQTT 5.0" };
  /** @type {import("../parts/dialog.js").Field[]} */
  const more = [
    { name: "node", label: t("Node"), type: "select", choices: anyOf(Object.fromEntries(names)) },
    { name: "conn_state", label: t("State"), type: "select", choices: anyOf(states) },
    { name: "since", label: t("Connected since"), type: "select", choices: anyOf(spans) },
    { name: "_gte_mqueue_len", label: t("Messages waiting, at least"), type: "number" },
    { name: "_gte_mqueue_dropped", label: t("Messages dropped, at least"), type: "number" },
    { name: "proto_ver", label: t("Protocol"), type: "select", choices: anyOf(versions) },
    { name: "clean_start", label: t("Clean start"), type: "select", choices: anyOf({ true: t("yes"), false: t("no") }) },
    { name: "zone", label: t("Zone") },
  ];
  return html`<${Filters} fields=${[{ name: "text", label: t("Client id, user name or address") }]} more=${more} />`;
}

/** @param {{ found: Answer, text: string, onPage: (page: number) => void }} props */
function Found({ found, text, onPage }) {
  const empty = text
    ? html`${t("No client matches. Upper and lower case differ.")} <a href=${href(["clients", text])}>${t("Why can't “{id}” connect?", { id: text })}</a>`
    : t("No client matches.");
  /** @type {import("../parts/table.js").Column<Client>[]} */
  const columns = [
    { title: t("Client id"), cell: (one) => html`<a href=${href(["clients", one.clientid])}><b>${one.clientid}</b></a>` },
    { title: t("User name"), cell: (one) => given(one.username) || "–" },
    { title: t("Address"), cell: (one) => one.ip_address },
    { title: t("Node"), cell: (one) => one.node },
    {
      title: t("State"),
      cell: (one) =>
        one.connected
          ? html`<${Badge} kind="good">${t("connected")}<//> ${time(one.connected_at_ms)}`
          : html`<${Badge} kind="warn">${t("disconnected")}<//> ${time(one.disconnected_at_ms)}`,
    },
    { title: t("Waiting"), isNumber: true, cell: (one) => number(one.mqueue_len) },
    { title: t("Dropped"), isNumber: true, cell: (one) => number(one.mqueue_dropped) },
    {
      title: t("Denied"),
      isNumber: true,
      cell: ({ acl_denied: denied }) =>
        denied ? html`<${Badge} kind="bad">${number(denied.publish + denied.subscribe)}<//>` : "0",
    },
  ];
  if (may("operator")) {
    columns.push({
      title: "",
      cell: (one) => html`<button onClick=${() => kick(one, found.reload)}>${kickWord(one)}</button>`,
    });
  }
  return html`<${Rows} of=${found} caption=${t("Clients")} columns=${columns} empty=${empty} onPage=${onPage}
    id=${(/** @type {Client} */ one) => `${one.node} ${one.clientid}`} />`;
}
