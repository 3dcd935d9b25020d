/** Long lists: the server filters them and cuts them into pages. Filters and page are in the address. */

import { useAnswer } from "../answer.js";
import { html } from "../html.js";
import { setQuery, useRoute } from "../route.js";
import { useState } from "../vendor/preact.js";
import { Filters } from "./filters.js";
import { Silent, State } from "./page.js";
import { Pager, Table } from "./table.js";

/** Rows of a page. */
export const ROWS = 50;

/**
 * One page of an answer of `useAnswer`. It is pale while an older answer is shown.
 * @template Row
 * @param {{ of: import("../answer.js").Live<Row[]>, caption: string, columns: import("./table.js").Column<Row>[], empty?: string,
 *   id?: (row: Row) => string, onPage?: (page: number) => void }} props
 */
export const Rows = ({ of, onPage = (page) => setQuery({ page }), ...table }) => html`
  <${State} of=${of} />
  <${Silent} silent=${of.meta?.silent} />
  <div aria-busy=${of.isOld}><${Table} rows=${of.data} silent=${of.meta?.silent} ...${table} /></div>
  <${Pager} meta=${of.meta} onPage=${onPage} />
`;

/**
 * A list with its filters. `columns` gets a function that fetches the list again.
 * @template Row
 * @param {{ path: string, caption: string, columns: (reload: () => void) => import("./table.js").Column<Row>[], empty?: string,
 *   id?: (row: Row) => string, fields?: import("./dialog.js").Field[], more?: import("./dialog.js").Field[],
 *   queryOf?: (query: Record<string, string>) => Record<string, string> }} props `queryOf` changes the filters for the API.
 */
export function List({ path, columns, fields = [], more, queryOf = (query) => query, ...table }) {
  const { page, ...query } = useRoute().query;
  /** @type {import("../answer.js").Live<Row[]>} */
  const found = useAnswer(path, { ...queryOf(query), _page: page, _limit: ROWS }, { isKept: true });
  return html`
    ${fields.length > 0 && html`<${Filters} fields=${fields} more=${more} />`}
    <${Rows} of=${found} columns=${columns(found.reload)} ...${table} />
  `;
}

/**
 * Cuts a complete list into pages.
 * @template Row
 * @param {{ rows: Row[], caption: string, columns: import("./table.js").Column<Row>[], empty?: string, id?: (row: Row) => string,
 *   silent?: string[] }} props
 */
export function Pages({ rows, ...table }) {
  const [wanted, setPage] = useState(1);
  const page = Math.min(wanted, Math.max(1, Math.ceil(rows.length / ROWS)));
  const meta = { page, limit: ROWS, count: rows.length, hasnext: page * ROWS < rows.length };
  return html`
    <${Table} rows=${rows.slice((page - 1) * ROWS, page * ROWS)} ...${table} />
    <${Pager} meta=${meta} onPage=${setPage} />
  `;
}
