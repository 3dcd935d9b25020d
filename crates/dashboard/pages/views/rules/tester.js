/** The test of a statement against a sample, or against the next live event. */

import { ApiError, request } from "../../api.js";
import { html } from "../../html.js";
import { Card } from "../../parts/page.js";
import { useEffect, useRef, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { Field } from "./form.js";

/** @import { RuleEvent, Values } from "./data.js" */

/** The node waits for some seconds in each request for a live event. This is the limit of all, in milliseconds. */
const WAIT_MAX = 60_000;

/** @param {string} rawsql @param {AbortSignal} signal @returns {Promise<Values>} */
async function nextEvent(rawsql, signal) {
  for (const end = Date.now() + WAIT_MAX; Date.now() < end; ) {
    try {
      return (await request("POST", "rule_sample", { body: { rawsql }, signal })).data;
    } catch (error) {
      if (!(error instanceof ApiError) || error.answer.code !== 404) throw error;
    }
  }
  throw new ApiError(t("Nothing has matched FROM for a minute."), 0);
}

/**
 * @param {{ sql: string, topic: string, event: RuleEvent, onAnswer: (answer: Values) => void }} props
 *   `onAnswer` gets each answer of the node, for its warnings and its syntax error.
 */
export function Tester({ sql, topic, event, onAnswer }) {
  const [changes, setChanges] = useState(/** @type {Values} */ ({}));
  const [outcome, setOutcome] = useState(
    /** @type {{ text?: () => string, kind?: string, result?: string, isWaiting?: boolean }} */ ({}),
  );
  const running = useRef(new AbortController());
  const cancel = () => {
    running.current.abort();
    setOutcome({});
  };
  useEffect(() => () => running.current.abort(), []);
  // A result says nothing about another statement.
  const tested = useRef(sql);
  if (tested.current !== sql) {
    tested.current = sql;
    cancel();
  }
  /** @type {Values} */
  const sample = { ...event.test_columns, ...(topic !== event.event && { topic: topic.replace(/[+#]/g, "1") }), ...changes };

  const run = async (/** @type {"sample" | "live"} */ source) => {
    cancel();
    running.current = new AbortController();
    const { signal } = running.current;
    try {
      let ctx = sample;
      if (source === "live") {
        setOutcome({ text: () => t("Waiting for the next message or event that matches FROM…"), isWaiting: true });
        ctx = await nextEvent(sql, signal);
        setChanges(ctx);
      }
      const answer = await request("POST", "rules", { query: { test: true }, body: { rawsql: sql, ctx }, signal, isExact: true });
      onAnswer(answer);
      setOutcome({
        text: () => t("The actions would get this result:"),
        kind: "good",
        result: JSON.stringify(answer.data, null, 2),
      });
    } catch (error) {
      if (signal.aborted) return;
      const { answer, message } = /** @type {ApiError} */ (error);
      onAnswer(answer);
      const noMatch = { text: () => t("No result: the sample does not match FROM or WHERE."), kind: "warn" };
      setOutcome(answer.line ? {} : answer.code === 404 ? noMatch : { text: () => message, kind: "bad" });
    }
  };
  const submit = (/** @type {Event} */ submitted) => {
    submitted.preventDefault();
    run("sample");
  };
  const field = (/** @type {string} */ name) => {
    const typed = (/** @type {string} */ text) =>
      typeof event.test_columns[name] === "number" && /^\d+$/.test(text) ? Number(text) : text;
    return html`<${Field} key=${name} name=${name} label=${name} rows=${name === "payload" ? 3 : undefined} value=${String(sample[name] ?? "")}
      onChange=${(/** @type {string} */ text) => setChanges({ ...changes, [name]: typed(text) })} />`;
  };
  const names = Object.keys(event.test_columns).sort((a, b) => Number(a === "payload") - Number(b === "payload"));
  return html`
    <${Card} title=${t("Test")} note=${t("No action runs.")}>
      <form id="rule-test" class="plain" onSubmit=${submit}>
        <div class="fields sample">${names.map(field)}</div>
        <div class="filters">
          <button>${t("Test with this sample")}</button>
          <button type="button" onClick=${outcome.isWaiting ? cancel : () => run("live")}>${outcome.isWaiting ? t("Stop waiting") : t("Test with live data")}</button>
        </div>
        <p class="message ${outcome.kind ?? ""}" role="status">${outcome.text?.()}</p>
        ${outcome.result && html`<pre tabindex="0">${outcome.result}</pre>`}
      </form>
    <//>
  `;
}
