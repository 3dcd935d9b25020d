/** Certificates in use, the one that ends first on top. */

import { may, request } from "../../api.js";
import { duration, time } from "../../format.js";
import { html } from "../../html.js";
import { useNodes } from "../../nodes.js";
import { timeColumn } from "../../parts/columns.js";
import { change } from "../../parts/dialog.js";
import { nodeLinks } from "../../parts/names.js";
import { Badge, Card, Silent, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { t } from "../../words.js";

/**
 * @typedef {{ listener: string, file: string, subject: string, names: string[], issuer: string, not_before: number,
 *   not_after: number }} Certificate
 * @typedef {Certificate & { listeners: Set<string>, nodes: Set<string> }} Shown A certificate with all its users.
 */

const DAY = 86_400_000;

/** Joins the entries of the same certificate. @param {{ node: string, data: Certificate[] }[]} nodes @returns {Shown[]} */
function joined(nodes) {
  /** @type {Map<string, Shown>} */
  const all = new Map();
  for (const { node, data } of nodes) {
    for (const one of data) {
      const key = JSON.stringify([one.file, one.subject, one.not_after]);
      const known = all.get(key) ?? { ...one, listeners: new Set(), nodes: new Set() };
      known.listeners.add(one.listener);
      known.nodes.add(node);
      all.set(key, known);
    }
  }
  return [...all.values()].sort((a, b) => a.not_after - b.not_after);
}

/** @param {{ certificate: Shown }} props */
function End({ certificate: { not_after: end } }) {
  const left = end - Date.now();
  const kind = left < 7 * DAY ? "bad" : left < 30 * DAY ? "warn" : "good";
  const text = left < 0 ? t("expired") : t("in {time}", { time: duration(left) });
  return html`<${Badge} kind=${kind}>${text}<//><br /><small>${time(end)}</small>`;
}

export function Certificates() {
  const certificates = useNodes("certificates");
  const all = /** @type {{ node: string, data: Certificate[] }[] | undefined} */ (certificates.data);
  const reload = () =>
    change(
      request("DELETE", "pem-cache").then(certificates.reload),
      t("All nodes have read their certificates again. Clients stay connected."),
    );
  /** @type {import("../../parts/table.js").Column<Shown>[]} */
  const columns = [
    { ...timeColumn(t("Expires"), (one) => one.not_after), cell: (one) => html`<${End} certificate=${one} />` },
    { title: t("Names"), cell: (one) => html`<b>${one.names.join(", ") || one.subject}</b>` },
    { title: t("Used by"), cell: (one) => [...one.listeners].join(", ") },
    { title: t("Nodes"), cell: (one) => (one.nodes.size === all?.length ? t("all") : nodeLinks(one.nodes)) },
    { title: t("Issued by"), cell: (one) => one.issuer },
    { title: t("File"), cell: (one) => html`<code>${one.file}</code>` },
  ];
  const button = may("operator") && html`<button onClick=${reload}>${t("Reload certificates")}</button>`;
  return html`
    <${Card} title=${t("Certificates")} actions=${button} wide>
      <${State} of=${certificates} />
      <${Silent} silent=${certificates.silent} />
      <${Table} name="certificates" caption=${t("Certificates")} rows=${all && joined(all)} columns=${columns} empty=${t("No listener has one.")} />
    <//>
  `;
}
