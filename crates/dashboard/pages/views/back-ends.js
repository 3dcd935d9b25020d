/** The sources of authentication and ACL: their order, and their state and latency on each node. */

import { useAnswer } from "../answer.js";
import { may } from "../api.js";
import { duration, number, time } from "../format.js";
import { html } from "../html.js";
import { NodeFilter, useChosenNodes } from "../parts/filters.js";
import { nodeLink, nodeLinks } from "../parts/names.js";
import { Badge, Card, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { reported } from "../reported.js";
import { href } from "../route.js";
import { t } from "../words.js";
import { useRates } from "./counters/rates.js";
import { review } from "./settings/change.js";

/**
 * @typedef {{ name: string, state: "up" | "unused" | "failing" | "down", answers: Record<string, number> | null,
 *   latency_ms_p50: number | null, latency_ms_p99: number | null, error: string | null, error_at: number | null }} Source
 * @typedef {{ zone: string, authentication: string[], allows_anonymous: boolean, acl: string[], allows_unmatched: boolean }} Zone
 * @typedef {{ node: string, authentication: Source[], acl: Source[], zones: Zone[] }} NodeSources
 * @typedef {"authentication" | "acl"} Kind
 * @typedef {Source & { node: string, rate: number | null }} Row
 */

/** @param {string} name */
const titleOf = (name) =>
  ({
    mnesia: t("Built-in database"),
    file: t("ACL file"),
    exhook: t("Hook servers"),
    http: "HTTP",
    jwt: "JWT",
    ldap: "LDAP",
    mongo: "MongoDB",
    mysql: "MySQL",
    pgsql: "PostgreSQL",
    redis: "Redis",
  })[name] ?? name;

/** @param {Source} source */
const hasFailed = ({ state }) => state === "down" || state === "failing";

export function BackEnds() {
  /** @type {import("../answer.js").Live<NodeSources[]>} */
  const answer = useAnswer("back_ends");
  const { nodes, names, silent } = useChosenNodes(answer);
  const failed = new Set(
    nodes.flatMap((one) => [...one.authentication, ...one.acl].filter(hasFailed)).map((one) => titleOf(one.name)),
  );
  return html`
    <${NodeFilter} names=${names} />
    <${State} of=${answer} />
    <${Silent} silent=${silent} />
    ${failed.size > 0 && html`<p class="health bad" role="status">${t("Requests fail: {names}.", { names: [...failed].join(", ") })}</p>`}
    ${
      nodes.length > 0 &&
      html`
        <${Chain} kind="authentication" title=${t("Authentication")} of=${answer} />
        <${Chain} kind="acl" title=${t("Authorization (ACL)")} of=${answer} />
        <${Zones} nodes=${nodes} />`
    }
  `;
}

/** @param {{ kind: Kind, title: string, of: import("../answer.js").Live<NodeSources[]> }} props */
function Chain({ kind, title, of }) {
  const { nodes } = useChosenNodes(of);
  const requests = (/** @type {Source} */ source) => Object.values(source.answers ?? {}).reduce((sum, count) => sum + count, 0);
  const rate = useRates(of.data, (one) => Object.fromEntries(one[kind].map((source) => [source.name, requests(source)])));
  const orders = alike(nodes, (one) => [one[kind].map((source) => source.name)]).sort((a, b) => b.value.length - a.value.length);
  const order = [...new Set(orders.flatMap((one) => one.value))];
  const canMove = may("administrator") && orders.length === 1;
  const earlier = (/** @type {string} */ name, /** @type {number} */ at) => {
    const set = { [kind === "acl" ? "acl_order" : "auth_order"]: order.toSpliced(at - 1, 2, name, order[at - 1]).join(",") };
    const move = () => review({ title: t("Ask {name} earlier?", { name: titleOf(name) }), body: { set }, onDone: of.reload });
    return html`<button aria-label=${`${t("Ask earlier")}: ${titleOf(name)}`} onClick=${move}>${t("Ask earlier")}</button>`;
  };
  const item = (/** @type {string} */ name, /** @type {number} */ at) => {
    const rows = nodes.flatMap((one) =>
      one[kind]
        .filter((source) => source.name === name)
        .map((source) => ({ ...source, node: one.node, rate: rate(name, [one]) })),
    );
    return html`<li key=${name}>
      <header>
        <h3>${at + 1}. ${titleOf(name)}</h3> <code class="note">${name}</code>
        <div class="actions">${canMove && at > 0 && earlier(name, at)} ${editLink(kind, name)}</div>
      </header>
      ${
        rows[0].answers
          ? html`<${Answers} caption=${`${title}: ${titleOf(name)}`} rows=${rows} />`
          : html`<p class="message">${t("Each node has these rules in memory, and does not count their answers.")}</p>`
      }
    </li>`;
  };
  return html`
    <${Card} title=${title} note=${t("The first source that allows or denies decides.")}
      actions=${html`<a href=${href(["plugins"])}>${t("Load or unload")}</a>`} wide>
      ${
        orders.length > 1 &&
        html`<div class="message warn" role="status">
          <b>${t("The nodes differ in their sources or their order.")}</b>
          ${orders.map((one) => html`<p>${nodeLinks(one.nodes)}: ${one.value.map(titleOf).join(" → ") || "–"}</p>`)}
        </div>`
      }
      ${order.length > 0 ? html`<ol class="chain">${order.map(item)}</ol>` : html`<p class="message">${t("No source is loaded, so allow_anonymous decides.")}</p>`}
    <//>
  `;
}

/** @param {Kind} kind @param {string} name */
function editLink(kind, name) {
  if (name === "mnesia")
    return html`<a href=${href(["access", kind === "acl" ? "rights" : "users"])}>${kind === "acl" ? t("ACL") : t("Users")}</a>`;
  const text = { file: "acl_file", exhook: "exhook." }[name] ?? `auth.${name}.`;
  return html`<a href=${href(["settings"], { show: "all", text })}>${t("Settings")}</a>`;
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
  /** @type {import("../parts/table.js").Column<Row>[]} */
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

/** @param {{ nodes: NodeSources[] }} props */
function Zones({ nodes }) {
  const way = (/** @type {string[]} */ names, /** @type {boolean} */ isAllowed) =>
    html`${names.map((name) => `${titleOf(name)} → `)}<${Badge} kind=${isAllowed ? "warn" : "plain"}>${isAllowed ? t("allowed") : t("denied")}<//>`;
  /** @type {import("../parts/table.js").Column<{ value: Zone, nodes: string[] }>[]} */
  const columns = [
    { title: t("Zone"), cell: ({ value }) => html`<b>${value.zone || "–"}</b>` },
    { title: t("Authentication"), cell: ({ value }) => way(value.authentication, value.allows_anonymous) },
    { title: t("Authorization (ACL)"), cell: ({ value }) => way(value.acl, value.allows_unmatched) },
    { title: t("Nodes"), cell: (one) => nodeLinks(one.nodes) },
  ];
  return html`
    <${Card} title=${t("Zones")} note=${t("The sources that each zone asks, and the result if none decides.")} wide>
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
