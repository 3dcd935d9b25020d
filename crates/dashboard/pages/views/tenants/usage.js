/** The usage of one tenant beside its limits, now and over time. It is the first page of a tenant's account. */

import { useAnswer } from "../../answer.js";
import { scope, segment } from "../../api.js";
import { bytes, number } from "../../format.js";
import { html } from "../../html.js";
import { Chart } from "../../parts/chart.js";
import { numberColumn, timeColumn } from "../../parts/columns.js";
import { saveRows } from "../../parts/download.js";
import { Card, Facts, Meter, Metric, Page, Silent, State } from "../../parts/page.js";
import { t } from "../../words.js";
import { limitTitles, measuredLimits, queueLimits, sampledLimits } from "./limits.js";

/**
 * @import { Live } from "../../answer.js"
 * @import { Limits, Measure } from "./limits.js"
 * @typedef {Record<Measure | "retained_messages" | "messages_in" | "messages_out" | "bytes_in" | "bytes_out", number>
 *   & { at_limit: string[] }} Usage
 * @typedef {Record<import("./limits.js").SampledMeasure | "time", number>} Sample `time` is in seconds since 1970.
 * @typedef {{ name: string, description: string, state: "active" | "suspended" | "deleting", created_at: number, limits: Limits,
 *   usage: Usage }} Tenant
 */

export function OwnUsage() {
  /** @type {Live<Tenant>} */
  const found = useAnswer(`tenants/${segment(scope())}`);
  return html`
    <${Page} title=${t("Usage")}>
      <${State} of=${found} />
      ${found.data && html`<${TenantUsage} tenant=${found.data} />`}
    <//>
  `;
}

/** @param {{ tenant: Tenant }} props */
export function TenantUsage({ tenant }) {
  const { usage, limits } = tenant;
  const tiles = measuredLimits().map(({ name, measure, title, format }) => {
    const limit = limits[name];
    const note =
      typeof limit === "number"
        ? html`${t("of {limit}", { limit: format(limit) })} <${Meter} value=${usage[measure]} limit=${limit} label=${title} />`
        : t("no limit");
    return html`<${Metric} label=${title} value=${format(usage[measure])} note=${note} kind=${usage.at_limit.includes(name) ? "warn" : ""} />`;
  });
  const queues = queueLimits().flatMap(({ name, title, format }) =>
    typeof limits[name] === "number" ? [[title, t("at most {limit}", { limit: format(limits[name]) })]] : [],
  );
  return html`
    <${Health} tenant=${tenant} />
    <div class="metrics">${tiles}</div>
    <${History} tenant=${tenant} />
    <div class="cards">
      <${Card} title=${t("Traffic")} note=${t("since the nodes have started")}>
        <${Facts} rows=${[
          [t("Messages in"), number(usage.messages_in)],
          [t("Messages out"), number(usage.messages_out)],
          [t("Bytes in"), bytes(usage.bytes_in)],
          [t("Bytes out"), bytes(usage.bytes_out)],
        ]} />
      <//>
      <${Card} title=${t("Topics and queues")}>
        <${Facts} rows=${[
          [t("Subscriptions"), number(usage.subscriptions)],
          [t("Retained messages"), number(usage.retained_messages)],
          ...queues,
        ]} />
      <//>
    </div>
  `;
}

/** @param {{ tenant: Tenant }} props */
function Health({ tenant: { state, usage } }) {
  const [kind, text] = {
    suspended: ["bad", t("Suspended: its clients and accounts cannot log in.")],
    deleting: ["bad", t("The nodes are deleting its data. This needs all members.")],
    active:
      usage.at_limit.length > 0
        ? ["warn", t("At the limit: {limits}. Clients are slowed or refused.", { limits: limitTitles(usage.at_limit) })]
        : ["good", t("No limit is reached.")],
  }[state];
  return html`<p class="health ${kind}" role="status">${text}</p>`;
}

/** @param {{ tenant: Tenant }} props */
function History({ tenant: { name, limits } }) {
  /** @type {Live<Usage & { history: Sample[] }>} */
  const found = useAnswer(`tenants/${segment(name)}/usage`);
  const samples = found.data?.history ?? [];
  const times = samples.map((one) => one.time * 1000);
  const charts = sampledLimits().map(({ name, measure, title, format }) => {
    const [values, limit] = [samples.map((one) => one[measure]), limits[name]];
    /** @type {import("../../parts/chart.js").Line[]} */
    const lines = [{ label: t("in use"), values, color: "--one" }];
    // A distant limit would flatten the line of the usage.
    if (limit && values.some((value) => value * 4 >= limit))
      lines.push({ label: t("present limit"), values: values.map(() => limit), color: "--bad", isDashed: true });
    return html`<${Chart} key=${name} title=${title} times=${times} lines=${lines} format=${format} />`;
  });
  const columns = [
    timeColumn(t("Time"), (/** @type {Sample} */ one) => one.time * 1000),
    ...sampledLimits().map(({ title, measure }) => numberColumn(title, (/** @type {Sample} */ one) => one[measure])),
  ];
  const save = () => saveRows(`usage-${name}`, columns, { rows: samples });
  const download = html`<button disabled=${!found.data} onClick=${save}>${t("Download CSV")}</button>`;
  return html`
    <${Card} title=${t("Usage over time")} actions=${download} wide>
      <${State} of=${found} />
      <${Silent} silent=${found.meta?.silent} />
      <div class="charts">${found.data && charts}</div>
    <//>
  `;
}
