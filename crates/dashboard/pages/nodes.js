/** Answers that each node gives for itself. */

import { request, segment } from "./api.js";
import { useCallback, useEffect, useState } from "./vendor/preact.js";

/**
 * Asks all running nodes once, and again after `reload`.
 * @template T
 * @param {string} path Without `nodes/NAME/`.
 * @returns {{ data: { node: string, data: T }[] | undefined, silent: string[], error: string | undefined, reload: () => void }}
 */
export function useNodes(path) {
  const [state, setState] = useState({
    data: /** @type {{ node: string, data: T }[] | undefined} */ (undefined),
    silent: /** @type {string[]} */ ([]),
    error: /** @type {string | undefined} */ (undefined),
  });
  const reload = useCallback(async () => {
    try {
      const nodes = /** @type {{ node: string, node_status: string }[]} */ ((await request("GET", "nodes")).data);
      const names = nodes.filter((one) => one.node_status === "Running").map((one) => one.node);
      const answers = await Promise.allSettled(names.map((node) => request("GET", `nodes/${segment(node)}/${path}`)));
      const data = answers.flatMap((one, at) => (one.status === "fulfilled" ? [{ node: names[at], data: one.value.data }] : []));
      const failed = answers.find((one) => one.status === "rejected");
      if (failed && data.length === 0) throw failed.reason;
      const silent = nodes.map((one) => one.node).filter((node) => !data.some((one) => one.node === node));
      setState({ data, silent, error: undefined });
    } catch (error) {
      setState((last) => ({ ...last, error: /** @type {Error} */ (error).message }));
    }
  }, [path]);
  useEffect(() => void reload(), [reload]);
  return { ...state, reload };
}
