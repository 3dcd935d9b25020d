/** Addresses of the pages: `#/clients/ID?page=2`. */

import { store, useStore } from "./store.js";

/** @typedef {{ parts: string[], query: Record<string, string> }} Route */

/** @returns {Route} */
function read() {
  const [path, query = ""] = location.hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  const decode = (/** @type {string} */ part) => {
    try {
      return decodeURIComponent(part);
    } catch {
      return part;
    }
  };
  return { parts: path.split("/").filter(Boolean).map(decode), query: Object.fromEntries(new URLSearchParams(query)) };
}

const current = store(read());
addEventListener("hashchange", () => current.set(read()));

export { current as route };

/** Returns the current address. */
export const useRoute = () => useStore(current);

/**
 * Makes the address of a page. Names from devices may contain any character.
 * @param {string[]} parts
 * @param {Record<string, string | number | undefined>} [query]
 */
export function href(parts, query = {}) {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== "");
  const text = new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
  return `#/${parts.map(encodeURIComponent).join("/")}${text && "?"}${text}`;
}

/** Opens a page before the next rendering, which a link does not. @param {string[]} parts */
export function navigate(parts) {
  history.pushState(null, "", href(parts));
  current.set(read());
}

/** Changes the query of the current page, without a new entry in the history. @param {Record<string, string | number | undefined>} changes */
export function setQuery(changes) {
  const { parts, query } = current.value;
  history.replaceState(null, "", href(parts, { ...query, ...changes }));
  current.set(read());
}
