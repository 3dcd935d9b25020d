/** The pages for the authentication of devices and for their ACL. */

import { may, scope } from "../api.js";
import { html } from "../html.js";
import { Page, Tabs } from "../parts/page.js";
import { href } from "../route.js";
import { t } from "../words.js";
import { AclFile } from "./access/acl-file.js";
import { Sources } from "./access/chain.js";
import { UserImport } from "./access/import.js";
import { RuleList } from "./access/rule-list.js";
import { AclRules } from "./access/rules.js";
import { SourceEditor } from "./access/source-editor.js";
import { Users } from "./access/users.js";
import { checkAccess } from "./why.js";

/** True for the address of a source's form. Sources belong to the platform. @param {string} tab @param {string} [name] */
const isEditor = (tab, name) => !scope() && (tab === "new" || (tab === "sources" && Boolean(name)));

/** @param {{ parts: string[] }} props */
export function Authentication({ parts: [tab, name] }) {
  if (isEditor(tab, name)) return html`<${SourceEditor} key=${name} purpose="auth" name=${name} />`;
  const tabs = {
    ...(!scope() && { sources: { title: t("Sources"), page: html`<${Sources} purpose="auth" />` } }),
    users: { title: t("Users"), page: html`<${Users} key="users" kind="username" />` },
    clientids: { title: t("Client ids"), page: html`<${Users} key="clientids" kind="clientid" />` },
    ...(may("administrator") && { import: { title: t("Import users"), page: html`<${UserImport} />` } }),
  };
  return html`<${Tabbed} title=${t("Authentication")} path="authentication" tabs=${tabs} tab=${tab} />`;
}

/** @param {{ parts: string[] }} props */
export function Authorization({ parts: [tab, name] }) {
  if (isEditor(tab, name)) return html`<${SourceEditor} key=${name} purpose="acl" name=${name} />`;
  if (tab === "list") return html`<${RuleList} />`;
  const tabs = {
    ...(!scope() && { sources: { title: t("Sources"), page: html`<${Sources} purpose="acl" />` } }),
    rules: { title: t("Built-in rules"), page: html`<${AclRules} />` },
    ...(!scope() && { file: { title: t("ACL file"), page: html`<${AclFile} />` } }),
  };
  return html`<${Tabbed} title=${t("Authorization")} path="authorization" tabs=${tabs} tab=${tab} />`;
}

/** @param {{ title: string, path: string, tabs: Record<string, { title: string, page: unknown }>, tab?: string }} props */
function Tabbed({ title, path, tabs, tab = "" }) {
  const current = Object.hasOwn(tabs, tab) ? tab : Object.keys(tabs)[0];
  const titles = Object.entries(tabs).map(([name, { title }]) => ({ name, title }));
  return html`
    <${Page} title=${title} actions=${!scope() && html`<button onClick=${() => checkAccess()}>${t("Check access")}</button>`}>
      <${Tabs} tabs=${titles} current=${current} href=${(/** @type {string} */ name) => href([path, name])} />
      ${tabs[current].page}
    <//>
  `;
}
