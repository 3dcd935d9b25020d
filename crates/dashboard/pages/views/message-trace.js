/** Message trace: where did a message go, and where did it stop? */

import { useAnswer } from "../answer.js";
import { may, request } from "../api.js";
import { bytes, number, time } from "../format.js";
import { html } from "../html.js";
import { numberColumn, timeColumn } from "../parts/columns.js";
import { ask, change } from "../parts/dialog.js";
import { choices } from "../parts/filters.js";
import { clientLink, topicText } from "../parts/names.js";
import { Badge, Card, Facts, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { translated } from "../reported.js";
import { href } from "../route.js";
import { useState } from "../vendor/preact.js";
import { t } from "../words.js";
import { ruleLink } from "./rules/flow.js";

/**
 * @typedef {{ at: number, node: string, step: string, client: string | null, group?: string, text: string }} Step
 * @typedef {{ id: string, topic: string, publisher: string, qos: number, size: number, at: number, steps: Step[] }} Message
 * @typedef {{ running: boolean, until: number, topic: string | null, clientid: string | null, messages: Message[],
 *   clock_skew_ms?: Record<string, number | null>, lost_steps?: number, truncated?: boolean,
 *   untraced_nodes?: string[] }} Trace `clock_skew_ms` is how far the clock of a node is ahead.
 */

/** Asks, and starts to trace the messages of a topic or a client. @param {{ topic?: string, clientid?: string }} [subject] */
export function traceMessages({ topic, clientid } = {}) {
  ask({
    title: t("Trace messages"),
    text: t("Records the way of each message over all nodes. It replaces the messages that are recorded now."),
    fields: [
      {
        name: "type",
        label: t("Messages"),
        type: "select",
        value: clientid && "clientid",
        choices: choices({ topic: t("of a topic"), clientid: t("from and to a client") }),
      },
      {
        name: "subject",
        label: t("Topic filter or client id"),
        required: true,
        value: topic ?? clientid,
        note: t("A filter includes the mount point, if the clients have one."),
      },
      {
        name: "seconds",
        label: t("Duration"),
        type: "select",
        choices: choices({ 60: t("1 minute"), 300: t("5 minutes"), 600: t("10 minutes") }),
      },
    ],
    yes: t("Start the trace"),
    action: async ({ type, subject, seconds }) => {
      await request("POST", "messages/trace", { body: { [type]: subject, seconds: Number(seconds) } });
      location.hash = href(["traces", "messages"]);
    },
  });
}

/** @returns {import("../answer.js").Live<Trace>} */
function useTrace() {
  const [every, setEvery] = useState(5000);
  /** @type {import("../answer.js").Live<Trace>} */
  const found = useAnswer("messages/trace", {}, { every });
  const isShort = found.data && found.data.messages.length < 200;
  const wanted = found.data?.running && isShort ? 1500 : 5000;
  if (found.data && wanted !== every) setEvery(wanted);
  return found;
}

export function TracedMessages() {
  const found = useTrace();
  const trace = found.data;
  const [held, setHeld] = useState(/** @type {Trace | undefined} */ (undefined));
  const isHeld = Boolean(trace?.running && trace.until === held?.until);
  const messages = (isHeld ? held : trace)?.messages.toReversed() ?? [];
  const stop = () => change(request("DELETE", "messages/trace").then(found.reload), t("No more messages are recorded."));
  const about = { subject: trace?.topic ?? trace?.clientid ?? "", time: time(trace?.until) };
  const state = trace?.running
    ? t("Recording the messages of {subject} until {time}.", about)
    : about.subject
      ? t("These are the messages of {subject}. No more are recorded.", about)
      : t("Choose a topic or a client, and see where each message goes.");
  return html`
    <div class="filters">
      <p class="message"><span role="status">${trace && state}</span> ${isHeld && t("The list stands still while the pointer is on it.")}</p>
      <div class="actions">
        ${trace?.running && may("operator") && html`<button onClick=${stop}>${t("Stop")}</button>`}
        ${may("operator") && html`<button class="main" onClick=${() => traceMessages(trace?.topic ? { topic: trace.topic } : { clientid: trace?.clientid ?? undefined })}>${t("Trace messages")}</button>`}
      </div>
    </div>
    <${State} of=${found} />
    <${Gaps} found=${found} />
    ${trace?.truncated && html`<p class="note">${t("Only the latest messages are listed.")}</p>`}
    ${trace && html`<div onPointerEnter=${() => setHeld(trace)} onPointerLeave=${() => setHeld(undefined)}><${Messages} messages=${messages} /></div>`}
  `;
}

/** Tells why steps may be missing. @param {{ found: import("../answer.js").Live<Trace> }} props */
function Gaps({ found: { data, meta } }) {
  const nodes = data?.untraced_nodes?.join(", ");
  const warnings = [
    data?.lost_steps && t("Some ways are incomplete: {n} steps came too fast.", { n: number(data.lost_steps) }),
    nodes && t("The steps on {nodes} are missing after a restart or a join. Start the trace again.", { nodes }),
  ];
  return html`
    <${Silent} silent=${meta?.silent} />
    ${warnings.filter(Boolean).map((text) => html`<p class="message warn">${text}</p>`)}
  `;
}

/** @param {{ messages: Message[] }} props */
function Messages({ messages }) {
  /** @type {import("../parts/table.js").Column<Message>[]} */
  const columns = [
    {
      ...timeColumn(t("Time"), (one) => one.at),
      cell: (one) => html`<a href=${href(["traces", "messages", one.id])}>${time(one.at)}</a>`,
    },
    { title: t("Topic"), cell: (one) => topicText(one.topic) },
    { title: t("Publisher"), cell: (one) => clientLink(one.publisher) },
    { title: t("QoS"), cell: (one) => one.qos },
    numberColumn(t("Size"), (one) => one.size, bytes),
    { title: t("Result"), cell: (one) => html`<${Result} steps=${one.steps} />` },
  ];
  return html`<${Table} name="traced-messages" caption=${t("Messages")} rows=${messages} columns=${columns} id=${(/** @type {Message} */ one) => one.id}
    empty=${t("No message is recorded.")} />`;
}

/** Steps that end the way of a message, the bad ones first. */
const ENDS = /** @type {const} */ ({
  denied: "bad",
  dropped: "bad",
  dead_letter: "bad",
  failed: "bad",
  expired: "warn",
  no_subscribers: "warn",
  queued: "warn",
  delivered: "good",
  acknowledged: "good",
  retried: "warn",
  written: "good",
  stored: "good",
});

/** @param {string} step */
const nameOf = (step) =>
  ({
    received: t("received"),
    allowed: t("allowed"),
    denied: t("denied"),
    matched: t("matched"),
    forwarded: t("forwarded"),
    committed: t("committed"),
    relayed: t("relayed"),
    omitted: t("and more"),
    queued: t("queued"),
    delivered: t("delivered"),
    acknowledged: t("acknowledged"),
    dropped: t("dropped"),
    expired: t("expired"),
    retained: t("retained"),
    rule: t("rule"),
    written: t("written"),
    retried: t("retried"),
    stored: t("stored"),
    failed: t("failed"),
    dead_letter: t("dead letter"),
    no_subscribers: t("no subscribers"),
  })[step] ?? step;

/** The ends of a message, with the number of clients. @param {{ steps: Step[] }} props */
function Result({ steps }) {
  const served = new Set(steps.filter((one) => one.step in ENDS && one.step !== "queued").map((one) => one.client));
  const lastOfGroup = new Map(steps.map((one) => [one.group, one]));
  const waits = (/** @type {Step} */ one) =>
    one.group ? lastOfGroup.get(one.group) === one && !(one.client && served.has(one.client)) : !served.has(one.client);
  const isStored = steps.some((one) => ["written", "stored"].includes(one.step));
  const isEnd = (/** @type {Step} */ one) => (one.step === "no_subscribers" ? !isStored : one.step !== "queued" || waits(one));
  const badges = Object.entries(ENDS).flatMap(([step, kind]) => {
    const count = steps.filter((one) => one.step === step && isEnd(one)).length;
    return count ? [html`<${Badge} kind=${kind}>${nameOf(step)}${count > 1 && ` × ${number(count)}`}<//> `] : [];
  });
  if (steps.some((one) => one.step === "omitted")) badges.push(html`<${Badge}>${nameOf("omitted")}<//> `);
  const rules = steps.filter((one) => one.step === "rule").length;
  if (rules) badges.push(html`<${Badge}>${t("rule")}${rules > 1 && ` × ${number(rules)}`}<//>`);
  return badges.length ? badges : html`<${Badge}>${t("in flight")}<//>`;
}

/** The way of one message: a column for each node, from top to bottom in time. @param {{ id: string }} props */
export function TracedMessage({ id }) {
  const found = useTrace();
  const message = found.data?.messages.find((one) => one.id === id);
  const skews = found.data?.clock_skew_ms ?? {};
  const atOf = (/** @type {Step} */ one) => one.at - (skews[one.node] ?? 0);
  // The steps are in the order of their causes, which the clocks may contradict.
  let latest = 0;
  const steps = (message?.steps ?? []).map((one) => {
    latest = Math.max(latest, atOf(one));
    return { ...one, at: latest };
  });
  const nodes = [...new Set(steps.map((one) => one.node))];
  const skew = Math.max(0, ...Object.values(skews).map((one) => Math.abs(one ?? 0)));
  /** @type {import("../parts/table.js").Column<Step>[]} */
  const columns = [
    { title: t("After"), cell: (one) => t("{n} ms", { n: (one.at - steps[0].at).toFixed(2) }).replace(" ", "\u00a0") },
    ...nodes.map((node) => ({
      title: node,
      cell: (/** @type {Step} */ one) => one.node === node && html`<${one.step === "rule" ? RuleStep : StepText} step=${one} />`,
    })),
  ];
  return html`
    <${Page} title=${t("Way of a message")}>
      <p><a href=${href(["traces", "messages"])}>${t("All messages")}</a></p>
      <${State} of=${found} />
      <${Gaps} found=${found} />
      ${found.data && !message && html`<p class="message">${t("This message is no longer recorded.")}</p>`}
      ${
        message &&
        html`<${Card}>
          <${Facts} rows=${[
            [t("Topic"), topicText(message.topic)],
            [t("Publisher"), clientLink(message.publisher)],
            [t("Time"), time(message.at)],
            [t("QoS"), message.qos],
            [t("Size"), bytes(message.size)],
            [t("Result"), html`<${Result} steps=${steps} />`],
          ]} />
        <//>
        <${Table} caption=${t("Way of a message")} rows=${steps} columns=${columns} />
        ${skew >= 1 && html`<p class="note">${t("The clocks of the nodes differ by {n} ms. These times allow for it.", { n: number(skew) })}</p>`}`
      }
    <//>
  `;
}

/** @param {{ step: Step }} props */
const StepText = ({ step }) => html`
  <${Badge} kind=${ENDS[/** @type {keyof typeof ENDS} */ (step.step)]}>${nameOf(step.step)}<//>
  ${" "}${translated(step.text)
    .split(/(\s+)/)
    .map((word) => (word === step.client ? clientLink(word) : word))}
`;

/** The step of a rule, with a link to it. @param {{ step: Step }} props */
function RuleStep({ step }) {
  const [, id, rest = step.text, verb] = step.text.match(/^rule (.+?) (has (passed|failed|no result).*)/s) ?? [];
  return html`<${Badge} kind=${{ passed: "good", failed: "bad" }[verb ?? ""]}>${nameOf(step.step)}<//> ${id && ruleLink(id)} ${translated(rest)}`;
}
