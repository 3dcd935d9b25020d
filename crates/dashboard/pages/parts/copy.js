/** A text with a button that copies it. */

import { html } from "../html.js";
import { t } from "../words.js";
import { note } from "./dialog.js";

/** @param {Event} event */
async function copy(event) {
  const input = /** @type {HTMLInputElement} */ (/** @type {HTMLElement} */ (event.target).previousElementSibling);
  input.select();
  // Browsers offer the clipboard only to encrypted pages.
  if (navigator.clipboard) await navigator.clipboard.writeText(input.value);
  else document.execCommand("copy");
  note(t("Copied."));
}

/** @param {{ label: string, value: string }} props */
export const Copyable = ({ label, value }) => html`
  <div class="field wide">
    <span>${label}</span>
    <div class="inline">
      <input class="code" readonly value=${value} aria-label=${label} />
      <button type="button" aria-label=${`${t("Copy")}: ${label}`} onClick=${copy}>${t("Copy")}</button>
    </div>
  </div>
`;
