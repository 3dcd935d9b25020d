/** The SQL of rules with its highlighting. The editor is a plain text area, which lies transparent on the coloured text. */

import { html, visible } from "../../html.js";
import { reported } from "../../reported.js";
import { html as verbatim } from "../../vendor/preact.js";
import { Completing } from "./completion.js";

/** @typedef {{ line: number, column: number }} Position Both count from 1. */

const KEYWORDS = "select|foreach|do|incase|from|where|as|and|or|not|in|case|when|then|else|end|div|mod";

/** The name of the group is the class of a token. */
const TOKEN = new RegExp(
  [
    "(?<comment>--.*)",
    `(?<text>'[^']*'?)|(?<quoted>"[^"]*"?)`,
    `(?<keyword>(?<!\\.)(?:${KEYWORDS})\\b)`,
    "(?<numeral>\\d+(?:\\.\\d+)?)|(?<call>\\w+(?=\\())|\\w+|[^]",
  ].join("|"),
  "giu",
);

/** @param {string} sql */
export const tokensOf = (sql) =>
  [...sql.matchAll(TOKEN)].map(({ 0: text, index, groups = {} }) => ({
    text,
    index,
    kind: Object.keys(groups).find((name) => groups[name]),
  }));

/** The tokens without blanks and comments. @param {string} sql */
export const wordsOf = (sql) => tokensOf(sql).filter(({ text, kind }) => text.trim() && kind !== "comment");

/** @param {string} word */
export const isKeyword = (word) => KEYWORDS.split("|").includes(word.toLowerCase());

/** The first topic behind FROM. @param {string} sql */
export function firstTopic(sql) {
  const tokens = wordsOf(sql);
  const from = tokens.findIndex(({ text, kind }) => kind === "keyword" && text.toLowerCase() === "from");
  return from < 0 ? undefined : tokens[from + 1]?.text.replace(/^["']|["']$/g, "");
}

/** The index of a position, whose column counts characters. @param {string} sql @param {Position} position */
export function indexOf(sql, { line, column }) {
  const lines = sql.split("\n");
  return [...lines.slice(0, line - 1), [...(lines[line - 1] ?? "")].slice(0, column - 1).join("")].join("\n").length;
}

/** Hidden characters stay as they are, or the text would not line up with the text area. @param {{ sql: string, error?: Position }} props */
function Lines({ sql, error }) {
  const wrong = error ? indexOf(sql, error) : -1;
  /** @type {unknown[][]} */
  const lines = [[]];
  // The added space can show an error at the end.
  for (const { text, index, kind } of tokensOf(`${sql} `)) {
    const tag = index <= wrong && wrong < index + text.length ? "mark" : "span";
    for (const [at, part] of text.split("\n").entries()) {
      if (at > 0) lines.push([]);
      lines.at(-1)?.push(verbatim`<${tag} class=${kind}>${part}<//>`);
    }
  }
  return lines.map((parts) => verbatim`<div>${parts}</div>`);
}

/** @param {{ sql: string }} props */
export const Sql = ({ sql }) => html`<div class="sql code"><div><${Lines} sql=${visible(sql)} /></div></div>`;

/** The place of the token at an index, as the coloured text shows it. @param {import("./completion.js").TextField} area @param {number} at */
function placeOf(area, at) {
  const lines = area.value.slice(0, at).split("\n");
  const line = area.previousElementSibling?.children[lines.length - 1] ?? area;
  let left = lines.at(-1)?.length ?? 0;
  const token = [...line.children].find((one) => {
    left -= one.textContent?.length ?? 0;
    return left < 0;
  });
  return (token ?? line).getBoundingClientRect();
}

/**
 * @param {{ sql: string, error?: Position, area: unknown, suggest: import("./completion.js").Suggest,
 *   onChange: (sql: string) => void }} props `area` gets the element.
 */
export const SqlEditor = ({ sql, error, area, suggest, onChange }) => html`
  <${Completing} suggest=${suggest} placeOf=${placeOf}><div class="sql code">
    <div aria-hidden="true"><${Lines} sql=${sql} error=${error} /></div>
    <textarea ref=${area} name="rawsql" aria-label="SQL" aria-invalid=${Boolean(error)} required rows="9" spellcheck=${false}
      autocapitalize="off" value=${sql} onInput=${(/** @type {{ currentTarget: HTMLTextAreaElement }} */ event) => onChange(event.currentTarget.value)}></textarea>
  </div><//>
`;

/** @param {{ warnings?: string[] }} props */
export const Warnings = ({ warnings = [] }) =>
  html`<div class="state">${warnings.map((text) => html`<p class="message warn" role="status">${reported(text)}</p>`)}</div>`;
