/** The changes of the cluster's settings, and their undoing. */

import { useAnswer } from "../../answer.js";
import { html } from "../../html.js";
import { timeColumn } from "../../parts/columns.js";
import { nodeLink } from "../../parts/names.js";
import { Badge, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { t } from "../../words.js";
import { review } from "./change.js";

/**
 * @typedef {{ id: string, at: number, node: string, account: string, undoes: string | null, is_undone: boolean,
 *   changes: { name: string, old: string | null, new: string | null }[] }} Entry
 */

/** A value of the cluster. @param {string | null} value */
const shown = (value) =>
  value ? html`<span class="code">${value}</span>` : html`<small>${value === null ? t("as in the files") : t("not set")}</small>`;

export function SettingsHistory() {
  const found = useAnswer("settings/history");
  const undo = (/** @type {string} */ id) =>
    review({ title: t("Undo the change {id}", { id }), verb: "undo", body: { id }, onDone: found.reload });
  /** @type {import("../../parts/table.js").Column<Entry>[]} */
  const columns = [
    timeColumn(t("Time"), (one) => one.at),
    { title: t("Account"), cell: (one) => one.account },
    { title: t("Node"), cell: (one) => nodeLink(one.node), isOptional: true },
    {
      title: t("Changes"),
      cell: ({ changes }) => changes.map((one) => html`<p><b>${one.name}</b> ${shown(one.old)} → ${shown(one.new)}</p>`),
    },
    {
      title: t("Id"),
      cell: (one) => html`<code>${one.id}</code> ${one.is_undone && html`<${Badge}>${t("undone")}<//>`}
        ${one.undoes && html`<p class="note">${t("undoes {id}", { id: one.undoes })}</p>`}`,
    },
    { title: "", cell: (one) => !one.is_undone && html`<button onClick=${() => undo(one.id)}>${t("Undo")}</button>` },
  ];
  return html`
    <${State} of=${found} />
    <${Table} name="settings-history" caption=${t("Change history")} rows=${found.data} columns=${columns}
      id=${(/** @type {Entry} */ one) => one.id} empty=${t("Nobody has changed anything yet.")} />
  `;
}
