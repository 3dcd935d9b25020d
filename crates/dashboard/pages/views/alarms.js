/** Alarms: what is wrong, since when, and what to do. */

import { useAnswer } from "../answer.js";
import { may, request, segment } from "../api.js";
import { duration, number } from "../format.js";
import { html } from "../html.js";
import { timeColumn } from "../parts/columns.js";
import { ask } from "../parts/dialog.js";
import { NodeFilter } from "../parts/filters.js";
import { nodeLink } from "../parts/names.js";
import { Card, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { translated } from "../reported.js";
import { href, useRoute } from "../route.js";
import { t } from "../words.js";
import { alarmsOf, groupsOf, idOfKind, kindOf, messageOf } from "./alarms/kinds.js";

/**
 * @typedef {import("./alarms/kinds.js").Alarm} Alarm
 * @typedef {import("./alarms/kinds.js").NodeAlarms} NodeAlarms
 * @typedef {import("./alarms/kinds.js").Group} Group
 * @typedef {import("../parts/table.js").Column<Alarm>} Column
 */

export function Alarms() {
  const { node } = useRoute().query;
  const active = useAnswer("alarms/activated");
  const past = useAnswer("alarms/deactivated", {}, { every: 30_000 });
  const nodes = /** @type {NodeAlarms[]} */ (active.data ?? []);
  const silent = active.meta?.silent?.filter((one) => !node || one === node) ?? [];
  const reload = () => {
    active.reload();
    past.reload();
  };
  return html`
    <${Page} title=${t("Alarms")}>
      <${NodeFilter} names=${nodes.map((one) => one.node)} />
      <${State} of=${active} />
      <${Silent} silent=${silent} />
      ${active.data && html`<${Active} groups=${groupsOf(nodes, node)} silent=${silent} reload=${reload} />`}
      <${Past} of=${past} node=${node} reload=${reload} />
    <//>
  `;
}

/** One card for each kind of alarm, so that the advice is there once. @param {{ groups: Group[], silent: string[], reload: () => void }} props */
function Active({ groups, silent, reload }) {
  if (groups.length === 0 && silent.length > 0)
    return html`<p class="health warn" role="status">${t("Nothing on the nodes that have answered.")}</p>`;
  if (groups.length === 0) return html`<p class="health good" role="status">${t("No alarm is active.")}</p>`;
  return groups.map((group) => html`<${OneKind} key=${idOfKind(group.kind)} group=${group} reload=${reload} />`);
}

/** @param {{ group: Group, reload: () => void }} props */
function OneKind({ group: { kind, alarms }, reload }) {
  /** @type {Column[]} */
  const columns = [
    { title: t("Node"), cell: (one) => html`<b>${nodeLink(one.node)}</b>`, by: (one) => one.node },
    { title: t("Description"), cell: (one) => html`${messageOf(one)}<br /><small>${detailsOf(one)}</small>` },
    timeColumn(t("Since"), (one) => one.activate_at / 1000),
    { title: t("Duration"), cell: (one) => duration(one.duration / 1000), by: (one) => one.duration / 1000, isNumber: true },
  ];
  if (may("operator")) {
    /** @param {Alarm} one */
    const removal = (one) =>
      one.details?.msgid && html`<button onClick=${() => askRemoval(one, reload)}>${t("Remove the message")}</button> `;
    columns.push({
      title: "",
      cell: (one) => html`${removal(one)}<button onClick=${() => askEnd(one, reload)}>${t("End")}</button>`,
    });
  }
  const more = kind.more && html`<a href=${href(kind.more.view.split("/"))}>${kind.more.title}</a>`;
  return html`
    <${Card} title=${kind.title} note=${html`<code>${kind.name}</code>`} actions=${more} wide>
      ${kind.text && html`<p>${kind.text} <b>${kind.todo}</b></p>`}
      <${Table} caption=${kind.title} rows=${alarms} columns=${columns} id=${idOf} />
    <//>
  `;
}

/** @param {Alarm} alarm */
const idOf = (alarm) => JSON.stringify([alarm.node, alarm.name, alarm.activate_at]);

/** The name of the thing that the alarm is about, and the metrics. @param {Alarm} alarm */
function detailsOf({ name, details }) {
  /** @param {unknown} value @returns {string} */
  const textOf = (value) => {
    if (typeof value === "number") return number(value);
    if (Array.isArray(value)) return value.map(textOf).join(", ");
    return value && typeof value === "object" ? Object.values(value).map(textOf).join(": ") : String(value);
  };
  const { rule, fault: _, ...rest } = details ?? {};
  // The message names the action, and the name of its buffer may be a generated one.
  if (rule) delete rest.buffer;
  const metrics = Object.entries(rest).map(
    ([key, value]) => `${key} ${["reason", "error", "cause"].includes(key) ? translated(textOf(value)) : textOf(value)}`,
  );
  if (rule)
    return [html`<a href=${href(["rules", "list", rule])}>${t("Show the rule")}</a>`, ...metrics.map((text) => ` · ${text}`)];
  return [name.split("/").slice(1).join("/"), ...metrics].filter(Boolean).join(" · ");
}

/** @param {Alarm} alarm @param {() => void} then */
const askEnd = ({ name, node }, then) =>
  ask({
    title: t("End this alarm?"),
    text: t("{name} on {node}. Most alarms end by themselves. If the cause remains, it may not be reported again.", {
      name,
      node,
    }),
    yes: t("End"),
    action: async () => {
      await request("POST", "alarms/deactivated", { body: { name, node } });
      then();
    },
  });

/** @param {Alarm} alarm One of a stalled consumer. @param {() => void} then */
const askRemoval = ({ details = {} }, then) =>
  ask({
    title: t("Remove this message?"),
    text: t("{client} will never get the message for {topic}. Other subscribers keep it.", {
      client: details.clientid,
      topic: details.topic,
    }),
    yes: t("Remove the message"),
    isDanger: true,
    action: async () => {
      await request("DELETE", `clients/${segment(details.clientid)}/inflight_messages/${details.msgid}`);
      then();
    },
  });

/** @param {{ of: import("../answer.js").Live<unknown>, node?: string, reload: () => void }} props */
function Past({ of, node, reload }) {
  const alarms = alarmsOf(/** @type {NodeAlarms[]} */ (of.data ?? []), node).sort((a, b) => b.activate_at - a.activate_at);
  /** @type {Column[]} */
  const columns = [
    {
      title: t("Alarm"),
      cell: (one) => html`<b>${kindOf(one).title}</b><br /><small>${one.name}</small>`,
      by: (one) => one.name,
    },
    { title: t("Description"), cell: messageOf },
    { title: t("Node"), cell: (one) => nodeLink(one.node), by: (one) => one.node },
    timeColumn(t("Began"), (one) => one.activate_at / 1000),
    { title: t("Duration"), cell: (one) => duration(one.duration / 1000), by: (one) => one.duration / 1000, isNumber: true },
  ];
  const clear = () =>
    ask({
      title: t("Clear the history?"),
      text: node
        ? t("The past alarms of {node} are deleted: {n}.", { node, n: number(alarms.length) })
        : t("The past alarms of all nodes are deleted: {n}.", { n: number(alarms.length) }),
      yes: t("Clear"),
      isDanger: true,
      action: async () => {
        await request("DELETE", node ? `nodes/${segment(node)}/alarms/deactivated` : "alarms/deactivated");
        reload();
      },
    });
  const button = may("operator") && alarms.length > 0 && html`<button onClick=${clear}>${t("Clear the history")}</button>`;
  return html`
    <${Card} title=${t("Past alarms")} actions=${button} wide>
      <${State} of=${of} />
      ${of.data && html`<${Table} name="alarms" caption=${t("Past alarms")} rows=${alarms} columns=${columns} id=${idOf} silent=${of.meta?.silent} empty=${t("There are no past alarms.")} />`}
    <//>
  `;
}
