/** One rule: its flow, its SQL, its counters on each node and its dead letters. */

import { useAnswer } from "../../answer.js";
import { may, request, segment } from "../../api.js";
import { number, time } from "../../format.js";
import { html } from "../../html.js";
import { ask, change } from "../../parts/dialog.js";
import { Rows } from "../../parts/list.js";
import { Card, Facts, Page, Silent, State } from "../../parts/page.js";
import { indented } from "../../parts/payload.js";
import { Table } from "../../parts/table.js";
import { translated } from "../../reported.js";
import { href } from "../../route.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { actionTotal, withFallbacks } from "./data.js";
import { Flow } from "./flow.js";
import { Sql, Warnings } from "./sql.js";

/**
 * @import { Catalog, OfNode, Rule } from "./data.js"
 * @typedef {{ node: string, action: string, time: number, error: string, target: string, payload: string }} DeadLetter
 */

const LETTERS_PER_PAGE = 10;

/** @param {{ rule: Rule, onDone: () => void }} props */
export function Switch({ rule: { id, enabled }, onDone }) {
  const action = () => request("PUT", `rules/${segment(id)}`, { body: { enabled: !enabled } }).then(onDone);
  const text = t("Messages and events pass it by until it is switched on again.");
  const switchOff = () => ask({ title: t("Switch the rule {id} off?", { id }), text, yes: t("Switch off"), action });
  return html`<button onClick=${enabled ? switchOff : () => change(action(), t("The rule is saved."))}>${enabled ? t("Switch off") : t("Switch on")}</button>`;
}

/** @param {{ id: string, catalog: Catalog }} props */
export function RulePage({ id, catalog }) {
  const path = `rules/${segment(id)}`;
  /** @type {import("../../answer.js").Live<Rule>} */
  const found = useAnswer(path, {}, { every: 2000 });
  const rule = found.data;
  const reset = () => change(request("PUT", `${path}/reset_metrics`).then(found.reload), t("The counters are reset."));
  const remove = () =>
    ask({
      title: t("Delete the rule {id}?", { id }),
      text: t("Its backlog and its dead letters are deleted too."),
      yes: t("Delete"),
      isDanger: true,
      action: () => request("DELETE", path).then(() => location.assign(href(["rules"]))),
    });
  const buttons = html`
    <a class="button" href=${href(["rules", "edit", id])}>${t("Change")}</a>
    <${Switch} rule=${rule} onDone=${found.reload} />
    <button class="danger" onClick=${remove}>${t("Delete")}</button>
  `;
  const counters = {
    speed: t("Per second"),
    matched: t("Matched"),
    passed: t("Passed"),
    no_result: t("Filtered out"),
    exception: t("SQL errors"),
  };
  const columns = [
    { title: t("Node"), cell: (/** @type {OfNode} */ one) => one.node },
    ...Object.entries(counters).map(([name, title]) => ({
      title,
      isNumber: true,
      cell: (/** @type {OfNode} */ one) => number(one[name]),
    })),
  ];
  return html`
    <${Page} title=${id} actions=${rule && may("administrator") && buttons}>
      <p class="message"><a href=${href(["rules"])}>${t("All rules")}</a>${rule?.description && ` · ${rule.description}`}</p>
      <${State} of=${found} />
      <${Silent} silent=${found.meta?.silent} />
      ${
        rule &&
        html`
          <${Card} title=${t("Data flow")} actions=${may("operator") && html`<button onClick=${reset}>${t("Reset the counters")}</button>`}>
            <${Flow} rule=${rule} catalog=${catalog} />
          <//>
          <${Card} title="SQL"><${Sql} sql=${rule.rawsql} /><${Warnings} warnings=${rule.warnings} /><//>
          ${
            withFallbacks(rule.actions).some((one) => one.params.$resource) &&
            html`<${DeadLetters} path=${`${path}/dead_letters`} count=${actionTotal(rule, "dead_letters")} onDone=${found.reload} />`
          }
          <${Card} title=${t("Nodes")}><${Table} caption=${t("Nodes")} rows=${rule.metrics} columns=${columns} /><//>
        `
      }
    <//>
  `;
}

/** @param {{ path: string, count: number, onDone: () => void }} props */
function DeadLetters({ path, count, onDone }) {
  const [wanted, setPage] = useState(1);
  const page = Math.max(1, Math.min(wanted, Math.ceil(count / LETTERS_PER_PAGE)));
  /** @type {import("../../answer.js").Live<DeadLetter[]>} */
  const found = useAnswer(path, { _page: page, _limit: LETTERS_PER_PAGE }, { isKept: true });
  const action = (/** @type {string} */ method, /** @type {string} */ to) => () =>
    request(method, to).then(found.reload).then(onDone);
  const resend = () =>
    ask({
      title: t("Resend all dead letters?"),
      text: t("They are sent as they are, so they may arrive after newer data."),
      yes: t("Resend all"),
      action: action("POST", `${path}/resend`),
    });
  const remove = () =>
    ask({ title: t("Delete all dead letters?"), yes: t("Delete all"), isDanger: true, action: action("DELETE", path) });
  /** @type {import("../../parts/table.js").Column<DeadLetter>[]} */
  const columns = [
    { title: t("Time"), cell: (one) => time(one.time) },
    { title: t("Target"), cell: (one) => html`<span class="code">${one.target}</span>` },
    { title: t("Cause"), cell: (one) => translated(one.error) },
    { title: t("Payload"), cell: (one) => html`<span class="code">${one.payload.replace(/^(.{44}).+/su, "$1…")}</span>` },
    { title: "", cell: (one) => html`<button onClick=${() => show(one)}>${t("Show")}</button>` },
  ];
  const buttons = html`<button onClick=${resend}>${t("Resend all")}</button><button class="danger" onClick=${remove}>${t("Delete all")}</button>`;
  return html`
    <${Card} title=${t("Dead letters")} note=${t("Results that a server has rejected.")} actions=${may("operator") && Boolean(found.data?.length) && buttons}>
      <${Rows} of=${found} caption=${t("Dead letters")} columns=${columns} onPage=${setPage} />
    <//>
  `;
}

/** @param {DeadLetter} letter */
function show(letter) {
  const rows = [
    [t("Time"), time(letter.time)],
    [t("Node"), letter.node],
    [t("Rule action"), letter.action],
    [t("Cause"), translated(letter.error)],
  ];
  ask({
    title: letter.target,
    text: html`<${Facts} rows=${rows} /><pre tabindex="0">${indented(letter.payload)}</pre>`,
    yes: t("Close"),
  });
}
