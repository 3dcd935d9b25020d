/** Fields of forms that keep their own values. */

import { html } from "../html.js";

/**
 * @typedef {{ currentTarget: HTMLInputElement }} Typed
 * @typedef {{ label: string, value?: string, choices?: Choice[] }} Choice An option, or a group of options.
 */

/** @param {Choice} choice @returns {unknown} */
const option = ({ label, value, choices }) =>
  choices
    ? html`<optgroup key=${label} label=${label}>${choices.map(option)}</optgroup>`
    : html`<option key=${value} value=${value}>${label}</option>`;

/**
 * A field whose value belongs to its owner. With `choices` it is a selection, and with `rows` a text of several lines.
 * @param {{ label: string, help?: unknown, onChange: (value: string) => void, choices?: Choice[],
 *   rows?: number, isWide?: boolean }} props Further properties go to the element.
 */
export function Field({ label, help, onChange, choices, rows, isWide, ...rest }) {
  const onInput = (/** @type {Typed} */ event) => onChange(event.currentTarget.value);
  const all = { autocomplete: "off", autocapitalize: "off", spellcheck: false, onInput, ...rest };
  return html`
    <label class=${rows || isWide ? "field wide" : "field"}>
      <span>${label}</span>
      ${
        choices
          ? html`<select ...${all}>${choices.map(option)}</select>`
          : rows
            ? html`<textarea class="code" rows=${rows} ...${all}></textarea>`
            : html`<input ...${all} />`
      }
      ${help && html`<small>${help}</small>`}
    </label>
  `;
}
