/** Texts that the nodes write in English, in the language of the pages. A text without a translation stays as it is. */

import { html } from "./html.js";
import { store } from "./store.js";
import { language } from "./words.js";

/** Characters of the longest text that is compared with the patterns. Devices choose parts of these texts. */
const LENGTH_MAX = 1500;
/** Levels of causes within causes that are translated. */
const DEPTH_MAX = 8;

/** `{n}` stands for a number, `{name}` for any other value, `{+name}` for a part that is translated too. */
const PLACEHOLDER = /\{(\+?)(\w+)\}/g;

/** The translations are large, so only Chinese pages load them. */
export const translations = store({
  whole: /** @type {Map<string, string>} */ (new Map()),
  patterns: /** @type {{ pattern: RegExp, chinese: string }[]} */ ([]),
});

async function load() {
  if (language.value !== "zh" || translations.value.whole.size > 0) return;
  const [{ reports }, { causes }, { descriptions }, { metrics }] = await Promise.all([
    import("./zh/reports.js"),
    import("./zh/causes.js"),
    import("./zh/descriptions.js"),
    import("./zh/metrics.js"),
  ]);
  const fixed = (/** @type {string} */ english) => english.replace(PLACEHOLDER, "").length;
  const patterns = Object.entries({ ...reports, ...causes })
    .filter(([english]) => fixed(english) < english.length)
    // The most specific pattern wins.
    .sort(([a], [b]) => fixed(b) - fixed(a))
    .map(([english, chinese]) => {
      const source = english
        .replace(/[.*?^$()|[\]\\]/g, "\\$&")
        .replace(PLACEHOLDER, (_, __, name) => (name === "n" ? "(?<n>[\\d.]+)" : `(?<${name}>.+?)`));
      return { pattern: new RegExp(`^${source}$`, "s"), chinese };
    });
  translations.set({ whole: new Map(Object.entries({ ...reports, ...causes, ...descriptions, ...metrics })), patterns });
}
language.watch(load);
load();

/** @param {string} text */
export const translated = (text) => (language.value === "zh" ? inChinese(text, DEPTH_MAX) : text);

/** @param {string} text @param {number} depth @returns {string} */
function inChinese(text, depth) {
  const { whole, patterns } = translations.value;
  if (whole.has(text) || text.length > LENGTH_MAX || depth === 0) return whole.get(text) ?? text;
  for (const { pattern, chinese } of patterns) {
    const parts = pattern.exec(text)?.groups;
    if (parts)
      return chinese.replace(PLACEHOLDER, (_, isText, name) => (isText ? inChinese(parts[name], depth - 1) : parts[name]));
  }
  // Nodes put a name or an address before a cause.
  const [, subject, cause] = text.match(/^(.+?): (.+)$/s) ?? [];
  return cause ? `${inChinese(subject, depth - 1)}: ${inChinese(cause, depth - 1)}` : text;
}

/** The translated text, with the parts between backticks as code. @param {string} text */
export const reported = (text) =>
  translated(text)
    .split(/`([^`]+)`/)
    .map((part, at) => (at % 2 ? html`<code>${part}</code>` : part));
