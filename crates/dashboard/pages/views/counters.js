/** All counters and gauges, of the cluster or of one node. */

import { useAnswer } from "../answer.js";
import { bytes, number } from "../format.js";
import { html } from "../html.js";
import { choices, Filters, nodeField, useChosenNodes } from "../parts/filters.js";
import { Card, Page, Silent, State, Tabs } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { reported, translated } from "../reported.js";
import { href, useRoute } from "../route.js";
import { t } from "../words.js";
import { Drops } from "./counters/drops.js";
import { useRates } from "./counters/rates.js";
import { combined } from "./overview/load.js";

/**
 * @typedef {{ node: string, metrics?: Record<string, number>, stats?: Record<string, number> }} NodeValues
 * @typedef {{ name: string, title: string, pattern?: RegExp }} Tab `pattern` selects its metrics.
 */

/** With more nodes, the column of each one is hidden at first. */
const NODES_SHOWN_MAX = 3;

/** @param {{ parts: string[] }} props */
export function Counters({ parts: [wanted] }) {
  const { node } = useRoute().query;
  /** @type {Tab[]} */
  const tabs = [
    { name: "drops", title: t("Drops by reason") },
    { name: "messages", title: t("Messages"), pattern: /^(messages|delivery|shared)\./ },
    { name: "clients", title: t("Clients and sessions"), pattern: /^(client|sessions?|tls)\./ },
    { name: "packets", title: t("Packets and bytes"), pattern: /^(packets|bytes)\./ },
    { name: "all", title: t("All counters") },
    { name: "gauges", title: t("Gauges") },
  ];
  const tab = tabs.find((one) => one.name === wanted) ?? tabs[0];
  return html`
    <${Page} title=${t("Counters")}>
      <${Tabs} tabs=${tabs} current=${tab.name} href=${(/** @type {string} */ name) => href(["counters", name], { node })} />
      ${tab === tabs[0] ? html`<${Drops} />` : html`<${Values} key=${tab.name} tab=${tab} />`}
    <//>
  `;
}

/** @param {NodeValues} one */
const valuesOf = (one) => one.metrics ?? one.stats ?? {};

/** @param {{ tab: Tab }} props */
function Values({ tab }) {
  const { text = "", show } = useRoute().query;
  const isGauge = tab.name === "gauges";
  /** @type {import("../answer.js").Live<NodeValues[]>} */
  const answer = useAnswer(isGauge ? "stats" : "metrics");
  /** @type {Record<string, string>} */
  const meanings = useAnswer("metrics/descriptions", {}, { every: 60_000 }).data ?? {};
  const { nodes, names, silent } = useChosenNodes(answer);
  const rate = useRates(answer.data, valuesOf);
  const total = (/** @type {string} */ name) =>
    combined(
      name,
      nodes.map((one) => valuesOf(one)[name]),
    );
  const matches = (/** @type {string} */ name) =>
    `${name} ${translated(meanings[name] ?? "")}`.toLowerCase().includes(text.trim().toLowerCase());
  const rows = [...new Set(nodes.flatMap((one) => Object.keys(valuesOf(one))))]
    .filter((name) => (tab.pattern?.test(name) ?? true) && !name.endsWith(".max"))
    .filter((name) => matches(name) && (show !== "used" || total(name)));
  const peak = (/** @type {string} */ name) =>
    name.endsWith(".count") ? Math.max(...nodes.map((one) => valuesOf(one)[name.replace(/count$/, "max")] ?? 0)) : null;
  /** @type {import("../parts/table.js").Column<string>[]} */
  const columns = [
    {
      title: t("Name"),
      cell: (name) => html`<code><b>${name}</b></code><br /><small>${reported(meanings[name] ?? "")}</small>`,
      by: (name) => name,
    },
    figure(t("Total"), total),
    isGauge ? figure(t("Peak of one node"), peak) : figure(t("Per second"), (name) => rate(name, nodes)),
    ...(nodes.length > 1 ? nodes : []).map((one) => ({
      ...figure(one.node, (name) => valuesOf(one)[name]),
      isOptional: nodes.length > NODES_SHOWN_MAX,
    })),
  ];
  const fields = [
    nodeField(names),
    { name: "text", label: t("Name or meaning"), type: "search" },
    { name: "show", label: t("Show"), type: "select", choices: choices({ "": t("all"), used: t("above 0") }) },
  ];
  return html`
    <${Filters} fields=${fields} />
    <${State} of=${answer} />
    <${Silent} silent=${silent} />
    <${Card} title=${tab.title} note=${!isGauge && t("since the start of each node")} wide>
      <${Table} name=${isGauge ? "gauges" : "counters"} caption=${tab.title} rows=${answer.data && rows} columns=${columns} id=${String} silent=${silent} />
    <//>
  `;
}

/** @param {string} title @param {(name: string) => number | null} value @returns {import("../parts/table.js").Column<string>} */
const figure = (title, value) => ({
  title,
  isNumber: true,
  cell: (name) => (/bytes|^memory/.test(name) ? bytes : number)(value(name)),
  by: (name) => value(name) ?? "",
});
