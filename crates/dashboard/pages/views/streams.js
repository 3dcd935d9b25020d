/** Streams and declared queues: their lists, and the forms for their limits. */

import { useAnswer } from "../answer.js";
import { may, request, scope, segment } from "../api.js";
import { bytes, duration, number } from "../format.js";
import { html } from "../html.js";
import { numberColumn } from "../parts/columns.js";
import { Copyable } from "../parts/copy.js";
import { ask, note } from "../parts/dialog.js";
import { topicText } from "../parts/names.js";
import { Badge, Card, Page, State, Tabs } from "../parts/page.js";
import { buttonColumn, Table } from "../parts/table.js";
import { useTenants } from "../parts/tenant.js";
import { href } from "../route.js";
import { t } from "../words.js";
import { Jobs } from "./streams/declared-queue.js";
import { StreamHistory } from "./streams/history.js";
import { visit } from "./tenants.js";

/**
 * @typedef {{ name: string, tenant?: string, filter: string, is_full: boolean } & Record<string, any>} Declared
 * @typedef {"streams" | "queues"} Kind
 */

/** @param {{ parts: string[] }} props */
export function Streams({ parts: [tab, name] }) {
  const kind = tab === "queues" ? "queues" : "streams";
  if (name !== undefined) return html`<${Declaration} key=${`${kind} ${name}`} kind=${kind} name=${name} />`;
  const tabs = [
    { name: "streams", title: t("Streams") },
    { name: "queues", title: t("Declared queues") },
  ];
  return html`
    <${Page} title=${t("Streams and queues")}>
      <${Tabs} tabs=${tabs} current=${kind} href=${(/** @type {string} */ one) => href(["streams", one])} />
      <${Declarations} key=${kind} kind=${kind} />
    <//>
  `;
}

/** The page of one. It begins anew if that is deleted and created again. @param {{ kind: Kind, name: string }} props */
function Declaration({ kind, name }) {
  /** @type {import("../answer.js").Live<Declared>} */
  const found = useAnswer(`${kind}/${segment(name)}`);
  const one = found.isMissing ? undefined : found.data;
  const advice =
    kind === "streams"
      ? t(
          "A client gets all messages by this filter, and then the new ones. Instead of earliest it can name a time, such as -1h.",
        )
      : t("A worker subscribes to this filter with QoS 1 and a persistent session, and acknowledges each job when it is done.");
  return html`
    <${Page} title=${name}>
      <p><a href=${href(["streams", kind])}>${t("Streams and queues")}</a></p>
      <${State} of=${found} />
      ${
        one &&
        html`<${Card} title=${t("Subscribe")}><p>${advice}</p><${Copyable} label=${t("Subscription")} value=${one.subscription} /><//>
          <${kind === "streams" ? StreamHistory : Jobs} key=${one.created_at} name=${name} subscription=${one.subscription} />`
      }
    <//>
  `;
}

/** @param {Kind} kind @param {Partial<Declared>} old @returns {import("../parts/dialog.js").Field[]} */
function limitFields(kind, old) {
  /** @type {(name: string, label: string, usual: string, rest?: object) => import("../parts/dialog.js").Field} */
  const field = (name, label, usual, rest = {}) => ({ name, label, value: String(old[name] ?? usual), required: true, ...rest });
  const size = field("max_bytes", t("Maximum size"), "auto");
  if (kind === "streams") {
    const choices = [
      { value: "drop_oldest", label: t("drop the oldest messages") },
      { value: "refuse", label: t("refuse publishers") },
    ];
    const age = field("max_age", t("Maximum age"), "7d", { note: t("Lower limits delete the oldest messages.") });
    return [age, size, field("overflow", t("When it is full"), "drop_oldest", { type: "select", choices })];
  }
  return [
    field("ack_timeout", t("Time for an acknowledgement"), "60s"),
    field("max_deliveries", t("Deliveries of a job"), "5", { type: "number" }),
    field("retry_after", t("Pauses before a failed job returns"), "1s,5s,30s"),
    field("prefetch", t("Jobs of one worker"), "auto"),
    field("max_jobs", t("Maximum number of jobs"), "0", { type: "number" }),
    size,
    field("allow_clean", t("Workers may have QoS 0 or a clean session"), "false", { type: "checkbox" }),
  ];
}

/** @param {Kind} kind @param {Record<string, string>} values */
function bodyOf(kind, { tenant, ...values }) {
  const typed = kind === "queues" && {
    max_deliveries: Number(values.max_deliveries),
    max_jobs: Number(values.max_jobs),
    allow_clean: values.allow_clean === "true",
  };
  return { ...values, ...typed, tenant: tenant || undefined };
}

