/** Chinese texts, by the English ones. */

import { clients } from "./zh/clients.js";
import { cluster } from "./zh/cluster.js";
import { lists } from "./zh/lists.js";
import { messages } from "./zh/messages.js";
import { rules } from "./zh/rules.js";
import { shared } from "./zh/shared.js";

/** @type {Record<string, string>} */
export const chinese = { ...shared, ...lists, ...clients, ...messages, ...cluster, ...rules };
