/** Edits of the configuration files that are not in effect yet. */

import { html } from "../../html.js";
import { nodeLink } from "../../parts/names.js";
import { Card, Silent, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { translated } from "../../reported.js";
import { href } from "../../route.js";
import { t } from "../../words.js";

/**
 * @typedef {{ name: string, in_use: string | null, in_files: string | null, source: string, plugin: string | null }} Edit
 * @typedef {{ node: string, data: { edits: Edit[], errors: string[] } }} NodePending
 */

/** @param {{ of: { data?: NodePending[], silent: string[], error?: string }, settings: import("./table.js").Setting[] }} props */
export function Pending({ of, settings }) {
  const edits = of.data?.flatMap(({ node, data }) => data.edits.map((edit) => ({ ...edit, node })));
  const broken = of.data?.filter(({ data }) => data.errors.length > 0) ?? [];
  const errors = broken.map(({ node, data }) =>
    t("{node} would not start with its files. Errors: {places}. emqx check_conf explains them.", {
      node,
      places: data.errors.join(", "),
    }),
  );
  /** @type {import("../../parts/table.js").Column<Edit & { node: string }>[]} */
  const columns = [
    { title: t("Setting"), cell: (one) => html`<b>${one.name}</b><br /><small>${translated(one.source)}</small>` },
    { title: t("In use"), cell: (one) => html`<span class="code">${one.in_use ?? "–"}</span>` },
    { title: t("New value"), cell: (one) => html`<span class="code">${one.in_files ?? "–"}</span>` },
    { title: t("Node"), cell: (one) => nodeLink(one.node) },
    {
      title: t("Takes effect"),
      cell: ({ name, plugin, node }) =>
        plugin
          ? html`<a href=${href(["plugins"], { node })}>${t("when {plugin} is loaded or reloaded", { plugin })}</a>`
          : settings.find((one) => one.name === name)?.is_live === false
            ? t("when the node restarts")
            : t("when the files are reloaded"),
    },
  ];
  return html`
    <${Card} title=${t("Pending edits")} wide>
      <${State} of=${of} />
      <${Silent} silent=${of.silent} />
      ${errors.map((text) => html`<p class="message bad" role="alert">${text}</p>`)}
      <${Table} caption=${t("Pending edits")} rows=${broken.length > 0 && !edits?.length ? undefined : edits} columns=${columns}
        silent=${of.silent} empty=${t("The files have no edits that wait.")} />
    <//>
  `;
}
