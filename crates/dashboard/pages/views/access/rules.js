/** The built-in ACL rules of all clients. */

import { may, request, segment } from "../../api.js";
import { html } from "../../html.js";
import { ask, note } from "../../parts/dialog.js";
import { anyOf, choices, Filters } from "../../parts/filters.js";
import { Rows, useList } from "../../parts/list.js";
import { clientLink, topicText } from "../../parts/names.js";
import { Badge, Card } from "../../parts/page.js";
import { buttonColumn } from "../../parts/table.js";
import { href, useRoute } from "../../route.js";
import { t } from "../../words.js";
import { actionNames, permissionNames, topicHelp } from "./rule-list.js";
import { Unasked, useBuiltIn } from "./sources.js";

/** @typedef {import("./rule-list.js").Rule & { username?: string, clientid?: string }} AclRule */

/** @param {AclRule} rule */
const holderOf = (rule) => rule.clientid ?? rule.username ?? t("everybody");

/** @param {AclRule} rule */
function pathOf({ clientid, username, topic }) {
  const holder = clientid ? `clientid/${segment(clientid)}` : username ? `username/${segment(username)}` : "$all";
  return `acl/${holder}/topic/${segment(topic)}`;
}

export function AclRules() {
  const { of = "", name = "" } = useRoute().query;
  const hasName = of === "clientid" || of === "username";
  const found = useList(["acl", of, hasName && segment(name)].filter(Boolean).join("/"));
  const holders = { clientid: t("one client id"), username: t("one user"), $all: t("everybody") };
  const [actions, access] = [actionNames(), permissionNames()];
  const places = { first: t("first: it overrides the other rules"), last: t("last: the other rules override it") };
  const isAsked = useBuiltIn("acl", () => true);
  /** @type {import("../../parts/dialog.js").Field[]} */
  const whose = [
    { name: "holder", label: t("For"), type: "select", choices: choices(holders), value: of },
    {
      name: "name",
      label: t("Client id or user name"),
      value: hasName ? name : "",
      note: t("Needed unless the rule is for everybody."),
    },
  ];
  const openList = () =>
    ask({
      title: t("Edit a list"),
      text: t("A list has all rules of one client id, of one user or of everybody, in their order."),
      fields: whose,
      yes: t("Continue"),
      action: async ({ holder, name }) => {
        checkHolder({ holder, name });
        location.assign(href(["authorization", "list"], { of: holder, name }));
      },
    });
  const add = () =>
    ask({
      title: t("Add an ACL rule"),
      fields: [
        ...whose,
        {
          name: "topic",
          label: t("Topic filter"),
          required: true,
          note: topicHelp(),
        },
        { name: "action", label: t("Action"), type: "select", choices: choices(actions) },
        { name: "access", label: t("Permission"), type: "select", choices: choices(access) },
        { name: "place", label: t("Place in its list"), type: "select", choices: choices(places) },
      ],
      yes: t("Add"),
      action: async ({ holder, name, topic, action, access, place }) => {
        checkHolder({ holder, name });
        const [rule, isOfAll] = [{ topic, action, access }, holder === "$all"];
        if (place === "first") await request("POST", "acl", { body: { ...(!isOfAll && { [holder]: name }), ...rule } });
        else {
          const path = isOfAll ? "acl_lists/$all" : `acl_lists/${holder}/${segment(name)}`;
          await request("PUT", path, { body: { rules: [...(await request("GET", path)).data.rules, rule] } });
        }
        note(t("The ACL rule is in effect."));
        found.reload();
      },
    });
  const loss = t("Both are removed, to publish and to subscribe. The next rule that matches decides then.");
  const drop = (/** @type {AclRule} */ rule) => request("DELETE", pathOf(rule));
  /** @type {import("../../parts/selection.js").Bulk<AclRule>} */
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
  /** @type {import("../../parts/table.js").Column<AclRule>[]} */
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
    { title: t("Only for"), cell: restrictionOf },
    {
      title: t("Permission"),
      cell: (one) => html`<${Badge} kind=${one.access === "allow" ? "good" : "bad"}>${access[one.access]}<//>`,
    },
    ...buttonColumn(
      may("administrator"),
      (/** @type {AclRule} */ one) => html`<a class="button" href=${listHref(one)}>${t("Edit the list")}</a>
        <button class="danger" onClick=${() => remove(one)}>${t("Remove")}</button>`,
    ),
  ];
  /** @type {import("../../parts/dialog.js").Field[]} */
  const fields = [{ name: "of", label: t("Rules of"), type: "select", choices: anyOf(holders) }];
  if (hasName) fields.push({ name: "name", label: of === "clientid" ? t("Client id") : t("User name") });
  const buttons = html`<button onClick=${openList}>${t("Edit a list")}</button><button class="main" onClick=${add}>${t("Add")}</button>`;
  return html`
    <${Unasked} purpose="acl" isAsked=${isAsked} />
    <${Card} title=${t("Built-in rules")} actions=${may("administrator") && buttons}>
      <p class="note">${t("The first match decides: ACL rules of the client id, of the user, of everybody, then the next source.")}</p>
      <${Filters} fields=${fields} />
      <${Rows} of=${found} caption=${t("ACL")} columns=${columns} name="acl" id=${(/** @type {AclRule} */ one) => JSON.stringify(one)}
        bulk=${may("administrator") && bulk} empty=${t("No such ACL rule. The other sources decide.")} />
    <//>
  `;
}

/** The address of the ordered list of a rule's holder. @param {AclRule} rule */
const listHref = ({ clientid, username }) =>
  href(["authorization", "list"], { of: clientid ? "clientid" : username ? "username" : "$all", name: clientid ?? username });

/** @param {AclRule} rule */
function restrictionOf({ qos, retain }) {
  const flag = retain !== undefined && (retain ? t("retained messages") : t("messages that are not retained"));
  return [qos && `QoS ${qos.join(", ")}`, flag].filter(Boolean).join("; ") || "–";
}

/** @param {Record<string, string>} values */
function checkHolder({ holder, name }) {
  if (holder === "$all" && name)
    throw new Error(t("An ACL rule for everybody has no name. Remove the name, or choose one client id or one user."));
  if (holder !== "$all" && !name) throw new Error(t("Enter the client id or user name, or choose everybody."));
}
