/** The confirmation before a ban. */

import { account, request } from "../api.js";
import { t } from "../words.js";
import { ask, note } from "./dialog.js";
import { choices } from "./filters.js";

/**
 * Asks for how long and why. `fields` ask for whom: `as` is `clientid`, `username` or `peerhost`, and `whoOf` returns the name.
 * @param {{ title: string, fields: import("./dialog.js").Field[], whoOf: (values: Record<string, string>) => string, reload: () => void }} props
 */
export function askBan({ title, fields, whoOf, reload }) {
  const lengths = { 3600: t("1 hour"), 86400: t("1 day"), 604800: t("1 week"), "": t("Until somebody removes the ban") };
  ask({
    title,
    text: t("The sessions of banned clients end, with their subscriptions and waiting messages."),
    fields: [
      ...fields,
      { name: "length", label: t("Duration"), type: "select", choices: choices(lengths), value: "3600" },
      { name: "reason", label: t("Reason") },
    ],
    yes: t("Ban"),
    isDanger: true,
    action: async (values) => {
      const who = whoOf(values);
      const until = values.length ? Math.floor(Date.now() / 1000) + Number(values.length) : null;
      await request("POST", "banned", {
        body: { as: values.as, who, until, reason: values.reason, by: account.value?.username },
      });
      note(t("{who} is banned.", { who }));
      reload();
    },
  });
}
