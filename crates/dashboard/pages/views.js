/** All pages, in the order of the navigation. */

import { Access } from "./views/access.js";
import { Accounts } from "./views/accounts.js";
import { Alarms } from "./views/alarms.js";
import { Api } from "./views/api.js";
import { Backups } from "./views/backups.js";
import { Clients } from "./views/clients.js";
import { Cluster } from "./views/cluster.js";
import { Counters } from "./views/counters.js";
import { Draining } from "./views/draining.js";
import { Listeners } from "./views/listeners.js";
import { Nodes } from "./views/nodes.js";
import { Overview } from "./views/overview.js";
import { Plugins } from "./views/plugins.js";
import { Rules } from "./views/rules.js";
import { Settings } from "./views/settings.js";
import { Topics } from "./views/topics.js";
import { Traces } from "./views/traces.js";
import { Try } from "./views/try.js";
import { t } from "./words.js";

/**
 * `page` gets the parts of the address after `path`.
 * @type {{ path: string, title: () => string, page: (props: { parts: string[] }) => unknown }[]}
 */
export const views = [
  { path: "", title: () => t("Overview"), page: Overview },
  { path: "nodes", title: () => t("Nodes"), page: Nodes },
  { path: "counters", title: () => t("Counters"), page: Counters },
  { path: "clients", title: () => t("Clients"), page: Clients },
  { path: "topics", title: () => t("Topics"), page: Topics },
  { path: "rules", title: () => t("Rules"), page: Rules },
  { path: "traces", title: () => t("Traces"), page: Traces },
  { path: "try", title: () => t("Try MQTT"), page: Try },
  { path: "cluster", title: () => t("Cluster"), page: Cluster },
  { path: "draining", title: () => t("Drain and rebalance"), page: Draining },
  { path: "alarms", title: () => t("Alarms"), page: Alarms },
  { path: "listeners", title: () => t("Listeners"), page: Listeners },
  { path: "plugins", title: () => t("Plugins"), page: Plugins },
  { path: "settings", title: () => t("Settings"), page: Settings },
  { path: "access", title: () => t("Access"), page: Access },
  { path: "accounts", title: () => t("Accounts"), page: Accounts },
  { path: "backups", title: () => t("Backups"), page: Backups },
  { path: "api", title: () => t("HTTP API"), page: Api },
];
