/** Payloads of messages as people read them. */

import { t } from "../words.js";

const utf8 = new TextDecoder();

/** @typedef {"text" | "json" | "hex"} Form */

/** The forms, for a field to choose one. */
export const forms = () => [
  { value: "text", label: t("Text") },
  { value: "json", label: "JSON" },
  { value: "hex", label: t("Hexadecimal") },
];

/** Returns a payload as text. One that is not JSON stays as it is. @param {Uint8Array} bytes @param {Form} form */
export function payloadText(bytes, form) {
  if (form === "hex") return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
  const text = utf8.decode(bytes);
  return form === "json" ? indented(text) : text;
}

/** Levels of JSON that are indented. A device may send thousands. */
const LEVELS_MAX = 40;

/** @param {string} text */
export function isJson(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Returns JSON with a line for each value. Numbers keep all their digits, which JSON.stringify rounds. @param {string} text */
export function indented(text) {
  if (!isJson(text)) return text;
  let level = 0;
  const line = () => `\n${"  ".repeat(Math.min(level, LEVELS_MAX))}`;
  return text.trim().replace(/"(?:[^"\\]|\\.)*"|[[{]\s*[\]}]|[[{\]},:]|\s+/g, (part) => {
    if (part.startsWith('"')) return part;
    if (part.length > 1 || !part.trim()) return part.replace(/\s/g, "");
    if (part === ":") return ": ";
    if (part === ",") return `,${line()}`;
    const isOpening = "[{".includes(part);
    level += isOpening ? 1 : -1;
    return isOpening ? part + line() : line() + part;
  });
}

/** Returns the form in which a payload is best read. @param {Uint8Array} bytes @returns {Form} */
export function formOf(bytes) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    if (/[^\P{Cc}\s]/u.test(text)) return "hex";
    return /^\s*[[{]/.test(text) ? "json" : "text";
  } catch {
    return "hex";
  }
}
