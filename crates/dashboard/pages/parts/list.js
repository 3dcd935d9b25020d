/** Long lists: the server filters them and cuts them into pages. Filters, order and page are in the address. */

import { useAnswer } from "../answer.js";
import { number } from "../format.js";
import { html } from "../html.js";
import { setQuery, useRoute } from "../route.js";
import { useEffect } from "../vendor/preact.js";
import { t } from "../words.js";
import { Filters } from "./filters.js";
import { Silent, State } from "./page.js";
import { Pager, ROWS, Table } from "./table.js";

/** Rows that a sorted list reaches: the largest page of the API. */
const SORTED_MAX = 10_000;

/**
 * @template Row
 * @typedef {import("../answer.js").Live<Row[]> & { source: import("./download.js").Source, order: string, isSortedByApi: boolean }} Listed
 */

/**
 * Fetches one page of a list. To sort a list that the API cannot sort, it fetches all rows, and less often.
 * @template Row
 * @param {string | null} path
 * @param {Record<string, string>} [filters] `page` and `sort` replace those of the address.
 * @returns {Listed<Row>}
 */
export function useList(path, filters = {}, { limit = ROWS, isSortedByApi = false } = {}) {
  const address = useRoute().query;
  const { page = address.page ?? "1", sort: order = address.sort ?? "", ...query } = filters;
  const isWhole = Boolean(order) && !isSortedByApi;
  const part = isWhole
    ? { _page: 1, _limit: SORTED_MAX }
    : { _page: page, _limit: limit, _sort: order.replace(/^-/, ""), _order: order.startsWith("-") ? "desc" : "" };
  const found = useAnswer(path, { ...query, ...part }, { isKept: true, every: isWhole ? 30_000 : undefined });
  return { ...found, source: { path: path ?? "", query }, order, isSortedByApi };
}

/**
 * An answer of `useList`. It is pale while an older answer is shown.
 * @template Row
 * @param {{ of: Listed<Row>, onPage?: (page: number) => void } & import("./table.js").TableProps<Row>} props
 */
export function Rows({ of, onPage = (page) => setQuery({ page }), ...table }) {
  const { data, meta, source, order, isSortedByApi } = of;
  // The rows of the last page may have been removed.
  useEffect(() => {
    if (meta && meta.page > 1 && data?.length === 0)
      onPage(Math.max(1, Math.min(meta.page - 1, Math.ceil(meta.count / meta.limit))));
  }, [meta]);
  const isCut = Boolean(order) && meta?.hasnext && meta.page * meta.limit >= SORTED_MAX;
  const about = { n: number(SORTED_MAX) };
  const warning = isSortedByApi
    ? t("A sorted list ends after {n} rows. Use a filter or the opposite order.", about)
    : t("The list has more than {n} rows, and only that many are sorted and shown. Use a filter.", about);
  const sorting = { order, isSortedByApi, setOrder: (/** @type {string} */ sort) => setQuery({ sort, page: undefined }) };
  return html`
    <${State} of=${of} />
    <${Silent} silent=${meta?.silent} />
    <div class="state">${isCut && html`<p class="message warn" role="status">${warning}</p>`}</div>
    <div class="listed" aria-busy=${of.isOld}><${Table} rows=${data} silent=${meta?.silent} source=${source} sorting=${sorting} ...${table} /></div>
    <${Pager} meta=${isCut ? { ...meta, hasnext: false } : meta} onPage=${onPage} />
  `;
}

/**
 * A list with its filters. `columns` and `bulk` get a function that fetches the list again.
 * @template Row
 * @param {{ path: string, columns: (reload: () => void) => import("./table.js").Column<Row>[],
 *   bulk?: (reload: () => void) => import("./selection.js").Bulk<Row> | false,
 *   fields?: import("./dialog.js").Field[], more?: import("./dialog.js").Field[],
 *   queryOf?: (query: Record<string, string>) => Record<string, string> }} props `queryOf` changes the filters for the API.
 */
export function List({ path, columns, bulk, fields = [], more, queryOf = (query) => query, ...table }) {
  const found = useList(path, queryOf(useRoute().query));
  return html`
    ${fields.length > 0 && html`<${Filters} fields=${fields} more=${more} />`}
    <${Rows} of=${found} columns=${columns(found.reload)} bulk=${bulk?.(found.reload)} ...${table} />
  `;
}
