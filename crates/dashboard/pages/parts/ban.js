/** The confirmation before a ban. */

import { account, request, scope, segment } from "../api.js";
import { number } from "../format.js";
import { t } from "../words.js";
import { ask, askAgain, note } from "./dialog.js";
import { choices } from "./filters.js";

/** The warning before a ban, and the fields for how long and why. @returns {{ text: string, fields: import("./dialog.js").Field[] }} */
export function banTerms() {
  const lengths = { 3600: t("1 hour"), 86400: t("1 day"), 604800: t("1 week"), "": t("Until somebody removes the ban") };
  return {
    text: t("The sessions of banned clients end, with their subscriptions and waiting messages."),
    fields: [
      { name: "length", label: t("Duration"), type: "select", choices: choices(lengths), value: "3600" },
      { name: "reason", label: t("Reason") },
    ],
  };
}

/** @param {string} who @param {Record<string, string>} values `as`, `tenant`, and the fields of `banTerms`. */
export function sendBan(who, { as, tenant, length, reason }) {
  const until = length ? Math.floor(Date.now() / 1000) + Number(length) : null;
  return request("POST", "banned", { query: { _tenant: tenant }, body: { as, who, until, reason, by: account.value?.username } });
}

/** The number of the sessions that have a user name or a client id. @param {string} kind @param {string} name @param {string} [tenant] */
export async function countSessions(kind, name, tenant) {
  const path = kind === "username" ? `clients/username/${segment(name)}` : `clients/${segment(name)}`;
  return (await request("GET", path, { query: { _limit: 1, _tenant: tenant } })).meta?.count ?? 0;
}

/** Returns false if a ban hits more than the one client that it names, and the operator objects. @param {string} who @param {Record<string, string>} values */
async function confirmReach(who, { as, tenant }) {
  const isName = as === "clientid" || as === "username";
  if (!isName && (scope() || tenant)) return true;
  const counted = isName
    ? countSessions(as, who, tenant)
    : request("GET", `banned/${as}/${segment(who)}/sessions`).then((answer) => answer.data);
  // A ban must also work while the nodes cannot count.
  const count = await counted.catch(() => 0);
  const text = t("Sessions that this ban ends: {n}. Their clients are disconnected.", { n: number(count) });
  return count <= Number(isName) || askAgain({ title: t("Ban {id}?", { id: who }), text, yes: t("Ban") });
}

/**
 * Asks for how long and why. `fields` ask for whom: `as` is `clientid`, `username` or `peerhost`, and `whoOf` returns the name.
 * @param {{ title: string, fields: import("./dialog.js").Field[], whoOf: (values: Record<string, string>) => string, reload: () => void }} props
 */
export function askBan({ title, fields, whoOf, reload }) {
  const terms = banTerms();
  ask({
    title,
    text: terms.text,
    fields: [...fields, ...terms.fields],
    yes: t("Ban"),
    isDanger: true,
    action: async (values) => {
      const who = whoOf(values);
      if (!(await confirmReach(who, values))) throw new Error(t("Nothing has changed."));
      await sendBan(who, values);
      note(t("{who} is banned.", { who }));
      reload();
    },
  });
}
