/** Several rows of a list, and one change for all of them. */

import { number } from "../format.js";
import { html, visible } from "../html.js";
import { useMemo, useState } from "../vendor/preact.js";
import { t } from "../words.js";
import { ask, note } from "./dialog.js";

/**
 * @template Row
 * @typedef {{ label: string, text?: string | ((rows: Row[]) => string), fields?: import("./dialog.js").Field[],
 *   run: (row: Row, values: Record<string, string>) => Promise<unknown> }} BulkAction `run` changes one row.
 */

/**
 * @template Row
 * @typedef {{ actions: BulkAction<Row>[], nameOf?: (row: Row) => string, onDone: () => void }} Bulk The default name is the id.
 */

/**
 * The check boxes of a table, and the buttons for the selected rows.
 * @template Row
 * @param {{ bulk?: Bulk<Row> | false, id?: (row: Row) => string, rows?: Row[], source?: unknown }} table
 *   With a `source`, `rows` are one page, and the selection lasts until the filter changes.
 */
export function useSelection({ bulk, id = String, rows = [], source }) {
  const selected = useMemo(() => /** @type {Map<string, Row>} */ (new Map()), [JSON.stringify(source)]);
  const [, render] = useState({});
  if (!bulk) return undefined;
  if (!source) {
    const present = new Set(rows.map(id));
    for (const key of selected.keys()) if (!present.has(key)) selected.delete(key);
  }
  const { nameOf = id, onDone } = bulk;
  /** @param {Row[]} some @param {boolean} isOn */
  const set = (some, isOn) => {
    for (const row of some) isOn ? selected.set(id(row), row) : selected.delete(id(row));
    render({});
  };
  /** @param {Row[]} some @param {string} label */
  const box = (some, label) => {
    const count = some.filter((row) => selected.has(id(row))).length;
    const isAll = count === some.length;
    return html`<input type="checkbox" aria-label=${label} checked=${isAll} indeterminate=${count > 0 && !isAll} onChange=${() => set(some, !isAll)} />`;
  };
  const all = [...selected.values()];
  const button = (/** @type {BulkAction<Row>} */ action) => {
    const start = () => askBulk(action, all, { nameOf, onDone, onChanged: (row) => set([row], false) });
    return html`<button class="danger" onClick=${start}>${action.label}</button>`;
  };
  return {
    pageBox: (/** @type {Row[]} */ page) => box(page, t("Select this page")),
    rowBox: (/** @type {Row} */ row) => box([row], t("Select {name}", { name: visible(nameOf(row)) })),
    buttons:
      all.length > 0 &&
      html`<div class="selected" role="group" aria-label=${t("Selected rows")}>
        <b role="status">${t("{n} selected", { n: number(all.length) })}</b>
        ${bulk.actions.map(button)}
        <button onClick=${() => set(all, false)}>${t("Deselect")}</button>
      </div>`,
  };
}

/**
 * Asks, and changes one row after the other. The dialog stays open after failures, and its button repeats only these.
 * @template Row
 * @param {BulkAction<Row>} action
 * @param {Row[]} rows
 * @param {{ nameOf: (row: Row) => string, onChanged: (row: Row) => void, onDone: () => void }} list
 */
function askBulk({ label, text, fields, run }, rows, { nameOf, onChanged, onDone }) {
  const left = new Set(rows);
  ask({
    title: t("{action}: {n} selected", { action: label, n: number(rows.length) }),
    text: html`<ul class="names code" tabindex="0">${rows.map((row) => html`<li>${nameOf(row)}</li>`)}</ul>${text && html`<p>${typeof text === "string" ? text : text(rows)}</p>`}`,
    fields,
    yes: label,
    isDanger: true,
    action: async (values, { signal, onProgress }) => {
      const failures = [];
      for (const row of left) {
        if (signal.aborted) break;
        onProgress(rows.length - left.size + failures.length, rows.length);
        try {
          await run(row, values);
          left.delete(row);
          onChanged(row);
        } catch (error) {
          failures.push(`${nameOf(row)}: ${/** @type {Error} */ (error).message}`);
        }
      }
      onDone();
      const done = t("Done for {n} of {all}.", { n: number(rows.length - left.size), all: number(rows.length) });
      if (failures.length > 0 && !signal.aborted) throw new Error([`${done} ${t("These have failed:")}`, ...failures].join("\n"));
      note(done, { isError: left.size > 0 });
    },
  });
}
