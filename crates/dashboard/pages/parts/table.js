/** Tables. On narrow screens each row is a card. */

import { number } from "../format.js";
import { html } from "../html.js";
import { useState } from "../vendor/preact.js";
import { t } from "../words.js";
import { sorted, sortName, useColumns } from "./columns.js";
import { askAllRows, saveRows } from "./download.js";
import { useSelection } from "./selection.js";

/**
 * @template Row
 * @typedef {import("./columns.js").Column<Row>} Column
 */

/**
 * @template Row
 * @typedef {object} TableProps
 * @property {string} caption
 * @property {Column<Row>[]} columns
 * @property {Row[]} [rows]
 * @property {string} [name] Makes the table a list: all columns sort, and the operator can choose and download them.
 * @property {string} [empty]
 * @property {boolean} [isBrief] On a phone a row has only its name, its state and its buttons. Its own page has the rest.
 * @property {(row: Row) => string} [id]
 * @property {string[]} [silent] The nodes whose rows are missing. With any, `empty` may not be true.
 * @property {import("./selection.js").Bulk<Row> | false} [bulk] Changes of several rows. They need `id`.
 * @property {import("./download.js").Source} [source] The whole list, if `rows` are a part of it.
 * @property {{ order: string, setOrder: (order: string) => void, isSortedByApi?: boolean }} [sorting] Replaces the table's own order.
 */

/** The last column, for accounts that may change something. @template Row @param {boolean} isAllowed @param {(row: Row) => unknown} cell */
export const buttonColumn = (isAllowed, cell) =>
  isAllowed ? [{ title: "", cell: (/** @type {Row} */ row) => html`<div class="actions">${cell(row)}</div>` }] : [];

/** Rows of a page. */
export const ROWS = 50;

/** @template Row @param {TableProps<Row>} props */
export function Table(props) {
  const { caption, columns, rows, name, empty, id, silent, source, sorting } = props;
  const [ownOrder, setOwnOrder] = useState("");
  const [wanted, setPage] = useState(1);
  const { visible, choose } = useColumns(name, columns);
  const selection = useSelection(props);
  if (!rows) return null;
  if (rows.length === 0 && silent?.length) return html`<p class="message">${t("Nothing on the nodes that have answered.")}</p>`;
  if (rows.length === 0) return html`<p class="message">${empty ?? t("Nothing here.")}</p>`;
  const { order = ownOrder, setOrder = setOwnOrder, isSortedByApi = false } = sorting ?? {};
  const pages = Math.ceil(rows.length / ROWS);
  const page = Math.min(wanted, pages);
  const shown = (isSortedByApi ? rows : sorted(rows, columns, order)).slice((page - 1) * ROWS, page * ROWS);
  const heads = visible.map((column) => {
    const canSort = column.title && (isSortedByApi ? column.field : name || column.by);
    return { ...column, sort: canSort ? sortName(column, columns.indexOf(column)) : undefined };
  });
  const isDetail = (/** @type {Column<Row>} */ { title }) => props.isBrief && title !== "" && title !== t("State");
  const onOrder = (/** @type {string} */ next) => {
    setOrder(next);
    setPage(1);
  };
  const save = (/** @type {{ rows: Row[], silent?: string[] }} */ list) =>
    saveRows(name ?? "", visible, { ...list, rows: sorted(list.rows, columns, order) });
  const tools = html`<div class="tools">
    ${selection && html`<label class="narrow">${selection.pageBox(shown)} ${t("Select this page")}</label>`}
    ${selection?.buttons}
    <div class="actions">
      <${OrderChoice} heads=${heads} order=${order} onOrder=${onOrder} />
      <button onClick=${choose}>${t("Columns")}</button>
      <button onClick=${() => (source ? askAllRows(source, id, save) : save({ rows, silent }))}>${t("Download CSV")}</button>
    </div>
  </div>`;
  return html`
    ${name && tools}
    <div class="table" role="group" aria-label=${caption} tabindex="0">
      <table>
        <caption class="unseen">${caption}</caption>
        <thead><tr>
          ${selection && html`<td class="select">${selection.pageBox(shown)}</td>`}
          ${heads.map((head) => html`<${Heading} head=${head} order=${order} onOrder=${onOrder} />`)}
        </tr></thead>
        <tbody>
          ${shown.map(
            (row, index) => html`<tr key=${id ? id(row) : index}>
              ${selection && html`<td class="select">${selection.rowBox(row)}</td>`}
              ${visible.map(
                (column, at) =>
                  html`<td data-title=${column.title} class="${column.isNumber ? "number" : ""} ${at > 0 && isDetail(column) ? "detail" : ""}"><div>${column.cell(row)}</div></td>`,
              )}
            </tr>`,
          )}
        </tbody>
      </table>
    </div>
    <${Pager} meta=${{ page, limit: ROWS, count: rows.length, hasnext: page < pages }} onPage=${setPage} />
  `;
}

/** @typedef {{ title: string, sort?: string, isNumber?: boolean, isTime?: boolean }} Head */

/** A third click restores the order of the API. @param {{ head: Head, order: string, onOrder: (order: string) => void }} props */
function Heading({ head: { title, sort, isNumber, isTime }, order, onOrder }) {
  if (!title) return html`<th scope="col"><span class="unseen">${t("Actions")}</span></th>`;
  if (!sort) return html`<th scope="col" class=${isNumber ? "number" : ""}>${title}</th>`;
  const orders = isNumber || isTime ? [`-${sort}`, sort] : [sort, `-${sort}`];
  const direction = order === sort ? "ascending" : order === `-${sort}` ? "descending" : "none";
  return html`<th scope="col" class=${isNumber ? "number" : ""} aria-sort=${direction}>
    <button class="sort" onClick=${() => onOrder(orders[orders.indexOf(order) + 1] ?? "")}>${title}</button>
  </th>`;
}

/** Narrow screens have no headings to click. @param {{ heads: Head[], order: string, onOrder: (order: string) => void }} props */
const OrderChoice = ({ heads, order, onOrder }) => html`
  <select class="narrow" aria-label=${t("Sort by")} value=${order}
    onChange=${(/** @type {{ target: HTMLSelectElement }} */ event) => onOrder(event.target.value)}>
    <option value="">${t("Sort by")}</option>
    ${heads.map(({ title, sort }) => sort && html`<option value=${sort}>${title} ▲</option><option value="-${sort}">${title} ▼</option>`)}
  </select>
`;

/**
 * Buttons for a list whose pages begin at cursors. `passed` has those of the pages after the first.
 * @param {{ passed: string[], next?: string | false, onChange: (passed: string[]) => void }} props
 */
export function CursorPager({ passed, next, onChange }) {
  const meta = { page: passed.length + 1, limit: ROWS, count: -1, hasnext: Boolean(next) };
  const turn = (/** @type {number} */ page) => onChange(page > meta.page ? [...passed, next || ""] : passed.slice(0, -1));
  return html`<${Pager} meta=${meta} onPage=${turn} />`;
}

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
