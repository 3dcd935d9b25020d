/** The sources of authentication or of the ACL: their order, and their state and latency on each node. */

import { useAnswer } from "../../answer.js";
import { may } from "../../api.js";
import { duration, number, time } from "../../format.js";
import { html } from "../../html.js";
import { NodeFilter, useChosenNodes } from "../../parts/filters.js";
import { nodeLink, nodeLinks } from "../../parts/names.js";
import { Badge, Card, Silent, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { reported } from "../../reported.js";
import { href } from "../../route.js";
import { t } from "../../words.js";
import { useRates } from "../counters/rates.js";
import { review } from "../settings/change.js";
import { PAGES, readsBuiltIn, SourceButtons, typeName, useSources } from "./sources.js";

/**
 * @import { Purpose, Source } from "./sources.js"
 * @typedef {{ name: string, state: "up" | "unused" | "failing" | "down", answers: Record<string, number> | null,
 *   latency_ms_p50: number | null, latency_ms_p99: number | null, error: string | null, error_at: number | null }} Status
 * @typedef {{ zone: string, authentication: string[], allows_anonymous: boolean, acl: string[], allows_unmatched: boolean }} Zone
 * @typedef {{ node: string, authentication: Status[], acl: Status[], zones: Zone[] }} NodeSources
 * @typedef {import("../../answer.js").Live<NodeSources[]>} Answer
 * @typedef {Status & { node: string, rate: number | null }} Row
 */

/** The field of each purpose in the answer of a node. */
const FIELDS = /** @type {const} */ ({ auth: "authentication", acl: "acl" });
const NAMED = /^(auth|acl)\.source\./;

/** @param {string} key The name of a source in the answer of a node. */
const titleOf = (key) => (NAMED.test(key) ? key.replace(NAMED, "") : typeName(key));

/** @param {Status} status */
const hasFailed = ({ state }) => state === "down" || state === "failing";

/** @param {{ purpose: Purpose }} props */
export function Sources({ purpose }) {
  /** @type {Answer} */
  const answer = useAnswer("back_ends");
  const named = useSources(purpose);
  const { nodes, names, silent } = useChosenNodes(answer);
  const failed = new Set(nodes.flatMap((one) => one[FIELDS[purpose]].filter(hasFailed)).map((one) => titleOf(one.name)));
  const onDone = () => {
    for (const one of [answer, named]) one.reload();
  };
  return html`
    <${NodeFilter} names=${names} />
    <${State} of=${answer.data && !answer.error ? named : answer} />
    <${Silent} silent=${silent} />
    ${failed.size > 0 && html`<p class="health bad" role="status">${t("Requests fail: {names}.", { names: [...failed].join(", ") })}</p>`}
    ${
      nodes.length > 0 &&
      named.data &&
      html`
        <${Chain} purpose=${purpose} named=${named.data} of=${answer} onDone=${onDone} />
        <${Zones} purpose=${purpose} nodes=${nodes} />`
    }
  `;
}

/** The named sources come first, and then those of the plugins. @param {{ purpose: Purpose, named: Source[], of: Answer, onDone: () => void }} props */
function Chain({ purpose, named, of, onDone }) {
  const { nodes } = useChosenNodes(of);
  const field = FIELDS[purpose];
  const requests = (/** @type {Status} */ status) => Object.values(status.answers ?? {}).reduce((sum, count) => sum + count, 0);
  const rate = useRates(of.data, (one) => Object.fromEntries(one[field].map((status) => [status.name, requests(status)])));
  const orders = alike(nodes, (one) => [one[field].map((status) => status.name)]).sort((a, b) => b.value.length - a.value.length);
  const plugins = [...new Set(orders.flatMap((one) => one.value))].filter((key) => !NAMED.test(key));
  // The editor has the rules of only one file.
  const editable = !plugins.includes("file") && named.find((one) => one.type === "file" && one.enable);
  const answers = (/** @type {string} */ key) => {
    const rows = nodes.flatMap((one) =>
      one[field].filter(({ name }) => name === key).map((status) => ({ ...status, node: one.node, rate: rate(key, [one]) })),
    );
    if (rows.length === 0) return null;
    return rows[0].answers
      ? html`<${Answers} caption=${titleOf(key)} rows=${rows} />`
      : html`<p class="message">${t("Each node has these rules in memory, and does not count their answers.")}</p>`;
  };
  const namedItem = (/** @type {Source} */ source, /** @type {number} */ at) => html`<li key=${source.key}>
    <header>
      <h3>${at + 1}. ${typeName(source.type)}</h3> <code class="note">${source.name}</code>
      ${!source.enable && html`<${Badge} kind="warn">${t("off")}<//>`}
      ${source.listener && html`<${Badge}>${t("only for {listener}", { listener: source.listener })}<//>`}
      <div class="actions">
        ${(source.type !== "file" || source === editable) && contentLink(purpose, source.type, source.settings)}
        ${
          may("administrator")
            ? html`<${SourceButtons} source=${source} all=${named} onDone=${onDone} />`
            : html`<a href=${href([PAGES[purpose], "sources", source.name])}>${t("Settings")}</a>`
        }
      </div>
    </header>
    ${serverOf(source)}${answers(source.key)}
  </li>`;
  const earlier = (/** @type {string} */ key, /** @type {number} */ at) => {
    const set = { [`${purpose}_order`]: plugins.toSpliced(at - 1, 2, key, plugins[at - 1]).join(",") };
    const move = () => review({ title: t("Ask {name} earlier?", { name: titleOf(key) }), body: { set }, onDone });
    return html`<button aria-label=${`${t("Ask earlier")}: ${titleOf(key)}`} onClick=${move}>${t("Ask earlier")}</button>`;
  };
  const pluginItem = (/** @type {string} */ key, /** @type {number} */ at) => html`<li key=${key}>
    <header>
      <h3>${named.length + at + 1}. ${titleOf(key)}</h3> <code class="note">${key}</code> <${Badge}>${t("plugin")}<//>
      <div class="actions">
        ${contentLink(purpose, key) ?? settingsLink(key === "exhook" ? "exhook." : `auth.${key}.`)}
        <a href=${href(["plugins"])}>${t("Load or unload")}</a>
        ${may("administrator") && orders.length === 1 && at > 0 && earlier(key, at)}
      </div>
    </header>
    ${answers(key)}
  </li>`;
  const add = may("administrator") && html`<a class="button main" href=${href([PAGES[purpose], "new"])}>${t("Add a source")}</a>`;
  const empty =
    purpose === "auth"
      ? t("No source is loaded, so allow_anonymous decides.")
      : t("No source is loaded, so acl_nomatch decides.");
  return html`
    <${Card} title=${t("Sources")} note=${t("The first source that allows or denies decides.")} actions=${add} wide>
      ${named.some((one) => one.listener) && html`<p class="note">${t("A listener with sources of its own asks no other named ones.")}</p>`}
      ${
        orders.length > 1 &&
        html`<div class="message warn" role="status">
          <b>${t("The nodes differ in their sources or their order.")}</b>
          ${orders.map((one) => html`<p>${nodeLinks(one.nodes)}: ${one.value.map(titleOf).join(" → ") || "–"}</p>`)}
        </div>`
      }
      ${
        named.length + plugins.length > 0
          ? html`<ol class="chain">${named.map(namedItem)}${plugins.map(pluginItem)}</ol>`
          : html`<p class="message">${empty}</p>`
      }
    <//>
  `;
}

/** @param {string} text */
const settingsLink = (text) => html`<a href=${href(["settings"], { show: "all", text })}>${t("Settings")}</a>`;

/** A link to the users or rules of a source, if the nodes have them. @param {Purpose} purpose @param {string} type @param {Source["settings"]} [settings] */
function contentLink(purpose, type, { user_id, group } = {}) {
  if (type === "file") return html`<a href=${href(["authorization", "file"])}>${t("Rules")}</a>`;
  if (!readsBuiltIn(type)) return undefined;
  if (purpose === "acl") return html`<a href=${href(["authorization", "rules"])}>${t("Rules")}</a>`;
  return html`<a href=${href(["authentication", user_id === "clientid" ? "clientids" : "users"], { group })}>${t("Users")}</a>`;
}

/** @param {Source} source */
function serverOf({ settings: { url, jwks_url, server, file } }) {
  const place = url ?? jwks_url ?? server ?? file;
  return place && html`<p class="message code">${place}</p>`;
}

/** One source on each node. @param {{ caption: string, rows: Row[] }} props */
function Answers({ caption, rows }) {
  const states = {
    up: ["good", t("answers")],
    unused: ["plain", t("not asked yet")],
    failing: ["warn", t("failing")],
    down: ["bad", t("down")],
  };
  const counts = { allowed: t("Allowed"), denied: t("Denied"), no_match: t("No match"), failed: t("Errors") };
  /** @type {import("../../parts/table.js").Column<Row>[]} */
  const columns = [
    { title: t("Node"), cell: (one) => nodeLink(one.node) },
    { title: t("State"), cell: (one) => html`<${Badge} kind=${states[one.state][0]}>${states[one.state][1]}<//>` },
    ...Object.entries(counts).map(([name, title]) => ({
      title,
      cell: (/** @type {Row} */ one) => number(one.answers?.[name]),
      isNumber: true,
    })),
    { title: t("Per second"), cell: (one) => number(one.rate), isNumber: true },
    { title: t("Median latency"), cell: (one) => duration(one.latency_ms_p50), isNumber: true },
    { title: t("99 %"), cell: (one) => duration(one.latency_ms_p99), isNumber: true },
  ];
  const error = (/** @type {Row} */ one) =>
    one.error &&
    html`<p class="message ${hasFailed(one) ? "bad" : ""}">
      ${t("Last error on {nodes}", { nodes: one.node })}${one.error_at && ` (${time(one.error_at)})`}: ${reported(one.error)}
    </p>`;
  return html`<${Table} caption=${caption} rows=${rows} columns=${columns} id=${(/** @type {Row} */ one) => one.node} />${rows.map(error)}`;
}

