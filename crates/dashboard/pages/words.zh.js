/** Chinese texts, by the English ones. */

import { access } from "./zh/access.js";
import { backups } from "./zh/backups.js";
import { changes } from "./zh/changes.js";
import { clients } from "./zh/clients.js";
import { cluster } from "./zh/cluster.js";
import { lists } from "./zh/lists.js";
import { messages } from "./zh/messages.js";
import { monitoring } from "./zh/monitoring.js";
import { queues } from "./zh/queues.js";
import { rules } from "./zh/rules.js";
import { shared } from "./zh/shared.js";
import { sso } from "./zh/sso.js";
import { streams } from "./zh/streams.js";
import { tenants } from "./zh/tenants.js";
import { tree } from "./zh/tree.js";

/** @type {Record<string, string>} */
export const chinese = {
  ...shared,
  ...lists,
  ...changes,
  ...clients,
  ...messages,
  ...queues,
  ...cluster,
  ...monitoring,
  ...rules,
  ...access,
  ...tenants,
  ...sso,
  ...tree,
  ...streams,
  ...backups,
};
