/** The page that creates or changes a rule. */

import { useAnswer } from "../../answer.js";
import { request, segment } from "../../api.js";
import { html } from "../../html.js";
import { note } from "../../parts/dialog.js";
import { choices } from "../../parts/filters.js";
import { Card, Page, State } from "../../parts/page.js";
import { reported } from "../../reported.js";
import { href } from "../../route.js";
import { useRef, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { ActionForms, forRequest } from "./actions.js";
import { local, SELDOM } from "./data.js";
import { Field } from "./form.js";
import { firstTopic, indexOf, SqlEditor, Warnings } from "./sql.js";
import { Tester } from "./tester.js";

/** @import { Catalog, Draft, RuleEvent, Values } from "./data.js" */

const PLACEHOLDERS = { column: `\`\${clientid}\``, id: `\`\${record_id}\`` };

/** @type {Draft} */
const NEW = {
  id: "",
  rawsql: 'SELECT\n  clientid, topic, payload\nFROM\n  "sensors/#"',
  description: "",
  on_action_failed: "continue",
  actions: [],
};

/** @param {{ id?: string, catalog: Catalog }} props */
export function RuleEditor({ id, catalog }) {
  const stored = useAnswer(id === undefined ? null : `rules/${segment(id)}`, {}, { every: 0 });
  const events = useAnswer("rule_events", {}, SELDOM);
  const rule = id === undefined ? NEW : stored.data;
  return html`
    <${Page} title=${id === undefined ? t("New rule") : t("Change the rule {id}", { id })}>
      <${State} of=${rule ? events : stored} />
      ${rule && events.data && html`<${RuleForm} rule=${rule} events=${events.data} catalog=${catalog} />`}
    <//>
  `;
}

/** @param {{ rule: Draft, events: RuleEvent[], catalog: Catalog }} props */
function RuleForm({ rule, events, catalog }) {
  const [draft, setDraft] = useState(rule);
  // The last answer of the node about the SQL. It has the warnings, or the position of a syntax error.
  const [verdict, setVerdict] = useState(/** @type {Values} */ (rule));
  const [saving, setSaving] = useState({ isBusy: false, error: "" });
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const set = (/** @type {keyof Draft} */ name) => (/** @type {unknown} */ value) =>
    setDraft((last) => ({ ...last, [name]: value }));
  const bound = (/** @type {keyof Draft} */ name) => ({ name, value: draft[name], onChange: set(name) });
  const { rawsql, description, on_action_failed } = draft;
  const { line, message, warnings } = verdict.rawsql === rawsql ? verdict : /** @type {Values} */ ({});
  const topic = firstTopic(rawsql) ?? "";
  const event = events.find((one) => one.event === topic) ?? events[0];

  const onAnswer = (/** @type {Values} */ answer) => {
    setVerdict({ ...answer, rawsql });
    if (!answer.line) return;
    const at = indexOf(rawsql, { line: answer.line, column: answer.column });
    area.current?.focus();
    area.current?.setSelectionRange(at, at);
  };
  const insert = (/** @type {string} */ text) => {
    area.current?.focus();
    // Unlike a new value, this can be undone.
    document.execCommand("insertText", false, text);
  };
  const replace = (/** @type {string} */ text) => {
    area.current?.select();
    insert(text);
  };
  const save = async (/** @type {Event} */ submitted) => {
    submitted.preventDefault();
    setSaving({ isBusy: true, error: "" });
    const body = { id: draft.id || undefined, rawsql, description, on_action_failed, actions: forRequest(draft.actions) };
    try {
      const { data } = await (rule.id
        ? request("PUT", `rules/${segment(rule.id)}`, { body })
        : request("POST", "rules", { body }));
      note(t("The rule is saved."));
      location.hash = href(["rules", "list", data.id]);
    } catch (error) {
      const { answer, message } = /** @type {import("../../api.js").ApiError} */ (error);
      onAnswer(answer);
      setSaving({ isBusy: false, error: answer.line ? "" : message });
    }
  };
  return html`
    <div class="cards" onKeyDown=${testByKeys}>
      <${Card} title="SQL" note=${t("Ctrl+Enter runs the test.")}>
        <${SqlEditor} sql=${rawsql} area=${area} error=${line && verdict} onChange=${set("rawsql")} />
        <${State} of=${{ data: null, error: line && reported(message.replace(/^Bad Arguments: /, "")) }} />
        <${Warnings} warnings=${warnings} />
        <${Events} key=${event.event} events=${events} current=${event} onColumn=${insert} onExample=${replace} />
      <//>
      <${Tester} key=${topic} sql=${rawsql} topic=${topic} event=${event} onAnswer=${onAnswer} />
    </div>
    <form class="plain" onSubmit=${save}>
      <${Card} title=${t("Rule actions")} note=${t("Each result of the SQL goes to all of them, in this order.")}>
        <p class="note">${reported(t("In a template, {column} is a column that SELECT names. {id} lets a receiver remove duplicates.", PLACEHOLDERS))}</p>
        <${ActionForms} actions=${draft.actions} catalog=${catalog} onChange=${set("actions")} />
      <//>
      <${Card}>
        <div class="fields">
          <${Field} label=${t("Name")} ...${bound("id")} disabled=${Boolean(rule.id)} placeholder=${t("automatic")} />
          <${Field} label=${t("Description")} ...${bound("description")} />
          <${Field} label=${t("After an action has failed")} ...${bound("on_action_failed")}
            choices=${choices({ continue: t("run the later actions"), stop: t("skip the later actions") })} />
        </div>
      <//>
      <${State} of=${{ data: null, error: saving.error }} />
      <div class="actions">
        <a class="button" href=${href(["rules", "list", rule.id])}>${t("Cancel")}</a>
        <button class="main" disabled=${saving.isBusy}>${t("Save")}</button>
      </div>
    </form>
  `;
}

/** @param {KeyboardEvent} event */
function testByKeys(event) {
  if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
  event.preventDefault();
  document.forms.namedItem("rule-test")?.requestSubmit();
}

/** @param {{ events: RuleEvent[], current: RuleEvent, onColumn: (name: string) => void, onExample: (sql: string) => void }} props */
function Events({ events, current, onColumn, onExample }) {
  const [name, setName] = useState(current.event);
  const shown = events.find((one) => one.event === name) ?? current;
  return html`
    <div class="filters">
      <${Field} name="event" label=${t("Events and their columns")} value=${name} onChange=${setName}
        choices=${events.map((one) => ({ value: one.event, label: local(one.title) }))} />
      <button onClick=${() => onExample(shown.sql_example)}>${t("Use its example")}</button>
    </div>
    <p class="note">${reported(local(shown.description))}</p>
    <div class="columns" role="group" aria-label=${t("Insert a column")}>
      ${shown.columns.map((column) => html`<button class="code" onClick=${() => onColumn(column)}>${column}</button>`)}
    </div>
  `;
}
