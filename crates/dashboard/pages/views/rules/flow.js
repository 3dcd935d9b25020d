/** The way of the data of one rule: from topics through the rule to its actions and their resources. */

import { bytes, duration, number, time } from "../../format.js";
import { html } from "../../html.js";
import { nodeNames, topicText, withNodeLinks } from "../../parts/names.js";
import { Badge } from "../../parts/page.js";
import { translated } from "../../reported.js";
import { href } from "../../route.js";
import { t } from "../../words.js";
import { deadLetters, givenName, promisesDelivery, targetOf, titleOf, total, withFallbacks } from "./data.js";

/** @import { Action, Catalog, OfNode, Resource, Rule } from "./data.js" */

/** Wait beyond the batch time from which an action counts as delayed, in milliseconds. */
const LATE = 5000;
/** Time for which an error counts in spite of later successes, in milliseconds. The nodes use the same. */
const RECENT = 5000;

/** @param {{ metrics?: OfNode[] }} buffer */
export const oldest = ({ metrics = [] }) => Math.max(0, ...metrics.map((node) => node.oldest_ms ?? 0));

/** The mean time from the creation of a record to its delivery. @param {{ metrics?: OfNode[] }} buffer */
export function meanDelay({ metrics = [] }) {
  const count = metrics.flatMap((node) => node.delay?.counts ?? []).reduce((sum, one) => sum + one, 0);
  return count > 0 ? metrics.reduce((sum, node) => sum + (node.delay?.sum_ms ?? 0), 0) / count : undefined;
}

/** @param {string} id */
export const ruleLink = (id) => html`<a href=${href(["rules", "list", id])}>${id}</a>`;

/**
 * True if the last error of a node is not mended. Another node may have taken over the traffic, so its later success counts too.
 * Resources report no `has_error`.
 * @param {OfNode} node @param {OfNode[]} all
 */
const isFaulty = ({ last_error, last_error_at, has_error = true, is_failing }, all) =>
  Boolean(last_error) &&
  (is_failing || !last_error_at || (has_error && !all.some((other) => other.mended_at > last_error_at + RECENT)));

/** @param {{ metrics?: OfNode[] }} owner */
const hasError = ({ metrics = [] }) => metrics.some((node) => isFaulty(node, metrics));

/** @param {{ rule: Rule }} props */
export const RuleState = ({ rule }) => html`
  <div class="badges">
    <${Badge} kind=${rule.enabled ? "good" : "plain"}>${rule.enabled ? t("on") : t("off")}<//>
    ${withFallbacks(rule.actions).some((one) => oldest(one) > LATE + (one.params.batch_time ?? 0)) && html`<${Badge} kind="warn">${t("backlog")}<//>`}
    ${[rule, ...withFallbacks(rule.actions)].some(hasError) && html`<${Badge} kind="bad">${t("errors")}<//>`}
    ${deadLetters(rule) > 0 && html`<${Badge} kind="warn">${t("dead letters")}<//>`}
    ${Boolean(rule.warnings?.length) && html`<${Badge} kind="warn">${t("warnings")}<//>`}
  </div>
`;

/** @param {{ resource: Resource }} props */
export function ResourceState({ resource: { status = [], enabled = true } }) {
  if (!enabled) return html`<${Badge}>${t("off")}<//>`;
  const [n, all] = [status.filter((node) => node.is_alive).length, status.length];
  const has = (/** @type {string} */ fault) => status.some((node) => node.fault === fault);
  const word = has("login_refused") ? t("login refused") : has("unreachable") ? t("unreachable") : t("failing");
  if (n === 0) return html`<${Badge} kind="bad">${word}<//>`;
  if (n < all) return html`<${Badge} kind="warn">${t("{n} of {all} nodes", { n, all })}<//>`;
  return html`<${Badge} kind="good">${t("reachable")}<//>`;
}

/** Each different error once, with its latest time. It names its nodes unless all have it. @param {{ nodes?: OfNode[] }} props */
export function LastErrors({ nodes = [] }) {
  const line = (/** @type {string} */ error) => {
    const having = nodes.filter((one) => one.last_error === error);
    const names = having.map((one) => one.node);
    const at = Math.max(...having.map((one) => one.last_error_at ?? 0));
    const isMended = !having.some((one) => isFaulty(one, nodes));
    const label =
      names.length < nodes.length
        ? withNodeLinks(t("Last error on {nodes}", { nodes: nodeNames(names) }), names)
        : t("Last error");
    return html`<p class=${isMended ? "last-error mended" : "last-error"}>
      <small>${label}${at > 0 && html` · <time datetime=${new Date(at).toISOString()}>${time(at)}</time>`}${isMended && ` · ${t("over")}`}</small>
      ${translated(error)}
    </p>`;
  };
  return html`<div class="state">${[...new Set(nodes.flatMap((one) => one.last_error ?? []))].map(line)}</div>`;
}

