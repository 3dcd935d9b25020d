/** Numbers and times as people read them. */

import { locale, t } from "./words.js";

/**
 * Makes a format once for each language, because that takes longer than to use it a hundred times.
 * @template T
 * @param {(locale: string) => T} make
 */
function once(make) {
  /** @type {Record<string, T>} */
  const made = {};
  return () => {
    made[locale()] ??= make(locale());
    return made[locale()];
  };
}

/** @type {Intl.DateTimeFormatOptions} */
const clock = { hour: "2-digit", minute: "2-digit", second: "2-digit" };
const ofToday = once((name) => new Intl.DateTimeFormat(name, clock));
const ofOtherDays = once((name) => new Intl.DateTimeFormat(name, { year: "numeric", month: "short", day: "numeric", ...clock }));
const digits = [0, 1].map((count) => once((name) => new Intl.NumberFormat(name, { maximumFractionDigits: count })));

/** @param {number | null | undefined} value */
export function number(value) {
  if (value === null || value === undefined) return "–";
  return digits[Math.abs(value) < 10 && !Number.isInteger(value) ? 1 : 0]().format(value);
}

/** @param {number | null | undefined} value */
export const percent = (value) => (typeof value === "number" ? `${number(value)} %` : "–");

/** A number with at most four characters: 1.2k, 35M. @param {number | null | undefined} value */
export function short(value) {
  if (value === null || value === undefined) return "–";
  const units = ["", "k", "M", "G", "T"];
  let [rest, unit] = [value, 0];
  while (Math.abs(rest) >= 1000 && unit < units.length - 1) [rest, unit] = [rest / 1000, unit + 1];
  return `${rest < 10 && !Number.isInteger(rest) ? rest.toFixed(1) : Math.round(rest)}${units[unit]}`;
}

/** @param {number | null | undefined} value */
export function bytes(value) {
  if (value === null || value === undefined) return "–";
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let [rest, unit] = [value, 0];
  while (rest >= 1024 && unit < units.length - 1) [rest, unit] = [rest / 1024, unit + 1];
  return `${unit > 0 && rest < 10 ? rest.toFixed(1) : Math.round(rest)} ${units[unit]}`;
}

/** A moment, in milliseconds since 1970. @param {number | null | undefined} at */
export function time(at) {
  if (!at) return "–";
  const isToday = new Date(at).toDateString() === new Date().toDateString();
  return (isToday ? ofToday : ofOtherDays)().format(at);
}

/** A length of time, in milliseconds. @param {number | null | undefined} length */
export function duration(length) {
  if (length === null || length === undefined) return "–";
  const seconds = Math.round(length / 1000);
  if (length < 1000) return t("{n} ms", { n: number(length) });
  if (seconds < 120) return t("{n} s", { n: seconds });
  if (seconds < 7200) return t("{n} min", { n: Math.round(seconds / 60) });
  if (seconds < 48 * 3600) return t("{n} h", { n: Math.round(seconds / 3600) });
  return t("{n} days", { n: Math.round(seconds / 86400) });
}
