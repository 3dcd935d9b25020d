/** The editor for all built-in ACL rules of one client id, one user or everybody, in their order. */

import { useAnswer } from "../../answer.js";
import { may, request, segment } from "../../api.js";
import { html } from "../../html.js";
import { note } from "../../parts/dialog.js";
import { Field } from "../../parts/field.js";
import { anyOf, choices } from "../../parts/filters.js";
import { Card, Page, State } from "../../parts/page.js";
import { href, useRoute } from "../../route.js";
import { useLayoutEffect, useRef, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";

/**
 * @typedef {{ topic: string, action: "pub" | "sub" | "pubsub" | "receive", access: "allow" | "deny", qos?: number[], retain?: boolean }} Rule
 * @typedef {{ id: number, topic: string, action: string, access: string, qos: string, retain: string }} Row A rule in the form.
 */

export const actionNames = () => ({
  pubsub: t("publish and subscribe"),
  pub: t("publish"),
  sub: t("subscribe"),
  receive: t("receive"),
});
export const permissionNames = () => ({ allow: t("allowed"), deny: t("denied") });

export const topicHelp = () =>
  t(
    "{user} stands for the user name, {client} for the client id, {attribute} for an attribute. After “eq ” wildcards are plain text.",
    {
      user: `\${username}`,
      client: `\${clientid}`,
      attribute: `\${client_attrs.NAME}`,
    },
  );

const QOS_SETS = ["0", "1", "2", "0,1", "0,2", "1,2"];
let lastId = 0;

/** @param {Rule} rule @returns {Row} */
const rowOf = ({ qos = [], retain, ...rule }) => ({
  ...rule,
  id: ++lastId,
  qos: qos.length === 3 ? "" : qos.join(),
  retain: String(retain ?? ""),
});

/** @param {Row} row */
const ruleOf = ({ topic, action, access, qos, retain }) => ({
  topic,
  action,
  access,
  qos: qos ? qos.split(",").map(Number) : undefined,
  retain: retain && action.startsWith("pub") ? retain === "true" : undefined,
});

export function RuleList() {
  const { of = "$all", name = "" } = useRoute().query;
  const path = of === "$all" ? "acl_lists/$all" : `acl_lists/${segment(of)}/${segment(name)}`;
  const found = useAnswer(path, {}, { every: 0 });
  const titles = { clientid: t("ACL of the client id {name}", { name }), username: t("ACL of the user {name}", { name }) };
  return html`
    <${Page} title=${titles[/** @type {keyof typeof titles} */ (of)] ?? t("ACL of everybody")}>
      <p><a href=${href(["authorization", "rules"])}>${t("All built-in rules")}</a></p>
      <${State} of=${found} />
      ${found.data && html`<${ListForm} key=${path} path=${path} rules=${found.data.rules} />`}
    <//>
  `;
}

/** @param {{ path: string, rules: Rule[] }} props */
function ListForm({ path, rules }) {
  const blank = () => rowOf({ topic: "", action: "pubsub", access: "allow" });
  const [rows, setRows] = useState(() => (rules.length > 0 ? rules.map(rowOf) : [blank()]));
  const [stored] = useState(JSON.stringify(rules));
  const [saving, setSaving] = useState({ isBusy: false, error: "" });
  // Browsers take the focus from an element that moves.
  const focused = useRef(/** @type {Element | null} */ (null));
  useLayoutEffect(() => {
    if (focused.current instanceof HTMLElement) focused.current.focus();
    focused.current = null;
  }, [rows]);
  const move = (/** @type {number} */ from, /** @type {number} */ to) => {
    focused.current = document.activeElement;
    if (rows[to]) setRows(rows.with(from, rows[to]).with(to, rows[from]));
  };
  const save = async (/** @type {Event} */ event) => {
    event.preventDefault();
    setSaving({ isBusy: true, error: "" });
    try {
      if (JSON.stringify((await request("GET", path)).data.rules) !== stored)
        throw new Error(t("Somebody has changed this list meanwhile. Reload the page to see it."));
      if (rows.length > 0) await request("PUT", path, { body: { rules: rows.map(ruleOf) } });
      else if (rules.length > 0) await request("DELETE", path);
      note(t("The rules are in effect."));
      location.assign(href(["authorization", "rules"]));
    } catch (error) {
      setSaving({ isBusy: false, error: /** @type {Error} */ (error).message });
    }
  };
  const item = (/** @type {Row} */ row, /** @type {number} */ at) => {
    const bound = (/** @type {keyof Row} */ name) => ({
      name,
      value: row[name],
      onChange: (/** @type {string} */ value) => setRows(rows.with(at, { ...row, [name]: value })),
    });
    return html`<li key=${row.id}><div class="filters" role="group" aria-label=${t("Rule {n}", { n: at + 1 })}>
      <${Field} ...${bound("topic")} label=${t("Topic filter")} required />
      <${Field} ...${bound("action")} label=${t("Action")} choices=${choices(actionNames())} />
      <${Field} ...${bound("access")} label=${t("Permission")} choices=${choices(permissionNames())} />
      <${Field} ...${bound("qos")} label=${t("QoS")} choices=${anyOf(Object.fromEntries(QOS_SETS.map((set) => [set, set])))} />
      <${Field} ...${bound("retain")} label=${t("Retained")} choices=${anyOf({ true: t("yes"), false: t("no") })} disabled=${!row.action.startsWith("pub")} />
      <div class="inline">
        <button type="button" aria-label=${t("Move up")} aria-disabled=${at === 0} onClick=${() => move(at, at - 1)}>↑</button>
        <button type="button" aria-label=${t("Move down")} aria-disabled=${at === rows.length - 1} onClick=${() => move(at, at + 1)}>↓</button>
        <button type="button" aria-label=${t("Remove")} onClick=${() => setRows(rows.toSpliced(at, 1))}>×</button>
      </div>
    </div></li>`;
  };
  return html`
    <form class="plain" onSubmit=${save}>
      <${Card} title=${t("Rules")} note=${t("The first rule that matches decides.")}>
        <p class="note">${topicHelp()}</p>
        <fieldset disabled=${!may("administrator")}>
          <ol class="rule-list">${rows.map(item)}</ol>
          <div><button type="button" onClick=${() => setRows([...rows, blank()])}>${t("Add a row")}</button></div>
        </fieldset>
      <//>
      <${State} of=${{ data: null, error: saving.error }} />
      ${
        may("administrator") &&
        html`<div class="actions">
          <a class="button" href=${href(["authorization", "rules"])}>${t("Cancel")}</a>
          <button class="main" disabled=${saving.isBusy}>${t("Save")}</button>
        </div>`
      }
    </form>
  `;
}
