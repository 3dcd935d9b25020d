/** The active alarms in short, one row for each kind. */

import { number, time } from "../../format.js";
import { html } from "../../html.js";
import { nodeLinks } from "../../parts/names.js";
import { Card } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { href } from "../../route.js";
import { t } from "../../words.js";
import { idOfKind, messageOf } from "./kinds.js";

/** @typedef {import("./kinds.js").Group} Group */

/** The messages of one kind that are shown. */
const MESSAGES_MAX = 5;

/** Nodes with the same message share a line. @param {Group["alarms"]} alarms */
function messagesOf(alarms) {
  const all = [...new Map(alarms.map((one) => [one.message, one])).values()];
  const rest = all.length - MESSAGES_MAX;
  return html`
    ${all.slice(0, MESSAGES_MAX).map((one) => html`<div>${messageOf(one)}</div>`)}
    ${rest > 0 && html`<a href=${href(["alarms"])}>${t("and {n} more", { n: number(rest) })}</a>`}
  `;
}

/** @param {{ groups: Group[] }} props */
export function AlarmSummary({ groups }) {
  /** @type {import("../../parts/table.js").Column<Group>[]} */
  const columns = [
    { title: t("Alarm"), cell: ({ kind }) => html`<b>${kind.title}</b><br /><small>${kind.todo}</small>` },
    { title: t("Description"), cell: ({ alarms }) => messagesOf(alarms) },
    { title: t("Node"), cell: ({ nodes }) => nodeLinks(nodes) },
    { title: t("Since"), cell: ({ alarms }) => time(Math.min(...alarms.map((one) => one.activate_at)) / 1000) },
  ];
  return html`
    <${Card} title=${t("Alarms")} actions=${html`<a href=${href(["alarms"])}>${t("All alarms")}</a>`} wide>
      <${Table} caption=${t("Active alarms")} rows=${groups} columns=${columns} id=${(/** @type {Group} */ one) => idOfKind(one.kind)} />
    <//>
  `;
}
