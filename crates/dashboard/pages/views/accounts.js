/** Operators and programs that may use the dashboard and the HTTP API, and what they changed. */

import { useAnswer } from "../answer.js";
import { account, may, request, roleName, scope, segment } from "../api.js";
import { time } from "../format.js";
import { html } from "../html.js";
import { askPassword } from "../login.js";
import { timeColumn } from "../parts/columns.js";
import { Copyable } from "../parts/copy.js";
import { ask, note } from "../parts/dialog.js";
import { choices } from "../parts/filters.js";
import { List } from "../parts/list.js";
import { nodeLink } from "../parts/names.js";
import { Badge, Card, Page, State, Tabs } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { useTenants } from "../parts/tenant.js";
import { href } from "../route.js";
import { isPerson } from "../sso.js";
import { useStore } from "../store.js";
import { t } from "../words.js";
import { SingleSignOn } from "./accounts/sso.js";
import { given } from "./client.js";

/**
 * @typedef {"viewer" | "operator" | "administrator"} Role
 * @typedef {{ username: string, tags: string, role: Role, tenant?: string | null }} User
 * @typedef {{ app_id: string, name: string, desc: string, status: boolean, expired: number | "undefined", role: Role,
 *   tenant?: string | null }} Application
 * @typedef {{ at: number, node: string, account: string, from: string, method: string, path: string, status: number, code: number | null,
 *   tenant?: string | null, details?: { items: Record<string, unknown>[], omitted: number } }} Change
 */

/** @param {{ parts: string[] }} props */
export function Accounts({ parts: [tab = "users"] }) {
  const own = useStore(account)?.username ?? "";
  const tabs = {
    users: { title: t("Users"), page: Users },
    applications: { title: t("API keys"), page: Applications },
    sso: { title: t("Single sign-on"), page: SingleSignOn },
    audit: { title: t("Audit log"), page: Audit },
  };
  const current = /** @type {keyof typeof tabs} */ (tab in tabs ? tab : "users");
  const titles = Object.entries(tabs).map(([name, { title }]) => ({ name, title }));
  const actions = !isPerson() && html`<button onClick=${() => askPassword(own)}>${t("Change my password")}</button>`;
  return html`
    <${Page} title=${t("Accounts")} actions=${actions}>
      ${
        may("administrator") && !scope()
          ? html`
              <${Tabs} tabs=${titles} current=${current} href=${(/** @type {string} */ name) => href(["accounts", name])} />
              <${tabs[current].page} />
            `
          : html`<p class="message">${scope() ? t("The administrators of the platform manage the accounts and API keys of a tenant.") : t("Only administrators see the accounts.")}</p>`
      }
    <//>
  `;
}

const roles = () => ({
  viewer: t("viewer: reads everything but accounts"),
  operator: t("operator: also subscribes, disconnects and bans clients"),
  administrator: t("administrator: may do everything"),
});

/** @param {Role} [value] @returns {import("../parts/dialog.js").Field} */
const roleField = (value = "viewer") => ({ name: "role", label: t("Role"), type: "select", choices: choices(roles()), value });

/** @param {import("../parts/dialog.js").Field[]} tenantFields @param {() => void} [reload] */
export const addAccount = (tenantFields, reload) =>
  ask({
    title: t("Add a user of the dashboard"),
    fields: [
      { name: "username", label: t("User name"), required: true },
      {
        name: "password",
        label: t("Password"),
        type: "password",
        required: true,
        note: t("8 to 64 characters, of two kinds out of letters, digits and signs."),
      },
      ...tenantFields,
      roleField(),
      { name: "tags", label: t("Remark") },
    ],
    yes: t("Add"),
    action: async (values) => {
      await request("POST", "users", { body: { ...values, tenant: values.tenant || undefined } });
      note(t("{username} can log in now.", values));
      reload?.();
    },
  });

