/** One client: is it well, and if not, why? */

import { useAnswer } from "../answer.js";
import { may, request, scope, segment } from "../api.js";
import { duration, number, time } from "../format.js";
import { html } from "../html.js";
import { askBan } from "../parts/ban.js";
import { Chart } from "../parts/chart.js";
import { timeColumn } from "../parts/columns.js";
import { ask, note } from "../parts/dialog.js";
import { choices, QOS } from "../parts/filters.js";
import { Rows, useList } from "../parts/list.js";
import { nodeLink, topicText } from "../parts/names.js";
import { Badge, Card, Facts, Meter, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { tenantLink } from "../parts/tenant.js";
import { translated } from "../reported.js";
import { href } from "../route.js";
import { useEffect, useState } from "../vendor/preact.js";
import { t } from "../words.js";
import { startTrace } from "./log-traces.js";
import { traceMessages } from "./message-trace.js";
import { sizeRows } from "./queue.js";
import { Why } from "./why.js";

/**
 * @typedef {import("./clients.js").Client} Client
 * @typedef {{ at: number, node: string, event: "connected" | "disconnected" | "refused", reason: string | null, ip_address: string }} Event
 * @typedef {{ node: string, topic: string, qos: number }} Subscription
 */

/** @param {{ id: string }} props */
export function ClientPage({ id }) {
  /** @type {import("../answer.js").Live<Client[]>} */
  const found = useAnswer(`clients/${segment(id)}`, {}, { every: EVERY });
  /** @type {import("../answer.js").Live<Event[]>} */
  const past = useAnswer(`clients/${segment(id)}/history`);
  const client = found.data?.[0];
  // A node that does not answer may have the client.
  const silent = found.meta?.silent;
  return html`
    <${Page} title=${id} actions=${html`<${Actions} id=${id} client=${client} reload=${found.reload} />`}>
      <p><a href=${href(["clients"])}>${t("All clients")}</a></p>
      <${State} of=${found} />
      <${Silent} silent=${silent} />
      ${found.data && html`<${Health} client=${client} last=${past.data?.[0]} silent=${silent} />`}
      ${client && html`<${Session} client=${client} /><${Traffic} client=${client} /><${Subscriptions} id=${id} mountpoint=${given(client.mountpoint)} />`}
      <${Card} title=${t("Connections")} note=${t("the latest first")} wide>
        <${State} of=${past} />
        <${History} events=${past.data} silent=${past.meta?.silent} />
      <//>
      ${found.data && !scope() && html`<${Why} id=${id} isKnown=${client !== undefined} denied=${client?.acl_denied} />`}
    <//>
  `;
}

/** @param {{ client?: Client, last?: Event, silent?: string[] }} props */
function Health({ client, last, silent = [] }) {
  if (silent.length > 0 && !client?.connected) {
    const unknown = t("The state of this client is unknown: it may be connected to {nodes}.", { nodes: silent.join(", ") });
    return html`<p class="health warn" role="status">${unknown}</p>`;
  }
  const [kind, text] = client ? healthOf(client) : ["bad", t("No node has a connection or a session of this client.")];
  const why = !client?.connected && last?.reason ? t("Last reason: {reason}", { reason: translated(last.reason) }) : "";
  if (!client?.acl_denied) return html`<p class="health ${kind}" role="status">${text} ${why}</p>`;
  const { publish, subscribe, last_topic, last_at } = client.acl_denied;
  const isAllDenied = (publish > 0 && publish >= client.recv_msg) || (subscribe > 0 && client.subscriptions_cnt === 0);
  const denied = t("Denied publishes: {publish}. Denied subscriptions: {subscribe}. The last one was {topic}, at {time}.", {
    publish: number(publish),
    subscribe: number(subscribe),
    topic: last_topic,
    time: time(last_at),
  });
  return html`<p class="health ${isAllDenied || kind === "bad" ? "bad" : "warn"}" role="status">${denied} ${text} ${why}</p>`;
}

/** Messages in flight to an absent client wait too. @param {Client} client */
export const waitingFor = (client) => client.mqueue_len + (client.connected ? 0 : client.inflight);

/** @param {Client} client @returns {["good" | "warn" | "bad", string]} */
function healthOf(client) {
  const about = {
    node: client.node,
    since: time(client.connected ? client.connected_at_ms : client.disconnected_at_ms),
    waiting: number(waitingFor(client)),
    sent: number(client.inflight),
    dropped: number(client.mqueue_dropped),
  };
  if (!client.connected) {
    return ["bad", t("Disconnected since {since}. Messages that wait in its session on {node}: {waiting}.", about)];
  }
  const isFull = client.max_mqueue > 0 && client.mqueue_len >= client.max_mqueue;
  if (isFull) return ["bad", t("Connected, but its queue is full and drops messages. In flight: {sent}.", about)];
  if (client.mqueue_len) return ["warn", t("Connected, but messages wait: {waiting}. In flight: {sent}.", about)];
  if (client.mqueue_dropped) return ["warn", t("Connected. Messages that its queue dropped: {dropped}.", about)];
  return ["good", t("Connected to {node} since {since}.", about)];
}

/** @param {{ id: string, client?: Client, reload: () => void }} props */
function Actions({ id, client, reload }) {
  if (!may("operator")) return null;
  return html`
    ${!scope() && html`<button onClick=${() => traceMessages({ clientid: id })}>${t("Trace messages")}</button>`}
    <button onClick=${() => startTrace({ clientid: id })}>${t("Log trace")}</button>
    ${client && html`<button class="danger" onClick=${() => kick(client, reload)}>${kickWord(client)}</button>`}
    <button class="danger" onClick=${() => ban(id, client, reload)}>${t("Ban")}</button>
  `;
}

/** The name of the change below. @param {Client} client */
export const kickWord = (client) => (client.connected ? t("Disconnect") : t("End session"));

/** Asks, and ends the connection and the session of a client. @param {Client} client @param {() => void} reload */
export function kick(client, reload) {
  const about = { id: client.clientid };
  ask({
    title: `${kickWord(client)}: ${client.clientid}`,
    text: t("Its session is lost, with its subscriptions. If messages wait, you are asked again. It may connect again."),
    yes: kickWord(client),
    isDanger: true,
    action: async () => {
      await request("DELETE", `clients/${segment(client.clientid)}`);
      note(t("The session of {id} has ended.", about));
      reload();
    },
  });
}

/** @param {string} id @param {Client | undefined} client @param {() => void} reload */
function ban(id, client, reload) {
  /** @type {Record<string, string | undefined>} */
  const names = { clientid: id, username: client && given(client.username), peerhost: client?.ip_address };
  const targets = {
    clientid: t("This client id"),
    username: t("All clients of user {name}", { name: names.username ?? "" }),
    peerhost: t("All clients from {address}", { address: names.peerhost ?? "" }),
  };
  askBan({
    title: t("Ban {id}?", { id }),
    fields: [{ name: "as", label: t("Ban"), type: "select", choices: choices(targets).filter((one) => names[one.value]) }],
    whoOf: ({ as }) => names[as] ?? "",
    reload,
  });
}

/** Returns a name that the client gave. `undefined` means none, as in EMQ X 4.4. @param {string} name */
export const given = (name) => (name === "undefined" ? "" : name);

/** @param {{ client: Client }} props */
function Session({ client }) {
  const { expiry_interval: expiry } = client;
  const kept =
    expiry === 0
      ? t("no")
      : expiry >= 2 ** 32 - 1
        ? t("forever")
        : t("{time} after the connection ends", { time: duration(expiry * 1000) });
  /** @type {import("../answer.js").Live<import("./queue.js").Size>} */
  const { data: size } = useAnswer(`clients/${segment(client.clientid)}/mqueue`, {}, { every: EVERY });
  // These figures stand in while the size of the queue is not known.
  const known = { count: client.mqueue_len, max_count: client.max_mqueue, bytes: client.mqueue_bytes };
  const queue = sizeRows(t("Queue"), size ?? { ...known, max_bytes: 0, oldest_age_ms: null });
  const limits = [
    [t("In flight"), client.inflight, client.max_inflight],
    [t("Awaiting PUBREL"), client.awaiting_rel, client.max_awaiting_rel],
    [t("Subscriptions"), client.subscriptions_cnt, client.max_subscriptions],
  ];
  return html`
    <div class="cards">
      <${Card} title=${t("Session")}>
        <${Facts} rows=${[
          ...(client.tenant && !scope() ? [[t("Tenant"), tenantLink(client.tenant)]] : []),
          [t("Node"), nodeLink(client.node)],
          [t("User name"), given(client.username) || "–"],
          [t("Address"), `${client.ip_address}:${client.port}`],
          [
            t("Protocol"),
            `${client.proto_name} ${{ 3: "3.1", 4: "3.1.1", 5: "5.0" }[Number(client.proto_ver)] ?? client.proto_ver}`,
          ],
          [t("Keep-alive"), client.keepalive ? duration(client.keepalive * 1000) : t("off")],
          [t("Session kept"), kept],
          [t("Session since"), time(client.created_at_ms)],
          [t("Zone"), given(client.zone)],
          ...(client.listener ? [[t("Listener"), client.listener]] : []),
          ...(client.auth_expire_at ? [[t("Login expires"), time(client.auth_expire_at)]] : []),
          ...(given(client.mountpoint) ? [[t("Mount point"), client.mountpoint]] : []),
        ]} />
      <//>
      <${Card} title=${t("Limits")} actions=${html`<a href=${href(["clients", client.clientid, "queue"])}>${t("Look into the queue")}</a>`}>
        <${Facts} rows=${queue.concat(
          limits.map(([name, value, limit]) => [
            name,
            limit
              ? html`${t("{n} of {limit}", { n: number(Number(value)), limit: number(Number(limit)) })} <${Meter} value=${value} limit=${limit} label=${name} />`
              : t("{n}, no limit", { n: number(Number(value)) }),
          ]),
        )} />
      <//>
      ${
        client.client_attrs &&
        html`<${Card} title=${t("Attributes")} note=${t("from its login, for ACL rules, mount points and rules")} wide>
          <${Facts} rows=${Object.entries(client.client_attrs)} />
        <//>`
      }
    </div>
  `;
}

/** Time between two samples of the client, in milliseconds. */
const EVERY = 2000;
/** Samples of the chart: ten minutes. */
const SAMPLES = 300;

/** Messages per second since the page was opened. @param {{ client: Client }} props */
function Traffic({ client }) {
  const [samples, setSamples] = useState(/** @type {{ at: number, client: Client }[]} */ ([]));
  useEffect(() => setSamples((before) => [...before.slice(-SAMPLES), { at: Date.now(), client }]), [client]);
  // The axis starts a minute before the first sample, so that a single one has a place.
  const times = samples.length ? [samples[0].at - 60_000, ...samples.map((one) => one.at)] : [];
  const rates = (/** @type {"recv_msg" | "send_msg"} */ name) =>
    times.map((_, index) => {
      const [before, now] = [samples[index - 2], samples[index - 1]];
      return before ? Math.max(0, now.client[name] - before.client[name]) / ((now.at - before.at) / 1000) : null;
    });
  const lines = [
    { label: t("from the client"), values: rates("recv_msg"), color: "--one" },
    { label: t("to the client"), values: rates("send_msg"), color: "--two" },
  ];
  return html`
    <${Card} title=${t("Messages")} note=${t("since it connected")} wide>
      <${Facts} rows=${[
        [t("From the client"), number(client.recv_msg)],
        [t("Denied"), number(client.acl_denied?.publish ?? 0)],
        [t("To the client"), number(client.send_msg)],
        [t("Dropped by its queue"), number(client.mqueue_dropped)],
      ]} />
      <${Chart} title=${t("Messages per second")} times=${times} lines=${lines} />
    <//>
  `;
}

/** @param {{ id: string, mountpoint: string }} props */
function Subscriptions({ id, mountpoint }) {
  const found = useList(`subscriptions/${segment(id)}`);
  const drop = (/** @type {string} */ topic) =>
    request("POST", "mqtt/unsubscribe", { body: { clientid: id, topic, mounted: true } });
  /** @type {import("../parts/selection.js").Bulk<Subscription>} */
  const bulk = { actions: [{ label: t("Unsubscribe"), run: (one) => drop(one.topic) }], onDone: found.reload };
  const subscribe = () =>
    ask({
      title: t("Subscribe {id}", { id }),
      text: t("The client gets the messages as if it had subscribed itself. Access rules are not checked."),
      fields: [
        {
          name: "topic",
          label: t("Topic filter"),
          required: true,
          note: mountpoint && t("Without the mount point {mountpoint}", { mountpoint }),
        },
        { name: "qos", label: t("QoS"), type: "select", choices: choices(QOS) },
      ],
      yes: t("Subscribe"),
      action: async ({ topic, qos }) => {
        await request("POST", "mqtt/subscribe", { body: { clientid: id, topic, qos: Number(qos) } });
        found.reload();
      },
    });
  const unsubscribe = (/** @type {string} */ topic) =>
    ask({
      title: t("Unsubscribe?"),
      text: t("{id} gets no more messages of {topic}, until it subscribes again.", { id, topic }),
      yes: t("Unsubscribe"),
      isDanger: true,
      action: async () => {
        await drop(topic);
        found.reload();
      },
    });
  /** @type {import("../parts/table.js").Column<Subscription>[]} */
  const columns = [
    { title: t("Topic filter"), cell: (one) => topicText(one.topic) },
    { title: t("QoS"), cell: (one) => one.qos },
  ];
  if (may("operator")) {
    columns.push({
      title: "",
      cell: (one) => html`<button onClick=${() => unsubscribe(one.topic)}>${t("Unsubscribe")}</button>`,
    });
  }
  return html`
    <${Card} title=${t("Subscriptions")} actions=${may("operator") && html`<button onClick=${subscribe}>${t("Subscribe")}</button>`} wide>
      <${Rows} of=${found} caption=${t("Subscriptions")} columns=${columns} empty=${t("It has not subscribed to anything.")}
        name="client-subscriptions" bulk=${may("operator") && bulk} id=${(/** @type {Subscription} */ one) => one.topic} />
    <//>
  `;
}

/** @param {{ events?: Event[], silent?: string[] }} props */
function History({ events, silent }) {
  const words = { connected: t("connected"), disconnected: t("disconnected"), refused: t("refused") };
  const kinds = /** @type {const} */ ({ connected: "good", disconnected: "warn", refused: "bad" });
  /** @type {import("../parts/table.js").Column<Event>[]} */
  const columns = [
    timeColumn(t("Time"), (one) => one.at),
    { title: t("Event"), cell: (one) => html`<${Badge} kind=${kinds[one.event]}>${words[one.event]}<//>` },
    { title: t("Reason"), cell: (one) => translated(one.reason || "–") },
    { title: t("Node"), cell: (one) => nodeLink(one.node) },
    { title: t("Address"), cell: (one) => one.ip_address },
  ];
  const empty = t("The nodes have no record of a connection of this client.");
  return html`<${Table} name="connections" caption=${t("Connections")} columns=${columns} rows=${events} silent=${silent} empty=${empty} />`;
}