/** @param {{ purpose: Purpose, nodes: NodeSources[] }} props */
function Zones({ purpose, nodes }) {
  const way = (/** @type {Zone} */ zone) => {
    const isAllowed = purpose === "auth" ? zone.allows_anonymous : zone.allows_unmatched;
    const end = html`<${Badge} kind=${isAllowed ? "warn" : "plain"}>${isAllowed ? t("allowed") : t("denied")}<//>`;
    return html`${zone[FIELDS[purpose]].map((key) => `${titleOf(key)} → `)}${end}`;
  };
  /** @type {import("../../parts/table.js").Column<{ value: Zone, nodes: string[] }>[]} */
  const columns = [
    { title: t("Zone"), cell: ({ value }) => html`<b>${value.zone || "–"}</b>` },
    { title: t("Sources"), cell: ({ value }) => way(value) },
    { title: t("Nodes"), cell: (one) => nodeLinks(one.nodes) },
  ];
  return html`
    <${Card} title=${t("Zones")} note=${t("The sources that each zone asks, and the result if none decides.")}
      actions=${settingsLink(purpose === "auth" ? "allow_anonymous" : "acl_")} wide>
      <${Table} caption=${t("Zones")} rows=${alike(nodes, (one) => one.zones)} columns=${columns} />
    <//>
  `;
}

/** Each distinct value with the nodes that have it. @template T @param {NodeSources[]} nodes @param {(one: NodeSources) => T[]} valuesOf */
function alike(nodes, valuesOf) {
  /** @type {Map<string, { value: T, nodes: string[] }>} */
  const found = new Map();
  for (const one of nodes) {
    for (const value of valuesOf(one)) {
      const key = JSON.stringify(value);
      found.set(key, { value, nodes: [...(found.get(key)?.nodes ?? []), one.node] });
    }
  }
  return [...found.values()];
}
