/** The connections between all nodes as a matrix. */

import { bytes, duration, number } from "../../format.js";
import { html } from "../../html.js";
import { nodeLink } from "../../parts/names.js";
import { translated } from "../../reported.js";
import { t } from "../../words.js";

/**
 * @typedef {{ node: string, state: "connected" | "silent" | "down", round_trip_ms: number | null, waiting_bytes: number,
 *   since: number | null, error: string | null }} Link
 * @typedef {{ node: string, links: Link[] }} NodeLinks
 * @typedef {{ node: string, state: Link["state"], error: string | null, by: string[], since: number | null, waiting: number }} Problem
 *   A fault that several nodes may see.
 */

/** The name of a state. @param {Link["state"]} state */
export const stateName = (state) => ({ connected: t("connected"), silent: t("silent"), down: t("down") })[state];

/** More bytes than these wait only if a node or the network is slow. */
const MANY = 1 << 20;

/** @param {Link} link */
const isWell = (link) => link.state === "connected" && link.waiting_bytes < MANY && link.round_trip_ms !== null;

/** Joins the faults of the same node, so that one stopped node is one row. @param {NodeLinks[]} nodes @returns {Problem[]} */
export function problemsOf(nodes) {
  /** @type {Map<string, Problem>} */
  const problems = new Map();
  for (const { node: by, links } of nodes) {
    for (const link of links.filter((one) => !isWell(one))) {
      const key = JSON.stringify([link.node, link.state, link.error]);
      const known = problems.get(key) ?? { ...link, by: [], waiting: 0 };
      known.by.push(by);
      known.waiting += link.waiting_bytes;
      known.since = Math.min(known.since ?? Infinity, link.since ?? Infinity) || null;
      problems.set(key, known);
    }
  }
  return [...problems.values()];
}

/** Columns have numbers, so that 20 nodes fit. @param {{ nodes: NodeLinks[], own?: string }} props */
export function Matrix({ nodes, own }) {
  const names = [...new Set(nodes.flatMap((one) => [one.node, ...one.links.map((link) => link.node)]))];
  names.sort((a, b) => a.localeCompare(b, undefined, { numeric: true }));
  const linksOf = (/** @type {string} */ name) => nodes.find((one) => one.node === name)?.links;
  return html`
    <div class="table" role="group" aria-label=${t("Connections")} tabindex="0">
      <table class="matrix">
        <caption class="unseen">${t("Connections from the node of the row to the node of the column")}</caption>
        <thead>
          <tr>
            <th scope="col">${t("From")}</th>
            ${names.map((name, at) => html`<th scope="col" title=${name}><span aria-hidden="true">${at + 1}</span><span class="unseen">${name}</span></th>`)}
          </tr>
        </thead>
        <tbody>
          ${names.map((from, at) => {
            const links = linksOf(from);
            return html`<tr key=${from}>
              <th scope="row">${at + 1} <b>${nodeLink(from)}</b> ${from === own && html`<small>${t("this node")}</small>`}</th>
              ${names.map((to) => html`<${Cell} from=${from} to=${to} isAsked=${Boolean(links)} link=${links?.find((one) => one.node === to)} />`)}
            </tr>`;
          })}
        </tbody>
      </table>
    </div>
  `;
}

/** @param {{ from: string, to: string, isAsked: boolean, link?: Link }} props */
function Cell({ from, to, isAsked, link }) {
  if (from === to) return html`<td></td>`;
  if (!link) return html`<td title=${isAsked ? "" : t("No answer from {nodes}", { nodes: from })}>?</td>`;
  const kind = isWell(link) ? "good" : link.state === "connected" ? "warn" : "bad";
  const since = link.since ? duration(Date.now() - link.since) : "–";
  const title = `${from} → ${to}: ${stateName(link.state)}, ${since}${link.error ? `. ${translated(link.error)}` : ""}`;
  const text = link.state !== "connected" ? stateName(link.state) : number(link.round_trip_ms);
  return html`<td class=${kind} title=${title}><b>${text}</b><small>${bytes(link.waiting_bytes)}</small></td>`;
}
