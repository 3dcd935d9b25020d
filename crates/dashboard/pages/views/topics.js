/** Topics: who gets the messages, and which messages are kept. */

import { useAnswer } from "../answer.js";
import { may, request, scope, segment } from "../api.js";
import { bytes, number, time } from "../format.js";
import { html } from "../html.js";
import { numberColumn, timeColumn } from "../parts/columns.js";
import { ask, note } from "../parts/dialog.js";
import { anyOf, QOS } from "../parts/filters.js";
import { List } from "../parts/list.js";
import { clientLink, nodeLink, nodeNames, topicText } from "../parts/names.js";
import { Badge, Page, Tabs } from "../parts/page.js";
import { href, useRoute } from "../route.js";
import { t } from "../words.js";
import { pluginsOf } from "./plugins.js";
import { GroupQueue } from "./queue.js";
import { RetainedMessage, RetainedTopics } from "./retained.js";
import { TopicTree } from "./tree.js";

/**
 * @typedef {{ node: string, topic: string, clientid: string, qos: number }} Subscription
 * @typedef {{ topic: string, node: string }} Route
 * @typedef {{ id: string, topic: string, qos: number, size: number, publisher: string, at: number }} Delayed
 * @typedef {{ group: string, topic: string, strategy: string, members: { clientid: string, node: string, connected: boolean }[] }} Group
 */

/** @param {{ parts: string[] }} props */
export function Topics({ parts: [tab = "subscriptions", name] }) {
  if (tab === "retained" && name !== undefined) return html`<${RetainedMessage} topic=${name} />`;
  if (tab === "shared" && name !== undefined) return html`<${GroupQueue} filter=${name} />`;
  const tabs = {
    subscriptions: { title: t("Subscriptions"), list: Subscriptions },
    tree: { title: t("Topic tree"), list: TopicTree },
    routes: { title: t("Routes"), list: Routes },
    retained: { title: t("Retained"), list: RetainedTopics },
    delayed: { title: t("Delayed"), list: DelayedMessages },
    shared: { title: t("Shared subscriptions"), list: Groups },
  };
  const current = /** @type {keyof typeof tabs} */ (tab in tabs ? tab : "subscriptions");
  const titles = Object.entries(tabs).map(([name, { title }]) => ({ name, title }));
  return html`
    <${Page} title=${t("Topics")}>
      <${Tabs} tabs=${titles} current=${current} href=${(/** @type {string} */ name) => href(["topics", name])} />
      <${tabs[current].list} key=${current} />
    <//>
  `;
}

function Subscriptions() {
  const fields = [
    { name: "_match_topic", label: t("Who gets messages of topic") },
    { name: "clientid", label: t("Client id") },
  ];
  /** @type {import("../parts/dialog.js").Field[]} */
  const more = [
    { name: "topic", label: t("Topic filter") },
    { name: "share", label: t("Shared subscription group") },
    { name: "qos", label: t("QoS"), type: "select", choices: anyOf(QOS) },
  ];
  /** @type {import("../parts/table.js").Column<Subscription>[]} */
  const columns = [
    { title: t("Topic filter"), cell: (one) => topicText(one.topic) },
    { title: t("Client id"), cell: (one) => clientLink(one.clientid) },
    { title: t("QoS"), cell: (one) => one.qos },
    { title: t("Node"), cell: (one) => nodeLink(one.node) },
  ];
  // The API decodes this filter twice, as EMQ X 4.4 does.
  const queryOf = (/** @type {Record<string, string>} */ { topic = "", ...rest }) => ({
    ...rest,
    topic: encodeURIComponent(topic),
  });
  /** @type {(onDone: () => void) => import("../parts/selection.js").Bulk<Subscription> | false} */
  const bulk = (onDone) =>
    may("operator") && {
      onDone,
      nameOf: (one) => `${one.clientid}: ${one.topic}`,
      actions: [
        {
          label: t("Unsubscribe"),
          run: ({ clientid, topic }) => request("POST", "mqtt/unsubscribe", { body: { clientid, topic, mounted: true } }),
        },
      ],
    };
  return html`<${List} name="subscriptions" path="subscriptions" caption=${t("Subscriptions")} columns=${() => columns} fields=${fields} more=${more}
    bulk=${bulk} id=${(/** @type {Subscription} */ one) => JSON.stringify([one.node, one.clientid, one.topic])}
    queryOf=${queryOf} empty=${t("No subscription matches.")} />`;
}

