/** The limits of a tenant: their names, and their values in a form. */

import { bytes, number } from "../../format.js";
import { t } from "../../words.js";

/**
 * @typedef {"connections" | "sessions" | "publish_rate" | "byte_rate" | "retained_bytes"} SampledMeasure
 * @typedef {SampledMeasure | "stored_bytes" | "subscriptions"} Measure
 * @typedef {Record<string, number | null | undefined>} Limits
 * @typedef {{ name: string, title: string, format: typeof number }} Limit
 */

/** The limits whose usage has a history. @returns {(Limit & { measure: SampledMeasure })[]} */
export const sampledLimits = () => [
  { name: "max_connections", measure: "connections", title: t("Connected clients"), format: number },
  { name: "max_sessions", measure: "sessions", title: t("Sessions"), format: number },
  { name: "max_publish_rate", measure: "publish_rate", title: t("Messages per second"), format: number },
  { name: "max_byte_rate", measure: "byte_rate", title: t("Bytes per second"), format: bytes },
  { name: "max_retained_bytes", measure: "retained_bytes", title: t("Retained bytes"), format: bytes },
];

/** The limits whose usage the nodes measure. @returns {(Limit & { measure: Measure })[]} */
export const measuredLimits = () => [
  ...sampledLimits(),
  { name: "max_stored_bytes", measure: "stored_bytes", title: t("Stored bytes"), format: bytes },
  { name: "max_subscriptions", measure: "subscriptions", title: t("Subscriptions"), format: number },
];

/** @returns {Limit[]} */
export const queueLimits = () => [
  { name: "max_queue_messages", title: t("Messages in each queue"), format: number },
  { name: "max_queue_bytes", title: t("Bytes in each queue"), format: bytes },
];

const allLimits = () => [...measuredLimits(), ...queueLimits()];

/** @param {string[]} names */
export const limitTitles = (names) => names.map((name) => allLimits().find((one) => one.name === name)?.title ?? name).join(", ");

/** Each unit is 1,024 times the one before, as in the settings. */
const UNITS = ["", "K", "M", "G", "T"];

/** The value in its largest exact unit. @param {Limit} limit @param {Limits[string]} value */
function textOf({ format }, value) {
  const power = value && format === bytes ? UNITS.findLastIndex((_, power) => value % 1024 ** power === 0) : 0;
  return value && power ? `${value / 1024 ** power}${UNITS[power]}B` : String(value ?? "");
}

/** @param {Limit} limit @param {string} text */
function parse({ title, format }, text) {
  if (!text) return null;
  const [, digits, unit = ""] = text.match(format === bytes ? /^(\d+) ?(?:([KMGT])i?)?B?$/i : /^(\d+)$/) ?? [];
  const value = Number(digits) * 1024 ** UNITS.indexOf(unit.toUpperCase());
  if (Number.isSafeInteger(value) && value > 0) return value;
  throw new Error(`${title}: ${format === bytes ? t("Enter a size such as 500KB or 2GB.") : t("Enter a whole number above 0.")}`);
}

/** @param {Limits} limits @returns {import("../../parts/dialog.js").Field[]} */
export const limitFields = (limits) =>
  allLimits().map((one) => ({ name: one.name, label: one.title, value: textOf(one, limits[one.name]) }));

/**
 * Returns only the limits that the form has changed, so that a colleague's change of another one stays. `null` removes a limit.
 * @param {Limits} before
 * @param {Record<string, string>} values
 */
export const changedLimits = (before, values) =>
  Object.fromEntries(
    allLimits()
      .filter((one) => values[one.name] !== textOf(one, before[one.name]))
      .map((one) => [one.name, parse(one, values[one.name].trim())]),
  );
