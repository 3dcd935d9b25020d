/** Moving clients: the evacuation of a node, and the rebalance of the cluster. */

import { useAnswer } from "../answer.js";
import { may } from "../api.js";
import { time } from "../format.js";
import { html } from "../html.js";
import { numberColumn } from "../parts/columns.js";
import { nodeLink } from "../parts/names.js";
import { Badge, Card, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { reported } from "../reported.js";
import { useRoute } from "../route.js";
import { t } from "../words.js";
import { alarmsOf, messageOf } from "./alarms/kinds.js";
import { Process } from "./draining/process.js";
import { askDrain, askRebalance, toleranceOf } from "./draining/start.js";

/**
 * @import { Status } from "./draining/process.js"
 * @typedef {{ node: string, node_status: string, live_connections?: number }} NodeLoad
 */

export function Draining() {
  /** @type {import("../answer.js").Live<{ evacuations: Status[], rebalances: Status[], silent?: string[] }>} */
  const status = useAnswer("load_rebalance/global_status", {}, { every: 1000, hasCode: false });
  /** @type {import("../answer.js").Live<NodeLoad[]>} */
  const nodes = useAnswer("nodes", {}, { every: 2000 });
  const { evacuations = [], rebalances = [], silent = [] } = status.data ?? {};
  const running = nodes.data?.filter((one) => one.node_status === "Running");
  /** @type {Map<string, string>} */
  const roles = new Map();
  for (const { node } of evacuations) roles.set(node, t("out of service"));
  for (const node of rebalances.flatMap((one) => one.donors ?? [])) roles.set(node, t("gives clients away"));
  const serving = running?.map((one) => one.node).filter((node) => !roles.has(node)) ?? [];
  const total = running?.reduce((sum, one) => sum + (one.live_connections ?? 0), 0);
  const loads = running?.map((one) => one.live_connections ?? 0) ?? [];
  const mean = (total ?? 0) / (loads.length || 1);
  const tolerance = toleranceOf(mean);
  const isUneven = mean - Math.min(...loads) > Math.max(tolerance, mean / 2);
  const wanted = useRoute().query.node;
  /** @type {import("../parts/table.js").Column<NodeLoad>[]} */
  const columns = [
    { title: t("Node"), by: (one) => one.node, cell: (one) => nodeLink(one.node) },
    {
      title: t("State"),
      cell: ({ node }) =>
        silent.includes(node)
          ? "–"
          : html`<${Badge} kind=${roles.has(node) ? "warn" : "good"}>${roles.get(node) ?? t("in service")}<//>`,
    },
    numberColumn(t("Connections"), (one) => one.live_connections ?? 0),
    {
      title: t("Share"),
      isNumber: true,
      cell: ({ live_connections = 0 }) => (total ? `${Math.round((live_connections / total) * 100)} %` : "–"),
    },
  ];
  const drain = (/** @type {NodeLoad} */ { node }) =>
    serving.includes(node) &&
    html`<button class=${node === wanted ? "main" : ""} onClick=${() => askDrain(node, serving, status.reload)}>${t("Drain")}</button>`;
  if (may("administrator")) columns.push({ title: "", cell: drain });
  const rebalance = html`<button disabled=${serving.length < 2} onClick=${() => askRebalance(serving, tolerance, status.reload)}>${t("Rebalance")}</button>`;
  const processes = [...evacuations, ...rebalances];
  const isIdle = status.data && !status.error && processes.length === 0 && silent.length === 0;
  return html`
    <${Page} title=${t("Drain and rebalance")} actions=${may("administrator") && rebalance}>
      <${State} of=${status} />
      <${Silent} silent=${silent} />
      <div class="state">
        ${isIdle && html`<p class="health good" role="status">${t("No node is drained, and no rebalance runs.")}</p>`}
        ${isIdle && isUneven && html`<p class="message warn">${t("A node has far fewer clients than the others. Rebalance moves some there.")}</p>`}
        ${processes.map((one) => html`<${Process} status=${one} onDone=${status.reload} />`)}
      </div>
      <${LastFailure} key=${rebalances.length} />
      <${Card} title=${t("Nodes")} wide>
        <p class="note">${reported(t("Clients reconnect through your load balancer. It must check `/ready`, or it sends them back to the same node."))}</p>
        <${State} of=${nodes} />
        <${Table} caption=${t("Nodes")} rows=${status.data && running} columns=${columns} id=${(/** @type {NodeLoad} */ one) => one.node} />
      <//>
    <//>
  `;
}

/** A rebalance that fails leaves the status as a finished one does. Only its alarm shows the difference. */
function LastFailure() {
  const [last] = alarmsOf(useAnswer("alarms/activated").data ?? [])
    .filter((one) => one.name === "rebalance_failed")
    .sort((a, b) => b.activate_at - a.activate_at);
  return html`<div class="state">${last && html`<p class="message warn">${time(last.activate_at / 1000)} ${messageOf(last)}</p>`}</div>`;
}
