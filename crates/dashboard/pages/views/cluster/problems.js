/** The problems of all members: the same list as in `cluster status --json` and `cluster doctor`. */

import { useAnswer } from "../../answer.js";
import { html } from "../../html.js";
import { nodeLinks } from "../../parts/names.js";
import { Badge, Card } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { reported } from "../../reported.js";
import { t } from "../../words.js";
import { kindOf } from "../alarms/kinds.js";

/**
 * @typedef {"unavailable" | "refuses_clients" | "refuses_messages" | "loss" | "at_risk"} Impact
 * @typedef {{ node: string, name: string, impact: Impact, message: string }} Problem
 * @typedef {{ running_nodes: string[], stopped_nodes: string[], problems?: Problem[] }} Members The most urgent problem is first.
 */

/** @returns {import("../../answer.js").Live<Members>} */
export const useMembers = () => useAnswer("cluster", {}, { every: 2000 });

/** The members whose state is unknown. @param {Members} members */
export const silentOf = ({ problems = [] }) => problems.filter((one) => one.name === "no_answer").map((one) => one.node);

/** The problems that nodes have reported. @param {Members} members */
export const reportedOf = ({ problems = [] }) => problems.filter((one) => one.name !== "no_answer");

/** @param {Impact} impact */
const impactName = (impact) =>
  ({
    unavailable: t("not ready"),
    refuses_clients: t("refuses clients"),
    refuses_messages: t("refuses messages"),
    loss: t("dropped or refused"),
    at_risk: t("at risk"),
  })[impact];

/** One sentence for each kind of problem, for a banner. @param {Members} members */
export const sentencesOf = (members) =>
  [...new Set(reportedOf(members).map((one) => t("{title}.", { title: kindOf(one).title })))].slice(0, 3).join(" ");

/** The colour of a banner; `undefined` without problems. @param {Members} members */
export function colourOf(members) {
  const problems = members.problems ?? [];
  if (problems.length === 0) return undefined;
  return silentOf(members).length > 0 || problems[0].impact !== "at_risk" ? "bad" : "warn";
}

/** Nodes that report the same problem share a row. @param {{ members: Members }} props */
export function ProblemsCard({ members }) {
  /** @type {Map<string, Problem & { nodes: string[] }>} */
  const rows = new Map();
  for (const problem of reportedOf(members)) {
    const key = `${problem.name} ${problem.message}`;
    rows.set(key, { ...problem, nodes: [...(rows.get(key)?.nodes ?? []), problem.node] });
  }
  /** @type {import("../../parts/table.js").Column<Problem & { nodes: string[] }>[]} */
  const columns = [
    { title: t("Alarm"), cell: (one) => html`<b>${kindOf(one).title}</b><br /><small>${one.name}</small>` },
    {
      title: t("State"),
      cell: (one) => html`<${Badge} kind=${one.impact === "at_risk" ? "warn" : "bad"}>${impactName(one.impact)}<//>`,
    },
    { title: t("Description"), cell: (one) => reported(one.message) },
    { title: t("Node"), cell: (one) => nodeLinks(one.nodes) },
  ];
  return html`
    <${Card} title=${t("Problems")} wide><${Table} caption=${t("Problems")} rows=${[...rows.values()]} columns=${columns} /><//>
  `;
}
