/** The built-in users: user names or client ids with a password. */

import { useAnswer } from "../../answer.js";
import { account, may, request, scope, segment } from "../../api.js";
import { number } from "../../format.js";
import { html } from "../../html.js";
import { countSessions } from "../../parts/ban.js";
import { timeColumn } from "../../parts/columns.js";
import { ask, note } from "../../parts/dialog.js";
import { Filters } from "../../parts/filters.js";
import { Rows, useList } from "../../parts/list.js";
import { clientLink } from "../../parts/names.js";
import { Badge, Card } from "../../parts/page.js";
import { buttonColumn } from "../../parts/table.js";
import { useTenants } from "../../parts/tenant.js";
import { href, useRoute } from "../../route.js";
import { t } from "../../words.js";
import { Unasked, useBuiltIn } from "./sources.js";

/**
 * @import { Field } from "../../parts/dialog.js"
 * @typedef {"username" | "clientid"} Kind
 * @typedef {{ username?: string, clientid?: string, created_at_ms: number, is_superuser?: boolean, tenant?: string | null,
 *   is_platform?: boolean }} User
 * @typedef {{ group: string, user_id_type: Kind, new_passwords: string, users: number }} Group
 */

/** The choice of a group. The default one has an empty name. @param {Group[]} groups */
export const groupChoices = (groups) =>
  [...new Set(["", ...groups.map((one) => one.group)])].map((value) => ({ value, label: value || t("default group") }));

/** The flags of a user in a request. A flag without a field stays as it is. @param {Record<string, string>} values */
const flagsOf = ({ superuser, platform }) => ({
  is_superuser: superuser === "true",
  is_platform: platform && platform === "true",
});

/**
 * The dialogs that change the users of one kind and group.
 * @param {Kind} kind @param {string} group @param {ReturnType<typeof useTenants>} tenants @param {() => void} reload
 */
function changesOf(kind, group, tenants, reload) {
  const send = (/** @type {string} */ method, /** @type {string | null} */ name, /** @type {unknown} */ body = undefined) =>
    request(method, name === null ? `auth_${kind}` : `auth_${kind}/${segment(name)}`, { query: { group }, body });
  const done = (/** @type {string} */ text) => {
    note(text);
    reload();
  };
  /** @type {Field} */
  const password = { name: "password", label: t("Password"), type: "password", required: true };
  /** @type {Field} */
  const superuser = { name: "superuser", label: t("Superuser: the ACL does not apply"), type: "checkbox" };
  /** @type {Field} */
  const platform = { name: "platform", label: t("Platform client: reaches the topics of all tenants"), type: "checkbox" };
  const loss = t("The password is lost, and its clients are disconnected. Their persistent sessions stay.");
  const add = () =>
    ask({
      title: kind === "username" ? t("Add a user") : t("Add a client id"),
      fields: [
        { name: "name", label: kind === "username" ? t("User name") : t("Client id"), required: true },
        password,
        ...tenants.fields,
        superuser,
        ...(tenants.exist ? [platform] : []),
      ],
      yes: t("Add"),
      action: async ({ name, password, tenant, ...flags }) => {
        await send("POST", null, { [kind]: name, password, tenant: tenant || undefined, ...flagsOf(flags) });
        done(t("{name} can log in now.", { name }));
      },
    });
  const renew = (/** @type {string} */ name) =>
    ask({
      title: t("New password of {name}", { name }),
      text: t("Connected clients stay connected. At the next login they need the new password."),
      fields: [password],
      yes: t("Set the password"),
      action: async ({ password }) => {
        await send("PUT", name, { password });
        done(t("{name} has a new password.", { name }));
      },
    });
  const change = (/** @type {string} */ name, /** @type {User} */ user) =>
    ask({
      title: t("Change {name}", { name }),
      text: t("The change counts from the next login."),
      fields: [
        { ...superuser, value: String(user.is_superuser) },
        ...(user.is_platform || (tenants.exist && !user.tenant) ? [{ ...platform, value: String(user.is_platform) }] : []),
      ],
      yes: t("Change"),
      action: async (flags) => {
        await send("PUT", name, flagsOf(flags));
        done(t("{name} is changed.", { name }));
      },
    });
  const remove = async (/** @type {string} */ name) =>
    ask({
      title: t("Remove {name}?", { name }),
      text: `${loss} ${t("Clients now: {n}.", { n: number(await countSessions(kind, name).catch(() => null)) })}`,
      yes: t("Remove"),
      isDanger: true,
      action: async () => {
        await send("DELETE", name);
        done(t("{name} is removed.", { name }));
      },
    });
  /** @type {import("../../parts/selection.js").Bulk<User>} */
  const bulk = { actions: [{ label: t("Remove"), text: loss, run: (one) => send("DELETE", one[kind] ?? "") }], onDone: reload };
  return { add, renew, change, remove, bulk };
}

