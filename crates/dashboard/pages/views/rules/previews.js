/** The records that actions would send, as the test of a rule returns them. */

import { html } from "../../html.js";
import { indented } from "../../parts/payload.js";
import { reported, translated } from "../../reported.js";
import { t } from "../../words.js";
import { titleOf } from "./data.js";

/**
 * @typedef {{ target: string, payload: string, details: Record<string, unknown>, error?: string }} Sent
 * @typedef {{ name: string, error?: string, sends: Sent[], fallbacks: Preview[] }} Preview
 */

/** One line for each value, such as `qos: 1`, a header, or `?name=value` of a query. @param {Sent["details"]} details */
const linesOf = (details) =>
  Object.entries(details).flatMap(([part, value]) =>
    typeof value === "object"
      ? Object.entries(value ?? {}).map(([name, text]) => (part === "query" ? `?${name}=${text}` : `${name}: ${text}`))
      : `${part}: ${value}`,
  );

/** @param {Sent} sent */
const record = ({ target, payload, details, error }) =>
  error
    ? html`<p class="message bad">${t("The action would fail: {error}", { error: translated(error) })}</p>`
    : html`<div class="sent">
        <strong class="code">${target}</strong>
        ${linesOf(details).map((line) => html`<span class="code note">${line}</span>`)}
        ${payload && html`<pre tabindex="0">${payload.startsWith("{") ? indented(payload) : payload}</pre>`}
      </div>`;

/** @param {{ preview: Preview }} props */
export const Sends = ({ preview: { error, sends } }) => html`
  <div class="sends">
    ${error && html`<p class="message bad">${error.startsWith("$resource ") ? t("Choose a resource first.") : reported(error)}</p>`}
    ${!error && sends.length === 0 && html`<p class="note">${t("It would send nothing.")}</p>`}
    ${sends.map(record)}
  </div>
`;

/** @param {{ previews: Preview[], types: import("./data.js").Type[], above?: string }} props `above` is the number of the action whose fallbacks they are. */
export const Previews = ({ previews, types, above = "" }) =>
  previews.map((preview, at) => {
    const [number, title] = [`${above}${at + 1}.`, titleOf(types, preview.name)];
    return html`
      <h3>${number} ${above ? t("{action} would send, as a fallback:", { action: title }) : t("{action} would send:", { action: title })}</h3>
      <${Sends} preview=${preview} />
      <${Previews} previews=${preview.fallbacks} types=${types} above=${number} />
    `;
  });
