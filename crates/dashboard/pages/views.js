/** All pages, in the groups of the navigation. */

import { scope } from "./api.js";
import { Bans } from "./views/access/bans.js";
import { Authentication, Authorization } from "./views/access.js";
import { Accounts } from "./views/accounts.js";
import { Alarms } from "./views/alarms.js";
import { Api } from "./views/api.js";
import { Backups } from "./views/backups.js";
import { Clients } from "./views/clients.js";
import { Cluster } from "./views/cluster.js";
import { Counters } from "./views/counters.js";
import { Devices } from "./views/devices.js";
import { Draining } from "./views/draining.js";
import { Gateways } from "./views/gateways.js";
import { Listeners } from "./views/listeners.js";
import { Nodes } from "./views/nodes.js";
import { Overview } from "./views/overview.js";
import { Plugins } from "./views/plugins.js";
import { Rules } from "./views/rules.js";
import { Schemas } from "./views/schemas.js";
import { Security } from "./views/security.js";
import { Settings } from "./views/settings.js";
import { Streams } from "./views/streams.js";
import { OwnUsage } from "./views/tenants/usage.js";
import { Tenants } from "./views/tenants.js";
import { Topics } from "./views/topics.js";
import { Traces } from "./views/traces.js";
import { Try } from "./views/try.js";
import { t } from "./words.js";

/**
 * `page` gets the parts of the address after `path`. Only the platform has a page, unless `audience` says otherwise.
 * @typedef {{ path: string, title: () => string, page: (props: { parts: string[] }) => unknown,
 *   audience?: "tenants" | "all" }} View
 */

/** @type {{ title: () => string, views: View[] }[]} */
const GROUPS = [
  {
    title: () => t("Monitoring"),
    views: [
      { path: "", title: () => t("Overview"), page: Overview },
      { path: "", title: () => t("Usage"), page: OwnUsage, audience: "tenants" },
      { path: "counters", title: () => t("Counters"), page: Counters },
      { path: "alarms", title: () => t("Alarms"), page: Alarms },
      { path: "traces", title: () => t("Traces"), page: Traces, audience: "all" },
    ],
  },
  {
    title: () => t("Messaging"),
    views: [
      { path: "clients", title: () => t("Clients"), page: Clients, audience: "all" },
      { path: "devices", title: () => t("Devices"), page: Devices, audience: "all" },
      { path: "topics", title: () => t("Topics"), page: Topics, audience: "all" },
      { path: "streams", title: () => t("Streams and queues"), page: Streams, audience: "all" },
      { path: "schemas", title: () => t("Schemas"), page: Schemas, audience: "all" },
      { path: "rules", title: () => t("Rules"), page: Rules },
      { path: "try", title: () => t("Try MQTT"), page: Try },
    ],
  },
  {
    title: () => t("Access control"),
    views: [
      { path: "security", title: () => t("Security report"), page: Security },
      { path: "authentication", title: () => t("Authentication"), page: Authentication, audience: "all" },
      { path: "authorization", title: () => t("Authorization"), page: Authorization, audience: "all" },
      { path: "bans", title: () => t("Bans"), page: Bans, audience: "all" },
    ],
  },
  {
    title: () => t("Nodes and ports"),
    views: [
      { path: "nodes", title: () => t("Nodes"), page: Nodes },
      { path: "cluster", title: () => t("Cluster"), page: Cluster },
      { path: "draining", title: () => t("Drain and rebalance"), page: Draining },
      { path: "listeners", title: () => t("Listeners"), page: Listeners },
      { path: "gateways", title: () => t("Gateways"), page: Gateways },
    ],
  },
  {
    title: () => t("System"),
    views: [
      { path: "settings", title: () => t("Settings"), page: Settings },
      { path: "plugins", title: () => t("Plugins"), page: Plugins },
      { path: "tenants", title: () => t("Tenants"), page: Tenants },
      { path: "accounts", title: () => t("Accounts"), page: Accounts, audience: "all" },
      { path: "backups", title: () => t("Backups"), page: Backups },
      { path: "api", title: () => t("HTTP API"), page: Api },
    ],
  },
];

/** The groups with the pages that the account can use. */
export function groups() {
  const isShown = (/** @type {View} */ { audience }) => (scope() ? Boolean(audience) : audience !== "tenants");
  return GROUPS.map((group) => ({ ...group, views: group.views.filter(isShown) })).filter((group) => group.views.length > 0);
}

/** Returns the page of an address. @param {string[]} parts */
export function findView(parts) {
  const views = groups().flatMap((group) => group.views);
  return views.find((one) => one.path === (parts[0] ?? "")) ?? views[0];
}
