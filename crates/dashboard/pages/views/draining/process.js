/** The progress of one evacuation or rebalance, and its stop. */

import { may, request, segment } from "../../api.js";
import { duration, number } from "../../format.js";
import { html } from "../../html.js";
import { ask, Progress } from "../../parts/dialog.js";
import { nodeLinks } from "../../parts/names.js";
import { Card, Facts } from "../../parts/page.js";
import { t } from "../../words.js";

/**
 * @typedef {{ node: string, state: string, connection_eviction_rate: number, session_eviction_rate: number, seconds_left?: number,
 *   session_recipients?: string[], donors?: string[], recipients?: string[], connection_goal: number, donor_conn_avg?: number,
 *   stats: { initial_connected: number, current_connected: number, initial_sessions: number, current_sessions: number,
 *   unmoved_sessions: number, unmoved_records?: number } }} Status Only a rebalance has `donors`.
 */

/** @param {{ status: Status, onDone: () => void }} props */
export function Process({ status, onDone }) {
  const { node, state, donors, stats } = status;
  const isOver = state === "prohibiting";
  const title = donors ? t("Rebalance") : t("Drain {node}", { node });
  const label = isOver ? t("Return to service") : t("Stop");
  const stop = () =>
    ask({
      title,
      text: t("Clients can connect to {nodes} again. Clients and sessions that have moved stay where they are.", {
        nodes: (donors ?? [node]).join(", "),
      }),
      yes: label,
      action: () => request("POST", `load_rebalance/${segment(node)}/${donors ? "stop" : "evacuation/stop"}`).then(onDone),
    });
  const gone = (/** @type {string} */ name, /** @type {number} */ initial, /** @type {number} */ current) => [
    name,
    html`<${Progress} label=${name} done=${Math.max(0, initial - current)} all=${Math.max(initial, current)} />`,
  ];
  const facts = donors
    ? [
        [t("From nodes"), nodeLinks(donors)],
        [t("To nodes"), nodeLinks(status.recipients ?? [])],
        [t("Clients that have left"), number(Math.max(0, stats.initial_connected - stats.current_connected))],
        [t("Mean connections of the two sides"), `${number(status.donor_conn_avg)} : ${number(status.connection_goal)}`],
      ]
    : [
        gone(t("Clients that have left"), stats.initial_connected, stats.current_connected),
        gone(t("Sessions that have left"), stats.initial_sessions, stats.current_sessions),
        [t("To nodes"), nodeLinks(status.session_recipients ?? [])],
      ];
  const rates = [
    t("Clients and sessions per second"),
    `${number(status.connection_eviction_rate)} / ${number(status.session_eviction_rate)}`,
  ];
  return html`
    <${Card} title=${title} actions=${may("administrator") && html`<button onClick=${stop}>${label}</button>`} wide>
      ${isOver ? outcome(stats) : steps(status)}
      <${Facts} rows=${[...facts, rates]} />
    <//>
  `;
}

/** @param {Status["stats"]} stats */
function outcome({ unmoved_sessions: sessions, unmoved_records: records = 0 }) {
  if (sessions + records === 0)
    return html`<p class="message good" role="status">${t("The node is empty. It refuses clients until you return it to service, also after a restart.")}</p>`;
  return html`<p class="message bad" role="alert">
    ${sessions > 0 && t("Sessions that could not move: {n}. A stop of the node may lose them.", { n: number(sessions) })}${" "}
    ${records > 0 && t("Records that could not move: {n}. They are lost if the node does not return.", { n: number(records) })}
  </p>`;
}

/** @param {Status} status */
function steps({ state, seconds_left: left }) {
  const titles = {
    wait_health_check: t("Wait for the load balancer"),
    evicting_conns: t("Disconnect clients"),
    wait_takeover: t("Wait for clients to reconnect"),
    evicting_sessions: t("Move the other sessions"),
  };
  const current = Object.keys(titles).indexOf(state.replace("waiting_", "wait_"));
  return html`<ol class="steps">
    ${Object.values(titles).map(
      (title, at) => html`<li class=${at < current ? "done" : ""} aria-current=${at === current ? "step" : undefined}>
        ${title} ${at === current && Boolean(left) && html`<small>${t("{time} left", { time: duration(Number(left) * 1000) })}</small>`}
      </li>`,
    )}
  </ol>`;
}
