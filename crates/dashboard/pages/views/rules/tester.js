/** The test of a rule against a sample, or against the next live event. */

import { ApiError, request } from "../../api.js";
import { html } from "../../html.js";
import { Field } from "../../parts/field.js";
import { Card } from "../../parts/page.js";
import { useEffect, useRef, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { samples } from "./drafts.js";
import { Previews } from "./previews.js";

/**
 * @import { RuleEvent, Type, Values } from "./data.js"
 * @typedef {{ columns: Values, event?: string, from?: string }} Typed The columns that replace those of the example, the kind of
 *   event that they were taken from, and the topic in FROM when their topic was set.
 * @typedef {{ text?: () => string, kind?: string, result?: string, previews?: import("./previews.js").Preview[],
 *   isWaiting?: boolean }} Outcome
 * @typedef {ReturnType<typeof useTest>} Test
 */

/** The node waits for some seconds in each request for a live event. This is the limit of all, in milliseconds. */
const WAIT_MAX = 60_000;

/** @param {Values} rule @param {AbortSignal} signal @returns {Promise<Values>} */
async function nextEvent({ rawsql, dialect }, signal) {
  for (const end = Date.now() + WAIT_MAX; Date.now() < end;) {
    try {
      return (await request("POST", "rule_sample", { body: { rawsql, dialect }, signal })).data;
    } catch (error) {
      if (!(error instanceof ApiError) || error.answer.code !== 404) throw error;
    }
  }
  throw new ApiError(t("Nothing has matched FROM for a minute."), 0);
}

/** @param {string} filter @param {string} topic */
function matches(filter, topic) {
  const [wanted, levels] = [filter.split("/"), topic.split("/")];
  const fits = wanted.every((level, at) => level === "#" || (level === "+" ? at < levels.length : level === levels[at]));
  return fits && (wanted.at(-1) === "#" || wanted.length === levels.length);
}

/** The columns of a test. The typed ones stay when FROM changes, but a topic that no longer fits. @param {Typed} typed @param {RuleEvent} event @param {string} from */
function sampleOf(typed, event, from) {
  const isFilter = from !== event.event;
  const isKept = (/** @type {[string, any]} */ [name, value]) =>
    name === "topic" && isFilter
      ? typed.from === from || matches(from, String(value))
      : typed.event === event.event || name in event.test_columns;
  const own = Object.fromEntries(Object.entries(typed.columns).filter(isKept));
  return /** @type {Values} */ ({ ...event.test_columns, ...(isFilter && { topic: from.replace(/[+#]/g, "1") }), ...own });
}

/**
 * The sample of a rule, and the outcome of its last test.
 * @param {{ id: string, body: Values, topic: string, event: RuleEvent, onAnswer: (answer: Values) => void }} rule
 *   `onAnswer` gets each answer of the node, for its warnings and its syntax error.
 */
export function useTest({ id, body, topic, event, onAnswer }) {
  const [typed, setTyped] = useState(samples.get(id) ?? { columns: {} });
  const [outcome, setOutcome] = useState(/** @type {Outcome} */ ({}));
  const running = useRef(new AbortController());
  const cancel = () => {
    running.current.abort();
    setOutcome({});
  };
  useEffect(() => () => running.current.abort(), []);
  // A result says nothing about another statement or other actions.
  const tested = useRef(JSON.stringify(body));
  if (tested.current !== JSON.stringify(body)) {
    tested.current = JSON.stringify(body);
    cancel();
  }
  const keep = (/** @type {Typed} */ next) => {
    samples.set(id, next);
    setTyped(next);
  };
  const setColumn = (/** @type {string} */ name, /** @type {unknown} */ value) => {
    keep({ ...typed, columns: { ...typed.columns, [name]: value }, from: name === "topic" ? topic : typed.from });
    cancel();
  };
  const sample = sampleOf(typed, event, topic);

  const run = async (/** @type {"sample" | "live"} */ source) => {
    cancel();
    running.current = new AbortController();
    const { signal } = running.current;
    try {
      let ctx = sample;
      if (source === "live") {
        setOutcome({ text: () => t("Waiting for the next message or event that matches FROM…"), isWaiting: true });
        ctx = await nextEvent(body, signal);
        keep({ columns: ctx, event: event.event, from: topic });
      }
      /** @type {Values} */
      const answer = await request("POST", "rules", { query: { test: true }, body: { ...body, ctx }, signal, isExact: true });
      onAnswer(answer);
      setOutcome({
        text: () => t("The actions would get this result:"),
        kind: answer.warnings?.length ? "warn" : "good",
        result: JSON.stringify(answer.data, null, 2),
        previews: answer.actions,
      });
    } catch (error) {
      if (signal.aborted) return;
      const { answer, message } = /** @type {ApiError} */ (error);
      onAnswer(answer);
      const noMatch = { text: () => t("No result: the sample does not match FROM or WHERE."), kind: "warn" };
      setOutcome(answer.line ? {} : answer.code === 404 ? noMatch : { text: () => message, kind: "bad" });
    }
  };
  return { sample, setColumn, outcome, run, cancel };
}

/** @param {{ test: Test, event: RuleEvent, types: Type[] }} props */
export function Tester({ test: { sample, setColumn, outcome, run, cancel }, event, types }) {
  const submit = (/** @type {Event} */ submitted) => {
    submitted.preventDefault();
    run("sample");
  };
  const field = (/** @type {string} */ name) => {
    const typed = (/** @type {string} */ text) =>
      typeof event.test_columns[name] === "number" && /^\d+$/.test(text) ? Number(text) : text;
    return html`<${Field} key=${name} name=${name} label=${name} rows=${name === "payload" ? 3 : undefined} value=${String(sample[name] ?? "")}
      onChange=${(/** @type {string} */ text) => setColumn(name, typed(text))} />`;
  };
  const names = Object.keys(event.test_columns).sort((a, b) => Number(a === "payload") - Number(b === "payload"));
  return html`
    <${Card} title=${t("Test")} note=${t("Nothing is sent.")}>
      <form id="rule-test" class="plain" onSubmit=${submit}>
        <div class="fields sample">${names.map(field)}</div>
        <div class="filters">
          <button>${t("Test with this sample")}</button>
          <button type="button" onClick=${outcome.isWaiting ? cancel : () => run("live")}>${outcome.isWaiting ? t("Stop waiting") : t("Test with live data")}</button>
        </div>
        <p class="message ${outcome.kind ?? ""}" role="status">${outcome.text?.()}</p>
        ${outcome.result && html`<pre tabindex="0">${outcome.result}</pre>`}
        ${outcome.previews && html`<div class="sends"><${Previews} previews=${outcome.previews} types=${types} /></div>`}
      </form>
    <//>
  `;
}
