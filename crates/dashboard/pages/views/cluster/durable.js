/** Sessions on the disks of the nodes. */

import { useAnswer } from "../../answer.js";
import { bytes, duration, number } from "../../format.js";
import { html } from "../../html.js";
import { nodeLink } from "../../parts/names.js";
import { Badge, Card, Silent } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { t } from "../../words.js";
import { bestViews, SessionGroups } from "./groups.js";

/**
 * @typedef {{ name: string, messages: number, bytes: number, bytes_max: number, refuses: boolean, age_ms: number }} Queue
 * @typedef {{ queued_bytes: number, largest_queues: Queue[], oldest_queue: Queue | null, disk_free_bytes: number | null }} Sizes
 * @typedef {{ snapshot_total_bytes: number | null, unfit_snapshot_bytes: number | null, import: { done: number, total: number } | null, is_alone: boolean }} Progress
 * @typedef {Sizes & Progress & { role: "leader" | "voter" | "learner" | "guest" | "waiting", groups?: import("./groups.js").Group[], division?: string, has_quorum: boolean, unheard: string[], copies: string[], copies_wanted: number, lag: number, snapshot_bytes: number | null, journal_bytes: number, is_disk_stuck: boolean, sessions: number, queued: number }} Replica
 * @typedef {{ node: string, enabled: boolean, sessions: number, log_bytes: number, waiting: number, waiting_ms: number, replica?: Replica | null }} NodeDurable
 */

/** A longer wait for the disk is a fault, in milliseconds. */
const LONG = 1000;

/** The part of its limit at which a queue raises `sessions_queue_high`. */
const HIGH = 0.75;

/** The number of queues in the list of the largest. */
const LARGEST = 10;

/** The groups of which the node has a replica, with or without a vote. @param {import("./groups.js").Group[]} groups */
function held(groups) {
  return groups.filter((one) => one.role !== "guest");
}

/** The number on this node. A divided replica reports that of the cluster. @param {Replica} replica @param {"sessions" | "queued"} field */
function stored(replica, field) {
  return replica.groups ? held(replica.groups).reduce((sum, one) => sum + one[field], 0) : replica[field];
}

/** @param {Replica} replica */
function role(replica) {
  if (replica.groups) {
    const n = held(replica.groups).length;
    return t("{n} replicas, leads {led}", { n, led: replica.groups.filter((one) => one.role === "leader").length });
  }
  return { leader: t("Leader"), voter: t("Voter"), learner: t("Learner"), guest: "", waiting: t("No vote yet") }[replica.role];
}

/** @param {Replica} replica */
function health(replica) {
  if (replica.division) return t("Dividing the sessions");
  if (replica.unfit_snapshot_bytes) {
    return html`<${Badge} kind="bad">${t("No space for a copy")}<//> ${bytes(replica.unfit_snapshot_bytes)}`;
  }
  const total = replica.snapshot_total_bytes ? ` / ${bytes(replica.snapshot_total_bytes)}` : "";
  if (replica.snapshot_bytes !== null) return `${t("Getting a copy")}: ${bytes(replica.snapshot_bytes)}${total}`;
  if (replica.is_disk_stuck) return html`<${Badge} kind="bad">${t("Disk is stuck")}<//>`;
  const missing = replica.unheard.length > 0 ? ` ${t("Missing")}: ${replica.unheard.join(", ")}` : "";
  if (replica.has_quorum && replica.is_alone) return html`<${Badge} kind="warn">${t("Goes on alone")}<//>${missing}`;
  if (replica.has_quorum && replica.import) {
    return `${t("Importing messages")}: ${number(replica.import.done)} / ${number(replica.import.total)}`;
  }
  if (replica.has_quorum && replica.copies.length < replica.copies_wanted) {
    const about = { n: replica.copies.length, all: replica.copies_wanted };
    return html`<${Badge} kind="warn">${t("{n} of {all} copies", about)}<//>${missing}`;
  }
  if (!replica.has_quorum && replica.groups?.some((one) => one.has_quorum)) {
    return html`<${Badge} kind="bad">${t("Some session groups have no quorum")}<//>${missing}`;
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
    { title: t("Messages"), isNumber: true, cell: ({ replica }) => replica && number(stored(replica, "queued")) },
  ];
}

/** @param {Queue} queue */
function fill(queue) {
  if (queue.bytes_max === 0) return bytes(queue.bytes);
  const text = `${bytes(queue.bytes)} / ${bytes(queue.bytes_max)}`;
  return queue.bytes >= HIGH * queue.bytes_max ? html`<${Badge} kind="warn">${text}<//>` : text;
}

/** The queues of the node that is least behind. With twelve groups each node has only some. @param {{ nodes: NodeDurable[] }} props */
function Queues({ nodes }) {
  const replicas = nodes.flatMap((one) => (one.replica?.oldest_queue ? [one.replica] : [])).sort((a, b) => a.lag - b.lag);
  const sources = replicas[0]?.groups ? replicas : replicas.slice(0, 1);
  const [oldest] = sources.flatMap((one) => one.oldest_queue ?? []).sort((a, b) => b.age_ms - a.age_ms);
  if (!oldest) return null;
  const all = sources.flatMap((one) => one.largest_queues).sort((a, b) => b.bytes - a.bytes);
  const largest = all.filter((one, at) => all.findIndex((other) => other.name === one.name) === at).slice(0, LARGEST);
  const about = { size: bytes(sources[0].queued_bytes), age: duration(oldest.age_ms), name: oldest.name };
  /** @type {import("../../parts/table.js").Column<Queue>[]} */
  const columns = [
    { title: t("Client or shared subscription"), cell: (one) => html`<code>${one.name}</code>` },
    { title: t("Messages"), isNumber: true, cell: (one) => number(one.messages) },
    { title: t("Size"), isNumber: true, cell: fill },
    { title: t("Oldest message"), isNumber: true, cell: (one) => duration(one.age_ms) },
    { title: t("When full"), cell: (one) => (one.refuses ? t("Refuses publishers") : t("Drops the oldest")) },
  ];
  return html`
    <${Card} title=${t("Largest queues")} wide>
      <p class="message">${t("All queues hold {size}. The oldest message has waited {age} for {name}.", about)}</p>
      <${Table} caption=${t("Largest queues")} rows=${largest} columns=${columns} />
    <//>
  `;
}

/** Nothing if all nodes have their sessions in memory only. */
export function DurableSessions() {
  const state = useAnswer("durable_sessions");
  const nodes = /** @type {NodeDurable[] | undefined} */ (state.data);
  if (!nodes?.some((one) => one.enabled || one.sessions > 0)) return null;
  /** @type {import("../../parts/table.js").Column<NodeDurable>[]} */
  const columns = [
    { title: t("Node"), cell: (one) => html`<b>${nodeLink(one.node)}</b>` },
    ...(nodes.some((one) => one.replica) ? replicaColumns() : []),
    {
      title: t("Sessions"),
      isNumber: true,
      cell: (one) => number(one.sessions + (one.replica ? stored(one.replica, "sessions") : 0)),
    },
    { title: t("Size"), isNumber: true, cell: (one) => bytes(one.log_bytes + (one.replica?.journal_bytes ?? 0)) },
    {
      title: t("Free on disk"),
      isNumber: true,
      cell: ({ replica }) => (typeof replica?.disk_free_bytes === "number" ? bytes(replica.disk_free_bytes) : ""),
    },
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
    <${SessionGroups} groups=${bestViews(nodes.flatMap((one) => one.replica?.groups ?? []))} />
    <${Queues} nodes=${nodes} />
  `;
}
