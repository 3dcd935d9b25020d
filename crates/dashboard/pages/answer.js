/** Live data: answers of the API that are fetched again and again. */

import { request } from "./api.js";
import { useCallback, useEffect, useRef, useState } from "./vendor/preact.js";
import { t } from "./words.js";

/** Interval of live data, in milliseconds. */
const EVERY = 5000;

/**
 * @template T
 * @typedef {{ data: T | undefined, meta: import("./api.js").Answer<T>["meta"], error: string | undefined, isOld: boolean,
 *   isMissing?: boolean, reload: () => void }} Live `isOld` is true while the shown answer is that of another filter or page.
 */

/**
 * Fetches an answer now and then again. Pages that nobody sees fetch nothing. The last answer stays while the node is silent.
 * @template T
 * @param {string | null} path `null` fetches nothing.
 * @param {Record<string, string | number | boolean | undefined>} [query]
 * @param {{ every?: number, isKept?: boolean, hasCode?: boolean }} [options] `isKept` shows the last answer until that of a new
 *   filter or page is there. Without `hasCode` the whole answer is the data.
 * @returns {Live<T>}
 */
export function useAnswer(path, query = {}, { every = EVERY, isKept = false, hasCode = true } = {}) {
  const key = path === null ? null : JSON.stringify([path, query]);
  const [state, setState] = useState(
    /** @type {{ key: string | null, answer?: import("./api.js").Answer<T>, error?: string }} */ ({ key }),
  );
  const load = useRef(() => {});
  useEffect(() => {
    if (path === null || key === null) return;
    const aborter = new AbortController();
    let timer = 0;
    const run = async () => {
      clearTimeout(timer);
      if (!document.hidden) {
        try {
          const answer = await request("GET", path, { query, hasCode, signal: aborter.signal });
          setState({ key, answer: hasCode ? answer : { data: /** @type {T} */ (answer) } });
        } catch (error) {
          if (aborter.signal.aborted) return;
          setState((last) => ({ ...(last.key === key ? last : {}), key, error: /** @type {Error} */ (error).message }));
        }
      }
      // A reload during a request must not start a second series.
      clearTimeout(timer);
      if (every && !aborter.signal.aborted) timer = setTimeout(run, every);
    };
    const onShow = () => document.hidden || run();
    load.current = run;
    document.addEventListener("visibilitychange", onShow);
    run();
    return () => {
      aborter.abort();
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", onShow);
    };
  }, [key, every]);
  const reload = useCallback(() => load.current(), []);
  const current = state.key === key || (isKept && path !== null) ? state : { answer: undefined, error: undefined };
  const isMissing = current.error === t("It does not exist any more.");
  return {
    data: current.answer?.data,
    meta: current.answer?.meta,
    error: current.error,
    isOld: state.key !== key,
    isMissing,
    reload,
  };
}
