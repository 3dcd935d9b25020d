/** The security report of each node: who gets in at each port, and the weaknesses with their remedies. */

import { may } from "../api.js";
import { html } from "../html.js";
import { useNodes } from "../nodes.js";
import { NodeFilter } from "../parts/filters.js";
import { Badge, Card, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { reported } from "../reported.js";
import { useRoute } from "../route.js";
import { t } from "../words.js";

/**
 * @import { Column } from "../parts/table.js"
 * @typedef {{ anonymous: boolean, unknown_users: boolean, this_host?: boolean, needs_key: boolean, sources: string[] }} Login
 * @typedef {{ enabled: boolean, sources: string[], opened_by: string | null }} Acl
 * @typedef {{ name: string, address: string, tls: boolean, login: Login, acl: Acl | null, bans: boolean | null,
 *   mountpoint: string | null, decided_by: { what: string, origin: string }[] }} Port
 * @typedef {{ id: string, text: string, remedy: string, alarm: string | null }} Finding
 * @typedef {{ node: string, ports: Port[], findings: Finding[] }} Report
 */

export function Security() {
  if (may("administrator")) return html`<${Reports} />`;
  return html`<${Page} title=${t("Security report")}><p class="message">${t("Only administrators see this report.")}</p><//>`;
}

function Reports() {
  const answer = useNodes("security");
  const { node } = useRoute().query;
  const all = answer.data ?? [];
  return html`
    <${Page} title=${t("Security report")} actions=${html`<button onClick=${answer.reload}>${t("Examine again")}</button>`}>
      <${NodeFilter} names=${all.map((one) => one.node)} />
      <${State} of=${answer} />
      <${Silent} silent=${answer.silent} />
      ${all.filter((one) => !node || one.node === node).map((one) => html`<${OfNode} key=${one.node} report=${one.data} />`)}
    <//>
  `;
}

/** @param {{ report: Report }} props */
function OfNode({ report: { node, ports, findings } }) {
  /** @type {Column<Port>[]} */
  const ofPorts = [
    { title: t("Listener"), cell: (one) => html`<b>${one.name}</b>` },
    { title: t("Address"), cell: (one) => one.address },
    { title: "TLS", cell: (one) => (one.tls ? t("yes") : t("no")) },
    { title: t("Authentication"), cell: (one) => loginOf(one.login) },
    { title: "ACL", cell: (one) => (one.acl ? aclOf(one.acl) : "–") },
    { title: t("Bans"), cell: (one) => (one.bans === null ? "–" : one.bans ? t("yes") : bad(t("not checked"))) },
    { title: t("Mount point"), cell: (one) => one.mountpoint ?? "–" },
    { title: t("Decided by"), cell: causesOf },
  ];
  /** @type {Column<Finding>[]} */
  const ofFindings = [
    { title: t("Finding"), cell: (one) => html`<${Badge} kind=${one.alarm ? "bad" : "warn"}>${one.id}<//>` },
    { title: t("Description"), cell: (one) => reported(one.text) },
    { title: t("Remedy"), cell: (one) => reported(one.remedy) },
  ];
  return html`
    <${Card} title=${t("Ports of {node}", { node })} wide>
      <${Table} caption=${t("Ports of {node}", { node })} columns=${ofPorts} rows=${ports} />
    <//>
    <${Card} title=${t("Findings on {node}", { node })} wide>
      <${Table} caption=${t("Findings on {node}", { node })} columns=${ofFindings} rows=${findings} empty=${t("No findings.")} />
    <//>
  `;
}

const bad = (/** @type {string} */ text) => html`<${Badge} kind="bad">${text}<//>`;

/** @param {Login} login */
function loginOf({ anonymous, unknown_users, this_host, needs_key, sources }) {
  const names = [...(needs_key ? [t("TLS key")] : []), ...sources].join(", ");
  if (anonymous || unknown_users) return html`${bad(t("anybody"))} ${names}`;
  return this_host ? html`${bad(t("programs of this host"))} ${names}` : names || t("nobody");
}

/** @param {Acl} acl */
function aclOf({ enabled, sources, opened_by }) {
  if (!enabled) return bad(t("not checked"));
  return html`${sources.join(", ")} <${Badge} kind=${opened_by ? "bad" : "good"}>${opened_by ? t("else allow") : t("else deny")}<//>`;
}

/** @param {Port} port */
const causesOf = ({ decided_by }) => html`
  <details>
    <summary>${t("Details")}</summary>
    ${decided_by.map(({ what, origin }) => html`<p><code>${what}</code><br /><span class="note">${reported(origin)}</span></p>`)}
  </details>
`;
