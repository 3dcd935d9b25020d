/** Dropped and refused messages by reason, with the nodes and clients that have them. */

import { useAnswer } from "../../answer.js";
import { number, time } from "../../format.js";
import { html } from "../../html.js";
import { choices, Filters, nodeField, useChosenNodes } from "../../parts/filters.js";
import { clientLink, nodeLink, nodeLinks, topicText } from "../../parts/names.js";
import { Card, Silent, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { translated } from "../../reported.js";
import { href, useRoute } from "../../route.js";
import { t } from "../../words.js";
import { useRates } from "./rates.js";

/**
 * @typedef {{ name: string, count: number }} Share
 * @typedef {{ reason: string, text: string, count: number, alarm: string | null, last_at: number | null, clients: Share[],
 *   peers: Share[] }} Drop
 * @typedef {{ node: string, drops: Drop[] }} NodeDrops
 * @typedef {Drop & { nodes: string[] }} Row
 * @typedef {import("../../parts/table.js").Column<Row>} Column
 */

/** Clients or peers that a row names. */
const NAMED_MAX = 5;

/** @param {Drop} drop */
const fateOf = ({ reason, text }) =>
  reason === "no_subscribers"
    ? t("Messages without a subscriber. Rules and the retainer still get them.")
    : t("Messages {fate}", { fate: translated(text) });

export function Drops() {
  const { show } = useRoute().query;
  /** @type {import("../../answer.js").Live<NodeDrops[]>} */
  const answer = useAnswer("drops");
  const { nodes, names, silent } = useChosenNodes(answer);
  const rate = useRates(answer.data, ({ drops }) => Object.fromEntries(drops.map((one) => [one.reason, one.count])));
  const rows = answer.data && byReason(nodes).filter((one) => one.count > 0 || show === "all");
  /** @type {Column[]} */
  const columns = [
    {
      title: t("Reason"),
      cell: (one) => html`<code><b>${one.reason}</b></code><br />${fateOf(one)}`,
      by: (one) => one.reason,
    },
    { title: t("Total"), cell: (one) => number(one.count), by: (one) => one.count, isNumber: true },
    {
      title: t("Per second"),
      cell: (one) => number(rate(one.reason, nodes)),
      by: (one) => rate(one.reason, nodes) ?? "",
      isNumber: true,
    },
    { title: t("Nodes"), cell: (one) => nodeLinks(one.nodes), by: (one) => one.nodes.join(" ") },
  ];
  /** @type {Column[]} */
  const ofAlarms = [
    { title: t("Last time"), cell: (one) => time(one.last_at), by: (one) => one.last_at ?? "", isTime: true },
    { title: t("Most in the last alarm"), cell: (one) => [worst(one.clients, clientOrGroup), worst(one.peers, nodeLink)] },
  ];
  const reasons = {
    name: "show",
    label: t("Reasons"),
    type: "select",
    choices: choices({ "": t("that have occurred"), all: t("all") }),
  };
  const table = { silent, empty: t("None since the nodes have started."), id: (/** @type {Row} */ one) => one.reason };
  return html`
    <${Filters} fields=${[nodeField(names), reasons]} />
    <${State} of=${answer} />
    <${Silent} silent=${silent} />
    <${Card} title=${t("Lost or refused")} note=${t("A subscriber may have wanted these messages.")}
      actions=${html`<a href=${href(["alarms"])}>${t("All alarms")}</a>`} wide>
      <${Table} ...${table} name="drops" caption=${t("Lost or refused")} rows=${rows?.filter((one) => one.alarm)} columns=${[...columns, ...ofAlarms]} />
    <//>
    <${Card} title=${t("Not delivered in normal operation")} note=${t("These reasons raise no alarm.")} wide>
      <${Table} ...${table} name="normal-drops" caption=${t("Not delivered in normal operation")} rows=${rows?.filter((one) => !one.alarm)} columns=${columns} />
    <//>
  `;
}

/** Adds up the nodes. The reason with most messages is first. @param {NodeDrops[]} nodes @returns {Row[]} */
function byReason(nodes) {
  /** @type {Map<string, Row>} */
  const rows = new Map();
  for (const { node, drops } of nodes) {
    for (const drop of drops) {
      const row = rows.get(drop.reason) ?? { ...drop, count: 0, clients: [], peers: [], nodes: [] };
      row.count += drop.count;
      row.last_at = Math.max(row.last_at ?? 0, drop.last_at ?? 0) || null;
      row.clients.push(...drop.clients);
      row.peers.push(...drop.peers);
      if (drop.count > 0) row.nodes.push(node);
      rows.set(drop.reason, row);
    }
  }
  return [...rows.values()].sort((a, b) => b.count - a.count);
}

/** @param {string} name */
const clientOrGroup = (name) => (/^\$(share|queue)\//.test(name) ? topicText(name) : clientLink(name));

/** Several nodes may name the same client. @param {Share[]} shares @param {(name: string) => unknown} link */
function worst(shares, link) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { name, count } of shares) counts.set(name, (counts.get(name) ?? 0) + count);
  const named = [...counts].sort(([, a], [, b]) => b - a).slice(0, NAMED_MAX);
  return named.map(([name, count]) => html`<p>${link(name)} <small>${number(count)} </small></p>`);
}
