/** Fields that narrow a list. Their values are in the address, so that a link shows the same list. */

import { html } from "../html.js";
import { setQuery, useRoute } from "../route.js";
import { useEffect, useRef, useState } from "../vendor/preact.js";
import { t } from "../words.js";
import { Input, valuesOf } from "./dialog.js";

/** Time without a key after which a value counts, in milliseconds. */
const PAUSE = 300;

/** The choices of a field, by their values. @param {Record<string, string>} labels */
export const choices = (labels) => Object.entries(labels).map(([value, label]) => ({ value, label }));

/** Qualities of service. */
export const QOS = { 0: "0", 1: "1", 2: "2" };

/** The choices of a filter: none is the first one. @param {Record<string, string>} labels */
export const anyOf = (labels) => [{ value: "", label: t("any") }, ...choices(labels)];

/**
 * @param {{ fields: import("./dialog.js").Field[], more?: import("./dialog.js").Field[], defaults?: Record<string, string> }} props
 *   `more` is shown on demand. `defaults` are the values of fields that the address does not have.
 */
export function Filters({ fields, more = [], defaults = {} }) {
  const { query } = useRoute();
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  const timer = useRef(0);
  const [isOpen] = useState(() => more.some((field) => query[field.name]));
  const apply = () => {
    clearTimeout(timer.current);
    if (form.current) setQuery({ ...valuesOf(form.current), page: undefined, by: undefined });
  };
  const applySoon = () => {
    clearTimeout(timer.current);
    timer.current = setTimeout(apply, PAUSE);
  };
  useEffect(() => () => clearTimeout(timer.current), []);
  useEffect(() => {
    const inputs = /** @type {NodeListOf<HTMLInputElement | HTMLSelectElement>} */ (form.current?.querySelectorAll("[name]"));
    for (const input of inputs) {
      if (input !== document.activeElement) input.value = query[input.name] ?? defaults[input.name] ?? "";
      if (input instanceof HTMLSelectElement && input.selectedIndex < 0) input.selectedIndex = 0;
    }
  }, [query, JSON.stringify([defaults, [...fields, ...more].map((field) => field.choices)])]);
  const inputs = (/** @type {import("./dialog.js").Field[]} */ some) =>
    some.map((field) => html`<${Input} key=${field.name} field=${field} />`);
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    apply();
  };
  return html`
    <form class="filters" ref=${form} onInput=${applySoon} onChange=${apply} onSubmit=${submit}>
      ${inputs(fields)}
      ${
        more.length > 0 &&
        html`<details open=${isOpen}>
          <summary>${t("More filters")}</summary>
          <div class="filters">${inputs(more)}</div>
        </details>`
      }
    </form>
  `;
}

/** @param {string[]} names @returns {import("./dialog.js").Field} */
export const nodeField = (names) => ({
  name: "node",
  label: t("Node"),
  type: "select",
  choices: anyOf(Object.fromEntries(names.map((name) => [name, name]))),
});

/** The choice of one node, if there are several. @param {{ names: string[] }} props */
export const NodeFilter = ({ names }) => names.length > 1 && html`<${Filters} fields=${[nodeField(names)]} />`;

/**
 * Narrows an answer of all nodes to the node in the address. `names` are the nodes to choose from.
 * @template {{ node: string }} T
 * @param {import("../answer.js").Live<T[]>} answer
 */
export function useChosenNodes({ data, meta }) {
  const { node } = useRoute().query;
  const nodes = data?.filter((one) => !node || one.node === node) ?? [];
  const names = [...new Set([...(node ? [node] : []), ...(data ?? []).map((one) => one.node)])].sort();
  return { nodes, names, silent: !node ? meta?.silent : data && nodes.length === 0 ? [node] : [] };
}
