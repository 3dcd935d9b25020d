/** The table of settings: values, sources, and the buttons that change them. */

import { may } from "../../api.js";
import { html } from "../../html.js";
import { nodeLinks } from "../../parts/names.js";
import { Badge, Facts } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { reported, translated } from "../../reported.js";
import { t } from "../../words.js";
import { askChange, review, whenApplied } from "./change.js";

/**
 * @typedef {{ source: string, value: string | null }} Layer
 * @typedef {Layer & { node?: string, after_restart: Layer | null }} InUse
 * @typedef {InUse & { name: string, default: string | null, has_effect: boolean, description: string, is_changed: boolean | null,
 *   plugin: string | null, is_live: boolean, applies: string, is_secret: boolean, is_per_node: boolean, shadowed: Layer[],
 *   agree: boolean, nodes?: InUse[] }} Setting It has `nodes` only if they differ in value or source.
 * @typedef {{ settings: Setting[], values: Record<string, string> }} ClusterSettings `values` are the cluster's own.
 */

/** The state on each node, or one for all. @param {Setting} setting @returns {InUse[]} */
export const statesOf = (setting) => (setting.nodes?.length ? setting.nodes : [setting]);

/** @param {{ settings?: Setting[], own: Record<string, string>, isOff: (setting: Setting) => boolean, onDone: () => void }} props */
export function SettingsTable({ settings, own, isOff, onDone }) {
  /** @type {import("../../parts/table.js").Column<Setting>[]} */
  const columns = [
    {
      title: t("Setting"),
      by: (one) => one.name,
      cell: (one) => html`<b>${one.name}</b><br /><small>${reported(one.description)}</small>`,
    },
    {
      title: t("Value"),
      by: (one) =>
        one.agree
          ? (one.value ?? "")
          : statesOf(one)
              .map(({ node, value }) => `${node}: ${value ?? ""}`)
              .join(", "),
      cell: (one) =>
        html`<div class="value">${valuesOf(one)} ${isOff(one) && html`<${Badge}>${t("plugin not loaded")}<//>`}</div>`,
    },
    { title: t("Default"), by: (one) => one.default ?? "", cell: (one) => valueText(one.default), isOptional: true },
    { title: t("Set in"), cell: sourcesOf },
    {
      title: t("Takes effect"),
      cell: effectOf,
    },
  ];
  const reset = (/** @type {string} */ name) =>
    review({
      title: t("Reset {name}", { name }),
      text: t("Each node uses the value of its files again."),
      body: { unset: [name] },
      onDone,
    });
  const buttons = (/** @type {Setting} */ one) =>
    one.is_per_node
      ? html`<small>${t("set on each node")}</small>`
      : html`<div class="actions">
          ${one.has_effect && html`<button onClick=${() => edit(one, own[one.name], onDone)}>${t("Change")}</button>`}
          ${one.name in own && html`<button onClick=${() => reset(one.name)}>${t("Reset")}</button>`}
        </div>`;
  if (may("administrator")) columns.push({ title: "", cell: buttons });
  return html`<${Table} name="settings" caption=${t("Settings")} rows=${settings} columns=${columns}
    id=${(/** @type {Setting} */ one) => one.name} empty=${t("No setting matches.")} />`;
}

/** @param {Setting} setting */
const effectOf = ({ has_effect, applies }) => (has_effect ? whenApplied(applies) : t("no effect"));

/** Lists of ciphers fill a screen. @param {string | null} text */
const valueText = (text) =>
  text && text.length > 100
    ? html`<details class="code"><summary>${text.slice(0, 50)}…</summary>${text}</details>`
    : html`<span class="code">${text ?? "–"}</span>`;

/** @param {Setting} setting */
function valuesOf(setting) {
  const states = statesOf(setting);
  const all = [...new Set(states.map((one) => one.value))].map((value) => {
    const nodes = states.filter((one) => one.value === value).map((one) => one.node ?? "");
    return html`<div>${valueText(value)} ${!setting.agree && html`<small>${nodeLinks(nodes)}</small>`}</div>`;
  });
  const later = new Set(states.flatMap((one) => (one.after_restart ? [one.after_restart.value] : [])));
  return html`
    ${all.length > 3 ? html`<details><summary>${t("{n} values", { n: all.length })}</summary>${all}</details>` : all}
    ${!setting.agree && !setting.is_per_node && html`<${Badge} kind="warn">${t("differs")}<//>`}
    ${[...later].map((value) => html`<div><${Badge} kind="warn">${t("needs a restart")}<//> ${valueText(value)}</div>`)}
  `;
}

/** @param {Setting} setting */
const sourcesOf = (setting) => html`
  ${[...new Set(statesOf(setting).map((one) => one.source))].map((source) => html`<p>${translated(source)}</p>`)}
  ${setting.shadowed
    .filter(({ source }) => source !== setting.source)
    .map(({ source }) => html`<p class="note">${t("overrides {source}", { source: translated(source) })}</p>`)}
`;

/** @param {Setting} setting @param {string | undefined} own The value of the cluster. @param {() => void} onDone */
function edit(setting, own, onDone) {
  const { name, is_secret: isSecret } = setting;
  const facts = [
    [t("In use"), valuesOf(setting)],
    [t("Set in"), sourcesOf(setting)],
    [t("Default"), valueText(setting.default)],
    [t("Takes effect"), effectOf(setting)],
  ];
  const label = t("Value for all nodes");
  askChange({
    title: t("Change {name}", { name }),
    text: html`<p>${reported(setting.description)}</p><${Facts} rows=${facts} />`,
    fields: [
      isSecret
        ? { name: "value", label, type: "password", required: true }
        : {
            name: "value",
            label,
            value: own ?? setting.value ?? "",
            note: t("Empty: the default, even if the files have a value."),
          },
    ],
    bodyOf: ({ value }) => ({ set: { [name]: value.trim() } }),
    onDone,
  });
}
