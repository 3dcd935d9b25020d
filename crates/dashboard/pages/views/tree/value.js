/** The payload of a topic: as a line of the tree, in full, and as a plot. */

import { bytes } from "../../format.js";
import { html } from "../../html.js";
import { Chart } from "../../parts/chart.js";
import { note } from "../../parts/dialog.js";
import { Card } from "../../parts/page.js";
import { formOf, forms, isJson, payloadText } from "../../parts/payload.js";
import { useMemo, useRef, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";

/**
 * @typedef {import("./live.js").Sample} Sample
 * @typedef {{ at: number, numbers: Map<string, number> }} Point The numbers of a message by their paths.
 */

const PREVIEW_CHARS = 120;
/** Longer JSON has no colours. */
const COLOURED_CHARS_MAX = 20_000;
/** Limits of the search for numbers in JSON. */
const NUMBERS_MAX = 1000;
const DEPTH_MAX = 8;
/** A plot offers the numbers of so many of its last messages. */
const OFFERING_POINTS = 200;
/** Numbers that are plotted only on demand. */
const BOOKKEEPING = /(^|\.)(timestamp|ts|time|seq|bdSeq)$/;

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
  return text.slice(0, PREVIEW_CHARS).replace(/\s+/g, " ") + (text.length > PREVIEW_CHARS ? "…" : "");
});

/**
 * The members of an object or a list. A named item of a list, such as a metric of Sparkplug, has another place in each message.
 * @param {object} value @returns {[string, unknown][]}
 */
const membersOf = (value) =>
  Object.entries(value).map(([key, item]) => {
    const name = Array.isArray(value) ? (item?.name ?? item?.alias) : undefined;
    if (name === undefined) return [key, item];
    return [String(name), Object.entries(item).find(([field]) => /(^|_)value$/.test(field))?.[1] ?? item];
  });

/** The payload itself has the empty path. @type {(sample: Sample) => Point} */
export const pointOf = cached((sample) => {
  /** @type {Map<string, number>} */
  const found = new Map();
  /** @type {(value: unknown, path: string[]) => void} */
  const visit = (value, path) => {
    if (found.size >= NUMBERS_MAX || path.length > DEPTH_MAX || value === null) return;
    if (typeof value === "object") for (const [name, inner] of membersOf(value)) visit(inner, [...path, name]);
    else if (String(value).trim() && Math.abs(Number(value)) < 1e100) found.set(path.join("."), Number(value));
  };
  const text = payloadText(decoded(sample), "text");
  try {
    visit(JSON.parse(text), []);
  } catch {
    visit(text, []);
  }
  return { at: sample.at, numbers: found };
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

/** @param {{ sample: Sample, previous?: Sample, fetchWhole?: () => Promise<Sample>, children?: unknown }} props */
export function Value({ sample: given, previous, fetchWhole, children }) {
  const [whole, setWhole] = useState(/** @type {Sample | undefined} */ (undefined));
  const sample = whole?.at === given.at ? whole : given;
  const [chosen, choose] = useState(/** @type {import("../../parts/payload.js").Form | undefined} */ (undefined));
  const raw = useMemo(() => payloadOf(sample), [sample]);
  const form = chosen ?? (sample.json === undefined ? formOf(raw) : "json");
  const all = form === "json" ? decoded(sample) : raw;
  const [text, size] = [payloadText(all, form), bytes(sample.size)];
  const shown =
    form === "json" && text.length < COLOURED_CHARS_MAX ? coloured(text, payloadText(decoded(previous ?? sample), form)) : text;
  const isCut = form === "json" && sample.json !== undefined ? !isJson(sample.json) : raw.length < sample.size;
  const showAll = () => fetchWhole?.().then(setWhole, (/** @type {Error} */ error) => note(error.message, { isError: true }));
  const cut = html`<p class="message warn">
    ${t("Only the first {shown} are shown.", { shown: bytes(all.length) })}${" "}
    ${fetchWhole && html`<button type="button" onClick=${showAll}>${t("Show all")}</button>`}
  </p>`;
  const button = (/** @type {any} */ { value, label }) =>
    html`<button type="button" aria-pressed=${String(value === form)} onClick=${() => choose(value)}>${label}</button>`;
  const actions = html`<div class="switch" role="group" aria-label=${t("Form")}>${forms().map(button)}</div>`;
  return html`
    <${Card} title=${t("Payload")} note=${size} actions=${actions}>
      ${all.length ? html`<pre tabindex="0">${shown}</pre>` : html`<p class="message">${t("It is empty.")}</p>`}
      ${isCut && cut}
      ${sample.json_error && html`<p class="message warn">${t("It does not decode: {why}", { why: sample.json_error })}</p>`}
      ${children}
    <//>
  `;
}

/** @param {number | null} value */
const exact = (value) => (value === null ? "–" : String(Number(value.toPrecision(15))));

/** Shows nothing if the last points have no number. @param {{ points: Point[], note?: string }} props */
export function Plot({ points, note }) {
  const [chosen, choose] = useState(/** @type {string | undefined} */ (undefined));
  const paths = [...new Set(points.slice(-OFFERING_POINTS).flatMap((point) => [...point.numbers.keys()]))];
  const usual = useRef(/** @type {string | undefined} */ (undefined));
  usual.current ??= paths.find((one) => !BOOKKEEPING.test(one)) ?? paths[0];
  const path = chosen ?? usual.current;
  if (path === undefined) return html`<div class="state"></div>`;
  const label = (/** @type {string} */ one) => one || t("Value");
  const own = points.filter((point) => point.numbers.has(path));
  const lines = [{ label: label(path), color: "--one", values: own.map((point) => point.numbers.get(path) ?? null) }];
  const actions = html`<select aria-label=${t("Number to plot")} value=${path} onChange=${(/** @type {any} */ event) => choose(event.target.value)}>
    ${[...new Set([...paths, path])].map((one) => html`<option key=${one} value=${one}>${label(one)}</option>`)}
  </select>`;
  return html`
    <${Card} title=${t("Plot")} note=${note} actions=${actions}>
      <${Chart} title=${label(path)} times=${own.map((point) => point.at)} lines=${lines} format=${exact} isFitted />
    <//>
  `;
}