function Users() {
  const found = useAnswer("users");
  const tenants = useTenants();
  const add = () => addAccount(tenants.fields, found.reload);
  const change = (/** @type {User} */ { username, tags, role }) =>
    ask({
      title: t("Change {username}", { username }),
      fields: [roleField(role), { name: "tags", label: t("Remark"), value: tags }],
      yes: t("Change"),
      action: async (values) => {
        await request("PUT", `users/${segment(username)}`, { body: values });
        if (username === account.value?.username) account.set({ ...account.value, role: values.role });
        note(t("{username} is changed.", { username }));
        found.reload();
      },
    });
  const remove = (/** @type {User} */ { username }) =>
    ask({
      title: t("Remove {username}?", { username }),
      text: t("This user is logged out at once and cannot log in any more."),
      yes: t("Remove"),
      isDanger: true,
      action: async () => {
        await request("DELETE", `users/${segment(username)}`);
        note(t("{username} is removed.", { username }));
        found.reload();
      },
    });
  /** @type {import("../parts/table.js").Column<User>[]} */
  const columns = [
    { title: t("User name"), cell: (one) => html`<b>${one.username}</b>`, by: (one) => one.username },
    ...tenants.columns,
    { title: t("Role"), cell: (one) => roleName(one.role), by: (one) => one.role },
    { title: t("Remark"), cell: (one) => one.tags || "–" },
    {
      title: "",
      cell: (one) => html`<div class="actions">
        <button onClick=${() => change(one)}>${t("Change")}</button>
        <button onClick=${() => askPassword(one.username)}>${t("New password")}</button>
        <button class="danger" onClick=${() => remove(one)}>${t("Remove")}</button>
      </div>`,
    },
  ];
  return html`
    <${Card} title=${t("Users of the dashboard")} actions=${html`<button class="main" onClick=${add}>${t("Add")}</button>`}>
      <${State} of=${found} />
      <${Table} name="accounts" caption=${t("Users of the dashboard")} columns=${columns} rows=${found.data} id=${(/** @type {User} */ one) => one.username} />
    <//>
  `;
}

function Applications() {
  const found = useAnswer("apps");
  const tenants = useTenants();
  /** @param {Partial<Application>} one @returns {import("../parts/dialog.js").Field[]} */
  const fields = ({ name, desc, role, expired }) => [
    { name: "name", label: t("Name"), value: given(name ?? "") },
    roleField(role),
    { name: "desc", label: t("Description"), value: given(desc ?? "") },
    { name: "end", label: t("Expires"), type: "date", value: dayOf(expired), note: t("Empty: no end.") },
  ];
  const add = () =>
    ask({
      title: t("Add an API key"),
      text: t("Programs log in with an API key and its secret."),
      fields: [...fields({}), ...tenants.fields, { name: "app_id", label: t("API key"), note: t("Empty: a random one.") }],
      yes: t("Add"),
      action: async ({ end, tenant, ...values }) => {
        const key = values.app_id || randomHex(8);
        const body = {
          ...values,
          tenant: tenant || undefined,
          app_id: key,
          name: values.name || key,
          expired: endOf(end),
          status: true,
        };
        const { data } = await request("POST", "apps", { body });
        found.reload();
        showSecret(key, data.secret);
      },
    });
  const change = (/** @type {Application} */ one) =>
    ask({
      title: t("Change {name}", { name: one.app_id }),
      fields: [
        ...fields(one),
        { name: "status", label: t("Switched on"), type: "checkbox", value: String(one.status) },
        { name: "renew", label: t("New secret: the old one no longer works"), type: "checkbox" },
      ],
      yes: t("Change"),
      action: async ({ end, status, renew, ...values }) => {
        const secret = renew === "true" ? randomHex(16) : undefined;
        const body = { ...values, expired: endOf(end), status: status === "true", secret };
        await request("PUT", `apps/${segment(one.app_id)}`, { body });
        found.reload();
        if (secret) showSecret(one.app_id, secret);
        else note(t("{name} is changed.", { name: one.app_id }));
      },
    });
  const remove = (/** @type {Application} */ { app_id: name }) =>
    ask({
      title: t("Remove {name}?", { name }),
      text: t("Programs with this key lose access at once."),
      yes: t("Remove"),
      isDanger: true,
      action: async () => {
        await request("DELETE", `apps/${segment(name)}`);
        note(t("{name} is removed.", { name }));
        found.reload();
      },
    });
  /** @type {import("../parts/table.js").Column<Application>[]} */
  const columns = [
    { title: t("API key"), cell: (one) => html`<b>${one.app_id}</b>`, by: (one) => one.app_id },
    ...tenants.columns,
    { title: t("Name"), cell: (one) => given(one.name) || "–" },
    { title: t("Description"), cell: (one) => given(one.desc) || "–" },
    { title: t("Role"), cell: (one) => roleName(one.role), by: (one) => one.role },
    {
      ...timeColumn(t("Expires"), (one) => (typeof one.expired === "number" ? one.expired * 1000 : Infinity)),
      cell: (one) => (typeof one.expired === "number" ? time(one.expired * 1000) : t("no end")),
    },
    { title: t("State"), cell: stateOf },
    {
      title: "",
      cell: (one) => html`<div class="actions">
        <button onClick=${() => change(one)}>${t("Change")}</button>
        <button class="danger" onClick=${() => remove(one)}>${t("Remove")}</button>
      </div>`,
    },
  ];
  return html`
    <${Card} title=${t("API keys")} note=${t("The API and emqx_ctl also call them applications.")} actions=${html`<button class="main" onClick=${add}>${t("Add")}</button>`}>
      <${State} of=${found} />
      <${Table} name="applications" caption=${t("API keys")} columns=${columns} rows=${found.data} id=${(/** @type {Application} */ one) => one.app_id} />
    <//>
  `;
}

