/** Authentication of devices, their ACL rules, and bans. */

import { may, request, segment } from "../api.js";
import { time } from "../format.js";
import { html } from "../html.js";
import { askBan } from "../parts/ban.js";
import { timeColumn } from "../parts/columns.js";
import { ask, note } from "../parts/dialog.js";
import { anyOf, choices, Filters } from "../parts/filters.js";
import { Rows, useList } from "../parts/list.js";
import { clientLink, topicText } from "../parts/names.js";
import { Badge, Card, Page, Tabs } from "../parts/page.js";
import { href, useRoute } from "../route.js";
import { t } from "../words.js";
import { BackEnds } from "./back-ends.js";

/**
 * @typedef {"username" | "clientid"} Kind
 * @typedef {{ username?: string, clientid?: string, created_at_ms: number }} Login
 * @typedef {{ username?: string, clientid?: string, topic: string, action: "pub" | "sub" | "pubsub", access: "allow" | "deny" }} AclRule
 * @typedef {{ as: "clientid" | "username" | "peerhost", who: string, by: string, reason: string, at: number, until: number | null }} Ban
 */

/** @param {{ parts: string[] }} props */
export function Access({ parts: [tab = "users"] }) {
  const tabs = {
    users: { title: t("Users"), page: html`<${Passwords} key="users" kind="username" />` },
    clientids: { title: t("Client ids"), page: html`<${Passwords} key="clientids" kind="clientid" />` },
    rights: { title: t("ACL"), page: html`<${AclRules} />` },
    bans: { title: t("Bans"), page: html`<${Bans} />` },
    "back-ends": { title: t("Back ends"), page: html`<${BackEnds} />` },
  };
  const current = /** @type {keyof typeof tabs} */ (tab in tabs ? tab : "users");
  const titles = Object.entries(tabs).map(([name, { title }]) => ({ name, title }));
  return html`
    <${Page} title=${t("Access")}>
      <${Tabs} tabs=${titles} current=${current} href=${(/** @type {string} */ name) => href(["access", name])} />
      ${tabs[current].page}
    <//>
  `;
}

/** The last column, for accounts that may change something. @template Row @param {boolean} isAllowed @param {(row: Row) => unknown} cell */
const buttons = (isAllowed, cell) =>
  isAllowed ? [{ title: "", cell: (/** @type {Row} */ row) => html`<div class="actions">${cell(row)}</div>` }] : [];

/** Names with a password. @param {{ kind: Kind }} props */
function Passwords({ kind }) {
  const path = `auth_${kind}`;
  const found = useList(path);
  const isUser = kind === "username";
  const password = { name: "password", label: t("Password"), type: /** @type {const} */ ("password"), required: true };
  const add = () =>
    ask({
      title: isUser ? t("Add a user") : t("Add a client id"),
      fields: [{ name: "name", label: isUser ? t("User name") : t("Client id"), required: true }, password],
      yes: t("Add"),
      action: async ({ name, password }) => {
        await request("POST", path, { body: { [kind]: name, password } });
        note(t("{name} can log in now.", { name }));
        found.reload();
      },
    });
  const renew = (/** @type {string} */ name) =>
    ask({
      title: t("New password of {name}", { name }),
      text: t("Connected clients stay connected. At the next login they need the new password."),
      fields: [password],
      yes: t("Set the password"),
      action: async ({ password }) => {
        await request("PUT", `${path}/${segment(name)}`, { body: { password } });
        note(t("{name} has a new password.", { name }));
      },
    });
  const drop = (/** @type {string} */ name) => request("DELETE", `${path}/${segment(name)}`);
  const loss = t("The password is lost. Connected clients stay connected. Later ones count as clients without a password.");
  /** @type {import("../parts/selection.js").Bulk<Login>} */
  const bulk = { actions: [{ label: t("Remove"), text: loss, run: (one) => drop(one[kind] ?? "") }], onDone: found.reload };
  const remove = (/** @type {string} */ name) =>
    ask({
      title: t("Remove {name}?", { name }),
      text: loss,
      yes: t("Remove"),
      isDanger: true,
      action: async () => {
        await drop(name);
        note(t("{name} is removed.", { name }));
        found.reload();
      },
    });
  /** @type {import("../parts/table.js").Column<Login>[]} */
  const columns = [
    {
      title: isUser ? t("User name") : t("Client id"),
      cell: (one) => (isUser ? html`<b>${one.username}</b>` : clientLink(one.clientid ?? "")),
    },
    timeColumn(t("Added"), (one) => one.created_at_ms),
    ...buttons(may("administrator"), (/** @type {Login} */ one) => {
      const name = one[kind] ?? "";
      return html`<button onClick=${() => renew(name)}>${t("New password")}</button>
        <button class="danger" onClick=${() => remove(name)}>${t("Remove")}</button>`;
    }),
  ];
  const about = isUser
    ? t("Clients with one of these user names need its password.")
    : t("Clients with one of these client ids need its password, and may send any user name.");
  return html`
    <${Card} title=${isUser ? t("Users") : t("Client ids")} actions=${may("administrator") && html`<button class="main" onClick=${add}>${t("Add")}</button>`}>
      <p class="note">${about} ${t("The setting allow_anonymous decides whether others may connect.")}</p>
      <${Rows} of=${found} caption=${isUser ? t("Users") : t("Client ids")} columns=${columns} id=${(/** @type {Login} */ one) => one[kind]}
        name=${path} bulk=${may("administrator") && bulk} empty=${t("No name has a password yet.")} />
    <//>
  `;
}

