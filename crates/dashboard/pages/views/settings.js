/** All settings, where their values come from, whether the nodes agree, and their changes. */

import { useAnswer } from "../answer.js";
import { may } from "../api.js";
import { number } from "../format.js";
import { html } from "../html.js";
import { useNodes } from "../nodes.js";
import { choices, Filters } from "../parts/filters.js";
import { Card, Page, Silent, State, Tabs } from "../parts/page.js";
import { translated } from "../reported.js";
import { href, useRoute } from "../route.js";
import { t } from "../words.js";
import { pluginsOf } from "./plugins.js";
import { askChange, review, settingLines } from "./settings/change.js";
import { SettingsHistory } from "./settings/history.js";
import { Log } from "./settings/log.js";
import { Pending } from "./settings/pending.js";
import { SettingsTable, statesOf } from "./settings/table.js";

/** @import { ClusterSettings, Setting } from "./settings/table.js" */

/** @param {{ parts: string[] }} props */
export function Settings({ parts: [tab] }) {
  const isHistory = tab === "history" && may("administrator");
  const tabs =
    may("administrator") &&
    html`<${Tabs} tabs=${[{ name: "values", title: t("Values") }, { name: "history", title: t("Change history") }]}
    current=${isHistory ? "history" : "values"} href=${(/** @type {string} */ name) => href(["settings", name])} />`;
  return isHistory ? html`<${Page} title=${t("Settings")}>${tabs}<${SettingsHistory} /><//>` : html`<${Values} tabs=${tabs} />`;
}

/** @param {Setting} setting */
const needsRestart = (setting) => statesOf(setting).some((one) => one.after_restart);

/** @param {{ tabs: unknown }} props */
function Values({ tabs }) {
  /** @type {import("../answer.js").Live<ClusterSettings>} */
  const found = useAnswer("settings/cluster", {}, { every: 0 });
  const pending = useNodes("settings/pending");
  const log = useAnswer("log", {}, { every: 0 });
  const onDone = () => {
    for (const one of [found, pending, log]) one.reload();
  };
  const reload = () =>
    review({ title: t("Reload the files"), text: t("Each node reads its own files."), verb: "reload", onDone });
  const several = () =>
    askChange({
      title: t("Set values"),
      text: t("All lines apply together on all nodes, or none does. They can also add a zone."),
      fields: [
        {
          name: "lines",
          label: t("Lines as in emqx.conf"),
          type: "area",
          required: true,
          note: "zone.external.max_inflight = 64",
        },
      ],
      bodyOf: ({ lines }) => ({ set: Object.fromEntries(settingLines(lines)) }),
      onDone,
    });
  const actions = html`
    <button onClick=${onDone}>${t("Refresh")}</button>
    ${may("administrator") && html`<button onClick=${reload}>${t("Reload the files")}</button><button class="main" onClick=${several}>${t("Set values")}</button>`}
  `;
  const { settings = [] } = found.data ?? {};
  const waiting = settings.filter(needsRestart).map((one) => one.name);
  const warning = waiting.length > 0 && t("These settings wait for a restart: {names}", { names: waiting.join(", ") });
  return html`
    <${Page} title=${t("Settings")} actions=${actions}>
      ${tabs}
      <div class="state">${warning && html`<p class="message warn" role="status">${warning}</p>`}</div>
      <${Pending} of=${pending} settings=${settings} />
      <${Search} of=${found} onDone=${onDone} />
      <${Log} log=${log} />
    <//>
  `;
}

/** @param {{ of: import("../answer.js").Live<ClusterSettings>, onDone: () => void }} props */
function Search({ of, onDone }) {
  const { text = "", show = "changed" } = useRoute().query;
  const { settings, values: own = {} } = of.data ?? {};
  const plugins = pluginsOf(useAnswer("plugins"), "plugins");
  const isOff = (/** @type {Setting} */ one) => plugins.get(one.plugin ?? "")?.on.length === 0;
  const words = text.toLowerCase().split(/\s+/);
  const matching = settings?.filter((one) => {
    const about = [one.name, one.description, translated(one.description), ...statesOf(one).map(({ value }) => value)]
      .join(" ")
      .toLowerCase();
    return words.every((word) => about.includes(word));
  });
  /** @type {Record<string, Setting[] | undefined>} */
  const groups = {
    changed: matching?.filter((one) => (one.is_changed || !one.agree || one.name in own) && one.has_effect),
    cluster: matching?.filter((one) => one.name in own),
    different: matching?.filter((one) => !one.agree && one.has_effect),
    useless: matching?.filter((one) => !one.has_effect),
    all: matching,
  };
  const count = (/** @type {string} */ name) => ({ n: number(groups[name]?.length) });
  const labels = {
    changed: t("not as shipped ({n})", count("changed")),
    cluster: t("set for the cluster ({n})", count("cluster")),
    different: t("different between nodes ({n})", count("different")),
    useless: t("set, but without effect ({n})", count("useless")),
    all: t("all ({n})", count("all")),
  };
  const fields = [
    { name: "text", label: t("Name, value or description") },
    { name: "show", label: t("Show"), type: "select", choices: choices(labels) },
  ];
  const shown = (groups[show] ?? groups.changed)?.toSorted(
    (a, b) => Number(isOff(a)) - Number(isOff(b)) || a.name.localeCompare(b.name),
  );
  const hasMore = text !== "" && shown?.length !== matching?.length;
  return html`
    <${Card} title=${t("Settings of all nodes")}>
      <${Filters} fields=${fields} />
      <${State} of=${of} />
      <${Silent} silent=${of.meta?.silent} />
      <div class="state">${hasMore && html`<p><a href=${href(["settings"], { text, show: "all" })}>${t("Show all {n}", count("all"))}</a></p>`}</div>
      <${SettingsTable} settings=${shown} own=${own} isOff=${isOff} onDone=${onDone} />
    <//>
  `;
}