/** @param {Application} application */
function stateOf({ status, expired }) {
  if (!status) return html`<${Badge} kind="warn">${t("off")}<//>`;
  const isOver = typeof expired === "number" && expired * 1000 < Date.now();
  return isOver ? html`<${Badge} kind="bad">${t("expired")}<//>` : html`<${Badge} kind="good">${t("on")}<//>`;
}

/** The day of a moment, for a field. @param {Application["expired"]} [seconds] */
const dayOf = (seconds) => (typeof seconds === "number" ? new Date(seconds * 1000).toLocaleDateString("sv") : "");

/** The end of a day, as the API wants it. @param {string} day */
const endOf = (day) => (day ? Math.floor(new Date(`${day}T23:59:59`).getTime() / 1000) : "undefined");

/** @param {number} bytes */
const randomHex = (bytes) =>
  Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** Shows a key with its secret. The node keeps only the hash of the secret. @param {string} id @param {string} secret */
function showSecret(id, secret) {
  ask({
    title: t("Secret of {id}", { id }),
    text: html`<p>${t("Copy it now. It is not shown again.")}</p>
      <${Copyable} label=${t("API key")} value=${id} /><${Copyable} label=${t("Secret")} value=${secret} />`,
    yes: t("Done"),
  });
}

/** The path with its names decoded. @param {Change} change */
function pathOf({ path }) {
  const short = path.replace("/api/v4/", "").replace(/\/=(\.\.?)(?=\/|$)/g, "/$1");
  try {
    return decodeURIComponent(short);
  } catch {
    return short;
  }
}

/** One line for each item of the request. @param {Change} change */
function detailsOf({ details, path }) {
  if (!details) return "–";
  const field = (/** @type {[string, unknown]} */ [name, value]) => {
    const isTime = (name === "until" || name === "expired") && typeof value === "number" && Math.abs(value) < 1e12;
    return value !== "" && html`<small>${name}</small> <b>${isTime ? time(value * 1000) : String(value)}</b>${" "}`;
  };
  const lines = details.items.map((item) => {
    const isForAll = path === "/api/v4/acl" && !("clientid" in item || "username" in item);
    return html`<div>${isForAll && html`<b>${t("everybody")}</b>${" "}`}${Object.entries(item).map(field)}</div>`;
  });
  const all = html`${lines}${details.omitted > 0 && t("and {n} more", { n: details.omitted })}`;
  return lines.length > 3
    ? html`<details><summary>${t("{n} values", { n: lines.length + details.omitted })}</summary>${all}</details>`
    : all;
}

function Audit() {
  /** @type {import("../parts/table.js").Column<Change>[]} */
  const columns = [
    timeColumn(t("Time"), (one) => one.at),
    { title: t("Account"), cell: (one) => html`<b>${one.account}</b><br /><small>${one.from}</small>` },
    ...useTenants().columns,
    { title: t("Request"), cell: (one) => html`<span class="code">${one.method} ${pathOf(one)}</span>` },
    { title: t("Details"), cell: detailsOf },
    {
      title: t("Result"),
      cell: ({ status, code }) =>
        status < 300 && code === 0
          ? html`<${Badge} kind="good">${t("done")}<//>`
          : html`<${Badge} kind="warn">${t("refused")}<//> <small>${status < 300 ? (code ?? "") : status}</small>`,
    },
    { title: t("Node"), cell: (one) => nodeLink(one.node) },
  ];
  return html`
    <${Card} title=${t("Changes by operators and programs")} note=${t("the latest 1,000 of each node")}>
      <${List} name="audit" path="audit" caption=${t("Changes")} columns=${() => columns} empty=${t("Nobody has changed anything yet.")} />
    <//>
  `;
}
