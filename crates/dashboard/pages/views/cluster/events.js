/** The latest changes of the members. */

import { useAnswer } from "../../answer.js";
import { time } from "../../format.js";
import { html } from "../../html.js";
import { withNodeLinks } from "../../parts/names.js";
import { Badge, Card, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { reported } from "../../reported.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";

/** @typedef {{ at: number, node: string, event: string, text: string }} ClusterEvent */

/** @type {Record<string, string>} */
const KINDS = {
  joined: "good",
  healed: "good",
  serves: "good",
  split: "bad",
  silent: "bad",
  stopped: "warn",
  left: "warn",
  autocleaned: "warn",
};

/** The name of an event. @param {string} event */
const eventName = (event) =>
  ({
    joined: t("joined"),
    renamed: t("renamed"),
    left: t("left"),
    autocleaned: t("removed"),
    serves: t("running"),
    silent: t("silent"),
    stopped: t("stopped"),
    split: t("split"),
    healed: t("merged"),
  })[event] ?? event;

/** Number of events that are shown at first. */
const FEW = 8;

/** @param {{ node?: string }} props `node` selects the events about one node. */
export function Events({ node }) {
  const events = useAnswer("cluster/events");
  const [isLong, setIsLong] = useState(false);
  const all = /** @type {ClusterEvent[] | undefined} */ (events.data)?.filter((one) => !node || one.node === node);
  const more =
    all &&
    all.length > FEW &&
    html`
    <button aria-expanded=${isLong} onClick=${() => setIsLong(!isLong)}>${isLong ? t("Show fewer") : t("Show all {n}", { n: all.length })}</button>`;
  /** @type {import("../../parts/table.js").Column<ClusterEvent>[]} */
  const columns = [
    { title: t("Time"), cell: (one) => time(one.at) },
    {
      title: t("Event"),
      cell: (one) => html`<${Badge} kind=${KINDS[one.event] ?? "plain"}>${eventName(one.event)}<//>`,
    },
    { title: t("Description"), cell: (one) => withNodeLinks(reported(one.text), [one.node]) },
  ];
  return html`
    <${Card} title=${t("Last events")} note=${node ? t("as the node of this dashboard saw them") : t("as this node saw them")} actions=${more} wide>
      <${State} of=${events} />
      <${Table}
        caption=${t("Last events")}
        rows=${isLong ? all : all?.slice(0, FEW)}
        columns=${columns}
        empty=${node ? undefined : t("Nothing has happened since this node started.")}
      />
    <//>
  `;
}
