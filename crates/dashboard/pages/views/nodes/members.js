/** The present and former members of the cluster, and their table. */

import { useAnswer } from "../../answer.js";
import { bytes, duration, number, percent, short, time } from "../../format.js";
import { html } from "../../html.js";
import { nodeLink } from "../../parts/names.js";
import { Badge, Meter } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { t } from "../../words.js";

/**
 * @typedef {{ node: string, node_status?: string, version: string, uptime: string, load1: string, load5: string, load15: string,
 *   memory_total: string, process_used: number, max_fds: number }} Info
 * @typedef {{ node: string, isMember: boolean, info?: Info, stats: Record<string, number>, last: Record<string, number | null>,
 *   seen?: number }} Member Only a node that answers has `info` and `stats`. `last` is its load at the time `seen`.
 */

/** All nodes that were members in the last 7 days. @returns {{ data?: Member[], error?: string }} */
export function useAllNodes() {
  /** @type {import("../../answer.js").Live<Info[]>} */
  const nodes = useAnswer("nodes");
  /** @type {import("../../answer.js").Live<{ node: string, stats: Record<string, number> }[]>} */
  const stats = useAnswer("stats");
  /** @type {import("../../answer.js").Live<import("../overview/load.js").Monitor[]>} */
  const latest = useAnswer("monitor/latest");
  if (!nodes.data || !(latest.data || latest.error)) return { error: nodes.error };
  const names = new Set([...nodes.data, ...(latest.data ?? []).toSorted((a, b) => b.end - a.end)].map((one) => one.node));
  const data = [...names].map((node) => {
    const isIt = (/** @type {{ node: string }} */ one) => one.node === node;
    const [info, step] = [nodes.data?.find(isIt), latest.data?.find(isIt)];
    return {
      node,
      isMember: Boolean(info),
      info: info?.version ? info : undefined,
      stats: stats.data?.find(isIt)?.stats ?? {},
      last: Object.fromEntries(Object.entries(step?.series ?? {}).map(([name, [value]]) => [name, value])),
      seen: step?.end,
    };
  });
  return { data, error: nodes.error };
}

/** Milliseconds of the units in an uptime. @type {Record<string, number>} */
const UNITS = { day: 86_400_000, hour: 3_600_000, minute: 60_000, second: 1000 };

/** Reads an uptime such as `4 minutes, 52 seconds`, in milliseconds. @param {Info} info */
export const uptimeOf = ({ uptime }) =>
  [...uptime.matchAll(/(\d+) (day|hour|minute|second)/g)].reduce((sum, [, n, unit]) => sum + Number(n) * UNITS[unit], 0);

/** @param {Member} member */
export function stateOf({ info, isMember }) {
  if (!info) return html`<${Badge} kind=${isMember ? "bad" : "plain"}>${isMember ? t("no answer") : t("former member")}<//>`;
  if (info.node_status === "Running") return html`<${Badge} kind="good">${t("running")}<//>`;
  return html`<${Badge} kind="warn">${info.node_status === "Starting" ? t("starting") : t("stopping")}<//>`;
}

/** A value with its limit, if it has one. @param {string} label @param {number} value @param {number} limit */
export const usage = (label, value, limit, format = number) =>
  limit
    ? html`<span class="together">${format(value)} <${Meter} value=${value} limit=${limit} label=${label} /> <small>${format(limit)}</small></span>`
    : format(value);

/** @param {Member} member */
export const memoryOf = ({ stats }) => usage(t("Memory"), stats["memory.used"], stats["memory.limit"], bytes);

/** @param {{ rows?: Member[], name?: string }} props `name` is that of `Table`. */
export function NodeTable({ rows, name }) {
  /**
   * @param {string} title
   * @param {(one: Member, info: Info) => number | null} value
   * @returns {import("../../parts/table.js").Column<Member>}
   */
  const figure = (title, value, format = number) => ({
    title,
    isNumber: true,
    cell: (one) => format(one.info && value(one, one.info)),
    by: (one) => (one.info && value(one, one.info)) ?? "",
  });
  const seen = (/** @type {Member} */ one) =>
    !one.info && one.seen && html`<br /><small>${t("last seen {time}", { time: time(one.seen) })}</small>`;
  /** @type {import("../../parts/table.js").Column<Member>[]} */
  const columns = [
    { title: t("Node"), cell: (one) => html`<b>${nodeLink(one.node)}</b>`, by: (one) => one.node },
    { title: t("State"), cell: (one) => html`${stateOf(one)} ${seen(one)}` },
    figure(t("Clients"), (one) => one.stats["live_connections.count"]),
    { ...figure(t("Memory"), (one) => one.stats["memory.used"]), cell: memoryOf },
    figure(t("CPU"), (one) => one.last.cpu, percent),
    figure(t("Load average"), (_, info) => Number(info.load1)),
    { title: t("Version"), cell: (one) => one.info?.version ?? "–" },
    figure(t("Uptime"), (_, info) => uptimeOf(info), duration),
    ...[
      figure(t("Subscriptions"), (one) => one.stats["subscriptions.count"]),
      figure(t("Messages in"), (one) => one.last.received, short),
      figure(t("Messages out"), (one) => one.last.sent, short),
      figure(t("Open files"), (_, info) => info.process_used),
    ].map((column) => ({ ...column, isOptional: true })),
  ];
  return html`<${Table} caption=${t("Nodes")} name=${name} rows=${rows} columns=${columns} id=${(/** @type {Member} */ one) => one.node} />`;
}
