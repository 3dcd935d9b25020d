/** Measurements that operators switch on: the messages of a topic, and the subscriptions that get theirs late. */

import { useAnswer } from "../answer.js";
import { may, request, segment } from "../api.js";
import { duration, number, short } from "../format.js";
import { html } from "../html.js";
import { numberColumn, timeColumn } from "../parts/columns.js";
import { ask, change } from "../parts/dialog.js";
import { clientLink, nodeLink, topicText } from "../parts/names.js";
import { Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { t } from "../words.js";

/**
 * @typedef {{ topic: string, metrics: Record<string, number> }} Metrics
 * @typedef {{ clientid: string, node: string, topic: string, timespan: number, last_update_time: number }} Slow
 * @typedef {Slow & { others: Slow[] }} SlowClient The slowest topic of a client, and its other ones.
 */

/**
 * The state of an answer, or a button that switches the module on that gives it.
 * @param {{ module: string, of: import("../answer.js").Live<unknown> }} props
 */
function ModuleState({ module, of }) {
  const start = () => change(request("PUT", `modules/${module}/load`).then(of.reload), t("Switched on"));
  const off = html`<div class="filters">
    <p class="message">${t("Nothing is measured: the module {module} is off.", { module })}</p>
    ${may("administrator") && html`<button class="main" onClick=${start}>${t("Switch on")}</button>`}
  </div>`;
  return html`<div class="state">${of.error === "module_not_loaded" ? off : html`<${State} of=${of} />`}</div>`;
}

export function TopicMetrics() {
  /** @type {import("../answer.js").Live<Metrics[]>} */
  const found = useAnswer("topic-metrics");
  const add = () =>
    ask({
      title: t("Add topic metrics"),
      text: t("The nodes count its messages from now on."),
      fields: [{ name: "topic", label: t("Topic"), required: true, note: t("Without wildcards") }],
      yes: t("Measure"),
      action: async (body) => {
        await request("POST", "topic-metrics", { body });
        found.reload();
      },
    });
  const drop = (/** @type {string} */ topic) => request("DELETE", `topic-metrics/${segment(topic)}`);
  /** @type {import("../parts/selection.js").Bulk<Metrics>} */
  const bulk = { actions: [{ label: t("Remove"), run: (one) => drop(one.topic) }], onDone: found.reload };
  const remove = (/** @type {string} */ topic) =>
    change(drop(topic).then(found.reload), t("{topic} is no longer measured.", { topic }));
  const metric = (/** @type {string} */ title, /** @type {string} */ name) => ({
    title,
    isNumber: true,
    by: (/** @type {Metrics} */ one) => one.metrics[`${name}.rate`] ?? 0,
    cell: (/** @type {Metrics} */ { metrics }) =>
      html`${short(metrics[`${name}.rate`])} <small>(${number(metrics[`${name}.count`])})</small>`,
  });
  /** @type {import("../parts/table.js").Column<Metrics>[]} */
  const columns = [
    { title: t("Topic"), by: (one) => one.topic, cell: (one) => topicText(one.topic) },
    metric(t("In per second (total)"), "messages.in"),
    metric(t("Out per second (total)"), "messages.out"),
    metric(t("Dropped per second (total)"), "messages.dropped"),
  ];
  if (may("operator"))
    columns.push({ title: "", cell: (one) => html`<button onClick=${() => remove(one.topic)}>${t("Remove")}</button>` });
  return html`
    <div class="actions">${found.data && may("operator") && html`<button class="main" onClick=${add}>${t("Add topic metrics")}</button>`}</div>
    <${ModuleState} module="emqx_mod_topic_metrics" of=${found} />
    <${Silent} silent=${found.meta?.silent} />
    <${Table} caption=${t("Topic metrics")} rows=${found.data} columns=${columns} id=${(/** @type {Metrics} */ one) => one.topic}
      name="topic-metrics" bulk=${may("operator") && bulk} empty=${t("There are no topic metrics.")} />
  `;
}

/** @param {Slow[]} all The slowest first. */
function byClient(all) {
  /** @type {Map<string, SlowClient>} */
  const clients = new Map();
  for (const one of all) {
    const known = clients.get(one.clientid);
    if (known) known.others.push(one);
    else clients.set(one.clientid, { ...one, others: [] });
  }
  return [...clients.values()];
}

/** @param {SlowClient} client */
const topicsOf = ({ topic, others }) =>
  others.length === 0
    ? topicText(topic)
    : html`<details>
        <summary>${topicText(topic)} ${t("and {n} more", { n: number(others.length) })}</summary>
        ${others.map((one) => html`<div>${topicText(one.topic)} <small>${duration(one.timespan)}</small></div>`)}
      </details>`;

export function SlowSubscriptions() {
  /** @type {import("../answer.js").Live<Slow[]>} */
  const found = useAnswer("slow_subscriptions");
  const clear = () => change(request("DELETE", "slow_subscriptions").then(found.reload), t("The list is empty."));
  /** @type {import("../parts/table.js").Column<SlowClient>[]} */
  const columns = [
    { title: t("Client id"), cell: (one) => clientLink(one.clientid) },
    { title: t("Topic"), cell: topicsOf },
    numberColumn(t("Time to delivery"), (one) => one.timespan, duration),
    { title: t("Node"), cell: (one) => nodeLink(one.node) },
    timeColumn(t("Last seen"), (one) => one.last_update_time),
  ];
  return html`
    <div class="actions">${may("operator") && Boolean(found.data?.length) && html`<button onClick=${clear}>${t("Clear the list")}</button>`}</div>
    <${ModuleState} module="emqx_mod_slow_subs" of=${found} />
    <${Silent} silent=${found.meta?.silent} />
    ${found.data && html`<${Table} name="slow-subscriptions" caption=${t("Slow subscriptions")} rows=${byClient(found.data)} columns=${columns} silent=${found.meta?.silent} empty=${t("No subscription is slow.")} />`}
  `;
}
