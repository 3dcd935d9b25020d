/** Finds the kind of an alarm, and groups alarms by kind. */

import { withNodeLinks } from "../../parts/names.js";
import { reported } from "../../reported.js";
import { t } from "../../words.js";
import { kinds } from "./texts.js";

/** @typedef {import("./texts.js").Kind} Kind */

/** The texts for a server that is in reach, by the `fault` in the details of an alarm. @param {string} key @param {unknown} fault @returns {Partial<Kind>} */
function ofFault(key, fault) {
  if (fault === "login_refused") {
    const todo = t("The server answers. Correct the user name, the password or the key.");
    return key === "resource" ? { title: t("A resource refuses the login"), todo } : { todo };
  }
  if (fault !== "other") return {};
  const todo = t("The alarm has the last error, which names the cause.");
  return key === "resource" ? { title: t("A resource cannot be used"), todo } : { todo };
}

/** The kind of an alarm. One that is not known has its name as title, and comes last. @param {Pick<AlarmJson, "name" | "details">} alarm @returns {Kind & { name: string, rank: number }} */
export function kindOf({ name, details }) {
  const key = name.split("/")[0];
  const all = kinds();
  const rank = Object.keys(all).indexOf(key);
  return rank < 0
    ? { title: key, text: "", todo: "", name: key, rank: 99 }
    : { ...all[key], ...ofFault(key, details?.fault), name: key, rank };
}

/**
 * @typedef {{ name: string, message: string, details?: Record<string, any>, activate_at: number, duration: number }} AlarmJson
 *   Times are microseconds.
 * @typedef {{ node: string, alarms: AlarmJson[], error?: string }} NodeAlarms
 * @typedef {AlarmJson & { node: string }} Alarm
 * @typedef {{ kind: ReturnType<typeof kindOf>, nodes: string[], alarms: Alarm[] }} Group The alarms of one kind.
 */

/** The alarms of all nodes, or of one. @param {NodeAlarms[]} nodes @param {string} [node] @returns {Alarm[]} */
export const alarmsOf = (nodes, node) =>
  nodes.filter((one) => !node || one.node === node).flatMap((one) => one.alarms.map((alarm) => ({ ...alarm, node: one.node })));

/** One kind has a group for each advice. @param {Group["kind"]} kind */
export const idOfKind = ({ name, todo }) => `${name} ${todo}`;

/** Groups alarms by kind, the most urgent first. @param {NodeAlarms[]} nodes @param {string} [node] @returns {Group[]} */
export function groupsOf(nodes, node) {
  /** @type {Map<string, Group>} */
  const groups = new Map();
  for (const alarm of alarmsOf(nodes, node)) {
    const kind = kindOf(alarm);
    const group = groups.get(idOfKind(kind)) ?? { kind, nodes: [], alarms: [] };
    if (!group.nodes.includes(alarm.node)) group.nodes.push(alarm.node);
    group.alarms.push(alarm);
    groups.set(idOfKind(kind), group);
  }
  return [...groups.values()].sort((a, b) => a.kind.rank - b.kind.rank);
}

/** Some messages repeat all details as JSON. @param {Alarm} alarm */
export const messageOf = ({ name, message }) =>
  withNodeLinks(reported(message.replace(/: \{.*\}$/s, "")), /^(node|data_lane)_/.test(name) ? name.split("/") : []);
