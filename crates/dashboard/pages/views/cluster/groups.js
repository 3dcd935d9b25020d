/** The twelve session groups of a divided cluster: their replicas, leaders and moves. */

import { bytes, number } from "../../format.js";
import { html } from "../../html.js";
import { nodeLink } from "../../parts/names.js";
import { Badge, Card } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { t } from "../../words.js";

/**
 * @typedef {{ from: string | null, to: string, stage: "waiting" | "no_room" | "copying" | "catching_up", bytes: number, total_bytes: number }} Move
 * @typedef {{ group: number, role: string, has_quorum: boolean, leader: string | null, voters: string[], copies: string[], copies_wanted: number, unheard: string[], moves: Move[], sessions: number, queued: number, queued_bytes: number }} Group
 */

/** Each group as the best informed node sees it: its leader, or else a node with a replica. @param {Group[]} views */
export function bestViews(views) {
  const rank = (/** @type {Group} */ one) => 4 * Number(one.has_quorum) + ["voter", "leader"].indexOf(one.role);
  const best = new Map([...views].sort((a, b) => rank(a) - rank(b)).map((one) => [one.group, one]));
  return [...best.values()].sort((a, b) => a.group - b.group);
}

/** @param {Group} group */
function state(group) {
  const missing = group.unheard.length > 0 ? ` ${t("Missing")}: ${group.unheard.join(", ")}` : "";
  if (!group.has_quorum) return html`<${Badge} kind="bad">${t("No quorum")}<//>${missing}`;
  const about = { n: group.copies.length, all: group.copies_wanted };
  return about.n < about.all
    ? html`<${Badge} kind="warn">${t("{n} of {all} copies", about)}<//>`
    : html`<${Badge} kind="good">${t("Quorum")}<//>`;
}

/** @param {Move} move */
function progress(move) {
  const copied = `${bytes(move.bytes)} / ${bytes(move.total_bytes)}`;
  const text = {
    waiting: t("Waits for its turn"),
    no_room: t("No space for a copy"),
    copying: copied,
    catching_up: t("Catching up"),
  }[move.stage];
  return html`<div>${move.from} → ${move.to}: ${text}</div>`;
}

/** Nothing if the cluster is not divided. @param {{ groups: Group[] }} props */
export function SessionGroups({ groups }) {
  if (groups.length === 0) return null;
  /** @type {import("../../parts/table.js").Column<Group>[]} */
  const columns = [
    { title: t("Session group"), cell: (one) => html`<b>${one.group}</b>` },
    { title: t("State"), cell: state },
    { title: t("Leader"), cell: (one) => one.leader && nodeLink(one.leader) },
    { title: t("Replicas"), cell: (one) => one.voters.join(", ") },
    { title: t("Sessions"), isNumber: true, cell: (one) => number(one.sessions) },
    { title: t("Messages"), isNumber: true, cell: (one) => number(one.queued) },
    { title: t("Size"), isNumber: true, cell: (one) => bytes(one.queued_bytes) },
  ];
  if (groups.some((one) => one.moves.length > 0)) columns.push({ title: t("Moves"), cell: (one) => one.moves.map(progress) });
  return html`
    <${Card} title=${t("Session groups")} wide>
      <${Table} caption=${t("Session groups")} rows=${groups} columns=${columns} />
    <//>
  `;
}
