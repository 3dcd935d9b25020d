/** Is the cluster well? */

import { useAnswer } from "../answer.js";
import { bytes, duration, number, short, time } from "../format.js";
import { html } from "../html.js";
import { Chart } from "../parts/chart.js";
import { nodeNames } from "../parts/names.js";
import { Badge, Card, Meter, Metric, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { href } from "../route.js";
import { useMemo } from "../vendor/preact.js";
import { t } from "../words.js";
import { groupsOf, messageOf } from "./alarms/kinds.js";
import { colourOf, sentencesOf, silentOf, useMembers } from "./cluster/problems.js";

/**
 * @typedef {{ node: string, node_status: string, version: string, uptime: string, load1: string, live_connections: number }} Node
 * @typedef {{ node: string, stats: Record<string, number> }} Stats
 * @typedef {import("./alarms/kinds.js").NodeAlarms} NodeAlarms
 * @typedef {import("./alarms/kinds.js").Group} Group
 * @typedef {{ node: string, step: number, end: number, series: Record<string, (number | null)[]> }} Monitor
 */

export function Overview() {
  const nodes = useAnswer(/** @type {string} */ ("nodes"));
  const members = useMembers();
  const stats = useAnswer("stats");
  const alarms = useAnswer("alarms/activated");
  const monitor = useAnswer("monitor/history", {}, { every: 10_000 });
  const groups = groupsOf(/** @type {NodeAlarms[]} */ (alarms.data ?? []));
  const history = useMemo(() => sumOf(/** @type {Monitor[] | undefined} */ (monitor.data)), [monitor.data]);
  return html`
    <${Page} title=${t("Overview")}>
      <${State} of=${members} />
      ${members.data && !members.error && html`<${Health} members=${members.data} alarms=${alarms.data ? groups : undefined} />`}
      <${Silent} silent=${monitor.meta?.silent} />
      ${history && html`<${Metrics} history=${history} />`}
      ${
        groups.length > 0 &&
        html`<${Card} title=${t("Alarms")} actions=${html`<a href=${href(["alarms"])}>${t("All alarms")}</a>`} wide><${Alarms} alarms=${groups} /><//>`
      }
      ${history && html`<${History} history=${history} isPartial=${Boolean(monitor.meta?.silent?.length)} />`}
      <${Card} title=${t("Nodes")} actions=${html`<a href=${href(["cluster"])}>${t("Show the cluster")}</a>`} wide>
        <${Nodes} nodes=${nodes.data} stats=${stats.data} />
      <//>
    <//>
  `;
}

/** @param {{ members: import("./cluster/problems.js").Members, alarms?: Group[] }} props */
function Health({ members, alarms }) {
  const [silent, count] = [silentOf(members), members.running_nodes.length];
  const about = { n: number(count), names: silent.join(", "), title: alarms?.[0]?.kind.title ?? "" };
  const nodes = silent.length
    ? t("Not running, or out of reach: {names}.", about)
    : count === 1
      ? t("The node runs.")
      : t("All {n} nodes run.", about);
  const colour = colourOf(members);
  if (colour || !alarms) return html`<p class="health ${colour ?? "good"}" role="status">${nodes} ${sentencesOf(members)}</p>`;
  const rest =
    alarms.length > 1
      ? t("Most urgent alarm: {title}.", about)
      : alarms.length === 1
        ? t("Alarm: {title}.", about)
        : t("No alarm is active.");
  return html`<p class="health ${alarms.length ? "warn" : "good"}" role="status">${nodes} ${rest}</p>`;
}

/** @param {{ alarms: Group[] }} props */
function Alarms({ alarms }) {
  /** @type {import("../parts/table.js").Column<Group>[]} */
  const columns = [
    { title: t("Alarm"), cell: ({ kind }) => html`<b>${kind.title}</b><br /><small>${kind.todo}</small>` },
    { title: t("Description"), cell: ({ alarms }) => messageOf(alarms[0]) },
    { title: t("Node"), cell: ({ nodes }) => nodeNames(nodes) },
    { title: t("Since"), cell: ({ alarms }) => time(Math.min(...alarms.map((one) => one.activate_at)) / 1000) },
  ];
  return html`<${Table} caption=${t("Active alarms")} rows=${alarms} columns=${columns} id=${(/** @type {Group} */ one) => one.kind.name} />`;
}

/** @typedef {{ times: number[], series: Record<string, (number | null)[]> }} Past */

/** @param {{ history: Past }} props */
function Metrics({ history }) {
  const now = (/** @type {string} */ name) => history.series[name]?.at(-1);
  const dropped = now("dropped") ?? 0;
  const causes =
    dropped > 0 &&
    html`· <a href=${href(["alarms"])}>${t("Alarms")}</a> · <a href=${href(["clients"], { _gte_mqueue_dropped: 1 })}>${t("Clients")}</a>`;
  return html`
    <div class="metrics">
      <${Metric} label=${t("Connected clients")} value=${number(now("connections"))} />
      <${Metric} label=${t("Messages in")} value=${short(now("received"))} note=${t("per second")} />
      <${Metric} label=${t("Messages out")} value=${short(now("sent"))} note=${t("per second")} />
      <${Metric} label=${t("Dropped")} value=${short(dropped)} note=${html`${t("per second")} ${causes}`} kind=${dropped > 0 ? "warn" : ""} />
    </div>
  `;
}

/** @param {{ history: Past, isPartial: boolean }} props */
function History({ history: { times, series }, isPartial }) {
  const line = (/** @type {string} */ name, /** @type {string} */ label, color = "--one") => ({
    label,
    color,
    values: series[name] ?? [],
  });
  const latency = (/** @type {number | null} */ value) => (value === null ? "–" : duration(value));
  return html`
    <${Card} title=${t("Last hour")} note=${isPartial ? t("silent nodes until their last answer") : t("all nodes")} wide>
      <div class="charts">
        <${Chart} title=${t("Messages per second")} times=${times} lines=${[line("received", t("in")), line("sent", t("out"), "--two")]} />
        <${Chart} title=${t("Connected clients")} times=${times} lines=${[line("connections", t("clients"))]} />
        <${Chart}
          title=${t("Time to delivery")}
          times=${times}
          format=${latency}
          lines=${[line("delivery_ms_p50", t("median")), line("delivery_ms_p99", t("99 %"), "--two")]}
        />
        <${Chart} title=${t("Dropped messages per second")} times=${times} lines=${[line("dropped", t("dropped"), "--bad")]} />
      </div>
    <//>
  `;
}

/** @param {Node} node */
const isRunning = (node) => node.node_status === "Running";

/** Milliseconds of the units in an uptime. @type {Record<string, number>} */
const UNITS = { day: 86_400_000, hour: 3_600_000, minute: 60_000, second: 1000 };

/** Shortens an uptime such as `4 minutes, 52 seconds`, in the language of the pages. @param {string} text */
const uptimeOf = (text) =>
  duration([...text.matchAll(/(\d+) (day|hour|minute|second)/g)].reduce((sum, [, n, unit]) => sum + Number(n) * UNITS[unit], 0));

/** @param {{ nodes?: Node[], stats?: Stats[] }} props */
function Nodes({ nodes, stats = [] }) {
  const metric = (/** @type {Node} */ node, /** @type {string} */ name) =>
    stats.find((one) => one.node === node.node)?.stats[name] ?? 0;
  const memory = (/** @type {Node} */ node) => {
    const [used, limit] = [metric(node, "memory.used"), metric(node, "memory.limit")];
    return html`${bytes(used)} <${Meter} value=${used} limit=${limit} label=${t("Memory")} /> <small>${bytes(limit)}</small>`;
  };
  const ifRunning = (/** @type {(node: Node) => unknown} */ cell) => (/** @type {Node} */ node) =>
    isRunning(node) ? cell(node) : "–";
  return html`
    <${Table}
      caption=${t("Nodes")}
      rows=${nodes}
      id=${(/** @type {Node} */ node) => node.node}
      columns=${[
        { title: t("Node"), cell: (/** @type {Node} */ node) => html`<b>${node.node}</b>` },
        {
          title: t("State"),
          cell: (/** @type {Node} */ node) =>
            isRunning(node) ? html`<${Badge} kind="good">${t("running")}<//>` : html`<${Badge} kind="bad">${t("no answer")}<//>`,
        },
        { title: t("Clients"), isNumber: true, cell: ifRunning((node) => number(node.live_connections)) },
        { title: t("Memory"), cell: ifRunning(memory) },
        { title: t("Load average"), isNumber: true, cell: ifRunning((node) => node.load1) },
        { title: t("Version"), cell: ifRunning((node) => node.version) },
        { title: t("Uptime"), cell: ifRunning((node) => uptimeOf(node.uptime)) },
      ]}
    />
  `;
}

/** Adds up the series of all nodes. Of times it takes the longest. @param {Monitor[] | undefined} nodes @returns {Past | undefined} */
function sumOf(nodes) {
  if (!nodes?.length) return undefined;
  const { step } = nodes[0];
  // The newest step that all nodes have; the last steps of a node that hangs are empty.
  const latest = Math.max(...nodes.map((one) => one.end));
  const end = Math.min(...nodes.map((one) => one.end).filter((one) => one > latest - 2 * step));
  const spans = nodes.map((one) => one.series.connections.length - Math.round((one.end - end) / step));
  const length = Math.min(Math.max(...spans), UNITS.hour / step);
  const times = Array.from({ length }, (_, index) => end - (length - 1 - index) * step);
  /** @type {Past["series"]} */
  const series = {};
  for (const node of nodes) {
    const ahead = Math.round((node.end - end) / step);
    for (const [name, values] of Object.entries(node.series)) {
      const isTime = name.includes("_ms_");
      series[name] ??= Array(length).fill(null);
      for (const [index, value] of values.entries()) {
        const at = length - values.length + ahead + index;
        const before = series[name][at];
        if (value === null || at < 0 || at >= length) continue;
        series[name][at] = isTime ? Math.max(before ?? 0, value) : (before ?? 0) + value;
      }
    }
  }
  return { times, series };
}
