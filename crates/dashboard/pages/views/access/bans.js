/** Bans of client ids, users and addresses, one by one or by a pattern. */

import { may, request, segment } from "../../api.js";
import { time } from "../../format.js";
import { html } from "../../html.js";
import { askBan } from "../../parts/ban.js";
import { timeColumn } from "../../parts/columns.js";
import { ask, note } from "../../parts/dialog.js";
import { choices } from "../../parts/filters.js";
import { Rows, useList } from "../../parts/list.js";
import { clientLink } from "../../parts/names.js";
import { Card, Page } from "../../parts/page.js";
import { buttonColumn } from "../../parts/table.js";
import { useTenants } from "../../parts/tenant.js";
import { t } from "../../words.js";

/**
 * @typedef {"clientid" | "username" | "peerhost" | "peerhost_net" | "clientid_re" | "username_re" | "certificate"} Kind
 * @typedef {{ as: Kind, who: string, by: string, reason: string, at: number, until: number | null }} Ban
 */

export function Bans() {
  const found = useList("banned");
  const tenants = useTenants();
  const kinds = {
    clientid: t("client id"),
    username: t("user"),
    peerhost: t("address"),
    peerhost_net: t("network"),
    clientid_re: t("client ids that match"),
    username_re: t("user names that match"),
    certificate: t("key of a certificate"),
  };
  const add = () =>
    askBan({
      title: t("Add a ban"),
      fields: [
        { name: "as", label: t("Ban"), type: "select", choices: choices(kinds) },
        {
          name: "who",
          label: t("Name, address, network or pattern"),
          required: true,
          note: t(
            "A network looks like 10.1.0.0/16. A pattern is a regular expression such as ^test-. Without ^ and $ it matches any part of a name.",
          ),
        },
        ...tenants.fields.map((field) => ({ ...field, note: t("The devices of a tenant have names of their own.") })),
      ],
      whoOf: ({ who }) => who,
      reload: found.reload,
    });
  const drop = (/** @type {Pick<Ban, "as" | "who">} */ { as, who }) => request("DELETE", `banned/${as}/${segment(who)}`);
  /** @type {import("../../parts/selection.js").Bulk<Ban>} */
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
  /** @type {import("../../parts/table.js").Column<Ban>[]} */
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
    ...buttonColumn(
      may("operator"),
      (/** @type {Ban} */ one) => html`<button onClick=${() => remove(one)}>${t("Remove")}</button>`,
    ),
  ];
  return html`
    <${Page} title=${t("Bans")} actions=${may("operator") && html`<button class="main" onClick=${add}>${t("Add")}</button>`}>
      <${Card}>
        <${Rows} of=${found} caption=${t("Bans")} columns=${columns} id=${(/** @type {Ban} */ one) => `${one.as} ${one.who}`}
          name="bans" bulk=${may("operator") && bulk} empty=${t("Nobody is banned.")} />
      <//>
    <//>
  `;
}