/** @param {AclRule} rule */
const holderOf = (rule) => rule.clientid ?? rule.username ?? t("everybody");

/** @param {AclRule} rule */
function pathOf({ clientid, username, topic }) {
  const holder = clientid ? `clientid/${segment(clientid)}` : username ? `username/${segment(username)}` : "$all";
  return `acl/${holder}/topic/${segment(topic)}`;
}

function AclRules() {
  const { of = "", name = "" } = useRoute().query;
  const hasName = of === "clientid" || of === "username";
  const found = useList(["acl", of, hasName && segment(name)].filter(Boolean).join("/"));
  const holders = { clientid: t("one client id"), username: t("one user"), $all: t("everybody") };
  const actions = { pubsub: t("publish and subscribe"), pub: t("publish"), sub: t("subscribe") };
  const access = { allow: t("allowed"), deny: t("denied") };
  const add = () =>
    ask({
      title: t("Add an ACL rule"),
      fields: [
        { name: "holder", label: t("For"), type: "select", choices: choices(holders), value: of },
        {
          name: "name",
          label: t("Client id or user name"),
          value: hasName ? name : "",
          note: t("Needed unless the rule is for everybody."),
        },
        {
          name: "topic",
          label: t("Topic filter"),
          required: true,
          note: t("%u stands for the user name, %c for the client id."),
        },
        { name: "action", label: t("Action"), type: "select", choices: choices(actions) },
        { name: "access", label: t("Permission"), type: "select", choices: choices(access) },
      ],
      yes: t("Add"),
      action: async ({ holder, name, topic, action, access }) => {
        if (holder === "$all" && name)
          throw new Error(t("An ACL rule for everybody has no name. Remove the name, or choose one client id or one user."));
        if (holder !== "$all" && !name) throw new Error(t("Enter the client id or user name, or choose everybody."));
        await request("POST", "acl", { body: { ...(holder !== "$all" && { [holder]: name }), topic, action, access } });
        note(t("The ACL rule is in effect."));
        found.reload();
      },
    });
  const loss = t("Both are removed, to publish and to subscribe. The next rule that matches decides then.");
  const drop = (/** @type {AclRule} */ rule) => request("DELETE", pathOf(rule));
  /** @type {import("../parts/selection.js").Bulk<AclRule>} */
  const bulk = {
    actions: [{ label: t("Remove"), text: loss, run: drop }],
    nameOf: (one) => `${holderOf(one)}: ${one.topic}`,
    onDone: found.reload,
  };
  const remove = (/** @type {AclRule} */ rule) =>
    ask({
      title: t("Remove the ACL rules of {holder} for {topic}?", { holder: holderOf(rule), topic: rule.topic }),
      text: loss,
      yes: t("Remove"),
      isDanger: true,
      action: async () => {
        await drop(rule);
        note(t("The ACL rules are removed."));
        found.reload();
      },
    });
  /** @type {import("../parts/table.js").Column<AclRule>[]} */
  const columns = [
    {
      title: t("For"),
      cell: ({ clientid, username }) =>
        clientid
          ? html`${t("client id")} ${clientLink(clientid)}`
          : username
            ? html`${t("user")} <b>${username}</b>`
            : t("everybody"),
    },
    { title: t("Topic filter"), cell: (one) => topicText(one.topic) },
    { title: t("Action"), cell: (one) => actions[one.action] },
    {
      title: t("Permission"),
      cell: (one) => html`<${Badge} kind=${one.access === "allow" ? "good" : "bad"}>${access[one.access]}<//>`,
    },
    ...buttons(
      may("administrator"),
      (/** @type {AclRule} */ one) => html`<button class="danger" onClick=${() => remove(one)}>${t("Remove")}</button>`,
    ),
  ];
  /** @type {import("../parts/dialog.js").Field[]} */
  const fields = [{ name: "of", label: t("Rules of"), type: "select", choices: anyOf(holders) }];
  if (hasName) fields.push({ name: "name", label: of === "clientid" ? t("Client id") : t("User name") });
  return html`
    <${Card} title=${t("ACL")} actions=${may("administrator") && html`<button class="main" onClick=${add}>${t("Add")}</button>`}>
      <p class="note">${t("The first match decides: ACL rules of the client id, of the user, of everybody, then the file acl.conf of the node.")}</p>
      <${Filters} fields=${fields} />
      <${Rows} of=${found} caption=${t("ACL")} columns=${columns} name="acl" id=${(/** @type {AclRule} */ one) => JSON.stringify(one)}
        bulk=${may("administrator") && bulk} empty=${t("No such ACL rule. The file acl.conf decides.")} />
    <//>
  `;
}

