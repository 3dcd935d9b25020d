/** A change of settings: the nodes check it, the operator reviews its effects, and the nodes apply it. */

import { ApiError, request } from "../../api.js";
import { html } from "../../html.js";
import { ask, note } from "../../parts/dialog.js";
import { nodeNames } from "../../parts/names.js";
import { Badge } from "../../parts/page.js";
import { reported, translated } from "../../reported.js";
import { t } from "../../words.js";

/**
 * @import { Field } from "../../parts/dialog.js"
 * @typedef {{ set?: Record<string, string>, unset?: string[], remove?: string[], id?: string }} Body
 * @typedef {{ name: string, old: string | null, new: string | null, effect: "live" | "restart" | "shadowed" | "none",
 *   by: string | null, applies: string, nodes: string[] }} Effect
 * @typedef {{ changes: Effect[], needs_restart: string[], warnings: string[], nodes: string[], away: string[] }} Outcome
 * @typedef {{ title: string, text?: string, verb?: "undo" | "reload", body?: Body, onDone: () => void, onBack?: () => void }} Change
 */

/** @param {Change} change @param {{ dry_run?: boolean }} [options] @returns {Promise<Outcome>} */
async function send({ verb, body }, options) {
  try {
    return (await request(verb ? "POST" : "PUT", verb ? `settings/${verb}` : "settings", { body: { ...body, ...options } })).data;
  } catch (error) {
    /** @type {{ message: string, nodes: string[], may_have_changed: boolean }[]} */
    const problems = (error instanceof ApiError && error.answer.problems) || [];
    if (problems.length === 0) throw error;
    const lines = problems.map(
      ({ message, nodes }) => `${translated(message)}${nodes.length > 0 ? ` (${nodeNames(nodes)})` : ""}`,
    );
    if (!problems.some((one) => one.may_have_changed)) lines.push(t("Nothing has changed."));
    throw new Error(lines.join("\n"));
  }
}

/** Throws the problems of a change, or opens its review. @param {Change} change @param {AbortSignal} [signal] */
async function check(change, signal) {
  const { title, text, onBack, onDone } = change;
  const planned = await send(change, { dry_run: true });
  if (signal?.aborted) return;
  ask({
    title,
    text: html`<p>${t("The check has passed. Nothing has changed yet.")} ${text}</p><${Effects} of=${planned} />`,
    yes: t("Apply"),
    onBack,
    action: async () => {
      const done = await send(change).finally(onDone);
      const isComplete = done.away.length + done.warnings.length === 0 && done.changes.every((one) => one.effect === "live");
      if (isComplete) note(t("Applied on {nodes}.", { nodes: nodeNames(done.nodes) }));
      else ask({ title: t("The change is saved"), text: html`<${Effects} of=${done} />`, yes: t("Done") });
    },
  });
}

/** Reviews a change that needs no form. @param {Change} change */
export const review = (change) =>
  check(change).catch((/** @type {Error} */ error) =>
    ask({ title: change.title, text: html`<p class="message bad" role="alert">${error.message}</p>`, yes: t("Close") }),
  );

/**
 * Opens the form of a change. Its review leads back to it, with all that was typed.
 * @param {{ title: string, text?: unknown, fields: Field[], bodyOf: (values: Record<string, string>) => Body, onDone: () => void }} form
 */
export function askChange(form) {
  const { title, text, fields, bodyOf, onDone } = form;
  ask({
    title,
    text,
    fields,
    yes: t("Review"),
    action: async (values, { signal }) => {
      const onBack = () => askChange({ ...form, fields: fields.map((one) => ({ ...one, value: values[one.name] })) });
      await check({ title, body: bodyOf(values), onDone, onBack }, signal);
    },
  });
}

/** Reads lines as they are in `emqx.conf`. @param {string} text @returns {[string, string][]} */
export const settingLines = (text) =>
  text.split("\n").flatMap((line, at) => {
    if (/^\s*(#|$)/.test(line)) return [];
    const [, name, value] = line.match(/^\s*([^\s=]+)\s*=(.*)/) ?? [];
    if (!name) throw new Error(t("Line {n} does not have the form name = value.", { n: at + 1 }));
    return [[name, value.trim()]];
  });

/** When a new value takes effect. @param {string} applies */
export const whenApplied = (applies) =>
  ({
    at_once: t("at once"),
    new_connections: t("for new connections"),
    unless_announced: t("at once; MQTT 5 clients when they reconnect"),
    unless_replicated: t("at once; replicated sessions when their connection ends"),
  })[applies] ?? t("after a restart");

/** @param {{ of: Outcome }} props */
function Effects({ of: { changes, warnings, nodes, away } }) {
  const line = (/** @type {Effect} */ one) => {
    const isRemoval = one.new === null && /^listener\.[^.]+\.[^.]+$/.test(one.name);
    const effects = {
      live: isRemoval ? t("removed") : whenApplied(one.applies),
      restart: t("needs a restart"),
      shadowed: t("overridden by {source}", { source: translated(one.by ?? "") }),
      none: t("no effect"),
    };
    return html`<li>
      <b>${one.name}</b> <${Badge} kind=${one.effect === "live" && !isRemoval ? "good" : "warn"}>${effects[one.effect]}<//>
      <div><span class="code">${one.old || "–"} → ${one.new || "–"}</span> ${one.nodes.length < nodes.length && html`<small>${nodeNames(one.nodes)}</small>`}</div>
    </li>`;
  };
  return html`
    ${changes.length > 0 ? html`<ul class="plain effects">${changes.map(line)}</ul>` : html`<p class="message">${t("All values stay the same.")}</p>`}
    ${warnings.map((text) => html`<p class="message warn">${reported(text)}</p>`)}
    ${away.length > 0 && html`<p class="message warn">${t("No answer from {nodes}. A node gets the values of the cluster when it returns.", { nodes: away.join(", ") })}</p>`}
  `;
}
