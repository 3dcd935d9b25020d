/** The template tag of all pages. It shows the characters with which a name could pass for another one. */

import { html as template } from "./vendor/preact.js";

/** Controls except tabs and line breaks, marks of the writing direction, and characters without a width. */
const HIDDEN = /[^\P{Cc}\t\n\r]|[\p{Bidi_Control}\u00ad\u200b\u2028\u2029\u2060\ufeff]/gu;

/** Replaces each hidden character by its number, such as `<U+202E>`. @param {string} text */
export const visible = (text) =>
  text.replace(HIDDEN, (char) => `<U+${char.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}>`);

/** Changes only the text of elements. Links, fields and requests keep the real names. @param {any} node @returns {any} */
function withVisibleText(node) {
  if (typeof node === "string") return visible(node);
  if (Array.isArray(node)) return node.map(withVisibleText);
  if (node?.props?.children) node.props.children = withVisibleText(node.props.children);
  return node;
}

/** @type {typeof template} */
export const html = (strings, ...values) => withVisibleText(template(strings, ...values));
