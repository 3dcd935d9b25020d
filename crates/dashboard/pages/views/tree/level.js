/** One level of the topic tree, and its rows. */

import { useAnswer } from "../../answer.js";
import { number, time } from "../../format.js";
import { html } from "../../html.js";
import { State } from "../../parts/page.js";
import { useEffect, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { latest } from "./live.js";
import { preview } from "./value.js";

/**
 * @typedef {import("./live.js").LiveNode} LiveNode
 * @typedef {{ topic: string, below: number, message: import("./live.js").Sample | null }} Branch
 * @typedef {{ live: import("./live.js").LiveTree, selected?: string, revision: number, select: (topic: string) => void }} Tree
 *   `revision` grows with each deletion.
 */

/** Rows of a level that come only from live traffic. */
const LIVE_ROWS_MAX = 100;
/** A search in the streams may take seconds. */
const STREAMS_EVERY = 60_000;
const FIRST_PAGE = { start: "", cursors: /** @type {string[]} */ ([]) };
const ORDER = new Intl.Collator("en", { numeric: true });

/**
 * Fetches a page of retained topics.
 * @param {Tree} tree @param {{ prefix: string, cursor?: string, limit?: number }} query
 * @returns {import("../../answer.js").Live<{ count: number, branches: Branch[], cursor: string | null }>}
 */
export function useLevel({ revision }, query) {
  return useAnswer("retainer/tree", { ...query, _: revision }, { isKept: true });
}

/** The name of a level. @param {string} name */
export const levelName = (name) => (name.trim() ? name : html`<i>${name ? "␣".repeat(name.length) : t("(empty)")}</i>`);

/** @param {{ tree: Tree, prefix: string, node?: LiveNode }} props */
export function Level({ tree, prefix, node }) {
  const [page, setPage] = useState(FIRST_PAGE);
  const { start, cursors } = page;
  const level = useLevel(tree, { prefix: prefix + start, cursor: cursors.at(-1) });
  const { branches = [], cursor } = level.data ?? {};
  const retained = new Map(branches.map((branch) => [branch.topic.slice(prefix.length), branch]));
  const seen = cursors.length > 0 || !node ? [] : [...node.children.keys()];
  /** @type {import("../../answer.js").Live<{ names: Record<string, boolean>, is_complete: boolean }>} */
  const inStreams = useAnswer(cursors.length > 0 ? null : "stream_topics", { prefix: prefix + start }, { every: STREAMS_EVERY });
  const stored = new Map(Object.entries(inStreams.data?.names ?? {}).map(([rest, hasBelow]) => [start + rest, hasBelow]));
  const isPartial = inStreams.data?.is_complete === false;
  const onlyLive = seen.filter((name) => name.startsWith(start) && !retained.has(name));
  const names = [...new Set([...retained.keys(), ...stored.keys(), ...onlyLive.slice(0, LIVE_ROWS_MAX)])].sort(ORDER.compare);
  const [hidden, hasPages] = [onlyLive.length - LIVE_ROWS_MAX, Boolean(cursor) || cursors.length > 0];
  const search = (/** @type {any} */ event) => setPage({ start: event.currentTarget.value.replaceAll("/", ""), cursors: [] });
  const pager = html`
    <button disabled=${cursors.length === 0} onClick=${() => setPage({ start, cursors: cursors.slice(0, -1) })}>${t("Previous")}</button>
    <button disabled=${!cursor || level.isOld} onClick=${() => cursor && setPage({ start, cursors: [...cursors, cursor] })}>${t("Next")}</button>
  `;
  const row = (/** @type {string} */ name) =>
    html`<${Row} key=${`/${name}`} tree=${tree} topic=${prefix + name} name=${name} branch=${retained.get(name)} node=${node?.children.get(name)} hasStored=${stored.get(name)} />`;
  return html`
    <div class="level">
      <${State} of=${level} />
      ${
        (hasPages || hidden > 0 || isPartial || page !== FIRST_PAGE) &&
        html`<div class="tools">
          <input type="search" aria-label=${t("Name begins with")} placeholder=${t("Name begins with")} autocapitalize="off" value=${start} onInput=${search} />
          ${hasPages && pager}
          ${isPartial && html`<span class="note">${t("Streams may have more.")}</span>`}
          ${hidden > 0 && html`<span class="note">${t("{n} more with traffic", { n: number(hidden) })}</span>`}
        </div>`
      }
      <ul>${names.map(row)}</ul>
      ${level.data && names.length === 0 && html`<p class="message">${t("No retained message matches.")}</p>`}
    </div>
  `;
}

/** @param {{ tree: Tree, topic: string, name: string, branch?: Branch, node?: LiveNode, hasStored?: boolean }} props */
function Row({ tree, topic, name, branch, node, hasStored }) {
  const { live, selected, select } = tree;
  const [isAboveSelected, isAboveFilter] = [selected, live.filter].map((path) => Boolean(path?.startsWith(`${topic}/`)));
  const [isOpen, setOpen] = useState(false);
  useEffect(() => void (isAboveSelected && setOpen(true)), [isAboveSelected]);
  useEffect(() => void (isAboveFilter && setOpen(true)), [isAboveFilter]);
  const hasChildren = Boolean(branch?.below || node?.children.size || hasStored);
  const message = latest(branch?.message, node);
  const rate = node && live.isRunning ? live.rateOf(node) : 0;
  const choose = (/** @type {any} */ event) => {
    setOpen(!isOpen || (selected !== topic && !event.target.closest(".arrow")));
    select(topic);
  };
  const fold = (/** @type {KeyboardEvent} */ { key }) =>
    ["ArrowLeft", "ArrowRight"].includes(key) && setOpen(key === "ArrowRight");
  return html`
    <li>
      <button class="branch" aria-expanded=${hasChildren ? String(isOpen) : undefined} aria-current=${selected === topic ? "true" : undefined}
        onClick=${choose} onKeyDown=${fold}>
        <span class="arrow"></span>
        <b key=${node?.count ?? 0} class=${rate > 0.1 ? "name fresh" : "name"}>${levelName(name)}</b>
        ${Boolean(branch?.below) && html`<small class="count">${t("{n} retained", { n: number(branch?.below) })}</small>`}
        <span class="code preview">${message && preview(message)}</span>
        ${rate >= 0.05 && html`<small class="rate">${live.isSampled && hasChildren && "≥ "}${number(rate)}/s</small>`}
        <small class="when">${message && time(message.at)}</small>
      </button>
      ${isOpen && hasChildren && html`<${Level} tree=${tree} prefix=${`${topic}/`} node=${node} />`}
    </li>
  `;
}

/** Lets the arrow keys go from row to row. @param {KeyboardEvent} event */
export function moveFocus(event) {
  const rows = [.../** @type {Element} */ (event.currentTarget).querySelectorAll(".branch")];
  const [at, by] = [rows.indexOf(/** @type {Element} */ (event.target)), { ArrowUp: -1, ArrowDown: 1 }[event.key]];
  if (at < 0 || !by) return;
  event.preventDefault();
  /** @type {HTMLElement | undefined} */ (rows[at + by])?.focus();
}
