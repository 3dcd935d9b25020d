/** The test of a source with a login or an ACL question, before its settings are saved. */

import { request } from "../../api.js";
import { duration } from "../../format.js";
import { html } from "../../html.js";
import { Input, valuesOf } from "../../parts/dialog.js";
import { choices, QOS } from "../../parts/filters.js";
import { Card, State } from "../../parts/page.js";
import { reported } from "../../reported.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";

/**
 * @import { Purpose } from "./sources.js"
 * @typedef {{ result: "allow" | "deny" | "no_match" | "error", cause: string | null, is_superuser: boolean, milliseconds: number }} Outcome
 */

/** @param {Purpose} purpose @returns {import("../../parts/dialog.js").Field[]} */
function fieldsOf(purpose) {
  const client = [
    { name: "clientid", label: t("Client id"), value: "test" },
    { name: "peerhost", label: t("Address"), value: "127.0.0.1" },
  ];
  const username = { name: "username", label: t("User name") };
  if (purpose === "auth") return [username, { name: "password", label: t("Password or token"), type: "password" }, ...client];
  return [
    username,
    { name: "topic", label: t("Topic"), required: true },
    {
      name: "action",
      label: t("Action"),
      type: "select",
      choices: choices({ publish: t("publish"), subscribe: t("subscribe") }),
    },
    { name: "qos", label: t("QoS"), type: "select", choices: choices(QOS) },
    ...client,
    { name: "retain", label: t("Retained"), type: "checkbox" },
  ];
}

/**
 * @param {{ purpose: Purpose, version: unknown, tested: () => object | undefined }} props `tested` returns the source, unless its form
 *   is incomplete. A result is shown until `version` changes.
 */
export function SourceTest({ purpose, version, tested }) {
  const [state, setState] = useState(/** @type {{ of?: unknown, isBusy?: boolean, error?: string, outcome?: Outcome }} */ ({}));
  const run = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const { qos, retain, ...texts } = valuesOf(/** @type {HTMLFormElement} */ (event.target));
    const question = {
      ...Object.fromEntries(Object.entries(texts).filter(([, text]) => text)),
      ...(purpose === "acl" && { qos: Number(qos), retain: retain === "true" }),
    };
    try {
      const source = tested();
      if (!source) return;
      setState({ isBusy: true });
      const { data } = await request("POST", `source_test/${purpose}`, { body: { ...source, ...question } });
      setState({ of: version, outcome: data });
    } catch (error) {
      setState({ of: version, error: /** @type {Error} */ (error).message });
    }
  };
  const { error, outcome } = state.of === version ? state : {};
  return html`
    <${Card} title=${purpose === "auth" ? t("Test a login") : t("Test a topic")}>
      <p class="note">${t("This node asks only this source, with the values in the form. Nothing is saved.")}</p>
      <form class="plain" onSubmit=${run} onInput=${() => setState({})}>
        <div class="fields sample">${fieldsOf(purpose).map((field) => html`<${Input} key=${field.name} field=${field} />`)}</div>
        <div class="actions"><button aria-busy=${state.isBusy}>${t("Test")}</button></div>
      </form>
      <${State} of=${{ data: null, error }} />
      <div role="status">${outcome && html`<${Result} outcome=${outcome} />`}</div>
    <//>
  `;
}

/** @param {{ outcome: Outcome }} props */
function Result({ outcome: { result, cause, is_superuser, milliseconds } }) {
  const [kind, text] = {
    allow: ["good", is_superuser ? t("Allowed, as a superuser.") : t("Allowed.")],
    deny: ["bad", t("Denied.")],
    no_match: ["warn", t("No match. The next source would decide.")],
    error: ["bad", t("The source has failed.")],
  }[result];
  return html`<p class="message ${kind}"><b>${text}</b> (${duration(milliseconds)})<br />${cause && reported(cause)}</p>`;
}
