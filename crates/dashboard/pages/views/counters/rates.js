/** The speed at which counters grow between two answers. */

import { useMemo, useRef } from "../../vendor/preact.js";

/** @typedef {Record<string, Record<string, number>>} Counts The counters of each node. */

/**
 * Returns a function for the rate of a counter on some nodes, per second. It gives `null` until the second answer.
 * @template {{ node: string }} T
 * @param {T[] | undefined} answer
 * @param {(one: T) => Record<string, number>} countsOf
 * @returns {(name: string, nodes: { node: string }[]) => number | null}
 */
export function useRates(answer, countsOf) {
  const last = useRef({ at: 0, counts: /** @type {Counts} */ ({}) });
  return useMemo(() => {
    const before = last.current;
    const now = { at: performance.now(), counts: Object.fromEntries((answer ?? []).map((one) => [one.node, countsOf(one)])) };
    last.current = now;
    return (name, nodes) => {
      // A node that has joined, or has restarted and counts from 0 again, has no rate yet.
      const growths = nodes.map(({ node }) => now.counts[node]?.[name] - before.counts[node]?.[name]).filter((one) => one >= 0);
      return growths.length > 0 ? (1000 * growths.reduce((sum, one) => sum + one)) / (now.at - before.at) : null;
    };
  }, [answer]);
}
