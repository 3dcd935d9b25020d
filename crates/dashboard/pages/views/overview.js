/** Is the cluster well? */

import { useAnswer } from "../answer.js";
import { may } from "../api.js";
import { number } from "../format.js";
import { html } from "../html.js";
import { withNodeLinks } from "../parts/names.js";
import { Card, Page, Silent, State } from "../parts/page.js";
import { href } from "../route.js";
import { t } from "../words.js";
import { groupsOf } from "./alarms/kinds.js";
import { AlarmSummary } from "./alarms/summary.js";
import { colourOf, sentencesOf, silentOf, useMembers } from "./cluster/problems.js";
import { NodeTable, useAllNodes } from "./nodes/members.js";
import { FirstSteps } from "./overview/first-steps.js";
import { History } from "./overview/history.js";
import { Tiles } from "./overview/tiles.js";

/**
 * @typedef {import("./alarms/kinds.js").NodeAlarms} NodeAlarms
 * @typedef {import("./alarms/kinds.js").Group} Group
 */

export function Overview() {
  const nodes = useAllNodes();
  const members = useMembers();
  const alarms = useAnswer("alarms/activated");
  const groups = groupsOf(/** @type {NodeAlarms[]} */ (alarms.data ?? []));
  const present = nodes.data?.filter((one) => one.isMember);
  const former = nodes.data?.filter((one) => !one.isMember).length ?? 0;
  const links = html`
    ${former > 0 && html`<a href=${href(["nodes"])}>${t("Former members: {n}", { n: former })}</a>`}
    <a href=${href(["cluster"])}>${t("Show the cluster")}</a>`;
  return html`
    <${Page} title=${t("Overview")}>
      <${State} of=${members} />
      ${members.data && !members.error && html`<${Health} members=${members.data} alarms=${alarms.data ? groups : undefined} />`}
      <${Silent} silent=${present?.filter((one) => !one.info).map((one) => one.node)} />
      ${may("administrator") && html`<${FirstSteps} />`}
      ${present && html`<${Tiles} of=${present.filter((one) => one.info)} />`}
      ${groups.length > 0 && html`<${AlarmSummary} groups=${groups} />`}
      <${Card} title=${t("Nodes")} actions=${links} wide><${NodeTable} rows=${present} /><//>
      <${History} />
    <//>
  `;
}

/** @param {{ members: import("./cluster/problems.js").Members, alarms?: Group[] }} props */
function Health({ members, alarms }) {
  const [silent, count] = [silentOf(members), members.running_nodes.length];
  const about = { n: number(count), names: silent.join(", "), title: alarms?.[0]?.kind.title ?? "" };
  const nodes = silent.length
    ? withNodeLinks(t("Not running, or out of reach: {names}.", about), silent)
    : count === 1
      ? t("The node runs.")
      : t("All {n} nodes run.", about);
  const colour = colourOf(members);
  if (colour || !alarms) return html`<p class="health ${colour ?? "good"}" role="status">${nodes} ${sentencesOf(members)}</p>`;
  const rest =
    alarms.length > 1
      ? t("Most urgent alarm: {title}.", about)
      : alarms.length === 1
        ? t("Alarm: {title}.", about)
        : t("No alarm is active.");
  return html`<p class="health ${alarms.length ? "warn" : "good"}" role="status">${nodes} ${rest}</p>`;
}
