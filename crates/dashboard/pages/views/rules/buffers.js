/** The buffers of all actions, the web hook, bridges and hook servers. */

import { useAnswer } from "../../answer.js";
import { segment } from "../../api.js";
import { bytes, duration, number } from "../../format.js";
import { html } from "../../html.js";
import { nodeLink } from "../../parts/names.js";
import { Badge, Card, Page, Silent, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { translated } from "../../reported.js";
import { href } from "../../route.js";
import { t } from "../../words.js";
import { total } from "./data.js";
import { DeadLetters } from "./dead-letters.js";
import { LastErrors, meanDelay, oldest } from "./flow.js";

/**
 * @import { Live } from "../../answer.js"
 * @import { Column } from "../../parts/table.js"
 * @import { OfNode } from "./data.js"
 * @typedef {{ name: string, metrics: OfNode[] }} Row A buffer on all nodes, or on one.
 */

/** The largest page of the API. */
const ROWS_MAX = 10_000;

/** The name of an action's buffer has generated ids. @param {string} name @param {OfNode[]} [nodes] @returns {string} */
const titleOf = (name, nodes = []) => translated(nodes.find((one) => one.title)?.title ?? name);

export function Buffers() {
  /** @type {Live<OfNode[]>} */
  const found = useAnswer("buffers", { _limit: ROWS_MAX });
  /** @type {Map<string, OfNode[]>} */
  const byName = new Map();
  for (const one of found.data ?? []) byName.set(one.name, [...(byName.get(one.name) ?? []), one]);
  const rows = [...byName].map(([name, metrics]) => ({ name, metrics }));
  const link = (/** @type {Row} */ { name, metrics }) =>
    html`<a href=${href(["rules", "buffers", name])} title=${name}>${titleOf(name, metrics)}</a>`;
  return html`
    <${State} of=${found} />
    <${Silent} silent=${found.meta?.silent} />
    ${found.meta?.hasnext && html`<p class="message warn">${t("There are too many buffers for this list. Some are missing.")}</p>`}
    <${Table} name="buffers" caption=${t("Buffers")} rows=${found.data && rows} columns=${columns(t("Buffer"), link)} silent=${found.meta?.silent}
      empty=${t("There are no buffers. Each action with a resource, the web hook and each bridge has one.")} />
  `;
}

/** @param {{ name: string }} props */
export function BufferPage({ name }) {
  const path = `buffers/${segment(name)}`;
  /** @type {Live<OfNode[]>} */
  const found = useAnswer(path, {}, { every: 2000 });
  const rows = found.data?.map((one) => ({ name: one.node, metrics: [one] }));
  return html`
    <${Page} title=${titleOf(name, found.data)}>
      <p class="message"><a href=${href(["rules", "buffers"])}>${t("All buffers")}</a></p>
      <${State} of=${found} />
      <${Silent} silent=${found.meta?.silent} />
      ${
        rows &&
        html`
          <${Card} title=${t("Nodes")}><${Table} caption=${t("Nodes")} rows=${rows} columns=${columns(t("Node"), (row) => nodeLink(row.name))} /><//>
          <${DeadLetters} path=${`${path}/dead_letters`} count=${total({ metrics: found.data }, "dead_letters")}
            queued=${total({ metrics: found.data }, "queued")} onDone=${found.reload} />
        `
      }
    <//>
  `;
}

/** @param {string} title @param {(row: Row) => unknown} name @returns {Column<Row>[]} */
function columns(title, name) {
  /** @type {(title: string, metric: string) => Column<Row>} */
  const count = (title, metric) => ({
    title,
    isNumber: true,
    by: (row) => total(row, metric),
    cell: (row) => number(total(row, metric)),
  });
  return [
    {
      title,
      by: (row) => row.name,
      cell: (row) =>
        html`${name(row)} ${row.metrics.some((one) => one.is_failing) && html`<${Badge} kind="bad">${t("failing")}<//>`}<${LastErrors} nodes=${row.metrics} />`,
    },
    {
      ...count(t("Backlog"), "queued"),
      cell: (row) => html`${number(total(row, "queued"))}<p class="note">${bytes(total(row, "queued_bytes"))}</p>`,
    },
    { title: t("Longest wait"), isNumber: true, by: oldest, cell: (row) => duration(oldest(row) || undefined) },
    { title: t("Mean delay"), isNumber: true, by: (row) => meanDelay(row) ?? 0, cell: (row) => duration(meanDelay(row)) },
    count(t("Succeeded"), "success"),
    count(t("Dropped"), "dropped"),
    count(t("Dead letters"), "dead_letters"),
  ];
}
