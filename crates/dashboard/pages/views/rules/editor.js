/** The page that creates or changes a rule. */

import { useAnswer } from "../../answer.js";
import { request, segment } from "../../api.js";
import { html } from "../../html.js";
import { ask, note } from "../../parts/dialog.js";
import { Field } from "../../parts/field.js";
import { choices } from "../../parts/filters.js";
import { Card, Page, State } from "../../parts/page.js";
import { reported } from "../../reported.js";
import { href } from "../../route.js";
import { useRef, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { ActionForms, forRequest } from "./actions.js";
import { insert } from "./completion.js";
import { local, SELDOM, withFallbacks } from "./data.js";
import { drafts, samples } from "./drafts.js";
import { firstTopic, indexOf, SqlEditor, Warnings } from "./sql.js";
import { inSql, payloadPaths, selectedNames } from "./suggestions.js";
import { Tester, useTest } from "./tester.js";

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

/** The rule as the API takes it. @param {Draft} rule */
const bodyOf = ({ id, rawsql, dialect, description, on_action_failed, actions }) => ({
  id: id || undefined,
  rawsql,
  dialect,
  description,
  on_action_failed,
  actions: forRequest(actions),
});

/** @param {{ id?: string, catalog: Catalog }} props */
export function RuleEditor({ id, catalog }) {
  const stored = useAnswer(id === undefined ? null : `rules/${segment(id)}`, {}, { every: 0 });
  const events = useAnswer("rule_events", {}, SELDOM);
  // A rule that was deleted meanwhile does not take its unsaved changes with it.
  const rule = id === undefined ? NEW : (stored.data ?? (stored.error ? drafts.get(id)?.draft : undefined));
  return html`
    <${Page} title=${id === undefined ? t("New rule") : t("Change the rule {id}", { id })}>
      <${State} of=${rule && !stored.error ? events : stored} />
      ${rule && events.data && html`<${RuleForm} rule=${rule} events=${events.data} catalog=${catalog} />`}
    <//>
  `;
}

/** The rule with its changes. They are kept while other pages are shown. @param {Draft} rule */
function useDraft(rule) {
  const [restored, setRestored] = useState(drafts.get(rule.id));
  const [, render] = useState({});
  const stored = JSON.stringify(bodyOf(rule));
  const latest = () => drafts.get(rule.id) ?? { draft: rule, base: stored };
  const set = (/** @type {keyof Draft} */ name) => (/** @type {unknown} */ value) => {
    const next = { ...latest(), draft: { ...latest().draft, [name]: value } };
    if (JSON.stringify(bodyOf(next.draft)) === stored) drafts.delete(rule.id);
    else drafts.set(rule.id, next);
    render({});
  };
  const discard = (/** @type {() => void} */ then) => {
    const action = async () => {
      drafts.delete(rule.id);
      setRestored(undefined);
      then();
    };
    if (drafts.has(rule.id)) ask({ title: t("Discard the unsaved changes?"), yes: t("Discard"), isDanger: true, action });
    else action();
  };
  const notice = html`<div class="state">${
    drafts.has(rule.id) &&
    (restored || latest().base !== stored) &&
    html`<div class="banner">
      <span class="message warn" role="status">${
        latest().base === stored
          ? t("Your unsaved changes are still here.")
          : t("The rule has been changed since you began. Saving your changes replaces that version.")
      }</span>
      <button onClick=${() => discard(() => render({}))}>${t("Discard")}</button>
    </div>`
  }</div>`;
  return { draft: latest().draft, set, discard, notice };
}

/** @param {{ rule: Draft, events: RuleEvent[], catalog: Catalog }} props */
function RuleForm({ rule, events, catalog }) {
  const { draft, set, discard, notice } = useDraft(rule);
  const signatures = useAnswer("rule_functions", {}, SELDOM).data ?? [];
  // The last answer of the node about the rule. It has the warnings, or the position of a syntax error.
  const [verdict, setVerdict] = useState(/** @type {Values} */ (rule));
  const [saving, setSaving] = useState({ isBusy: false, error: "" });
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  const bound = (/** @type {keyof Draft} */ name) => ({ name, value: draft[name], onChange: set(name) });
  const { rawsql, dialect, on_action_failed, actions } = bodyOf(draft);
  const { line, message, warnings = [] } = verdict.rawsql === rawsql ? verdict : /** @type {Values} */ ({});
  const topic = firstTopic(rawsql) ?? "";
  const event = events.find((one) => one.event === topic) ?? events[0];

  const onAnswer = (/** @type {Values} */ answer) => {
    setVerdict({ ...answer, rawsql, actions: draft.actions });
    if (!answer.line) return;
    const at = indexOf(rawsql, { line: answer.line, column: answer.column });
    area.current?.focus();
    area.current?.setSelectionRange(at, at);
  };
  const test = useTest({ id: rule.id, body: { rawsql, dialect, on_action_failed, actions }, topic, event, onAnswer });
  const columns = [event, ...events.filter((one) => rawsql.includes(one.event))].flatMap((one) => one.columns);
  const paths = payloadPaths(test.sample.payload);
  const suggest = inSql({ columns, paths, signatures, events: events.map((one) => one.event) });
  const ofSql = warnings.filter((/** @type {string} */ text) => /^line \d/.test(text));
  const areTested = JSON.stringify(forRequest(verdict.actions)) === JSON.stringify(actions);
  const ofActions = areTested ? warnings.filter((/** @type {string} */ text) => !ofSql.includes(text)) : [];

  const write = (/** @type {string} */ text) => area.current && insert(area.current, text);
  const replace = (/** @type {string} */ text) => {
    area.current?.select();
    write(text);
  };
  const leave = (id = rule.id) => location.assign(href(["rules", "list", id]));
  const save = async (/** @type {Event} */ submitted) => {
    submitted.preventDefault();
    setSaving({ isBusy: true, error: "" });
    const body = bodyOf(draft);
    try {
      const { data } = await (rule.id
        ? request("PUT", `rules/${segment(rule.id)}`, { body })
        : request("POST", "rules", { body }));
      const sample = samples.get(rule.id);
      for (const kept of [drafts, samples]) kept.delete(rule.id);
      if (sample) samples.set(data.id, sample);
      note(data.warnings?.length ? t("The rule is saved, but it has warnings.") : t("The rule is saved."));
      const ids = withFallbacks(data.actions).map((one) => one.id);
      const lost = withFallbacks(draft.actions).find((one, at) => one.id && one.id !== ids[at]);
      if (lost?.id)
        note(
          t("The name {id} is not used: it is taken, or the action continues an earlier one with its buffer.", { id: lost.id }),
          { isError: true },
        );
      leave(data.id);
    } catch (error) {
      const { answer, message } = /** @type {import("../../api.js").ApiError} */ (error);
      onAnswer(answer);
      setSaving({ isBusy: false, error: answer.line ? "" : message });
    }
  };
  return html`
    ${notice}
    <div class="cards" onKeyDown=${testByKeys}>
      <${Card} title="SQL" note=${t("Ctrl+Space suggests names. Ctrl+Enter runs the test.")}>
        <${SqlEditor} sql=${rawsql} area=${area} error=${line && verdict} suggest=${suggest} onChange=${set("rawsql")} />
        <${State} of=${{ data: null, error: line && reported(message.replace(/^Bad Arguments: /, "")) }} />
        <${Warnings} warnings=${[...ofSql, ...ofActions]} />
        <${Events} key=${event.event} events=${events} current=${event} onColumn=${write} onExample=${replace} />
      <//>
      <${Tester} test=${test} event=${event} types=${catalog.actions} />
    </div>
    <form class="plain" onSubmit=${save} onKeyDown=${testByKeys}>
      <${Card} title=${t("Rule actions")} note=${t("Each result of the SQL goes to all of them, in this order.")}>
        <p class="note">${reported(t("In a template, {column} is a column that SELECT names. {id} lets a receiver remove duplicates.", PLACEHOLDERS))}</p>
        <${ActionForms} actions=${draft.actions} catalog=${catalog} names=${selectedNames(rawsql, columns, paths)} test=${test}
          previews=${test.outcome.previews} warnings=${ofActions} onChange=${set("actions")} />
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
        <button type="button" onClick=${() => discard(leave)}>${t("Cancel")}</button>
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
