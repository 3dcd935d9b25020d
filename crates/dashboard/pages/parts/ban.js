/** The confirmation before a ban. */

import { account, request } from "../api.js";
import { t } from "../words.js";
import { ask, note } from "./dialog.js";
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
      await sendBan(who, values);
      note(t("{who} is banned.", { who }));
      reload();
    },
  });
}
