/** Columns of tables: their values for sorting and for files, and the choice among them. */

import { number, time } from "../format.js";
import { useState } from "../vendor/preact.js";
import { t } from "../words.js";
import { chinese } from "../words.zh.js";
import { ask } from "./dialog.js";

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title Empty for the buttons of a row.
 * @property {(row: Row) => unknown} cell Its components must not use hooks, because `textOf` calls them.
 * @property {(row: Row) => string | number} [by] The plain value. Without it the text of the cell counts.
 * @property {string} [field] The name by which the API sorts.
 * @property {boolean} [isNumber]
 * @property {boolean} [isTime] `by` is in milliseconds since 1970.
 * @property {boolean} [isOptional] Hidden until the operator chooses it.
 */

/** @template Row @param {string} title @param {(row: Row) => number} by @returns {Column<Row>} */
export const numberColumn = (title, by, format = number) => ({ title, by, isNumber: true, cell: (row) => format(by(row)) });

/** @template Row @param {string} title @param {(row: Row) => number} by @returns {Column<Row>} */
export const timeColumn = (title, by) => ({ title, by, isTime: true, cell: (row) => time(by(row)) });

/** The text of a template. @param {any} node @returns {string} */
function textOf(node) {
  if (node === null || node === undefined || typeof node === "boolean") return "";
  if (typeof node !== "object") return String(node);
  if (Array.isArray(node)) return node.map(textOf).join("");
  if (typeof node.type === "function") return textOf(node.type(node.props));
  const text = textOf(node.props.children);
  return ["br", "div", "li", "p", "summary"].includes(node.type) ? ` ${text}` : text;
}

/** @template Row @param {Column<Row>} column @param {Row} row */
const cellText = (column, row) => textOf(column.cell(row)).trim().replace(/^–$/, "");

/** The value of a cell in a file. @template Row @param {Column<Row>} column @param {Row} row @returns {string | number} */
export function plainValue(column, row) {
  const value = column.by?.(row);
  if (column.isTime) return (value && new Date(value).toJSON()) || "";
  // The number of any other column, such as a state, serves only for sorting.
  return typeof value === "string" || (column.isNumber && value !== undefined) ? value : cellText(column, row);
}

/** The name of a column in an order. `-` before it means descending. @param {{ field?: string }} column @param {number} index */
export const sortName = (column, index) => column.field ?? String(index);

const collator = new Intl.Collator(undefined, { numeric: true });

/** @template Row @param {Row[]} rows @param {Column<Row>[]} columns @param {string} order */
export function sorted(rows, columns, order) {
  const column = columns.find((one, index) => sortName(one, index) === order.replace(/^-/, ""));
  if (!column) return rows;
  const sign = order.startsWith("-") ? -1 : 1;
  return rows
    .map((row) => ({ row, key: column.by?.(row) ?? cellText(column, row) }))
    .sort(
      ({ key: a }, { key: b }) =>
        sign * (typeof a === "number" && typeof b === "number" ? a - b : collator.compare(`${a}`, `${b}`)),
    )
    .map(({ row }) => row);
}

/** The Chinese title is known in both languages, so a choice holds in both. @param {{ title: string }} column */
const keyOf = ({ title }) => chinese[title] ?? title;

/**
 * The visible columns of a list, and the dialog to choose them. The browser remembers those that differ from their default.
 * @template Row
 * @param {string | undefined} name
 * @param {Column<Row>[]} columns
 */
export function useColumns(name, columns) {
  const [, render] = useState({});
  const item = `columns.${name}`;
  const toggled = localStorage.getItem(item)?.split("\n").filter(Boolean) ?? [];
  const visible = columns.filter((one) => Boolean(one.isOptional) === toggled.includes(keyOf(one)));
  const titled = columns.filter((one) => one.title);
  const choose = () =>
    ask({
      title: t("Columns"),
      fields: titled.map((one, at) => ({
        name: `c${at}`,
        label: one.title,
        type: "checkbox",
        value: String(visible.includes(one)),
      })),
      yes: t("Save"),
      action: async (values) => {
        if (!Object.values(values).includes("true")) throw new Error(t("Choose at least one column."));
        const differing = titled.filter((one, at) => Boolean(one.isOptional) === (values[`c${at}`] === "true"));
        localStorage.setItem(item, differing.map(keyOf).join("\n"));
        render({});
      },
    });
  return { visible, choose };
}
