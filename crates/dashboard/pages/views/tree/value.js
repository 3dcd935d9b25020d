/** The payload of a topic: as a line of the tree, in full, and as a plot. */

import { bytes } from "../../format.js";
import { html } from "../../html.js";
import { Chart } from "../../parts/chart.js";
import { Card } from "../../parts/page.js";
import { formOf, forms, payloadText } from "../../parts/payload.js";
import { useMemo, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";

/** @typedef {import("./live.js").Sample} Sample */

const PREVIEW_CHARS = 120;
/** Longer JSON has no colours. */
const COLOURED_CHARS_MAX = 20_000;
/** Limits of the search for numbers in JSON. */
const NUMBERS_MAX = 100;
const DEPTH_MAX = 8;

/** Computes something once for each message. @template T @param {(sample: Sample) => T} compute @returns {(sample: Sample) => T} */
function cached(compute) {
  const known = new WeakMap();
  return (sample) => known.get(sample) ?? known.set(sample, compute(sample)).get(sample);
}

/** The bytes to show: the JSON that a schema has made, or else the payload. @param {Sample} sample */
const decoded = (sample) => (sample.json === undefined ? payloadOf(sample) : new TextEncoder().encode(sample.json));

/** @param {Sample} sample */
function payloadOf({ payload, size }) {
  const all = Uint8Array.from(atob(payload), (char) => char.charCodeAt(0));
  // A cut in the middle of a character must not turn a text into binary data.
  const ends = all.length < size ? [0, 1, 2, 3] : [0];
  return ends.map((less) => all.subarray(0, all.length - less)).find((part) => formOf(part) !== "hex") ?? all;
}

export const preview = cached((sample) => {
  const all = decoded(sample);
  const text = payloadText(all.subarray(0, 4 * PREVIEW_CHARS), formOf(all) === "hex" ? "hex" : "text");
  return text.slice(0, PREVIEW_CHARS).replace(/\s+/g, " ");
});

/** The numbers of a payload by their paths. The payload itself has the empty path. */
const numbersOf = cached((sample) => {
  /** @type {Map<string, number>} */
  const found = new Map();
  /** @type {(value: unknown, path: string[]) => void} */
  const visit = (value, path) => {
    if (found.size >= NUMBERS_MAX || path.length > DEPTH_MAX || value === null) return;
    if (typeof value === "object") for (const [name, inner] of Object.entries(value)) visit(inner, [...path, name]);
    else if (String(value).trim() && Math.abs(Number(value)) < 1e100) found.set(path.join("."), Number(value));
  };
  const text = payloadText(decoded(sample), "text");
  try {
    visit(JSON.parse(text), []);
  } catch {
    visit(text, []);
  }
  return found;
});

/** Colours the lines of JSON, and marks those that the previous message lacks. @param {string} text @param {string} before */
function coloured(text, before) {
  const known = new Set(before.split("\n"));
  const kind = (/** @type {string} */ token) => (token.endsWith(":") ? "key" : token.startsWith('"') ? "string" : "literal");
  return text.split("\n").map((line) => {
    const parts = line.split(/("(?:[^"\\]|\\.)*"?:?|[\w.+-]+)/);
    const tokens = parts.map((part, at) => (at % 2 ? html`<span class=${kind(part)}>${part}</span>` : part));
    return html`<span class=${known.has(line) ? "line" : "line changed"}>${tokens}</span>`;
  });
}

/** @param {{ sample: Sample, previous?: Sample, children?: unknown }} props */
export function Value({ sample, previous = sample, children }) {
  const [chosen, choose] = useState(/** @type {import("../../parts/payload.js").Form | undefined} */ (undefined));
  const raw = useMemo(() => payloadOf(sample), [sample]);
  const form = chosen ?? (sample.json === undefined ? formOf(raw) : "json");
  const all = form === "json" ? decoded(sample) : raw;
  const [text, size] = [payloadText(all, form), bytes(sample.size)];
  const shown = form === "json" && text.length < COLOURED_CHARS_MAX ? coloured(text, payloadText(decoded(previous), form)) : text;
  const note = raw.length < sample.size ? t("the first {shown} of {size}", { shown: bytes(raw.length), size }) : size;
  const button = (/** @type {any} */ { value, label }) =>
    html`<button aria-pressed=${String(value === form)} onClick=${() => choose(value)}>${label}</button>`;
  const actions = html`<div class="switch" role="group" aria-label=${t("Form")}>${forms().map(button)}</div>`;
  return html`
    <${Card} title=${t("Payload")} note=${note} actions=${actions}>
      ${all.length ? html`<pre tabindex="0">${shown}</pre>` : html`<p class="message">${t("It is empty.")}</p>`}
      ${sample.json_error && html`<p class="message warn">${t("It does not decode: {why}", { why: sample.json_error })}</p>`}
      ${children}
    <//>
  `;
}

/** @param {number | null} value */
const exact = (value) => (value === null ? "–" : String(Number(value.toPrecision(15))));

/** The paths of the numbers in the last messages. @param {Sample[]} samples */
export const numberPaths = (samples) => [...new Set(samples.slice(-10).flatMap((sample) => [...numbersOf(sample).keys()]))];

/** @param {{ samples: Sample[], paths: string[] }} props */
export function Plot({ samples, paths }) {
  const [path, choose] = useState(paths[0]);
  const label = (/** @type {string} */ one) => one || t("Value");
  const lines = [{ label: label(path), color: "--one", values: samples.map((sample) => numbersOf(sample).get(path) ?? null) }];
  const actions = html`<select aria-label=${t("Number to plot")} value=${path} onChange=${(/** @type {any} */ event) => choose(event.target.value)}>
    ${[...new Set([...paths, path])].map((one) => html`<option key=${one} value=${one}>${label(one)}</option>`)}
  </select>`;
  return html`
    <${Card} title=${t("Plot")} actions=${actions}>
      <${Chart} title=${label(path)} times=${samples.map((sample) => sample.at)} lines=${lines} format=${exact} isFitted />
    <//>
  `;
}
