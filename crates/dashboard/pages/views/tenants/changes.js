/** The dialogs that add, change, suspend and delete a tenant. */

import { request, segment } from "../../api.js";
import { number } from "../../format.js";
import { html } from "../../html.js";
import { ask, Input, note } from "../../parts/dialog.js";
import { Facts, Silent } from "../../parts/page.js";
import { href } from "../../route.js";
import { t } from "../../words.js";
import { changedLimits, limitFields } from "./limits.js";

/** @import { Tenant } from "./usage.js" */

/** @param {Partial<Tenant>} tenant */
const form = ({ description, limits = {} }) => html`
  <${Input} field=${{ name: "description", label: t("Description"), value: description }} />
  <h3>${t("Limits")}</h3>
  <p class="note">${t("They count for the whole cluster. An empty field sets no limit. Sizes may have KB, MB or GB.")}</p>
  <div class="fields">${limitFields(limits).map((field) => html`<${Input} field=${field} />`)}</div>
`;

export function addTenant() {
  const rule = t("Lower-case letters, digits, -, _ and dots. The name cannot change later.");
  ask({
    title: t("Add a tenant"),
    text: html`<${Input} field=${{ name: "name", label: t("Name"), required: true, note: rule }} />${form({})}`,
    yes: t("Add"),
    action: async ({ name, description, ...values }) => {
      await request("POST", "tenants", { body: { name, description, limits: changedLimits({}, values) } });
      location.assign(href(["tenants", name]));
    },
  });
}

/** @param {Tenant} tenant @param {() => void} reload */
export function changeTenant(tenant, reload) {
  const { name, limits } = tenant;
  ask({
    title: t("Change {name}", { name }),
    text: form(tenant),
    yes: t("Change"),
    action: async ({ description, ...values }) => {
      await request("PUT", `tenants/${segment(name)}`, { body: { description, limits: changedLimits(limits, values) } });
      note(t("{name} is changed.", { name }));
      reload();
    },
  });
}

/** @param {Tenant} tenant @param {() => void} reload */
export const suspendTenant = ({ name, usage }, reload) =>
  ask({
    title: t("Suspend {name}?", { name }),
    text: `${t("Its clients are disconnected. They and its accounts cannot log in until you resume it. Its data stays.")} ${t("Clients now: {n}.", { n: number(usage.connections) })}`,
    yes: t("Suspend"),
    isDanger: true,
    action: () => request("POST", `tenants/${segment(name)}/suspend`).then(reload),
  });

/** @param {Tenant} tenant @param {() => void} reload */
export const resumeTenant = ({ name }, reload) =>
  ask({
    title: t("Resume {name}?", { name }),
    text: t("Its clients and accounts can log in again."),
    yes: t("Resume"),
    action: () => request("POST", `tenants/${segment(name)}/resume`).then(reload),
  });

/** Counts the data of a tenant, and deletes it after the operator has typed its name. @param {Tenant} tenant */
export async function deleteTenant({ name }) {
  const path = `tenants/${segment(name)}`;
  const plan = await request("DELETE", path, { query: { dry_run: true } }).catch((why) => note(why.message, { isError: true }));
  if (!plan) return;
  const titles = {
    connections: t("Connected clients"),
    sessions: t("Sessions"),
    queued_messages: t("Waiting messages"),
    retained_messages: t("Retained messages"),
    delayed_messages: t("Delayed messages"),
    users: t("Users"),
    acl_rules: t("ACL rules"),
    bans: t("Bans"),
    accounts: t("Accounts"),
    traces: t("Traces"),
    gateway_records: t("Records of gateways"),
    streams_and_queues: t("Streams and queues"),
    stored_messages: t("Messages in them"),
    schemas: t("Schemas"),
  };
  ask({
    title: t("Delete {name} with all its data?", { name }),
    text: html`<p>${t("All of this is deleted on all nodes. It cannot be undone.")}</p>
      <${Facts} rows=${Object.entries(titles).map(([count, title]) => [title, number(plan.data[count])])} />
      <${Silent} silent=${plan.meta?.silent} />`,
    fields: [{ name: "typed", label: t("Type the name of the tenant"), required: true }],
    yes: t("Delete"),
    isDanger: true,
    action: async ({ typed }) => {
      if (typed !== name) throw new Error(t("That is not the name of this tenant."));
      // The page of the tenant would go on asking for it.
      location.assign(href(["tenants"]));
      const hasShownLoss = Object.keys(titles).some((count) => count.endsWith("_messages") && plan.data[count] > 0);
      const { data } = await request("DELETE", path, { query: { yes: hasShownLoss || undefined } });
      note(data.is_deleted ? t("{name} is deleted.", { name }) : t("The nodes are deleting its data. This needs all members."));
    },
  });
}
