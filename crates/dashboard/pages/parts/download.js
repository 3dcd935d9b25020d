/** Files for the operator: lists as CSV. */

import { request } from "../api.js";
import { number } from "../format.js";
import { t } from "../words.js";
import { plainValue } from "./columns.js";
import { ask, note } from "./dialog.js";

/** @typedef {{ path: string, query: Record<string, string> }} Source A list of the API, with its filters. */

/** Rows of a file. The browser has all of them in memory. */
const ROWS_MAX = 100_000;
const ROWS_PER_REQUEST = 2000;

/** Reads a file that the operator has chosen. @param {File} file @returns {Promise<string>} */
export const base64Of = (file) =>
  new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(String(reader.result).split(";base64,")[1] ?? "");
    reader.onerror = () => reject(new Error(t("The file has changed or cannot be read. Choose it again.")));
    reader.readAsDataURL(file);
  });

/** @param {string} name @param {string} type @param {BlobPart} content */
export function saveFile(name, type, content) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([content], { type }));
  link.download = name;
  link.click();
  // The browser reads it a moment later.
  setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
}

/** The start of a formula. In some locales a spreadsheet ignores the quotes, and begins a cell after a semicolon, tab or line break. */
const FORMULA = /(^|[;\t\r\n])(?=(?:[^\S\t\r\n]|")*[-=+@－＝＋＠])/g;

/** Devices choose their names, so an apostrophe turns each formula into text. @param {string | number} value */
const csvField = (value) => (typeof value === "number" ? value : `"${value.replace(FORMULA, "$1'").replaceAll('"', '""')}"`);

/**
 * Saves rows, and tells the operator if some are missing.
 * @template Row
 * @param {string} name
 * @param {import("./columns.js").Column<Row>[]} columns
 * @param {{ rows: Row[], silent?: string[], isCut?: boolean }} list
 */
export function saveRows(name, columns, { rows, silent = [], isCut }) {
  const titled = columns.filter((one) => one.title);
  const lines = [titled.map((one) => one.title), ...rows.map((row) => titled.map((one) => plainValue(one, row)))];
  const text = lines.map((line) => `${line.map(csvField).join(",")}\r\n`).join("");
  // Excel reads UTF-8 only after a byte order mark.
  saveFile(`${name}-${new Date().toLocaleString("sv").replace(/\D/g, "-")}.csv`, "text/csv", `\ufeff${text}`);
  const gaps = [
    isCut && t("The list has more than {n} rows. Download the others with a filter.", { n: number(ROWS_MAX) }),
    silent.length > 0 && t("No answer from {nodes}", { nodes: silent.join(", ") }),
  ].filter(Boolean);
  if (gaps.length > 0) ask({ title: t("The file is incomplete"), text: gaps.join(" "), yes: t("Done") });
  else note(t("Downloaded rows: {n}", { n: number(rows.length) }));
}

/**
 * Asks, and fetches all pages of a list.
 * @template Row
 * @param {Source} source
 * @param {((row: Row) => string) | undefined} id A row may come twice if the list changes between two pages.
 * @param {(list: { rows: Row[], silent: string[], isCut: boolean }) => void} then
 */
export const askAllRows = ({ path, query }, id, then) =>
  ask({
    title: t("Download CSV"),
    text: t("The file has the visible columns of all rows that match the filter, up to {n} rows.", { n: number(ROWS_MAX) }),
    yes: t("Download"),
    action: async (_, { signal, onProgress }) => {
      /** @type {Map<string | number, Row>} */
      const rows = new Map();
      /** @type {Set<string>} */
      const silent = new Set();
      let hasMore = true;
      for (let page = 1; hasMore && page * ROWS_PER_REQUEST <= ROWS_MAX; page++) {
        const { data, meta } = await request("GET", path, { query: { ...query, _page: page, _limit: ROWS_PER_REQUEST }, signal });
        for (const row of data) rows.set(id?.(row) ?? rows.size, row);
        for (const node of meta?.silent ?? []) silent.add(node);
        hasMore = Boolean(meta?.hasnext);
        onProgress(rows.size, Math.min(meta?.count ?? -1, ROWS_MAX));
      }
      then({ rows: [...rows.values()], silent: [...silent], isCut: hasMore });
    },
  });
