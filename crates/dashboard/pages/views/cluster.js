/** Do the nodes see one another? Members join and leave here. */

import { useAnswer } from "../answer.js";
import { may } from "../api.js";
import { bytes, duration, number, time } from "../format.js";
import { html } from "../html.js";
import { nodeLink, nodeLinks, withNodeLinks } from "../parts/names.js";
import { Badge, Card, Facts, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { reported } from "../reported.js";
import { t } from "../words.js";
import { Doctor } from "./cluster/doctor.js";
import { DurableSessions } from "./cluster/durable.js";
import { Events } from "./cluster/events.js";
import { Matrix, problemsOf, stateName } from "./cluster/links.js";
import { askHeal, askJoin, askLeave, askRemove, askSwitch } from "./cluster/membership.js";
import { colourOf, ProblemsCard, reportedOf, sentencesOf, silentOf, useMembers } from "./cluster/problems.js";

/**
 * @typedef {import("./cluster/links.js").NodeLinks} NodeLinks
 * @typedef {import("./cluster/links.js").Problem} Problem
 * @typedef {import("./cluster/problems.js").Members} Members
 * @typedef {{ node: string, outcome: string }} Candidate
 * @typedef {{ strategy: string, enabled: boolean,
 *   answer?: { asked: string, age_ms: number, candidates: Candidate[], remarks: string[] } }} Discovery
 */

export function Cluster() {
  const members = useMembers();
  const links = useAnswer("cluster/links");
  const self = useAnswer("nodes/self", {}, { every: 0 });
  const own = /** @type {{ node: string } | undefined} */ (self.data)?.node;
  const problems = problemsOf(/** @type {NodeLinks[]} */ (links.data ?? []));
  const reload = () => {
    members.reload();
    links.reload();
  };
  const heal = may("administrator") && html`<button onClick=${() => askHeal(reload)}>${t("Merge after a split")}</button>`;
  const changes =
    may("administrator") && members.data && own && html`<${Changes} members=${members.data} own=${own} reload=${reload} />`;
  return html`
    <${Page} title=${t("Cluster")} actions=${changes}>
      <${State} of=${members} />
      ${members.data && !members.error && html`<${Health} members=${members.data} problems=${problems} />`}
      ${members.data && reportedOf(members.data).length > 0 && html`<${ProblemsCard} members=${members.data} />`}
      <${Card} title=${t("Connections")} note=${t("round trip in ms, and bytes that wait")} actions=${problems.length > 0 && heal} wide>
        <${State} of=${links} />
        <${Silent} silent=${links.meta?.silent} />
        ${problems.length > 0 && html`<${Problems} problems=${problems} />`}
        ${links.data && html`<${Matrix} nodes=${links.data} own=${own} />`}
      <//>
      <${Events} />
      <div class="cards">
        <${DurableSessions} />
        <${DiscoveryCard} />
        ${may("administrator") && html`<${Doctor} />`}
      </div>
    <//>
  `;
}

/** @param {{ members: Members, problems: Problem[] }} props */
function Health({ members, problems }) {
  const [running, stopped] = [members.running_nodes, silentOf(members)];
  const names = [...new Set([...stopped, ...problems.map((one) => one.node)])].join(", ");
  const text = stopped.length
    ? t("Not running, or out of reach: {names}.", { names: stopped.join(", ") })
    : problems.length
      ? t("Connections to {names} have problems.", { names })
      : running.length === 1
        ? t("This node is alone.")
        : t("All {n} nodes are connected.", { n: number(running.length) });
  const kind = colourOf(members) ?? (problems.length ? "warn" : "good");
  return html`<p class="health ${kind}" role="status">${withNodeLinks(text, [...running, ...stopped])} ${sentencesOf(members)}</p>`;
}

/** @param {{ problems: Problem[] }} props */
function Problems({ problems }) {
  /** @type {import("../parts/table.js").Column<Problem>[]} */
  const columns = [
    { title: t("Node"), cell: (one) => html`<b>${nodeLink(one.node)}</b>` },
    {
      title: t("State"),
      cell: (one) => html`<${Badge} kind=${one.state === "connected" ? "warn" : "bad"}>${stateName(one.state)}<//>`,
    },
    { title: t("Seen by"), cell: (one) => nodeLinks(one.by) },
    { title: t("Since"), cell: (one) => one.since && `${time(one.since)} (${duration(Date.now() - one.since)})` },
    { title: t("Waiting"), isNumber: true, cell: (one) => bytes(one.waiting) },
    { title: t("Reason"), cell: (one) => reported(one.error ?? "–") },
  ];
  return html`<${Table} caption=${t("Connections with problems")} rows=${problems} columns=${columns} />`;
}

/** Buttons for the membership. @param {{ members: Members, own: string, reload: () => void }} props */
function Changes({ members, own, reload }) {
  const others = [...members.stopped_nodes, ...members.running_nodes].filter((node) => node !== own);
  return html`
    <button onClick=${() => askJoin(own, reload)}>${t("Join another cluster")}</button>
    ${
      others.length > 0 &&
      html`
        <button class="danger" onClick=${() => askRemove(others, members.running_nodes, reload)}>${t("Remove a node")}</button>
        <button class="danger" onClick=${() => askLeave(own, reload)}>${t("Leave the cluster")}</button>
      `
    }
  `;
}

function DiscoveryCard() {
  const state = useAnswer("cluster/discovery");
  const discovery = /** @type {Discovery | undefined} */ (state.data);
  const answer = discovery?.answer;
  const isManual = discovery?.strategy === "manual";
  const button =
    discovery &&
    !isManual &&
    may("administrator") &&
    html`<button onClick=${() => askSwitch(!discovery.enabled, state.reload)}>${discovery.enabled ? t("Switch off") : t("Switch on")}</button>`;
  /** @type {import("../parts/table.js").Column<Candidate>[]} */
  const columns = [
    { title: t("Found"), cell: (one) => html`<b>${one.node}</b>` },
    { title: t("Result"), cell: (one) => reported(one.outcome) },
  ];
  return html`
    <${Card} title=${t("Automatic discovery")} actions=${button}>
      <${State} of=${state} />
      ${isManual && html`<p class="message">${t("Nodes are joined by hand: cluster.discovery is manual.")}</p>`}
      ${
        discovery &&
        !isManual &&
        html`<${Facts}
          rows=${[
            [t("State"), discovery.enabled ? t("on") : t("off")],
            [t("Strategy"), discovery.strategy],
            ...(answer
              ? [
                  [t("Last query"), answer.asked],
                  [t("Answered"), t("{time} ago", { time: duration(answer.age_ms) })],
                ]
              : []),
          ]}
        />`
      }
      ${answer && html`<${Table} caption=${t("Nodes that were found")} rows=${answer.candidates} columns=${columns} empty=${t("No other node was found.")} />`}
      ${answer?.remarks.map((remark) => html`<p class="message">${reported(remark)}</p>`)}
    <//>
  `;
}
