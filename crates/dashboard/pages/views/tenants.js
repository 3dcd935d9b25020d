/** The tenants as the platform sees them: their list, and the page of each. */

import { useAnswer } from "../answer.js";
import { may, segment, visited } from "../api.js";
import { bytes } from "../format.js";
import { html } from "../html.js";
import { numberColumn, timeColumn } from "../parts/columns.js";
import { List } from "../parts/list.js";
import { Badge, Card, Page, State } from "../parts/page.js";
import { fixedTenantField, tenantLink } from "../parts/tenant.js";
import { href, navigate, useRoute } from "../route.js";
import { t } from "../words.js";
import { addAccount } from "./accounts.js";
import { addTenant, changeTenant, deleteTenant, resumeTenant, suspendTenant } from "./tenants/changes.js";
import { measuredLimits } from "./tenants/limits.js";
import { TenantUsage } from "./tenants/usage.js";

/** @import { Tenant } from "./tenants/usage.js" */

/** @param {{ parts: string[] }} props */
export const Tenants = ({ parts: [name] }) => (name ? html`<${TenantPage} key=${name} name=${name} />` : html`<${TenantList} />`);

function TenantList() {
  const empty = useRoute().query._like_name ? t("No name matches.") : t("There is no tenant yet.");
  return html`
    <${Page} title=${t("Tenants")} actions=${may("administrator") && html`<button class="main" onClick=${addTenant}>${t("Add")}</button>`}>
      <p class="note">${t("A tenant is a customer with its own topics, client ids, users, limits and accounts.")}</p>
      <${Card}>
        <${List} name="tenants" isBrief path="tenants" caption=${t("Tenants")} columns=${columns} id=${(/** @type {Tenant} */ one) => one.name}
          fields=${[{ name: "_like_name", label: t("Part of the name") }]} empty=${empty} />
      <//>
    <//>
  `;
}

/** @returns {import("../parts/table.js").Column<Tenant>[]} */
const columns = () => [
  { title: t("Name"), cell: (one) => html`<b>${tenantLink(one.name)}</b>` },
  { title: t("Description"), cell: (one) => one.description || "–" },
  { title: t("State"), cell: stateOf },
  ...measuredLimits().map(({ name, measure, title, format }) => ({
    ...numberColumn(title, (/** @type {Tenant} */ one) => one.usage[measure]),
    cell: (/** @type {Tenant} */ { usage, limits }) =>
      html`${format(usage[measure])}${typeof limits[name] === "number" && html`<small> / ${format(limits[name])}</small>`}`,
  })),
  { ...numberColumn(t("Subscriptions"), (one) => one.usage.subscriptions), isOptional: true },
  { ...numberColumn(t("Retained messages"), (one) => one.usage.retained_messages), isOptional: true },
  { ...numberColumn(t("Messages in"), (one) => one.usage.messages_in), isOptional: true },
  { ...numberColumn(t("Messages out"), (one) => one.usage.messages_out), isOptional: true },
  { ...numberColumn(t("Bytes in"), (one) => one.usage.bytes_in, bytes), isOptional: true },
  { ...numberColumn(t("Bytes out"), (one) => one.usage.bytes_out, bytes), isOptional: true },
  { ...timeColumn(t("Added"), (one) => one.created_at), isOptional: true },
];

/** @param {Tenant} tenant */
function stateOf({ state, usage }) {
  const [kind, word] = {
    suspended: ["bad", t("suspended")],
    deleting: ["bad", t("being deleted")],
    active: usage.at_limit.length > 0 ? ["warn", t("at a limit")] : ["good", t("active")],
  }[state];
  return html`<${Badge} kind=${kind}>${word}<//>`;
}

/** @param {{ name: string }} props */
function TenantPage({ name }) {
  /** @type {import("../answer.js").Live<Tenant>} */
  const found = useAnswer(`tenants/${segment(name)}`);
  const tenant = found.data;
  const isLive = tenant && tenant.state !== "deleting";
  const inside = (/** @type {string} */ title, /** @type {string[]} */ parts) =>
    html`<button onClick=${() => visit(name, parts)}>${title}</button>`;
  return html`
    <${Page} title=${name} actions=${isLive && may("administrator") && html`<${Actions} tenant=${tenant} reload=${found.reload} />`}>
      <p class="message"><a href=${href(["tenants"])}>${t("All tenants")}</a>${tenant?.description && ` · ${tenant.description}`}</p>
      <${State} of=${found} />
      ${
        isLive &&
        html`<div class="tools" role="group" aria-label=${t("Inside the tenant")}>
          <b>${t("Inside the tenant")}</b>
          ${inside(t("Clients"), ["clients"])}${inside(t("Topics"), ["topics"])}${inside(t("Users"), ["authentication"])}
          ${inside(t("ACL rules"), ["authorization"])}${inside(t("Bans"), ["bans"])}
        </div>`
      }
      ${tenant && html`<${TenantUsage} tenant=${tenant} />`}
    <//>
  `;
}

/** @param {{ tenant: Tenant, reload: () => void }} props */
const Actions = ({ tenant, reload }) => html`
  <button onClick=${() => addAccount([fixedTenantField(tenant.name)])}>${t("Add an account")}</button>
  <button onClick=${() => changeTenant(tenant, reload)}>${t("Change")}</button>
  ${
    tenant.state === "active"
      ? html`<button class="danger" onClick=${() => suspendTenant(tenant, reload)}>${t("Suspend")}</button>`
      : html`<button class="main" onClick=${() => resumeTenant(tenant, reload)}>${t("Resume")}</button>`
  }
  <button class="danger" onClick=${() => deleteTenant(tenant)}>${t("Delete")}</button>
`;

/** Opens a page inside a tenant, or with an empty name outside of all. @param {string} name @param {string[]} parts */
export function visit(name, parts) {
  visited.set(name);
  navigate(parts);
}

/** Reminds an account of the platform that it acts inside a tenant. */
export const Visit = () => html`
  <div class="state">
    ${
      visited.value &&
      html`<div class="message warn banner" role="status">
        <span>${t("You are inside the tenant {name}. Lists and changes apply only to it.", { name: visited.value })}</span>
        <button onClick=${() => visit("", ["tenants", visited.value])}>${t("Leave the tenant")}</button>
      </div>`
    }
  </div>
`;
