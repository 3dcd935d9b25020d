/** Charts of the load in up to 7 days, of one node or of all that have run in that time. */

import { useAnswer } from "../../answer.js";
import { bytes, duration, number, percent } from "../../format.js";
import { html } from "../../html.js";
import { Chart } from "../../parts/chart.js";
import { saveRows } from "../../parts/download.js";
import { Card, State } from "../../parts/page.js";
import { href, setQuery, useRoute } from "../../route.js";
import { useMemo } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { loadOf, TICK } from "./load.js";

/**
 * @typedef {import("./load.js").Load} Load
 * @typedef {{ title: string, lines: Record<string, string>, format?: import("../../parts/chart.js").Format, isByNode?: boolean }} Topic
 *   `lines` has the label of each series. `isByNode` marks values whose sum means nothing.
 */

const COLORS = ["--one", "--two", "--three", "--bad", "--soft"];
/** Hours of the periods, by their names in the address. @type {Record<string, number>} */
const PERIODS = { "1h": 1, "6h": 6, "24h": 24, "3d": 72, "7d": 168 };

/** @returns {Topic[]} */
const topics = () => [
  { title: t("Messages per second"), lines: { received: t("in"), sent: t("out") } },
  { title: t("Connected clients"), lines: { connections: t("clients"), sessions: t("sessions") }, format: number },
  { title: t("Time to delivery"), lines: { delivery_ms_p50: t("median"), delivery_ms_p99: t("99 %") }, format: duration },
  { title: t("Dropped messages per second"), lines: { undelivered: t("Lost or refused") } },
  { title: t("Subscriptions"), lines: { subscriptions: t("subscriptions"), topics: t("routes") }, format: number },
  { title: t("Retained messages"), lines: { retained: t("messages") }, format: number },
  { title: t("Bytes per second"), lines: { bytes_in: t("in"), bytes_out: t("out") }, format: bytes },
  { title: t("New connections per second"), lines: { connects: t("clients") } },
  { title: t("Memory"), lines: { memory: t("in use") }, format: bytes },
  { title: t("CPU"), lines: { cpu: t("in use") }, format: percent, isByNode: true },
];

/** @param {{ node?: string, ended?: number }} props At first the period reaches well beyond the time `ended`. */
export function History({ node, ended = Date.now() }) {
  const usual = Object.keys(PERIODS).find((name) => PERIODS[name] * 3_600_000 > 2 * (Date.now() - ended)) ?? "7d";
  const { query } = useRoute();
  const period = Object.hasOwn(PERIODS, query.period) ? query.period : usual;
  const isByNode = !node && query.lines === "nodes";
  const every = period === "1h" ? TICK : 3 * TICK;
  const answer = useAnswer("monitor/history", { span: PERIODS[period] * 3600, node }, { every, isKept: true });
  const load = useMemo(() => answer.data && loadOf(answer.data), [answer.data]);
  const notes = [
    load && t("steps of {time}", { time: duration(load.step) }),
    !node && (answer.meta?.silent?.length ? t("silent nodes until their last answer") : t("all nodes")),
  ];
  const choice = (/** @type {[string, number]} */ [name, hours]) => html`
    <button aria-pressed=${name === period} onClick=${() => setQuery({ period: name })}>
      ${hours > 24 ? t("{n} days", { n: hours / 24 }) : t("{n} h", { n: hours })}
    </button>`;
  const actions = html`
    <div class="switch" role="group" aria-label=${t("Period")}>${Object.entries(PERIODS).map(choice)}</div>
    ${!node && html`<button aria-pressed=${isByNode} onClick=${() => setQuery({ lines: isByNode ? "" : "nodes" })}>${t("By node")}</button>`}
    <button disabled=${!load || answer.isOld} onClick=${() => download(load)}>${t("Download CSV")}</button>`;
  const charts = load
    ? topics().flatMap((topic) => (isByNode || (topic.isByNode && !node) ? byNode(topic, load) : [summed(topic, load)]))
    : [];
  return html`
    <${Card} title=${t("Load over time")} note=${notes.filter(Boolean).join(" · ")} actions=${actions} wide>
      <${State} of=${answer} />
      ${answer.data && !load && html`<p class="message">${t("Nothing was measured in this period.")}</p>`}
      <div class="charts" key=${period} aria-busy=${answer.isOld}>
        ${charts.map((chart) => html`<${Chart} key=${chart.title} times=${load.times} ...${chart} />`)}
      </div>
    <//>
  `;
}

/** @param {Topic} topic @param {Load} load */
const summed = ({ title, lines, format }, { sum }) => ({
  title,
  format,
  lines: Object.entries(lines).map(([name, label], at) => ({
    label,
    values: sum[name] ?? [],
    color: COLORS[at],
    isDashed: at > 0,
  })),
});

/** One chart for each series, with a line for each node. @param {Topic} topic @param {Load} load */
const byNode = ({ title, lines, format }, { nodes }) =>
  Object.entries(lines).map(([name, label], _, all) => ({
    title: all.length > 1 ? `${title} · ${label}` : title,
    format,
    lines: nodes.map(({ node, series }, at) => ({
      label: node,
      link: href(["nodes", node]),
      values: series[name] ?? [],
      color: COLORS[at % COLORS.length],
      isDashed: at % 2 === 1,
    })),
  }));

/** Saves one row for each node and step. @param {Load} load */
function download({ times, nodes, sum }) {
  const names = Object.keys(sum);
  const rows = times.flatMap((at, index) =>
    nodes
      .filter(({ series }) => series.connections[index] !== null)
      .map(({ node, series }) => [new Date(at).toISOString(), node, ...names.map((name) => series[name][index] ?? "")]),
  );
  const columns = ["time", "node", ...names].map((title, at) => {
    const by = (/** @type {(string | number)[]} */ row) => row[at];
    return { title, by, cell: by };
  });
  saveRows("load", columns, { rows });
}