/** @param {{ label: string, rows?: (false | [string, string])[], errors?: OfNode[], children?: unknown }} props */
const Stage = ({ label, rows = [], errors, children }) => html`
  <div class="stage">
    <span class="label">${label}</span>
    ${children}
    ${rows.length > 0 && html`<dl>${rows.map((row) => row && html`<div><dt>${row[0]}</dt><dd>${row[1]}</dd></div>`)}</dl>`}
    <${LastErrors} nodes=${errors} />
  </div>
`;

/** Rows for the counters that are not zero. @param {Rule | Action} owner @param {Record<string, string>} labels */
const counted = (owner, labels) =>
  Object.entries(labels).map(([name, label]) => total(owner, name) > 0 && [label, number(total(owner, name))]);

/** @param {{ rule: Rule, catalog: Catalog }} props */
export const Flow = ({ rule, catalog }) => html`
  <div class="flow">
    <${Stage} label=${t("Topic or event")} rows=${[
      [t("Per second"), number(total(rule, "speed"))],
      [t("Matched"), number(total(rule, "matched"))],
    ]}>${rule.for.map(topicText)}<//>
    <${Stage} label=${t("Rule")} errors=${rule.metrics} rows=${[
      [t("Passed"), number(total(rule, "passed"))],
      ...counted(rule, {
        no_result: t("Filtered out"),
        exception: t("SQL errors"),
        dead_letters: t("Dead letters"),
        dropped: t("Dropped"),
      }),
    ]}><strong>${ruleLink(rule.id)}</strong><${RuleState} rule=${rule} /><//>
    <ol>
      ${rule.actions.map(
        (action) => html`<li key=${action.id}>
          ${withFallbacks([action]).map((one) => html`<${Branch} action=${one} isFallback=${one !== action} catalog=${catalog} />`)}
        </li>`,
      )}
      ${rule.actions.length === 0 && html`<li><div class="branch"><${Stage} label=${t("Rule action")}>${t("none")}<//></div></li>`}
    </ol>
  </div>
`;

/** @param {{ action: Action, isFallback: boolean, catalog: Catalog }} props */
function Branch({ action, isFallback, catalog }) {
  const id = action.params.$resource;
  const resource = catalog.resources.data?.find((one) => one.id === id);
  const target = !id && targetOf(catalog.actions, action.name, action.params);
  const queued = total(action, "queued");
  const rows = [
    [t("Per second"), number(total(action, "speed"))],
    [t("Succeeded"), number(total(action, "success"))],
    meanDelay(action) !== undefined && [t("Mean delay"), duration(meanDelay(action))],
    queued > 0 && [t("Backlog"), `${number(queued)} · ${bytes(total(action, "queued_bytes"))}`],
    queued > 0 && [t("Longest wait"), duration(oldest(action))],
    ...counted(action, { retried: t("Retries"), failed: t("Failed"), dropped: t("Dropped"), dead_letters: t("Dead letters") }),
  ];
  return html`
    <div class=${isFallback ? "branch fallback" : "branch"}>
      <${Stage} label=${isFallback ? t("Fallback") : t("Rule action")} rows=${rows} errors=${action.metrics}>
        <strong>${titleOf(catalog.actions, action.name)}</strong>
        ${givenName(action) && html`<span>${givenName(action)}</span>`}
        ${promisesDelivery(action) && html`<p><${Badge}>${t("At least once")}<//></p>`}
      <//>
      ${target && html`<${Stage} label=${t("Target")}>${topicText(target)}<//>`}
      ${
        id &&
        html`<${Stage} label=${t("Resource")} errors=${resource?.status}>
          <strong><a href=${href(["rules", "resources"])}>${id}</a></strong>
          ${resource && html`<span class="code">${targetOf(catalog.resourceTypes, resource.type, resource.config)}</span><p><${ResourceState} resource=${resource} /></p>`}
          ${!resource && catalog.resources.data && t("It does not exist any more.")}
        <//>`
      }
    </div>
  `;
}