/** The platform finds a tenant's client under its qualified id. @param {User} user */
const clientOf = ({ clientid = "", tenant }) =>
  tenant && !scope()
    ? html`<a href=${href(["clients", `$tenants/${tenant}/${clientid}`])}>${clientid}</a>`
    : clientLink(clientid);

/** @param {{ kind: Kind }} props */
export function Users({ kind }) {
  const { group = "", text = "" } = useRoute().query;
  const found = useList(`auth_${kind}`, { group, [`_like_${kind}`]: text });
  const groups = groupChoices(useAnswer("auth_groups", {}, { every: 0 }).data ?? []);
  const isAsked = useBuiltIn("auth", (it) => (it?.group ?? "") === group && (!it || (it.user_id ?? "username") === kind));
  const tenants = useTenants();
  const { add, renew, change, remove, bulk } = changesOf(kind, group, tenants, found.reload);
  const isUser = kind === "username";
  const [title, label] = isUser ? [t("Users"), t("User name")] : [t("Client ids"), t("Client id")];
  /** @type {import("../../parts/table.js").Column<User>[]} */
  const columns = [
    { title: label, cell: (one) => (isUser ? html`<b>${one.username}</b>` : clientOf(one)) },
    ...tenants.columns.map((column) => ({
      ...column,
      cell: (/** @type {User} */ one) =>
        one.is_platform ? html`<${Badge} kind="warn">${t("platform client")}<//>` : column.cell(one),
    })),
    { title: t("Superuser"), cell: (one) => (one.is_superuser ? html`<${Badge} kind="warn">${t("yes")}<//>` : t("no")) },
    timeColumn(t("Added"), (one) => one.created_at_ms),
    ...buttonColumn(may("administrator"), (/** @type {User} */ one) => {
      const name = one[kind] ?? "";
      return html`<button onClick=${() => change(name, one)}>${t("Change")}</button>
        <button onClick=${() => renew(name)}>${t("New password")}</button>
        <button class="danger" onClick=${() => remove(name)}>${t("Remove")}</button>`;
    }),
  ];
  /** @type {Field[]} */
  const fields = [{ name: "text", label: t("Part of the name") }];
  if (groups.length > 1) fields.push({ name: "group", label: t("Group of users"), type: "select", choices: groups });
  const about = isUser
    ? t("Clients with one of these user names need its password.")
    : t("Clients with one of these client ids need its password, and may send any user name.");
  // Such a password would decide about the devices of all tenants with this client id.
  const mayAdd = may("administrator") && (isUser || !account.value?.tenant);
  const buttons = html`<a class="button" href=${href(["authentication", "import"], { as: kind, group })}>${t("Import")}</a>
    <button class="main" onClick=${add}>${t("Add")}</button>`;
  return html`
    <${Unasked} purpose="auth" isAsked=${isAsked} />
    <${Card} title=${title} note=${about} actions=${mayAdd && buttons}>
      <${Filters} fields=${fields} />
      <${Rows} of=${found} caption=${title} columns=${columns} id=${(/** @type {User} */ one) => one[kind]} name=${`auth_${kind}`}
        bulk=${may("administrator") && bulk} empty=${text ? t("No name matches.") : t("No name has a password yet.")} />
    <//>
  `;
}
