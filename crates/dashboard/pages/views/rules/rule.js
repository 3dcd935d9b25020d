/** One rule: its flow, its SQL, its counters on each node and its dead letters. */

import { useAnswer } from "../../answer.js";
import { may, request, segment } from "../../api.js";
import { number } from "../../format.js";
import { html } from "../../html.js";
import { ask, change } from "../../parts/dialog.js";
import { nodeLink } from "../../parts/names.js";
import { Card, Page, Silent, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { href } from "../../route.js";
import { t } from "../../words.js";
import { actionTotal, deadLetters, givenName, isAtLeastOnce, titleOf, withFallbacks } from "./data.js";
import { DeadLetters } from "./dead-letters.js";
import { drafts, UnsavedRules } from "./drafts.js";
import { Flow } from "./flow.js";
import { Sql, Warnings } from "./sql.js";

/** @import { Catalog, OfNode, Rule } from "./data.js" */

/** @param {string} id @param {boolean} enabled */
export const setEnabled = (id, enabled) => request("PUT", `rules/${segment(id)}`, { body: { enabled } });

/** @param {string} id */
export const deleteRule = (id) => request("DELETE", `rules/${segment(id)}`).then(() => drafts.delete(id));

/** The price of switching these rules off. @param {Rule[]} rules */
export function offWarning(rules) {
  const ids = rules.filter((rule) => rule.enabled && isAtLeastOnce(rule)).map((rule) => rule.id);
  if (ids.length === 0) return t("Messages and events pass it by until it is switched on again.");
  return t(
    "This ends the promise “at least once” of {rules}. While a rule is off, its messages are still acknowledged, but never reach its actions, not even later. Records that wait already are sent. A rule and its resource can be changed while it is on.",
    { rules: ids.join(", ") },
  );
}

/** @param {{ rule: Rule, onDone: () => void }} props */
export function Switch({ rule, onDone }) {
  const { id, enabled } = rule;
  const action = () => setEnabled(id, !enabled).then(onDone);
  const switchOff = () =>
    ask({
      title: t("Switch the rule {id} off?", { id }),
      text: offWarning([rule]),
      yes: t("Switch off"),
      isDanger: isAtLeastOnce(rule),
      action,
    });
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
      text: t("Waiting records are still sent. They and the dead letters stay under Buffers."),
      yes: t("Delete"),
      isDanger: true,
      action: () => deleteRule(id).then(() => location.assign(href(["rules"]))),
    });
  const buttons = html`
    <a class="button" href=${href(["rules", "edit", id])}>${t("Change")}</a>
    <${Switch} rule=${rule} onDone=${found.reload} />
    <button class="danger" onClick=${remove}>${t("Delete")}</button>
  `;
  const originOf = (/** @type {{ action?: string }} */ letter) => {
    const action = withFallbacks(rule?.actions ?? []).find((one) => one.id === letter.action);
    if (!action) return letter.action ?? t("The SQL of the rule");
    return `${titleOf(catalog.actions, action.name)} · ${givenName(action) || action.params.$resource}`;
  };
  const counters = {
    speed: t("Per second"),
    matched: t("Matched"),
    passed: t("Passed"),
    no_result: t("Filtered out"),
    exception: t("SQL errors"),
  };
  const columns = [
    { title: t("Node"), cell: (/** @type {OfNode} */ one) => nodeLink(one.node) },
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
      <${UnsavedRules} />
      <${Warnings} warnings=${rule?.warnings} />
      ${
        rule &&
        html`
          <${Card} title=${t("Data flow")} actions=${may("operator") && html`<button onClick=${reset}>${t("Reset the counters")}</button>`}>
            <${Flow} rule=${rule} catalog=${catalog} />
          <//>
          <${Card} title="SQL"><${Sql} sql=${rule.rawsql} /><//>
          ${
            withFallbacks(rule.actions).some((one) => one.params.$resource) &&
            html`<${DeadLetters} path=${`${path}/dead_letters`} count=${deadLetters(rule)} queued=${actionTotal(rule, "queued")}
              originOf=${originOf} onDone=${found.reload} />`
          }
          <${Card} title=${t("Nodes")}><${Table} caption=${t("Nodes")} rows=${rule.metrics} columns=${columns} /><//>
        `
      }
    <//>
  `;
}
