/** The points of a topic's plot in a stream: all messages of the period, or a sample that covers it. */

import { request } from "../../api.js";
import { useEffect, useState } from "../../vendor/preact.js";
import { pointOf } from "../tree/value.js";
import { asSample, FOLLOW_EVERY } from "./messages.js";

/**
 * @typedef {Record<string, string | number | undefined>} Query
 * @typedef {{ points: import("../tree/value.js").Point[], step?: number, next?: number, error?: string }} Plotted A sample has a `step`.
 */

/** A period with more messages is sampled, in so many steps. The node takes a few messages of each. */
const POINTS_MAX = 5000;
const STEPS = 500;
const PAYLOAD_BYTES = 64 * 1024;

/** @param {string} path @param {Query} query @param {AbortSignal} signal @param {Plotted} known @returns {Promise<Plotted>} */
async function update(path, query, signal, known) {
  const get = async (/** @type {Query} */ more) =>
    (await request("GET", path, { query: { ...query, truncate: PAYLOAD_BYTES, ...more }, signal })).data;
  const read = async (/** @type {Plotted} */ { points, step, next }, /** @type {number} */ most) => {
    let [range, hasMore] = [/** @type {Query} */ (next ? { from: next } : {}), true];
    while (hasMore && points.length < most) {
      const page = await get({ ...range, step, limit: POINTS_MAX });
      points = points.concat(page.messages.map(asSample).map(pointOf));
      [range, hasMore] = [{ from: page.next, until: page.until }, page.hasnext];
    }
    return { points, step, next: Number(range.from), hasMore };
  };
  const all = await read(known, known.step ? 2 * POINTS_MAX : POINTS_MAX);
  if (!all.hasMore && all.points.length <= 2 * POINTS_MAX) return all;
  const [last] = (await get({ order: "newest", limit: 1 })).messages;
  if (!last) return { points: [] };
  const step = Math.max(1, Math.ceil((last.ts - all.points[0].at * 1000) / STEPS));
  const sample = await read({ points: [], step }, Infinity);
  const end = pointOf(asSample(last));
  return { ...sample, points: sample.points.every((one) => one.at < end.at) ? [...sample.points, end] : sample.points };
}

/** A period without an end grows with new messages. @param {string} path @param {Query} query */
export function usePoints(path, query) {
  const [state, setState] = useState(/** @type {Plotted} */ ({ points: [] }));
  useEffect(() => {
    const aborter = new AbortController();
    let [known, timer] = [/** @type {Plotted} */ ({ points: [] }), 0];
    const run = async () => {
      const failed = (/** @type {Error} */ error) => ({ ...known, error: error.message });
      if (!document.hidden || !known.next) known = await update(path, query, aborter.signal, known).catch(failed);
      if (aborter.signal.aborted) return;
      setState(known);
      if (!query.until) timer = setTimeout(run, FOLLOW_EVERY);
    };
    run();
    return () => {
      aborter.abort();
      clearTimeout(timer);
    };
  }, [path, JSON.stringify(query)]);
  return state;
}