/** The tenant of a request about this stream or queue. Inside a tenant it is implied. @param {Declared} one */
const ownerOf = (one) => (scope() ? undefined : one.tenant);

/** @param {Declared} one */
const titleOf = (one) => (ownerOf(one) ? `${one.name} (${t("Tenant")} ${one.tenant})` : one.name);

/** @param {Kind} kind @returns {import("../parts/table.js").Column<Declared>[]} */
function stateColumns(kind) {
  if (kind === "streams") {
    return [
      numberColumn(t("Messages"), (one) => one.messages),
      numberColumn(t("Size"), (one) => one.bytes, bytes),
      { title: t("Limits"), cell: (one) => `${one.max_age} · ${one.max_bytes}` },
    ];
  }
  const letters = (/** @type {Declared} */ one) =>
    one.dead_letters ? html`<${Badge} kind="bad">${number(one.dead_letters)}<//>` : number(one.dead_letters);
  return [
    numberColumn(t("Waiting"), (one) => one.waiting),
    numberColumn(t("Oldest message"), (one) => one.oldest_age_ms, duration),
    numberColumn(t("In progress"), (one) => one.working),
    numberColumn(t("Workers"), (one) => one.workers),
    { ...numberColumn(t("Dead letters"), (one) => one.dead_letters), cell: letters },
  ];
}

/** @param {{ kind: Kind }} props */
function Declarations({ kind }) {
  /** @type {import("../answer.js").Live<Declared[]>} */
  const found = useAnswer(kind);
  const tenants = useTenants();
  /** @type {(method: string, one: Declared | null, body?: object) => Promise<void>} */
  const send = async (method, one, body) => {
    await request(method, one ? `${kind}/${segment(one.name)}` : kind, {
      body,
      query: { _tenant: one ? ownerOf(one) : undefined },
    });
    note(method === "DELETE" ? t("Deleted: {n}", { n: one?.name ?? "" }) : t("The limits apply now."));
    found.reload();
  };
  const names = [
    { name: "name", label: t("Name"), required: true },
    { name: "filter", label: t("Topic filter"), required: true, note: t("It cannot change later.") },
  ];
  const title = kind === "streams" ? t("Create a stream") : t("Declare a queue");
  const create = () =>
    ask({
      title,
      fields: [...names, ...tenants.fields, ...limitFields(kind, {})],
      yes: t("Save"),
      action: (values) => send("POST", null, bodyOf(kind, values)),
    });
  const edit = (/** @type {Declared} */ one) =>
    ask({
      title: titleOf(one),
      fields: limitFields(kind, one),
      yes: t("Save"),
      action: (values) => send("PUT", one, bodyOf(kind, values)),
    });
  const remove = (/** @type {Declared} */ one) =>
    ask({
      title: t("Delete {name}?", { name: titleOf(one) }),
      text: t("Its messages are deleted on all nodes, and cannot be restored."),
      yes: t("Delete"),
      isDanger: true,
      action: () => send("DELETE", one),
    });
  // Only inside its tenant do the names of its publishers lead to the right clients.
  const enter = (/** @type {Event} */ event, /** @type {Declared} */ one) => {
    const owner = ownerOf(one);
    if (!owner) return;
    event.preventDefault();
    visit(owner, ["streams", kind, one.name]);
  };
  const link = (/** @type {Declared} */ one) => html`
    <a href=${href(["streams", kind, one.name])} onClick=${(/** @type {Event} */ event) => enter(event, one)}>${one.name}</a>
    ${one.is_full && html` <${Badge} kind="bad">${t("refuses publishers")}<//>`}
  `;
  /** @type {import("../parts/table.js").Column<Declared>[]} */
  const columns = [
    { title: t("Name"), by: (one) => one.name, cell: link },
    ...tenants.columns,
    { title: t("Topic filter"), cell: (one) => topicText(one.filter) },
    ...stateColumns(kind),
    ...buttonColumn(
      may("administrator"),
      (/** @type {Declared} */ one) =>
        html`<button onClick=${() => edit(one)}>${t("Change")}</button><button onClick=${() => remove(one)}>${t("Delete")}</button>`,
    ),
  ];
  const empty =
    kind === "streams"
      ? t("There is no stream. A stream keeps the history of topics, which any client can replay.")
      : t("There is no declared queue. It is a shared subscription that loses no job.");
  return html`
    <div class="tools">${may("administrator") && html`<button class="main" onClick=${create}>${title}</button>`}</div>
    <${State} of=${found} />
    <${Table} caption=${kind === "streams" ? t("Streams") : t("Declared queues")} columns=${columns} rows=${found.data} empty=${empty} />
  `;
}
