/** Ports for clients, and their certificates. */

import { useAnswer } from "../answer.js";
import { may, request, segment } from "../api.js";
import { number } from "../format.js";
import { html } from "../html.js";
import { ask, change, note } from "../parts/dialog.js";
import { NodeFilter } from "../parts/filters.js";
import { nodeLink } from "../parts/names.js";
import { Badge, Card, Meter, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { translated } from "../reported.js";
import { href, useRoute } from "../route.js";
import { t } from "../words.js";
import { Certificates } from "./listeners/certificates.js";
import { addListener, changeListener, listenerLink, removeListener } from "./listeners/edit.js";

/**
 * @typedef {{ identifier: string, protocol: string, listen_on: string, running: boolean, max_conns: number, current_conns: number,
 *   shutdown_count: Record<string, number>, name?: string }} ListenerJson A gateway has a `name` in place of an identifier.
 * @typedef {ListenerJson & { node: string }} Listener
 */

export function Listeners() {
  const { node } = useRoute().query;
  const listeners = useAnswer(/** @type {string} */ ("listeners"));
  const nodes = /** @type {{ node: string, listeners: ListenerJson[] }[]} */ (listeners.data ?? []);
  const ofClients = (/** @type {ListenerJson} */ one) => !one.protocol.startsWith("http");
  const all = nodes.flatMap((one) =>
    one.listeners
      .filter(ofClients)
      .map((listener) => ({ ...listener, identifier: listener.name ?? listener.identifier, node: one.node })),
  );
  const closed = all.filter((one) => !one.running);
  const silent = listeners.meta?.silent;
  const add = () =>
    addListener(
      all.map((one) => one.identifier),
      listeners.reload,
    );
  const button =
    listeners.data && may("administrator") && html`<button class="main" onClick=${add}>${t("Add a listener")}</button>`;
  return html`
    <${Page} title=${t("Listeners")} actions=${button}>
      <${State} of=${listeners} />
      <${Silent} silent=${silent} />
      ${listeners.data && (closed.length > 0 || !silent?.length) && html`<${Health} count=${all.length} closed=${closed} />`}
      <${Card} title=${t("Ports for clients")} wide>
        <${NodeFilter} names=${nodes.map((one) => one.node)} />
        ${listeners.data && html`<${List} all=${all} node=${node} reload=${listeners.reload} />`}
      <//>
      <${Certificates} />
    <//>
  `;
}

/** @param {{ count: number, closed: Listener[] }} props */
function Health({ count, closed }) {
  if (closed.length === 0)
    return html`<p class="health good" role="status">${t("All {n} listeners are open.", { n: number(count) })}</p>`;
  const names = closed.map((one) => `${one.identifier} (${one.node})`).join(", ");
  const text = closed.length > 3 ? t("{n} listeners are closed.", { n: closed.length }) : t("Closed: {names}", { names });
  return html`<p class="health warn" role="status">${text}</p>`;
}

/** @param {{ all: Listener[], node?: string, reload: () => void }} props */
function List({ all, node, reload }) {
  const listeners = all.filter((one) => !node || one.node === node);
  /** @type {import("../parts/table.js").Column<Listener>[]} */
  const columns = [
    {
      title: t("Listener"),
      cell: (one) => html`${listenerLink(one.identifier)}<small class="narrow">${one.node}</small>`,
    },
    { title: t("Address"), cell: (one) => one.listen_on },
    { title: t("Node"), cell: (one) => nodeLink(one.node), by: (one) => one.node },
    {
      title: t("State"),
      cell: (one) => (one.running ? html`<${Badge} kind="good">${t("open")}<//>` : html`<${Badge} kind="bad">${t("closed")}<//>`),
      by: (one) => Number(one.running),
    },
    {
      title: t("Connections"),
      cell: (one) => html`
        ${number(one.current_conns)} <${Meter} value=${one.current_conns} limit=${one.max_conns} label=${t("Connections")} />
        <p class="note">${number(one.max_conns)}</p>`,
      by: (one) => one.current_conns,
      isNumber: true,
    },
    { title: t("Connections ended by"), cell: reasons },
  ];
  const buttons = (/** @type {Listener} */ one) => {
    if (one.name) return html`<div class="actions"><a href=${href(["gateways"])}>${t("Gateways")}</a></div>`;
    const id = one.identifier;
    return html`<div class="actions">
      <${Changes} listener=${one} reload=${reload} />
      <span class="together">
        <button onClick=${() => changeListener(id, reload)}>${t("Change")}</button>${" "}
        <button class="danger" onClick=${() => removeListener(id, reload)}>${t("Remove")}</button>
      </span>
    </div>`;
  };
  if (may("administrator")) columns.push({ title: "", cell: buttons });
  return html`
    <${Table} name="listeners" isBrief caption=${t("Listeners")} rows=${listeners} columns=${columns} id=${(/** @type {Listener} */ one) => `${one.node} ${one.identifier}`} />
  `;
}

/** @param {Listener} listener */
function reasons({ shutdown_count: counts }) {
  const sorted = Object.entries(counts).sort(([, a], [, b]) => b - a);
  return sorted.map(([reason, count]) => `${translated(reason)} ${number(count)}`).join(", ") || "–";
}

/** @param {{ listener: Listener, reload: () => void }} props */
function Changes({ listener: { node, identifier, running, current_conns: clients }, reload }) {
  const send = (/** @type {string} */ word) =>
    request("PUT", `nodes/${segment(node)}/listeners/${segment(identifier)}/${word}`).then(reload);
  const about = { name: identifier, node, n: number(clients) };
  const start = () => change(send("start"), t("{name} is open on {node}.", about));
  const restart = () =>
    ask({
      title: t("Restart {name} on {node}?", about),
      text: t("It reads its certificates again, and refuses new clients for a moment."),
      yes: t("Restart"),
      action: () => send("restart").then(() => note(t("{name} was restarted on {node}. Its clients stay connected.", about))),
    });
  const stop = () =>
    ask({
      title: t("Close {name}?", about),
      text: t("New clients can no longer connect there on {node}. The {n} connected ones stay.", about),
      yes: t("Close"),
      isDanger: true,
      action: () => send("stop"),
    });
  if (!running) return html`<button class="main" onClick=${start}>${t("Open")}</button>`;
  return html`<span class="together"><button onClick=${restart}>${t("Restart")}</button> <button onClick=${stop}>${t("Close")}</button></span>`;
}