function Bans() {
  const found = useList("banned");
  const kinds = { clientid: t("client id"), username: t("user"), peerhost: t("address") };
  const add = () =>
    askBan({
      title: t("Add a ban"),
      fields: [
        { name: "as", label: t("Ban"), type: "select", choices: choices(kinds) },
        { name: "who", label: t("Client id, user name or IP address"), required: true },
      ],
      whoOf: ({ who }) => who,
      reload: found.reload,
    });
  const drop = (/** @type {Pick<Ban, "as" | "who">} */ { as, who }) => request("DELETE", `banned/${as}/${segment(who)}`);
  /** @type {import("../parts/selection.js").Bulk<Ban>} */
  const bulk = { actions: [{ label: t("Remove"), run: drop }], nameOf: (one) => one.who, onDone: found.reload };
  const remove = (/** @type {Ban} */ { as, who }) =>
    ask({
      title: t("Remove the ban of {who}?", { who }),
      text: t("Clients that it keeps out may connect again."),
      yes: t("Remove"),
      action: async () => {
        await drop({ as, who });
        note(t("{who} is no longer banned.", { who }));
        found.reload();
      },
    });
  /** @type {import("../parts/table.js").Column<Ban>[]} */
  const columns = [
    {
      title: t("Banned"),
      cell: (one) => html`${kinds[one.as]} ${one.as === "clientid" ? clientLink(one.who) : html`<b>${one.who}</b>`}`,
    },
    {
      ...timeColumn(t("Until"), (one) => (one.until || Infinity) * 1000),
      cell: (one) => (one.until ? time(one.until * 1000) : t("somebody removes it")),
    },
    { title: t("Reason"), cell: (one) => one.reason || "–" },
    { title: t("By"), cell: (one) => one.by },
    timeColumn(t("Since"), (one) => one.at * 1000),
    ...buttons(may("operator"), (/** @type {Ban} */ one) => html`<button onClick=${() => remove(one)}>${t("Remove")}</button>`),
  ];
  return html`
    <${Card} title=${t("Bans")} actions=${may("operator") && html`<button class="main" onClick=${add}>${t("Add")}</button>`}>
      <${Rows} of=${found} caption=${t("Bans")} columns=${columns} id=${(/** @type {Ban} */ one) => `${one.as} ${one.who}`}
        name="bans" bulk=${may("operator") && bulk} empty=${t("Nobody is banned.")} />
    <//>
  `;
}
