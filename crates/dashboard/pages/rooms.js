/** All pages, in the order of the navigation. */

import { Access } from "./rooms/access.js";
import { Accounts } from "./rooms/accounts.js";
import { Alarms } from "./rooms/alarms.js";
import { Api } from "./rooms/api.js";
import { Backups } from "./rooms/backups.js";
import { Clients } from "./rooms/clients.js";
import { Cluster } from "./rooms/cluster.js";
import { Listeners } from "./rooms/listeners.js";
import { Overview } from "./rooms/overview.js";
import { Plugins } from "./rooms/plugins.js";
import { Settings } from "./rooms/settings.js";
import { Topics } from "./rooms/topics.js";
import { Traces } from "./rooms/traces.js";
import { Try } from "./rooms/try.js";
import { t } from "./words.js";

/**
 * `page` gets the parts of the address after `path`.
 * @type {{ path: string, title: () => string, page: (props: { parts: string[] }) => unknown }[]}
 */
export const rooms = [
  { path: "", title: () => t("Overview"), page: Overview },
  { path: "clients", title: () => t("Clients"), page: Clients },
  { path: "topics", title: () => t("Topics"), page: Topics },
  { path: "traces", title: () => t("Traces"), page: Traces },
  { path: "try", title: () => t("Try MQTT"), page: Try },
  { path: "cluster", title: () => t("Cluster"), page: Cluster },
  { path: "alarms", title: () => t("Alarms"), page: Alarms },
  { path: "listeners", title: () => t("Listeners"), page: Listeners },
  { path: "plugins", title: () => t("Plugins"), page: Plugins },
  { path: "settings", title: () => t("Settings"), page: Settings },
  { path: "access", title: () => t("Access"), page: Access },
  { path: "accounts", title: () => t("Accounts"), page: Accounts },
  { path: "backups", title: () => t("Backups"), page: Backups },
  { path: "api", title: () => t("HTTP API"), page: Api },
];
