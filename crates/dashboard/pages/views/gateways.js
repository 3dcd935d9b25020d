/** The gateways for other protocols than MQTT: their state, ports and clients. */

import { useAnswer } from "../answer.js";
import { may, request } from "../api.js";
import { number } from "../format.js";
import { html } from "../html.js";
import { note } from "../parts/dialog.js";
import { NodeFilter, useChosenNodes } from "../parts/filters.js";
import { nodeLink } from "../parts/names.js";
import { Badge, Card, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { translated } from "../reported.js";
import { href, useRoute } from "../route.js";
import { t } from "../words.js";
import { useSources } from "./access/sources.js";
import { pluginButtons, pluginsOf, stateOf } from "./plugins.js";
import { askChange, settingLines } from "./settings/change.js";

/**
 * @import { Source } from "./access/sources.js"
 * @import { Listener, ListenerJson } from "./listeners.js"
 * @import { Plugin } from "./plugins.js"
 * @import { Setting } from "./settings/table.js"
 * @typedef {{ title: string, plugin: string, word: string, prefix: string, about: () => string, usual: string }} Gateway `word` begins
 *   the names of its listeners, and `prefix` its settings. `usual` has the settings of its form.
 */

/** @type {Gateway[]} */
export const GATEWAYS = [
  {
    title: "MQTT-SN",
    plugin: "emqx_sn",
    word: "mqttsn",
    prefix: "mqtt.sn.",
    about: () => t("MQTT for sensors, over UDP"),
    usual: "port max_connections gateway_id enable_qos3",
  },
  {
    title: "STOMP",
    plugin: "emqx_stomp",
    word: "stomp",
    prefix: "stomp.",
    about: () => t("text frames over TCP or WebSocket"),
    usual: "listener websocket listener.max_connections allow_anonymous",
  },
  {
    title: "CoAP",
    plugin: "emqx_coap",
    word: "coap",
    prefix: "coap.",
    about: () => t("requests of small devices, over UDP or DTLS"),
    usual: "bind.udp.1 bind.dtls.1 max_connections publish_qos",
  },
  {
    title: "LwM2M",
    plugin: "emqx_lwm2m",
    word: "lwm2m",
    prefix: "lwm2m.",
    about: () => t("device management, over CoAP"),
    usual: "bind.udp.1 bind.dtls.1 max_connections mountpoint auto_observe",
  },
];

export function Gateways() {
  /** @type {import("./plugins.js").Answer} */
  const plugins = useAnswer("plugins");
  /** @type {import("../answer.js").Live<{ node: string, listeners: ListenerJson[] }[]>} */
  const ports = useAnswer("listeners");
  const sources = useSources("auth").data;
  const reload = () => {
    for (const one of [plugins, ports]) one.reload();
  };
  const all = pluginsOf(plugins, "plugins", useRoute().query.node);
  const { nodes, names, silent } = useChosenNodes(ports);
  const listeners = nodes.flatMap(({ node, listeners }) => listeners.map((one) => ({ ...one, node })));
  const card = (/** @type {Gateway} */ gateway) =>
    all.has(gateway.plugin) &&
    html`<${GatewayCard} key=${gateway.word} gateway=${gateway} plugin=${all.get(gateway.plugin)} reload=${reload} sources=${sources}
      listeners=${listeners.filter((one) => one.name?.startsWith(`${gateway.word}:`))} />`;
  return html`
    <${Page} title=${t("Gateways")}>
      <p class="note">${t("Gateways let clients of other protocols publish and subscribe like MQTT clients.")}</p>
      <${NodeFilter} names=${names} />
      <${State} of=${plugins.data && !plugins.error ? ports : plugins} />
      <${Silent} silent=${silent} />
      ${ports.data && GATEWAYS.map(card)}
    <//>
  `;
}

/** @param {{ gateway: Gateway, plugin: Plugin, listeners: Listener[], sources?: Source[], reload: () => void }} props */
function GatewayCard({ gateway, plugin, listeners, sources, reload }) {
  const { title, prefix } = gateway;
  const { node } = useRoute().query;
  const clients = listeners.reduce((sum, one) => sum + one.current_conns, 0);
  const actions = html`
    ${plugin.on.length > 0 && html`<a href=${href(["clients"], { proto_name: title, node })}>${t("Clients: {n}", { n: number(clients) })}</a>`}
    <a href=${href(["settings"], { text: prefix, show: "all" })}>${t("All settings")}</a>
    ${may("administrator") && html`<button onClick=${() => change(gateway, reload)}>${t("Change")}</button>${pluginButtons(plugin, reload)}`}
  `;
  /** @type {import("../parts/table.js").Column<Listener>[]} */
  const columns = [
    { title: t("Listener"), cell: (one) => html`<b>${one.name}</b>` },
    { title: t("Address"), cell: (one) => one.listen_on },
    { title: t("Node"), cell: (one) => nodeLink(one.node) },
    {
      title: t("State"),
      cell: (one) => html`<${Badge} kind=${one.running ? "good" : "bad"}>${one.running ? t("open") : t("closed")}<//>`,
    },
    {
      title: t("Connections"),
      cell: (one) => t("{n} of {limit}", { n: number(one.current_conns), limit: number(one.max_conns) }),
      isNumber: true,
    },
  ];
  return html`
    <${Card} title=${title} note=${html`${stateOf(plugin)} ${gateway.about()}`} actions=${actions}>
      ${
        plugin.on.length > 0 &&
        html`<${Table} caption=${title} columns=${columns} rows=${listeners} id=${(/** @type {Listener} */ one) => `${one.node} ${one.name}`}
          empty=${t("It has no listener. Give it an address.")} />`
      }
      ${sources && html`<${Logins} word=${gateway.word} sources=${sources} />`}
    <//>
  `;
}

/** The named sources that check the clients of a gateway. @param {{ word: string, sources: Source[] }} props */
function Logins({ word, sources }) {
  const own = sources.filter((one) => one.enable && [word, ""].includes(one.listener));
  const link = (/** @type {Source} */ { name }) => html`<a href=${href(["authentication", "sources", name])}>${name}</a>${" "}`;
  return html`<p class="note">
    ${own.length > 0 ? html`${t("Authentication")}: ${own.map(link)}` : t("No named source of authentication checks its clients.")}${" "}
    ${own.length === 0 && may("administrator") && html`<a href=${href(["authentication", "new"], { listener: word })}>${t("Add a source")}</a>`}
  </p>`;
}

/** Only the fields that the operator changes become values of the cluster. @param {Gateway} gateway @param {() => void} onDone */
async function change({ title, prefix, usual }, onDone) {
  const answer = await request("GET", "settings/cluster", { query: { prefix } }).catch((/** @type {Error} */ error) =>
    note(error.message, { isError: true }),
  );
  if (!answer) return;
  /** @type {Setting[]} */
  const settings = answer.data.settings;
  const fields = usual.split(" ").map((option) => {
    const name = prefix + option;
    const now = settings.find((one) => one.name === name);
    if (now?.agree === false) return { name, label: name, value: "", note: t("The nodes differ. Empty: each keeps its value.") };
    const help = now ? translated(now.description).replaceAll("`", "") : t("Port, or address and port");
    return { name, label: name, value: now?.value ?? "", note: help };
  });
  askChange({
    title: t("Change {name} on all nodes", { name: title }),
    fields: [
      ...fields,
      { name: "lines", label: t("Other options, one in each line"), type: "area", note: `${prefix}zone = external` },
    ],
    bodyOf: (values) => {
      const edited = fields.filter(({ name, value }) => values[name].trim() !== value);
      const pairs = [...edited.map(({ name }) => [name, values[name].trim()]), ...settingLines(values.lines)];
      if (pairs.length === 0) throw new Error(t("All values stay the same."));
      return { set: Object.fromEntries(pairs.map(([name, value]) => [name.startsWith(prefix) ? name : prefix + name, value])) };
    },
    onDone,
  });
}
