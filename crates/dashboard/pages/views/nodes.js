/** The list of nodes, and the page of each one. The page of a dead node shows what the others know about it. */

import { useAnswer } from "../answer.js";
import { segment } from "../api.js";
import { bytes, duration, number, percent, short, time } from "../format.js";
import { html } from "../html.js";
import { nodeLink } from "../parts/names.js";
import { Badge, Card, Facts, Page, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { reported } from "../reported.js";
import { href } from "../route.js";
import { t } from "../words.js";
import { groupsOf } from "./alarms/kinds.js";
import { AlarmSummary } from "./alarms/summary.js";
import { Events } from "./cluster/events.js";
import { stateName } from "./cluster/links.js";
import { memoryOf, NodeTable, stateOf, uptimeOf, usage, useAllNodes } from "./nodes/members.js";
import { History } from "./overview/history.js";
import { Tiles } from "./overview/tiles.js";

/** @typedef {import("./nodes/members.js").Member} Member */

/** @param {{ parts: string[] }} props */
export function Nodes({ parts: [name] }) {
  const all = useAllNodes();
  const member = all.data?.find((one) => one.node === name);
  const content = !name
    ? html`<${Card} title=${t("Members of the last 7 days")} wide><${NodeTable} rows=${all.data} name="nodes" /><//>`
    : member
      ? html`<${OneNode} key=${name} member=${member} isCurrent=${!all.error} />`
      : html`<p class="message warn" role="status">${t("No node of this name was a member in the last 7 days.")}</p>`;
  return html`
    <${Page} title=${name ?? t("Nodes")} actions=${name && html`<${Links} member=${member} />`}>
      <${State} of=${all} />
      ${all.data && content}
    <//>
  `;
}

/** The pages that show more of a node, or change it. @param {{ member?: Member }} props */
function Links({ member }) {
  const pages = member?.info
    ? {
        counters: t("Counters"),
        "authentication/sources": t("Back ends"),
        plugins: t("Plugins"),
        settings: t("Settings"),
        draining: t("Drain"),
      }
    : { nodes: t("Nodes"), cluster: t("Cluster") };
  return Object.entries(pages).map(
    ([path, title]) => html`<a class="button" href=${href(path.split("/"), { node: member?.info?.node })}>${title}</a>`,
  );
}

/** @param {{ member: Member, isCurrent: boolean }} props */
function OneNode({ member, isCurrent }) {
  const { node, info } = member;
  /** @type {import("../answer.js").Live<import("./alarms/kinds.js").NodeAlarms[]>} */
  const active = useAnswer("alarms/activated");
  const concerning = active.data?.map((one) => ({
    ...one,
    alarms: one.alarms.filter((alarm) => one.node === node || alarm.name.endsWith(`/${node}`)),
  }));
  const alarms = concerning && groupsOf(concerning);
  return html`
    ${isCurrent && html`<${Health} member=${member} alarms=${alarms} />`}
    ${info && html`<${Tiles} of=${[member]} node=${node} />`}
    ${alarms?.[0] && html`<${AlarmSummary} groups=${alarms} />`}
    ${info ? html`<${Resources} member=${member} info=${info} />` : member.seen && html`<${LastState} member=${member} />`}
    ${info && html`<${Listeners} node=${node} />`}
    ${member.isMember && html`<${Peers} node=${node} />`}
    <${History} node=${node} ended=${info ? undefined : member.seen} />
    <${Events} node=${node} />
  `;
}

/** @param {{ member: Member, alarms?: import("./alarms/kinds.js").Group[] }} props */
function Health({ member: { node, info, isMember }, alarms }) {
  const banner = (/** @type {string} */ kind, /** @type {string} */ text) =>
    html`<p class="health ${kind}" role="status">${text}</p>`;
  if (!isMember) return banner("warn", t("This node is no longer a member. Its history stays for 7 days."));
  if (!info) return banner("bad", t("Not running, or out of reach: {names}.", { names: node }));
  if (info.node_status !== "Running")
    return banner("warn", info.node_status === "Starting" ? t("The node starts.") : t("The node stops."));
  if (alarms?.[0]) return banner("warn", `${t("The node runs.")} ${t("Alarm: {title}.", { title: alarms[0].kind.title })}`);
  return banner("good", `${t("The node runs.")} ${alarms ? t("No alarm is active.") : ""}`);
}

/** @param {{ member: Member, info: import("./nodes/members.js").Info }} props */
function Resources({ member, info }) {
  const rows = [
    [t("State"), stateOf(member)],
    [t("Version"), info.version],
    [t("Uptime"), duration(uptimeOf(info))],
    [t("Most clients since the start"), number(member.stats["live_connections.max"])],
    [t("Memory"), memoryOf(member)],
    [t("Open files"), usage(t("Open files"), info.process_used, info.max_fds)],
    [t("CPU"), percent(member.last.cpu)],
    [t("Load average"), `${info.load1} · ${info.load5} · ${info.load15}`],
  ];
  return html`<${Card} title=${t("Process")} wide><${Facts} rows=${rows} /><//>`;
}

/** @param {{ member: Member }} props */
function LastState({ member: { last, seen } }) {
  const rate = (/** @type {number | null} */ value) => t("{n} per second", { n: short(value) });
  const rows = [
    [t("Connected clients"), number(last.connections)],
    [t("Sessions"), number(last.sessions)],
    [t("Subscriptions"), number(last.subscriptions)],
    [t("Memory"), bytes(last.memory)],
    [t("Messages in"), rate(last.received)],
    [t("Messages out"), rate(last.sent)],
    [t("Dropped"), rate(last.dropped)],
    [t("CPU"), percent(last.cpu)],
  ];
  return html`<${Card} title=${t("Last known state")} note=${time(seen)} wide><${Facts} rows=${rows} /><//>`;
}

/** @param {{ node: string }} props */
function Listeners({ node }) {
  /** @type {import("../answer.js").Live<import("./listeners.js").ListenerJson[]>} */
  const found = useAnswer(`nodes/${segment(node)}/listeners`);
  /** @type {import("../parts/table.js").Column<import("./listeners.js").ListenerJson>[]} */
  const columns = [
    { title: t("Listener"), cell: (one) => html`<b>${one.name ?? one.identifier}</b>` },
    { title: t("Address"), cell: (one) => one.listen_on },
    {
      title: t("State"),
      cell: (one) => html`<${Badge} kind=${one.running ? "good" : "bad"}>${one.running ? t("open") : t("closed")}<//>`,
    },
    { title: t("Connections"), cell: (one) => usage(t("Connections"), one.current_conns, one.max_conns) },
  ];
  return html`
    <${Card} title=${t("Ports for clients")} actions=${html`<a href=${href(["listeners"], { node })}>${t("Listeners")}</a>`} wide>
      <${State} of=${found} />
      <${Table} caption=${t("Listeners")} rows=${found.data?.filter((one) => !one.protocol.startsWith("http"))} columns=${columns} />
    <//>
  `;
}

/** The connections of the other nodes to this one. @param {{ node: string }} props */
function Peers({ node }) {
  /** @type {import("../answer.js").Live<import("./cluster/links.js").NodeLinks[]>} */
  const found = useAnswer("cluster/links");
  const rows = found.data?.flatMap((peer) =>
    peer.links.filter((link) => link.node === node).map((link) => ({ ...link, node: peer.node })),
  );
  /** @type {import("../parts/table.js").Column<import("./cluster/links.js").Link>[]} */
  const columns = [
    { title: t("Seen by"), cell: (one) => nodeLink(one.node) },
    {
      title: t("State"),
      cell: (one) => html`<${Badge} kind=${one.state === "connected" ? "good" : "bad"}>${stateName(one.state)}<//>`,
    },
    { title: t("Since"), cell: (one) => time(one.since) },
    { title: t("Round trip"), cell: (one) => duration(one.round_trip_ms), isNumber: true },
    { title: t("Waiting"), cell: (one) => bytes(one.waiting_bytes), isNumber: true },
    { title: t("Reason"), cell: (one) => reported(one.error ?? "–") },
  ];
  return html`
    <${Card} title=${t("Connections from other nodes")} wide>
      <${State} of=${found} />
      <${Table} caption=${t("Connections from other nodes")} rows=${rows} columns=${columns} silent=${found.meta?.silent} empty=${t("This node is alone.")} />
    <//>
  `;
}
