/** Tables. On narrow screens each row is a card. */

import { number } from "../format.js";
import { html } from "../html.js";
import { useState } from "../vendor/preact.js";
import { t } from "../words.js";

/**
 * @template Row
 * @typedef {{ title: string, cell: (row: Row) => unknown, by?: (row: Row) => string | number, isNumber?: boolean }} Column
 *   `by` makes the column sortable.
 */

/** Rows that are shown at once. Long lists that are here in full get pages. */
const ROWS = 50;

/**
 * @template Row
 * @param {{ caption: string, columns: Column<Row>[], rows: Row[] | undefined, empty?: string, id?: (row: Row) => string,
 *   silent?: string[] }} props `silent` are the nodes whose rows are missing. With any, `empty` may not be true.
 */
export function Table({ caption, columns, rows, empty, id, silent }) {
  const [order, setOrder] = useState({ column: -1, isUp: true });
  const [wanted, setPage] = useState(1);
  if (!rows) return null;
  if (rows.length === 0 && silent?.length) return html`<p class="message">${t("Nothing on the nodes that have answered.")}</p>`;
  if (rows.length === 0) return html`<p class="message">${empty ?? t("Nothing here.")}</p>`;
  const by = columns[order.column]?.by;
  const sorted = by ? [...rows].sort((a, b) => compare(by(a), by(b)) * (order.isUp ? 1 : -1)) : rows;
  const pages = Math.ceil(rows.length / ROWS);
  const page = Math.min(wanted, pages);
  const shown = sorted.slice((page - 1) * ROWS, page * ROWS);
  const head = (/** @type {Column<Row>} */ column, /** @type {number} */ index) => {
    if (!column.title) return html`<th scope="col"><span class="unseen">${t("Actions")}</span></th>`;
    if (!column.by) return html`<th scope="col" class=${column.isNumber ? "number" : ""}>${column.title}</th>`;
    const isSorted = order.column === index;
    const direction = order.isUp ? "ascending" : "descending";
    const sort = () => setOrder({ column: index, isUp: isSorted ? !order.isUp : !column.isNumber });
    return html`<th scope="col" class=${column.isNumber ? "number" : ""} aria-sort=${isSorted ? direction : "none"}>
      <button class="sort" onClick=${sort}>${column.title}</button>
    </th>`;
  };
  return html`
    <div class="table" role="group" aria-label=${caption} tabindex="0">
      <table>
        <caption class="unseen">${caption}</caption>
        <thead><tr>${columns.map(head)}</tr></thead>
        <tbody>
          ${shown.map(
            (row, index) => html`<tr key=${id ? id(row) : index}>
              ${columns.map(
                (column) =>
                  html`<td data-title=${column.title} class=${column.isNumber ? "number" : ""}><div>${column.cell(row)}</div></td>`,
              )}
            </tr>`,
          )}
        </tbody>
      </table>
    </div>
    <${Pager} meta=${{ page, limit: ROWS, count: rows.length, hasnext: page < pages }} onPage=${setPage} />
  `;
}

/** @param {string | number} a @param {string | number} b */
const compare = (a, b) =>
  typeof a === "number" && typeof b === "number" ? a - b : String(a).localeCompare(String(b), undefined, { numeric: true });

/**
 * Buttons for the pages of a long list.
 * @param {{ meta?: { page: number, limit: number, count: number, hasnext: boolean }, onPage: (page: number) => void }} props
 */
export function Pager({ meta, onPage }) {
  if (!meta || (meta.page === 1 && !meta.hasnext)) return null;
  const about = { n: number(meta.page), all: number(Math.ceil(meta.count / meta.limit)) };
  return html`
    <nav class="pager" aria-label=${t("Pages of the list")}>
      <button disabled=${meta.page <= 1} onClick=${() => onPage(meta.page - 1)}>${t("Previous")}</button>
      <span>${meta.count >= 0 ? t("Page {n} of {all}", about) : t("Page {n}", about)}</span>
      <button disabled=${!meta.hasnext} onClick=${() => onPage(meta.page + 1)}>${t("Next")}</button>
    </nav>
  `;
}
