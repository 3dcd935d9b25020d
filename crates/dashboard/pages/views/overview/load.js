/** The load of the nodes as the API gives it, and its sum. */

/**
 * @typedef {Record<string, (number | null)[]>} Series
 * @typedef {{ node: string, step: number, end: number, series: Series }} Monitor
 * @typedef {{ step: number, times: number[], nodes: { node: string, series: Series }[], sum: Series }} Load
 *   All series have one value for each time.
 */

/** Length of the shortest step, in milliseconds. */
export const TICK = 10_000;

/**
 * The value of a metric for several nodes. Times do not add up, and each node counts the topics and retained messages of all.
 * @param {string} name
 * @param {(number | null | undefined)[]} values
 */
export function combined(name, values) {
  const known = values.filter((value) => typeof value === "number");
  if (known.length === 0) return null;
  return /_ms_|^(topics|routes|retained)\b/.test(name) ? Math.max(...known) : known.reduce((sum, value) => sum + value);
}

/** Puts all nodes on one time axis. @param {Monitor[]} all @returns {Load | undefined} */
export function loadOf(all) {
  const measured = all.filter((one) => one.series.connections.length > 0).sort((a, b) => a.node.localeCompare(b.node));
  if (measured.length === 0) return undefined;
  const { step } = measured[0];
  const startOf = (/** @type {Monitor} */ one) => one.end - (one.series.connections.length - 1) * step;
  const start = Math.min(...measured.map(startOf));
  // The sum would dip if one node's newest step were still missing.
  const latest = Math.max(...measured.map((one) => one.end));
  const end = Math.min(...measured.map((one) => one.end).filter((one) => one >= latest - TICK));
  const times = Array.from({ length: Math.round((end - start) / step) + 1 }, (_, index) => start + index * step);
  const seriesOf = (/** @type {(name: string, index: number) => number | null} */ value) =>
    Object.fromEntries(Object.keys(measured[0].series).map((name) => [name, times.map((_, index) => value(name, index))]));
  const nodes = measured.map((one) => {
    const offset = Math.round((startOf(one) - start) / step);
    return { node: one.node, series: seriesOf((name, index) => one.series[name][index - offset] ?? null) };
  });
  const sum = seriesOf((name, index) =>
    combined(
      name,
      nodes.map((one) => one.series[name][index]),
    ),
  );
  // A long step is shown at its start, as the last one ends in the future.
  return { step, times: step > TICK ? times.map((at) => at - step) : times, nodes, sum };
}
