/** All settings, where their values come from, and whether the nodes agree. */

import { useAnswer } from "../answer.js";
import { number } from "../format.js";
import { html } from "../html.js";
import { useNodes } from "../nodes.js";
import { choices, Filters } from "../parts/filters.js";
import { nodeNames } from "../parts/names.js";
import { Badge, Card, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { reported, translated } from "../reported.js";
import { useRoute } from "../route.js";
import { useMemo } from "../vendor/preact.js";
import { t } from "../words.js";
import { pluginsOf } from "./plugins.js";
import { Log } from "./settings/log.js";
import { Pending } from "./settings/pending.js";

/**
 * @typedef {{ name: string, value: string | null, default: string | null, source: string, has_effect: boolean,
 *   description: string, is_changed: boolean | null, plugin: string | null }} SettingJson
 * @typedef {SettingJson & { values: Map<string | null, string[]>, sources: Set<string>, isChanged: boolean }} Setting
 *   `values` has the nodes of each value.
 */

/** Joins the settings of all nodes by name. @param {{ node: string, data: SettingJson[] }[]} nodes @returns {Setting[]} */
function joined(nodes) {
  /** @type {Map<string, Setting>} */
  const all = new Map();
  for (const { node, data } of nodes) {
    for (const one of data) {
      const known = all.get(one.name) ?? { ...one, values: new Map(), sources: new Set(), isChanged: false };
      known.values.set(one.value, [...(known.values.get(one.value) ?? []), node]);
      known.sources.add(one.source);
      known.isChanged ||= one.is_changed === true;
      all.set(one.name, known);
    }
  }
  return [...all.values()].sort((a, b) => a.name.localeCompare(b.name));
}

/** @type {Record<string, (one: Setting) => boolean>} */
const CHOICES = {
  changed: (one) => (one.isChanged || one.values.size > 1) && one.has_effect,
  different: (one) => one.values.size > 1 && one.has_effect,
  useless: (one) => !one.has_effect,
  all: () => true,
};

export function Settings() {
  const { text = "", show = "changed" } = useRoute().query;
  const settings = useNodes("settings");
  const pending = useNodes("settings/pending");
  const plugins = pluginsOf(useAnswer("plugins"), "plugins");
  const isOff = (/** @type {Setting} */ one) => plugins.get(one.plugin ?? "")?.on.length === 0;
  const refresh = () => {
    settings.reload();
    pending.reload();
  };
  const nodes = /** @type {{ node: string, data: SettingJson[] }[] | undefined} */ (settings.data);
  const all = useMemo(() => nodes && joined(nodes), [nodes]);
  const words = text.toLowerCase().split(/\s+/);
  const isFound = (/** @type {Setting} */ one) => {
    const about = [one.name, one.description, translated(one.description), ...one.values.keys()].join(" ").toLowerCase();
    return words.every((word) => about.includes(word));
  };
  const count = (/** @type {string} */ name) => number(all?.filter(CHOICES[name]).length);
  const labels = {
    changed: t("not as shipped ({n})", { n: count("changed") }),
    different: t("different between nodes ({n})", { n: count("different") }),
    useless: t("set, but without effect ({n})", { n: count("useless") }),
    all: t("all ({n})", { n: count("all") }),
  };
  const fields = [
    { name: "text", label: t("Name, value or description") },
    { name: "show", label: t("Show"), type: /** @type {const} */ ("select"), choices: choices(labels) },
  ];
  const shown = all
    ?.filter((one) => (CHOICES[show] ?? CHOICES.changed)(one) && isFound(one))
    .sort((a, b) => Number(isOff(a)) - Number(isOff(b)));
  return html`
    <${Page} title=${t("Settings")} actions=${html`<button onClick=${refresh}>${t("Refresh")}</button>`}>
      <${Pending} of=${pending} />
      <${Log} />
      <${Card} title=${t("Settings of all nodes")}>
        <${Filters} fields=${fields} />
        <${State} of=${settings} />
        <${Silent} silent=${settings.silent} />
        <${List} settings=${shown} isOff=${isOff} />
      <//>
    <//>
  `;
}

/** @param {{ settings?: Setting[], isOff: (setting: Setting) => boolean }} props */
function List({ settings, isOff }) {
  /** @type {import("../parts/table.js").Column<Setting>[]} */
  const columns = [
    { title: t("Setting"), cell: (one) => html`<b>${one.name}</b><br /><small>${reported(one.description)}</small>` },
    {
      title: t("Value"),
      cell: (one) => html`<${Values} setting=${one} /> ${isOff(one) && html`<${Badge}>${t("plugin not loaded")}<//>`}`,
    },
    { title: t("Default"), cell: (one) => html`<${Value} text=${one.default ?? "–"} />` },
    { title: t("Set in"), cell: (one) => [...one.sources].slice(0, 3).map(translated).join(", ") },
  ];
  const empty = t("No setting matches.");
  return html`<${Table} caption=${t("Settings")} rows=${settings} columns=${columns} id=${(/** @type {Setting} */ one) => one.name} empty=${empty} />`;
}

/** Lists of ciphers fill a screen. @param {{ text: string }} props */
const Value = ({ text }) =>
  text.length > 100
    ? html`<details class="code"><summary>${text.slice(0, 50)}…</summary>${text}</details>`
    : html`<span class="code">${text}</span>`;

/** @param {{ setting: Setting }} props */
function Values({ setting: { values, has_effect } }) {
  const isSame = values.size === 1;
  const all = [...values].map(
    ([value, nodes]) => html`<div><${Value} text=${value ?? "–"} /> ${!isSame && html`<small>${nodeNames(nodes)}</small>`}</div>`,
  );
  return html`
    ${values.size > 3 ? html`<details><summary>${t("{n} values", { n: values.size })}</summary>${all}</details>` : all}
    ${!isSame && html`<${Badge} kind="warn">${t("differs")}<//>`} ${!has_effect && html`<${Badge}>${t("no effect")}<//>`}
  `;
}
