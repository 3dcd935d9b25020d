/** Names that devices gave. */

import { html } from "../html.js";
import { href } from "../route.js";
import { t } from "../words.js";

/** A topic or a topic filter. @param {string} topic */
export const topicText = (topic) => html`<span class="code">${topic}</span>`;

/** A link to a client. @param {string} id */
export const clientLink = (id) => (id ? html`<a href=${href(["clients", id])}>${id}</a>` : "–");

/** Few nodes by name, more as a number. @param {Iterable<string>} names */
export function nodeNames(names) {
  const all = [...names];
  return all.length > 3 ? t("{n} nodes", { n: all.length }) : all.join(", ");
}
