/** Why can't it? Asks the node how it would decide about a client, and shows each step. */

import { useAnswer } from "../answer.js";
import { html } from "../html.js";
import { ask } from "../parts/dialog.js";
import { choices, Filters, QOS } from "../parts/filters.js";
import { Badge, Card, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { translated } from "../reported.js";
import { href, useRoute } from "../route.js";
import { t } from "../words.js";

/**
 * @typedef {{ source: string, result: "allow" | "deny" | "ignore", text: string }} Step
 * @typedef {{ username?: string, ip_address?: string, zone: string }} Judged
 * @typedef {{ result: "allow" | "deny" | "unknown", reason: string, steps: Step[], client: Judged }} Answer
 */

/** Asks for a client id, and opens its page. @param {string} [value] */
export const checkAccess = (value) =>
  ask({
    title: t("Check access"),
    text: t("Shows why a client may or may not connect, publish or subscribe. It need not be connected."),
    fields: [{ name: "id", label: t("Client id"), required: true, value }],
    yes: t("Continue"),
    action: async ({ id }) => location.assign(href(["clients", id])),
  });

/**
 * The query is in the address, so that it can be sent to a colleague. A client that no node knows needs a user name and an address.
 * Without a query it explains the last denial.
 * @param {{ id: string, isKnown: boolean, denied?: import("./clients.js").Denials }} props
 */
export function Why({ id, isKnown, denied }) {
  const asked = useRoute().query;
  /** @type {Record<string, string>} */
  const defaults =
    denied && !asked.action
      ? { action: denied.last_action, topic: denied.last_topic, qos: String(denied.last_qos), retain: String(denied.last_retain) }
      : {};
  const query = { ...defaults, ...asked };
  const action = query.action || "connect";
  const { username, ip_address, topic, qos, retain, anonymous } = query;
  const isAsked = action === "connect" || Boolean(topic);
  const about = { clientid: id, action, topic, qos, retain, ...(isKnown ? {} : { username, ip_address, anonymous }) };
  /** @type {import("../answer.js").Live<Answer>} */
  const answer = useAnswer(isAsked ? "explain" : null, about, { isKept: true });
  const actions = choices({ connect: t("connect"), publish: t("publish"), subscribe: t("subscribe"), receive: t("receive") });
  /** @type {Record<string, import("../parts/dialog.js").Field>} */
  const all = {
    action: { name: "action", label: t("Action"), type: "select", choices: actions },
    topic: { name: "topic", label: t("Topic") },
    qos: { name: "qos", label: t("QoS"), type: "select", choices: choices(QOS) },
    retain: { name: "retain", label: t("Retained"), type: "select", choices: choices({ false: t("no"), true: t("yes") }) },
    username: { name: "username", label: t("User name") },
    anonymous: {
      name: "anonymous",
      label: t("Without a user name"),
      type: "select",
      choices: choices({ false: t("no"), true: t("yes") }),
    },
    ip_address: { name: "ip_address", label: t("Address") },
  };
  const reading = ["action", "topic", "qos"];
  const names = { connect: ["action"], publish: [...reading, "retain"], subscribe: reading, receive: reading }[action] ?? [];
  const fields = [...names, ...(isKnown ? [] : ["username", "anonymous", "ip_address"])].map((name) => all[name]);
  return html`
    <${Card} title=${t("Check access")} note=${t("Nothing is sent or changed.")} wide>
      <${Filters} fields=${fields} defaults=${defaults} />
      ${isAsked ? html`<${State} of=${answer} />` : html`<p class="message">${t("Enter a topic.")}</p>`}
      ${isAsked && answer.data && html`<${Result} answer=${answer.data} />`}
    <//>
  `;
}

/** The last step that is not ignored decides. @param {{ answer: Answer }} props */
function Result({ answer: { result, reason, steps, client } }) {
  const words = { allow: t("allowed"), deny: t("denied"), ignore: t("no decision") };
  const kinds = /** @type {const} */ ({ allow: "good", deny: "bad", ignore: "plain", unknown: "warn" });
  const verdict = { allow: t("Allowed."), deny: t("Denied."), unknown: t("Not known.") }[result];
  const judged = { username: client.username ?? "–", address: client.ip_address ?? "–", zone: client.zone };
  /** @type {import("../parts/table.js").Column<Step>[]} */
  const columns = [
    { title: t("Step"), cell: (step) => translated(step.source) },
    { title: t("Result"), cell: (step) => html`<${Badge} kind=${kinds[step.result]}>${words[step.result]}<//>` },
    { title: t("Rule"), cell: (step) => translated(step.text) },
  ];
  return html`
    <p class="message ${kinds[result]}" role="status"><b>${verdict}</b> ${translated(reason)}</p>
    <p>${t("Judged with the user name {username}, the address {address} and the zone {zone}.", judged)}</p>
    <${Table} caption=${t("Steps of the decision")} columns=${columns} rows=${steps} />
  `;
}
