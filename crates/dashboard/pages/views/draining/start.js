/** The forms that start an evacuation or a rebalance. */

import { request, segment } from "../../api.js";
import { html } from "../../html.js";
import { ask } from "../../parts/dialog.js";
import { t } from "../../words.js";

/** @import { Field } from "../../parts/dialog.js" */

/** @param {string} name @param {string} label @param {number} value @returns {Field} */
const numberField = (name, label, value) => ({ name, label, type: "number", value: String(value), required: true });

/** The options of both processes, with the defaults of the API. */
const pace = () => [
  numberField("wait_health_check", t("Seconds for the load balancer to notice"), 60),
  numberField("conn_evict_rate", t("Clients to disconnect per second"), 500),
  numberField("wait_takeover", t("Seconds for clients to reconnect"), 60),
  numberField("sess_evict_rate", t("Sessions to move per second"), 500),
];

/** @param {Field[]} fields @param {Record<string, string>} values */
function numbersOf(fields, values) {
  const wrong = fields.find(({ name }) => Number(values[name]) < 1);
  if (wrong) throw new Error(t("{name}: enter a number above 0.", { name: wrong.label }));
  return Object.fromEntries(fields.map(({ name }) => [name, Number(values[name])]));
}

/** @param {string} node @param {string} label @returns {Field} */
const nodeField = (node, label) => ({ name: node, label, type: "checkbox", value: "true" });

/** @param {string} node @param {string[]} serving @param {() => void} then */
export function askDrain(node, serving, then) {
  const others = serving.filter((one) => one !== node);
  ask({
    title: t("Drain {node}", { node }),
    text:
      others.length > 0
        ? t("The node disconnects its clients, moves its sessions and refuses new clients.")
        : html`<p class="message bad">${t("No other node is in service. The clients will have no node to connect to.")}</p>`,
    fields: [
      ...pace(),
      {
        name: "redirect_to",
        label: t("Server reference"),
        note: t("Optional. MQTT 5 clients get it, such as host1:1883 host2:1883."),
      },
      ...others.map((node) => nodeField(node, t("Move sessions to {node}", { node }))),
    ],
    yes: t("Drain"),
    isDanger: true,
    action: async (values) => {
      const chosen = others.filter((one) => values[one] === "true");
      const isAll = chosen.length === others.length;
      if (!isAll && chosen.length === 0) throw new Error(t("Choose at least one node."));
      const body = {
        ...numbersOf(pace(), values),
        redirect_to: values.redirect_to.trim() || undefined,
        migrate_to: isAll ? undefined : chosen,
      };
      await request("POST", `load_rebalance/${segment(node)}/evacuation/start`, { body });
      then();
    },
  });
}

/** The difference in clients that needs no rebalance. The API's default suits only large clusters. @param {number} mean */
export const toleranceOf = (mean) => Math.min(1000, Math.max(2, Math.round(mean / 10)));

/** @param {string[]} serving @param {number} tolerance @param {() => void} then */
export function askRebalance(serving, tolerance, then) {
  const numbers = [
    numberField("count", t("Tolerated difference in clients or sessions"), tolerance),
    numberField("percent", t("Tolerated difference in percent"), 10),
    ...pace(),
  ];
  ask({
    title: t("Rebalance"),
    text: t("Nodes above the average give clients to the others, until the difference is within one of the two tolerances."),
    fields: [...numbers, ...serving.map((node) => nodeField(node, node))],
    yes: t("Start"),
    action: async (values) => {
      const nodes = serving.filter((one) => values[one] === "true");
      if (nodes.length < 2) throw new Error(t("Choose at least two nodes."));
      const { count, percent, ...rest } = numbersOf(numbers, values);
      const factor = 1 + percent / 100;
      const thresholds = {
        abs_conn_threshold: count,
        abs_sess_threshold: count,
        rel_conn_threshold: factor,
        rel_sess_threshold: factor,
      };
      await request("POST", `load_rebalance/${segment(nodes[0])}/start`, { body: { ...rest, ...thresholds, nodes } });
      then();
    },
  });
}
