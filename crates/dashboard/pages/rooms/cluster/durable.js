/** Sessions on the disks of the nodes. */

import { useAnswer } from "../../answer.js";
import { bytes, duration, number } from "../../format.js";
import { html } from "../../html.js";
import { Badge, Card, Silent } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { t } from "../../words.js";

/**
 * @typedef {{ role: "leader" | "voter" | "learner" | "waiting", has_quorum: boolean, unheard: string[], copies: string[], copies_wanted: number, lag: number, snapshot_bytes: number | null, journal_bytes: number, is_disk_stuck: boolean, sessions: number, queued: number }} Replica
 * @typedef {{ node: string, enabled: boolean, sessions: number, log_bytes: number, waiting: number, waiting_ms: number, replica?: Replica | null }} NodeDurable
 */

/** A longer wait for the disk is a fault, in milliseconds. */
const LONG = 1000;

/** @param {Replica} replica */
function role(replica) {
  return { leader: t("Leader"), voter: t("Voter"), learner: t("Learner"), waiting: t("No vote yet") }[replica.role];
}

/** @param {Replica} replica */
function health(replica) {
  if (replica.snapshot_bytes !== null) return `${t("Getting a copy")}: ${bytes(replica.snapshot_bytes)}`;
  if (replica.is_disk_stuck) return html`<${Badge} kind="bad">${t("Disk is stuck")}<//>`;
  const missing = replica.unheard.length > 0 ? ` ${t("Missing")}: ${replica.unheard.join(", ")}` : "";
  if (replica.has_quorum && replica.copies.length < replica.copies_wanted) {
    const about = { n: replica.copies.length, all: replica.copies_wanted };
    return html`<${Badge} kind="warn">${t("{n} of {all} copies", about)}<//>${missing}`;
  }
  return replica.has_quorum
    ? html`<${Badge} kind="good">${t("Quorum")}<//>${missing}`
    : html`<${Badge} kind="bad">${t("No quorum")}<//>${missing}`;
}

/** @returns {import("../../parts/table.js").Column<NodeDurable>[]} */
function replicaColumns() {
  return [
    { title: t("Role"), cell: ({ replica }) => replica && role(replica) },
    { title: t("State"), cell: ({ replica }) => replica && health(replica) },
    { title: t("Entries behind"), isNumber: true, cell: ({ replica }) => replica && number(replica.lag) },
    { title: t("Messages"), isNumber: true, cell: ({ replica }) => replica && number(replica.queued) },
  ];
}

/** Nothing if all nodes have their sessions in memory only. */
export function DurableSessions() {
  const state = useAnswer("durable_sessions");
  const nodes = /** @type {NodeDurable[] | undefined} */ (state.data);
  if (!nodes?.some((one) => one.enabled || one.sessions > 0)) return null;
  /** @type {import("../../parts/table.js").Column<NodeDurable>[]} */
  const columns = [
    { title: t("Node"), cell: (one) => html`<b>${one.node}</b>` },
    ...(nodes.some((one) => one.replica) ? replicaColumns() : []),
    { title: t("Sessions"), isNumber: true, cell: (one) => number(one.sessions + (one.replica?.sessions ?? 0)) },
    { title: t("Size"), isNumber: true, cell: (one) => bytes(one.log_bytes + (one.replica?.journal_bytes ?? 0)) },
    {
      title: t("Waiting clients"),
      cell: (one) =>
        one.waiting_ms > LONG
          ? html`<${Badge} kind="bad">${number(one.waiting)}, ${duration(one.waiting_ms)}<//>`
          : number(one.waiting),
    },
  ];
  return html`
    <${Card} title=${t("Sessions on disk")} wide>
      <${Silent} silent=${state.meta?.silent} />
      <${Table} caption=${t("Sessions on disk")} rows=${nodes} columns=${columns} />
    <//>
  `;
}
