/** The names that the editor offers in SQL and in templates. The statement may be unfinished, so only its tokens are read. */

import { t } from "../../words.js";
import { isKeyword, tokensOf, wordsOf } from "./sql.js";

/**
 * @import { Suggest, Suggestion } from "./completion.js"
 * @typedef {ReturnType<typeof wordsOf>} Words
 */

const PATHS_MAX = 100;
const DEPTH_MAX = 4;

/** The fields of a payload that is a JSON object, such as `payload.celsius`. @param {unknown} payload */
export function payloadPaths(payload) {
  /** @param {unknown} value @param {string} path @param {number} depth @returns {string[]} */
  const within = (value, path, depth) =>
    depth > 0 && value?.constructor === Object
      ? Object.entries(value)
          .filter(([key]) => /^[a-z]\w*$/i.test(key))
          .flatMap(([key, inner]) => [`${path}.${key}`, ...within(inner, `${path}.${key}`, depth - 1)])
      : [];
  try {
    return within(JSON.parse(String(payload)), "payload", DEPTH_MAX).slice(0, PATHS_MAX);
  } catch {
    return [];
  }
}

/** The fields of each of the clauses SELECT, FOREACH and DO. @param {string} sql */
function fieldsOf(sql) {
  /** @type {Record<string, Words[]>} */
  const clauses = {};
  /** @type {Words[]} */
  let fields = [];
  let depth = 0;
  for (const word of wordsOf(sql)) {
    const keyword = word.kind === "keyword" ? word.text.toLowerCase() : "";
    if (/^(select|foreach|do|incase|from|where)$/.test(keyword)) {
      fields = [[]];
      clauses[keyword] = fields;
    } else if (word.text === "," && depth === 0) fields.push([]);
    else fields.at(-1)?.push(word);
    if (word.text === "(" || word.text === "[") depth++;
    if (word.text === ")" || word.text === "]") depth = Math.max(0, depth - 1);
  }
  return clauses;
}

/** The path that these words are, up to its first index. @param {Words} words */
function pathOf(words) {
  const text = words.map((word) => word.text).join(" ");
  const path = text.match(/^(?:[a-z]\w*|"[^"]+")(?: \. (?:\w+|"[^"]+"))*(?=$| \[)/i)?.[0];
  return path?.replaceAll(" . ", ".").replaceAll('"', "");
}

/** The name behind a field, with or without AS. @param {Words} words */
function aliasOf(words) {
  const at = words.findLastIndex(({ text, kind }) => kind === "keyword" && text.toLowerCase() === "as");
  if (at >= 0) return pathOf(words.slice(at + 1));
  const [before, last] = words.slice(-2);
  const endsValue = before?.kind === "keyword" ? before.text.toLowerCase() === "end" : /[\w)\]'"]$/.test(before?.text);
  return last && endsValue && last.kind !== "keyword" ? pathOf([last]) : undefined;
}

/** The names that a result has. @param {string} sql @param {string[]} columns @param {string[]} paths Of the payload. */
export function selectedNames(sql, columns, paths) {
  const { select, foreach = [], do: each } = fieldsOf(sql);
  const names =
    (select ?? each)?.flatMap((words) => (words[0]?.text === "*" ? columns : (aliasOf(words) ?? pathOf(words) ?? []))) ??
    (foreach.length > 0 ? [...columns, aliasOf(foreach.at(-1) ?? []) ?? "item"] : []);
  return [...new Set([...names, ...(names.includes("payload") ? paths : [])])];
}

/** @param {Suggestion[]} items @param {string} typed */
const beginningWith = (items, typed) => items.filter(({ text }) => text.toLowerCase().startsWith(typed.toLowerCase()));

/** @param {{ columns: string[], paths: string[], signatures: string[], events: string[] }} known @returns {Suggest} */
export const inSql =
  ({ columns, paths, signatures, events }) =>
  (sql, caret, isAsked) => {
    const before = sql.slice(0, caret);
    const last = tokensOf(before).at(-1);
    if (last && /^"\$[^"]*$/.test(last.text)) {
      const items = events.map((event) => ({ text: `"${event}"`, note: t("event") }));
      const rest = sql.slice(caret).match(/^[^"\s]*"/)?.[0] ?? "";
      return { from: last.index, to: caret + rest.length, items: beginningWith(items, last.text) };
    }
    if (["comment", "text", "quoted"].includes(last?.kind ?? "")) return undefined;
    const typed = before.match(/(?<![\w.])[\w.]*$/)?.[0] ?? "";
    const from = caret - typed.length;
    const clauses = Object.values(fieldsOf(sql.slice(0, from)));
    const aliases = clauses.flat().flatMap((words) => aliasOf(words) ?? []);
    const names = new Map([
      ...aliases.map((name) => /** @type {const} */ ([name, t("alias")])),
      ...columns.map((name) => /** @type {const} */ ([name, t("column")])),
      ...paths.map((name) => /** @type {const} */ ([name, t("in the sample")])),
    ]);
    // Enter behind a whole word or a new name has to begin a line.
    const isNewName = /^(as|from)$/i.test(wordsOf(sql.slice(0, from)).at(-1)?.text ?? "");
    if (!isAsked && (!typed || isNewName || names.has(typed) || isKeyword(typed))) return undefined;
    const to = caret + (sql.slice(caret).match(/^\w*/)?.[0].length ?? 0);
    const calls = signatures.map((label) => {
      const [name, hasBrackets] = [label.split("(")[0], sql[to] === "("];
      const back = Number(!hasBrackets && !label.endsWith("()"));
      return { text: hasBrackets ? name : `${name}()`, label, note: t("function"), back };
    });
    const items = [...[...names].map(([text, note]) => ({ text, note })), ...calls.sort((a, b) => a.text.length - b.text.length)];
    return { from, to, items: beginningWith(items, typed) };
  };

/** @param {string} name */
export const placeholder = (name) => `\${${name}}`;

/** @param {string[]} names @returns {Suggest} */
export const inTemplate = (names) => (text, caret, isAsked) => {
  const typed = text.slice(0, caret).match(/\$\{[\w.]*$/)?.[0] ?? "";
  if (!typed && !isAsked) return undefined;
  const rest = (typed && text.slice(caret).match(/^[\w.]*\}/)?.[0]) || "";
  const items = names.map((name) => ({ text: placeholder(name) }));
  return { from: caret - typed.length, to: caret + rest.length, items: beginningWith(items, typed) };
};
