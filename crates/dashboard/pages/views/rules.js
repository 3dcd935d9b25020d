/** Rules: what they select, and where their results go. */

import { may } from "../api.js";
import { html } from "../html.js";
import { numberColumn } from "../parts/columns.js";
import { anyOf, Filters } from "../parts/filters.js";
import { Rows, useList } from "../parts/list.js";
import { topicText } from "../parts/names.js";
import { Card, Page, Silent, State, Tabs } from "../parts/page.js";
import { Pager } from "../parts/table.js";
import { href, setQuery, useRoute } from "../route.js";
import { t } from "../words.js";
import { BufferPage, Buffers } from "./rules/buffers.js";
import { actionTotal, titleOf, total, useCatalog } from "./rules/data.js";
import { UnsavedRules } from "./rules/drafts.js";
import { RuleEditor } from "./rules/editor.js";
import { Flow, RuleState, ruleLink } from "./rules/flow.js";
import { editResource, Resources } from "./rules/resources.js";
import { deleteRule, offWarning, RulePage, Switch, setEnabled } from "./rules/rule.js";

/** @import { Catalog, Rule } from "./rules/data.js" */

/** @param {{ parts: string[] }} props */
export function Rules({ parts: [tab = "list", id] }) {
  const catalog = useCatalog();
  if (tab === "edit" && may("administrator")) return html`<${RuleEditor} key=${id} id=${id} catalog=${catalog} />`;
  if (tab === "buffers" && id !== undefined) return html`<${BufferPage} key=${id} name=${id} />`;
  if (id !== undefined) return html`<${RulePage} key=${id} id=${id} catalog=${catalog} />`;
  const tabs = [
    { name: "list", title: t("Rules") },
    { name: "flow", title: t("Data flow") },
    { name: "resources", title: t("Resources") },
    { name: "buffers", title: t("Buffers") },
  ];
  const current = tabs.some((one) => one.name === tab) ? tab : "list";
  const Content = { resources: Resources, buffers: Buffers }[current] ?? RuleList;
  const types = catalog.resourceTypes;
  const add =
    current === "resources"
      ? html`<button class="main" disabled=${!types.length} onClick=${() => editResource(catalog, catalog.resources.reload)}>${t("New resource")}</button>`
      : html`<button class="main" onClick=${() => location.assign(href(["rules", "edit"]))}>${t("New rule")}</button>`;
  return html`
    <${Page} title=${t("Rules")} actions=${may("administrator") && add}>
      <${Tabs} tabs=${tabs} current=${current} href=${(/** @type {string} */ name) => href(["rules", name])} />
      <${UnsavedRules} />
      <${Content} key=${current} isFlow=${current === "flow"} catalog=${catalog} />
    <//>
  `;
}

/** @param {{ isFlow: boolean, catalog: Catalog }} props */
function RuleList({ isFlow, catalog }) {
  /** @type {import("../parts/list.js").Listed<Rule>} */
  const found = useList("rules", useRoute().query);
  const filters = html`<${Filters} fields=${[
    { name: "_like_id", label: t("Name") },
    { name: "_like_for", label: t("Topic or event") },
    { name: "enabled", label: t("State"), type: "select", choices: anyOf({ true: t("on"), false: t("off") }) },
  ]} />`;
  const empty = Object.keys(found.source.query).length
    ? t("Nothing here.")
    : t(
        "There are no rules yet. A rule selects messages or events by SQL, and sends them to a database, a web server, a broker or a topic.",
      );
  if (isFlow) {
    return html`
      ${filters}
      <${State} of=${found} />
      <${Silent} silent=${found.meta?.silent} />
      ${found.data?.length === 0 && html`<p class="message">${empty}</p>`}
      ${found.data?.map((rule) => html`<${Card} key=${rule.id}><${Flow} rule=${rule} catalog=${catalog} /><//>`)}
      <${Pager} meta=${found.meta} onPage=${(/** @type {number} */ page) => setQuery({ page })} />
    `;
  }
  /** @type {import("../parts/table.js").Column<Rule>[]} */
  const columns = [
    {
      title: t("Rule"),
      by: (rule) => rule.id,
      cell: (rule) => html`${ruleLink(rule.id)}<p class="note">${rule.description}</p>`,
    },
    { title: t("State"), cell: (rule) => html`<${RuleState} rule=${rule} />` },
    { title: t("Topic or event"), cell: (rule) => rule.for.map((topic) => html`<p>${topicText(topic)}</p>`) },
    { title: t("Rule actions"), cell: (rule) => rule.actions.map((one) => html`<p>${titleOf(catalog.actions, one.name)}</p>`) },
    numberColumn(t("Per second"), (rule) => total(rule, "speed")),
    numberColumn(t("Passed"), (rule) => total(rule, "passed")),
    numberColumn(t("Backlog"), (rule) => actionTotal(rule, "queued")),
    { title: "", cell: (rule) => may("administrator") && html`<${Switch} rule=${rule} onDone=${found.reload} />` },
  ];
  /** @type {import("../parts/selection.js").Bulk<Rule>} */
  const bulk = {
    onDone: found.reload,
    actions: [
      { label: t("Switch on"), run: (rule) => setEnabled(rule.id, true) },
      { label: t("Switch off"), text: offWarning, run: (rule) => setEnabled(rule.id, false) },
      {
        label: t("Delete"),
        text: t("Waiting records are still sent. They and the dead letters stay under Buffers."),
        run: (rule) => deleteRule(rule.id),
      },
    ],
  };
  return html`
    ${filters}
    <${Rows} name="rules" isBrief bulk=${may("administrator") && bulk}
      of=${found} caption=${t("Rules")} columns=${columns} empty=${empty} id=${(/** @type {Rule} */ rule) => rule.id} />
  `;
}