function Routes() {
  const { query } = useRoute();
  /** @type {import("../parts/table.js").Column<Route>[]} */
  const columns = [
    { title: t("Topic filter"), cell: (one) => topicText(one.topic) },
    { title: t("Node with subscribers"), cell: (one) => nodeLink(one.node) },
  ];
  return html`<${List} path=${query.filter ? `routes/${segment(query.filter)}` : "routes"} caption=${t("Routes")} columns=${() => columns}
    name="routes" queryOf=${() => ({})} fields=${[{ name: "filter", label: t("Topic filter") }]} empty=${t("No node has subscribers for it.")} />`;
}

function DelayedMessages() {
  const off = pluginsOf(useAnswer(scope() ? null : "modules", {}, { every: 0 }), "modules").get("emqx_mod_delayed")?.off ?? [];
  const drop = (/** @type {Delayed} */ one) => request("DELETE", `delayed/${segment(one.id)}`);
  /** @type {(onDone: () => void) => import("../parts/selection.js").Bulk<Delayed> | false} */
  const bulk = (onDone) =>
    may("operator") && {
      onDone,
      nameOf: (one) => `${one.topic} (${time(one.at)})`,
      actions: [{ label: t("Delete"), run: drop }],
    };
  const remove = (/** @type {Delayed} */ one, /** @type {() => void} */ reload) =>
    ask({
      title: t("Delete the message?"),
      text: t("The message of {publisher} to {topic} will never be published.", one),
      yes: t("Delete"),
      isDanger: true,
      action: async () => {
        await drop(one);
        note(t("The message is deleted."));
        reload();
      },
    });
  /** @type {(reload: () => void) => import("../parts/table.js").Column<Delayed>[]} */
  const columns = (reload) => [
    timeColumn(t("Due at"), (one) => one.at),
    { title: t("Topic"), cell: (one) => topicText(one.topic) },
    { title: t("Publisher"), cell: (one) => clientLink(one.publisher) },
    { title: t("QoS"), cell: (one) => one.qos },
    numberColumn(t("Size"), (one) => one.size, bytes),
    ...(may("operator")
      ? [
          {
            title: "",
            cell: (/** @type {Delayed} */ one) => html`<button onClick=${() => remove(one, reload)}>${t("Delete")}</button>`,
          },
        ]
      : []),
  ];
  return html`
    ${
      off.length > 0 &&
      html`<p class="message warn">
        ${t("No message is delayed on {nodes}: the module emqx_mod_delayed is not loaded.", { nodes: nodeNames(off) })} <a href=${href(["plugins"])}>${t("Plugins")}</a>
      </p>`
    }
    <${List} path="delayed" caption=${t("Delayed messages")} columns=${columns} id=${(/** @type {Delayed} */ one) => one.id}
      name="delayed" bulk=${bulk} empty=${t("There is no delayed message.")} />
  `;
}

/** Members of a group that are shown. */
const MEMBERS = 20;

function Groups() {
  const member = (/** @type {Group["members"][0]} */ one) => html`<li>
    ${clientLink(one.clientid)} <small>${nodeLink(one.node)}</small> ${!one.connected && html`<${Badge} kind="warn">${t("disconnected")}<//>`}
  </li>`;
  const strategies = {
    random: t("any member"),
    round_robin: t("the members in turn"),
    sticky: t("one member until it leaves"),
    hash_clientid: t("the same member for a publisher"),
    hash_topic: t("the same member for a topic"),
    local: t("a member on the node of the publisher"),
  };
  /** @type {import("../parts/table.js").Column<Group>[]} */
  const columns = [
    { title: t("Group"), cell: (one) => html`<b>${one.group}</b>` },
    { title: t("Topic filter"), cell: (one) => topicText(one.topic) },
    {
      title: t("A message goes to"),
      cell: (one) => strategies[/** @type {keyof typeof strategies} */ (one.strategy)] ?? one.strategy,
    },
    {
      title: t("Members"),
      by: ({ members }) => members.map((one) => one.clientid).join(", "),
      cell: ({ members }) => html`<ul class="plain">${members.slice(0, MEMBERS).map(member)}</ul>
        ${members.length > MEMBERS && t("and {n} more", { n: number(members.length - MEMBERS) })}`,
    },
    {
      title: "",
      cell: ({ group, topic }) =>
        html`<a href=${href(["topics", "shared", `${group === "$queue" ? "" : "$share/"}${group}/${topic}`])}>${t("Look into the queue")}</a>`,
    },
  ];
  return html`<${List} name="shared" path="shared" caption=${t("Shared subscriptions")} columns=${() => columns} empty=${t("There is no shared subscription.")} />`;
}
