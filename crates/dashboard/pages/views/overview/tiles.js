/** The present load of some nodes, as large figures. */

import { number, short } from "../../format.js";
import { html } from "../../html.js";
import { Metric } from "../../parts/page.js";
import { href } from "../../route.js";
import { t } from "../../words.js";
import { combined } from "./load.js";

/** @param {{ of: import("../nodes/members.js").Member[], node?: string }} props The links lead to lists of `node`. */
export function Tiles({ of, node }) {
  const rate = (/** @type {string} */ name) =>
    combined(
      name,
      of.map((one) => one.last[name]),
    );
  const count = (/** @type {string} */ name) =>
    number(
      combined(
        name,
        of.map((one) => one.stats[`${name}.count`]),
      ),
    );
  const link = (/** @type {string[]} */ parts, /** @type {string} */ label, query = {}) =>
    html`<a href=${href(parts, { node, ...query })}>${label}</a>`;
  // The series `dropped` also has the messages without a subscriber, which a rule may have stored.
  const dropped = rate("undelivered") ?? 0;
  const clients = dropped > 0 && html`· ${link(["clients"], t("Clients"), { _gte_mqueue_dropped: 1 })}`;
  return html`
    <div class="metrics">
      <${Metric} label=${link(["clients"], t("Connected clients"))} value=${count("live_connections")}
        note=${t("sessions: {n}", { n: count("sessions") })} />
      <${Metric} label=${link(["counters", "gauges"], t("Subscriptions"))} value=${count("subscriptions")}
        note=${t("shared: {n}", { n: count("subscriptions.shared") })} />
      <${Metric} label=${link(["counters", "messages"], t("Messages in"))} value=${short(rate("received"))} note=${t("per second")} />
      <${Metric} label=${link(["counters", "messages"], t("Messages out"))} value=${short(rate("sent"))} note=${t("per second")} />
      <${Metric} label=${link(["counters"], t("Dropped"))} value=${short(dropped)} note=${html`${t("per second")} ${clients}`}
        kind=${dropped > 0 ? "warn" : ""} />
    </div>
  `;
}
