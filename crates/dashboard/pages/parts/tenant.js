/** The tenant in the forms and lists of other pages. A cluster without tenants shows none of this. */

import { useAnswer } from "../answer.js";
import { scope } from "../api.js";
import { html } from "../html.js";
import { href } from "../route.js";
import { t } from "../words.js";

/** Tenants that a selection offers. With more of them the operator types the name. */
const CHOICES_MAX = 200;

/** @param {string | null} [name] */
export const tenantLink = (name) => (name ? html`<a href=${href(["tenants", name])}>${name}</a>` : "–");

/** @param {string} name @returns {import("./dialog.js").Field} */
export const fixedTenantField = (name) => ({
  name: "tenant",
  label: t("Tenant"),
  type: "select",
  choices: [{ value: name, label: name }],
});

/** Returns the column and the field of the tenant, as lists. Both are empty inside a tenant. */
export function useTenants() {
  /** @type {import("../answer.js").Live<{ name: string, state: string }[]>} */
  const { data = [], meta } = useAnswer(scope() ? null : "tenants", { _limit: CHOICES_MAX }, { every: 0 });
  const names = data.filter((one) => one.state !== "deleting").map(({ name }) => ({ value: name, label: name }));
  const named = { name: "tenant", label: t("Tenant") };
  /** @type {import("./dialog.js").Field} */
  const field = meta?.hasnext
    ? { ...named, note: t("Empty: no tenant.") }
    : { ...named, type: "select", choices: [{ value: "", label: t("no tenant") }, ...names] };
  /** @type {import("./table.js").Column<{ tenant?: string | null }>} */
  const column = { title: t("Tenant"), cell: (one) => tenantLink(one.tenant) };
  const exist = data.length > 0;
  return { exist, fields: exist ? [field] : [], columns: exist ? [column] : [] };
}
