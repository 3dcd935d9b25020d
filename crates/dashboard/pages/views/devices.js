/** The devices, and when they were last seen. */

import { time } from "../format.js";
import { html } from "../html.js";
import { timeColumn } from "../parts/columns.js";
import { anyOf, Filters } from "../parts/filters.js";
import { Rows, useList } from "../parts/list.js";
import { clientLink, nodeLink } from "../parts/names.js";
import { Badge, Card, Page } from "../parts/page.js";
import { reported } from "../reported.js";
import { useRoute } from "../route.js";
import { t } from "../words.js";

/**
 * A user that has never been seen has only one of its names.
 * @typedef {{ clientid?: string, username?: string, online?: boolean, since?: number, reason?: string, address?: string,
 *   node?: string, cert_ends_at?: number }} Device
 */

/** The filters of the API for each choice of the state. @type {Record<string, Record<string, string>>} */
const STATES = {
  online: { online: "true" },
  offline: { online: "false" },
  hour: { offline: "1h" },
  day: { offline: "1d" },
  certificate: { cert_ends: "30d" },
};

/** @param {Device} device */
const stateOf = ({ online }) =>
  online === undefined
    ? html`<${Badge}>${t("never seen")}<//>`
    : html`<${Badge} kind=${online ? "good" : "bad"}>${online ? t("online") : t("offline")}<//>`;

export function Devices() {
  const { state = "", id = "" } = useRoute().query;
  const found = useList("devices", state === "never" ? { never: "true" } : { ...STATES[state], _like_clientid: id });
  const states = anyOf({
    online: t("online"),
    offline: t("offline"),
    hour: t("offline for an hour"),
    day: t("offline for a day"),
    certificate: t("certificate ends within 30 days"),
    never: t("never seen"),
  });
  const fields = [
    { name: "state", label: t("State"), type: "select", choices: states },
    ...(state === "never" ? [] : [{ name: "id", label: t("Client id") }]),
  ];
  /** @type {import("../parts/table.js").Column<Device>[]} */
  const columns = [
    { title: t("Client id"), cell: (one) => (one.online ? clientLink(one.clientid ?? "") : (one.clientid ?? "–")) },
    { title: t("State"), cell: stateOf },
    { ...timeColumn(t("Since"), (one) => one.since ?? 0), cell: (one) => (one.since ? time(one.since) : "–") },
    { title: t("Reason"), cell: (one) => one.reason ?? "–" },
    { title: t("User name"), cell: (one) => one.username ?? "–" },
    { title: t("Address"), cell: (one) => one.address ?? "–" },
    { title: t("Node"), cell: (one) => nodeLink(one.node ?? "") },
    {
      ...timeColumn(t("Certificate ends"), (one) => one.cert_ends_at ?? 0),
      cell: (one) => (one.cert_ends_at ? time(one.cert_ends_at) : "–"),
    },
  ];
  // The refusal names the setting that is off as shipped.
  if (found.error?.includes("broker.last_seen")) {
    const hint = t(
      "The nodes record no devices yet. This command keeps each for 30 days: `flockmq conf set broker.last_seen 30d`",
    );
    return html`<${Page} title=${t("Devices")}><p class="card message">${reported(hint)}</p><//>`;
  }
  return html`
    <${Page} title=${t("Devices")}>
      <${Card}>
        <${Filters} fields=${fields} />
        <${Rows} of=${found} caption=${t("Devices")} columns=${columns} name="devices"
          id=${(/** @type {Device} */ one) => JSON.stringify([one.clientid, one.username])} empty=${t("No device matches.")} />
      <//>
    <//>
  `;
}
