/** Named sources of authentication and ACL: their names, and the changes that need no form. */

import { useAnswer } from "../../answer.js";
import { request, scope, segment } from "../../api.js";
import { html } from "../../html.js";
import { ask, note } from "../../parts/dialog.js";
import { nodeNames } from "../../parts/names.js";
import { translated } from "../../reported.js";
import { href } from "../../route.js";
import { t } from "../../words.js";
import { pluginsOf } from "../plugins.js";

/**
 * @typedef {"auth" | "acl"} Purpose
 * @typedef {{ purpose: Purpose, name: string, key: string, type: string, enable: boolean, listener: string,
 *   settings: Record<string, string> }} Source `key` is its name in the answers of the nodes.
 */

/** The first part of the addresses of a purpose. */
export const PAGES = { auth: "authentication", acl: "authorization" };

/** The name of a type of source, or of a plugin's source. @param {string} type */
export const typeName = (type) =>
  ({
    built_in: t("Built-in database"),
    mnesia: t("Built-in database"),
    file: t("ACL file"),
    exhook: t("Hook servers"),
    http: "HTTP",
    jwt: "JWT",
    ldap: "LDAP",
    mongo: "MongoDB",
    mysql: "MySQL",
    pgsql: "PostgreSQL",
    redis: "Redis",
    scram: "SCRAM",
  })[type] ?? type;

/** True for the types of source that read the built-in database. @param {string} type */
export const readsBuiltIn = (type) => ["built_in", "mnesia", "scram"].includes(type);

/** @param {Pick<Source, "purpose" | "name">} source */
export const pathOf = ({ purpose, name }) => `sources/${purpose}/${segment(name)}`;

/** Changes a source, and tells the result. @param {string} method @param {string} path @param {unknown} body */
export async function sendChange(method, path, body) {
  /** @type {import("../settings/change.js").Outcome} */
  const { nodes, away, warnings } = (await request(method, path, { body })).data;
  note(t("Applied on {nodes}.", { nodes: nodeNames(nodes) }));
  if (away.length > 0)
    note(t("No answer from {nodes}. A node gets the values of the cluster when it returns.", { nodes: away.join(", ") }), {
      isError: true,
    });
  for (const text of warnings) note(translated(text), { isError: true });
}

/** Fetches the named sources of a purpose, in their order. @param {Purpose} purpose @param {{ every?: number }} [options] */
export function useSources(purpose, options) {
  /** @type {import("../../answer.js").Live<Source[]>} */
  const found = useAnswer(scope() ? null : "sources", {}, options);
  return { ...found, data: found.data?.filter((one) => one.purpose === purpose) };
}

/**
 * Returns false if no node asks the built-in database.
 * @param {Purpose} purpose
 * @param {(settings: Record<string, string> | null) => boolean} fits Gets the settings of a named source, or `null` for the plugin.
 */
export function useBuiltIn(purpose, fits) {
  const { data: sources } = useSources(purpose);
  const plugin = pluginsOf(useAnswer(scope() ? null : "plugins"), "plugins").get("emqx_auth_mnesia");
  if (!sources || !plugin || (plugin.on.length > 0 && fits(null))) return true;
  return sources.some((one) => readsBuiltIn(one.type) && one.enable && fits(one.settings));
}

/** The warning above users or rules that have no effect. @param {{ purpose: Purpose, isAsked: boolean }} props */
export const Unasked = ({ purpose, isAsked }) => html`
  <div class="state">
    ${
      !isAsked &&
      html`<p class="message warn" role="status">
        ${t("This has no effect now, because no source that is switched on reads it.")}${" "}
        <a href=${href([PAGES[purpose], "sources"])}>${t("Show the sources")}</a>
      </p>`
    }
  </div>
`;

/** True if some listener asks both sources. @param {Source} one @param {Source} other */
const shareChain = ({ listener: one }, { listener: other }) =>
  one === other || ((!one || !other) && !`${one}${other}`.includes(":"));

/** Says who decides without a source. @param {Source} source @param {Source[]} all */
function lossOf(source, all) {
  if (!source.enable) return null;
  if (source.purpose === "acl") return html`<p>${t("Its rules no longer count. The other sources and acl_nomatch decide.")}</p>`;
  const covers = (/** @type {Source} */ one) => `${source.listener}:`.startsWith(one.listener && `${one.listener}:`);
  return all.some((one) => one.key !== source.key && one.enable && covers(one))
    ? html`<p>${t("Clients that only this source knows can no longer log in. Connected clients stay connected.")}</p>`
    : html`<p class="message warn" role="alert">
        ${t("No other named source checks all of its clients. If allow_anonymous is true, anybody may then connect without a password.")}
      </p>`;
}

/**
 * The buttons of a source in the list.
 * @param {{ source: Source, all: Source[], onDone: () => void }} props `all` has the sources of the same purpose.
 */
export function SourceButtons({ source, all, onDone }) {
  const { name, enable } = source;
  const run = (/** @type {string} */ method, /** @type {string} */ path, /** @type {unknown} */ body) => async () => {
    await sendChange(method, path, body);
    onDone();
  };
  const before = all.slice(0, all.indexOf(source)).findLast((one) => shareChain(one, source))?.name;
  const earlier = () =>
    ask({
      title: t("Ask {name} earlier?", { name }),
      text: t("It then decides before {other}.", { other: before ?? "" }),
      yes: t("Ask earlier"),
      action: run("POST", `${pathOf(source)}/move`, { to: `before:${before}` }),
    });
  const verb = enable ? t("Switch off") : t("Switch on");
  const toggle = () =>
    ask({
      title: `${verb}: ${name}`,
      text: lossOf(source, all) ?? t("The nodes ask it from now on."),
      yes: verb,
      isDanger: enable,
      action: run("PUT", pathOf(source), { settings: { ...source.settings, enable: String(!enable) } }),
    });
  const remove = () =>
    ask({
      title: t("Remove {name}?", { name }),
      text: html`${lossOf(source, all)}<p>${t("Its settings are lost.")} ${readsBuiltIn(source.type) && t("The built-in users and rules stay stored.")}</p>`,
      yes: t("Remove"),
      isDanger: true,
      action: run("DELETE", pathOf(source), undefined),
    });
  const button = (/** @type {string} */ label, /** @type {() => void} */ onClick, kind = "") =>
    html`<button class=${kind} aria-label=${`${label}: ${name}`} onClick=${onClick}>${label}</button>`;
  return html`
    ${before !== undefined && button(t("Ask earlier"), earlier)}
    <a class="button" aria-label=${`${t("Change")}: ${name}`} href=${href([PAGES[source.purpose], "sources", name])}>${t("Change")}</a>
    ${button(verb, toggle)}${button(t("Remove"), remove, "danger")}
  `;
}
