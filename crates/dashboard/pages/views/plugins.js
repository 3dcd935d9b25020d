/** Plugins and modules: load, unload and reload them, on all nodes or on one. */

import { useAnswer } from "../answer.js";
import { may, request, segment } from "../api.js";
import { html } from "../html.js";
import { ask, note } from "../parts/dialog.js";
import { NodeFilter } from "../parts/filters.js";
import { nodeNames, withNodeLinks } from "../parts/names.js";
import { Badge, Card, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { reported, translated } from "../reported.js";
import { useRoute } from "../route.js";
import { t } from "../words.js";

/**
 * @typedef {"plugins" | "modules"} List
 * @typedef {"load" | "unload" | "reload"} Change
 * @typedef {{ name: string, description: string, active: boolean, type?: string }} PluginJson
 * @typedef {import("../answer.js").Live<({ node: string } & Record<List, PluginJson[]>)[]>} Answer
 * @typedef {PluginJson & { list: List, on: string[], off: string[] }} Plugin `on` and `off` are nodes.
 */

export function Plugins() {
  /** @type {Answer} */
  const plugins = useAnswer("plugins");
  return html`
    <${Page} title=${t("Plugins")}>
      <${NodeFilter} names=${plugins.data?.map((one) => one.node) ?? []} />
      <${Silent} silent=${plugins.meta?.silent} />
      <${PluginsCard} title=${t("Plugins")} list="plugins" of=${plugins} />
      <${PluginsCard} title=${t("Modules")} list="modules" of=${useAnswer("modules")} />
    <//>
  `;
}

/** Joins the lists of all nodes, or takes that of one. @param {Answer} answer @param {List} list @param {string} [only] */
export function pluginsOf({ data }, list, only) {
  /** @type {Map<string, Plugin>} */
  const all = new Map();
  for (const { node, [list]: plugins } of data?.filter((one) => !only || one.node === only) ?? []) {
    for (const one of plugins) {
      const known = all.get(one.name) ?? { ...one, list, on: /** @type {string[]} */ ([]), off: /** @type {string[]} */ ([]) };
      (one.active ? known.on : known.off).push(node);
      all.set(one.name, known);
    }
  }
  return all;
}

/** @param {Change} change */
const verb = (change) => ({ load: t("Load"), unload: t("Unload"), reload: t("Reload") })[change];

/** @param {{ title: string, list: List, of: Answer }} props */
function PluginsCard({ title, list, of }) {
  const rows = [...pluginsOf(of, list, useRoute().query.node).values()];
  /** @type {import("../parts/table.js").Column<Plugin>[]} */
  const columns = [
    {
      title: t("Name"),
      cell: (one) => html`<b>${one.name}</b><br /><small>${reported(one.description)}</small>`,
      by: (one) => one.name,
    },
    { title: t("State"), cell: stateOf, by: (one) => one.off.length },
  ];
  if (may("administrator")) {
    columns.push({
      title: "",
      cell: (one) => html`<div class="actions">${pluginButtons(one, of.reload)}</div>`,
    });
  }
  return html`
    <${Card} title=${title} wide>
      <${State} of=${of} />
      <${Table} name=${list} caption=${title} columns=${columns} rows=${of.data && rows} id=${(/** @type {Plugin} */ one) => one.name} />
    <//>
  `;
}

/** The buttons for the changes that are possible on some node. @param {Plugin} plugin @param {() => void} then */
export function pluginButtons(plugin, then) {
  const button = (/** @type {Change} */ change, /** @type {string[]} */ nodes) =>
    nodes.length > 0 &&
    html`<button key=${change} onClick=${() => askChange(plugin, change, nodes, then)}>${verb(change)}</button>`;
  return [button("load", plugin.off), button("reload", plugin.on), button("unload", plugin.on)];
}

/** @param {Plugin} plugin */
export function stateOf({ on, off }) {
  if (on.length === 0) return html`<${Badge}>${t("not loaded")}<//>`;
  if (off.length === 0) return html`<${Badge} kind="good">${t("loaded")}<//>`;
  return html`<${Badge} kind="warn">${t("differs")}<//> <small>${withNodeLinks(t("not loaded on {nodes}", { nodes: nodeNames(off) }), off)}</small>`;
}

/** @param {Plugin} plugin @param {Change} change */
function consequence({ name, type }, change) {
  if (type === "protocol" && change === "unload") return t("Its ports close, and its clients are disconnected.");
  if (type === "protocol" && change === "reload")
    return t("If its addresses or the settings of its protocol have changed, its clients are disconnected.");
  if (change !== "unload") return t("Each node reads its own files. If that fails, nothing changes on that node.");
  if (name === "emqx_dashboard") return t("The dashboard closes. To open it again: flockmq plugins load emqx_dashboard");
  return type === "auth" || name === "emqx_mod_acl_internal"
    ? t("It no longer checks clients. The other sources, allow_anonymous and acl_nomatch decide.")
    : t("It stays unloaded after a restart. Clients stay connected.");
}

/** The ways in which strangers would get in after a load. @param {string} name @param {string[]} nodes */
async function warningsOf(name, nodes) {
  const answers = await Promise.allSettled(
    nodes.map((node) => request("GET", `nodes/${segment(node)}/plugins/${segment(name)}/warnings`)),
  );
  return [...new Set(answers.flatMap((answer) => (answer.status === "fulfilled" ? answer.value.data : [])))];
}

/**
 * Each node is asked by itself, so that each failure is shown with its node. A second try asks only the nodes that failed.
 * @param {Plugin} plugin @param {Change} change @param {string[]} nodes @param {() => void} then
 */
async function askChange(plugin, change, nodes, then) {
  const { name, list } = plugin;
  const remaining = new Set(nodes);
  const warnings = list === "plugins" && change !== "unload" ? await warningsOf(name, nodes) : [];
  ask({
    title: `${verb(change)}: ${name}`,
    text: html`${warnings.map((text) => html`<p class="message warn" role="alert">${reported(text)}</p>`)}
      <p>${consequence(plugin, change)}</p><p>${t("Nodes")}: ${nodes.join(", ")}</p>`,
    yes: verb(change),
    isDanger: change === "unload" || warnings.length > 0,
    action: async () => {
      const own = (await request("GET", "nodes/self")).data.node;
      const failures = [];
      // This node is last, as the change may close its dashboard.
      for (const node of [...remaining].sort((a, b) => Number(a === own) - Number(b === own))) {
        try {
          const { warnings: later = [] } = await request("PUT", `nodes/${segment(node)}/${list}/${segment(name)}/${change}`);
          for (const text of later) if (!warnings.includes(text)) note(`${node}: ${translated(text)}`, { isError: true });
          remaining.delete(node);
        } catch (error) {
          // The answer may begin with a code and the name of the node.
          const cause = /** @type {Error} */ (error).message.replace(/^\w+ on \S+: /, "");
          failures.push(`${node}: ${cause}`);
        }
      }
      then();
      const changed = nodes.filter((node) => !remaining.has(node));
      const done = changed.length > 0 ? t("Done on {nodes}.", { nodes: nodeNames(changed) }) : "";
      if (failures.length > 0) throw new Error([...failures, done].join("\n"));
      note(done);
    },
  });
}
