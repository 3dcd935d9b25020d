/** The continuous backup with the times that it can restore, and the pause after a restore. */

import { useAnswer } from "../../answer.js";
import { request } from "../../api.js";
import { bytes, duration, time } from "../../format.js";
import { html } from "../../html.js";
import { ask, note } from "../../parts/dialog.js";
import { nodeLink } from "../../parts/names.js";
import { Badge, Card, Facts, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { reported } from "../../reported.js";
import { useMemo } from "../../vendor/preact.js";
import { t } from "../../words.js";

/**
 * @typedef {{ cluster: string, from: number, until: number, bytes: number, missing: string | null }} Span
 * @typedef {{ target: string | null, is_paused: boolean, node: string | null, lag_ms: number | null, error: string | null,
 *   spans: Span[] }} Status
 * @typedef {{ cluster: string, from: number, until: number, span?: Span }} Period Without a span it is a gap.
 */

/** Interval of the status, in milliseconds. It is long because the node lists the whole target for each answer. */
const EVERY = 300_000;
/** The lag at which the node raises `backup_lags`, in milliseconds. */
const ALARM_LAG = 10_000;

const SET_UP = `flockmq conf set backup.key "$(flockmq backup key backup.key)"
flockmq conf set backup.target /mnt/backups`;

export function ContinuousBackup() {
  /** @type {import("../../answer.js").Live<Status>} */
  const found = useAnswer("backup", {}, { every: EVERY });
  const status = found.data;
  const answeredAt = useMemo(() => status && Date.now(), [status]);
  return html`
    ${status?.is_paused && html`<${Pause} reload=${found.reload} />`}
    <${Card} title=${t("Continuous backup")} note=${answeredAt && t("as of {time}", { time: time(answeredAt) })}
      actions=${html`<button onClick=${found.reload}>${t("Refresh")}</button>`}>
      <${State} of=${found} />
      ${status && (status.target || status.node ? html`<${Details} of=${status} />` : html`<${SetUp} />`)}
    <//>
  `;
}

const SetUp = () => html`
  <p>${t("There is no continuous backup. It copies all data to a directory or to S3, encrypted and within seconds. Set it up on a node:")}</p>
  <pre tabindex="0"><code>${SET_UP}</code></pre>
  <p>${t("For S3, name a resource of the type backend_s3 and a folder as the target:")} <code>s3:RESOURCE/FOLDER</code></p>
  <p>${t("Keep the file backup.key away from the nodes and their backups. Nothing can be restored without it.")}</p>
`;

/** @param {{ of: Status }} props */
function Details({ of: { target, is_paused: isPaused, node, lag_ms: lag, error, spans } }) {
  const idle = html`<${Badge} kind="warn">${isPaused ? t("paused after a restore") : t("no node yet")}<//>`;
  /** @type {[string, unknown][]} */
  const facts = [
    [t("Target"), target ? html`<span class="code">${target}</span>` : "–"],
    [t("Written by"), node ? nodeLink(node) : idle],
    [t("Lag"), lag !== null && lag >= ALARM_LAG ? html`<${Badge} kind="bad">${duration(lag)}<//>` : duration(lag)],
  ];
  return html`
    <${Facts} rows=${facts} />
    ${error && html`<p class="message bad" role="alert">${reported(error)}</p>`}
    ${spans.length > 0 && html`<${Periods} spans=${spans} />`}
    ${spans.length === 0 && !isPaused && !error && html`<p class="message">${t("No time can be restored yet.")}</p>`}
  `;
}

/** Returns the spans and the gaps between those of one cluster, the latest first. @param {Span[]} spans @returns {Period[]} */
function periodsOf(spans) {
  const periods = spans.flatMap((span, at) => {
    const { cluster, from, until } = span;
    const next = spans[at + 1];
    // The page shows whole seconds, and the first one must be within the span.
    const own = { cluster, from: Math.min(from + 999, until), until, span };
    return next?.cluster === cluster ? [own, { cluster, from: until, until: next.from }] : [own];
  });
  return periods.reverse().sort((a, b) => b.until - a.until);
}

/** @param {Period} period */
function stateOf({ from, until, span }) {
  if (!span) return html`<${Badge} kind="warn">${t("gap of {length}", { length: duration(until - from) })}<//>`;
  return html`
    <${Badge} kind="good">${t("can be restored")}<//>
    ${span.missing && html`<p><small>${t("It ends at a lost object:")} <span class="code">${span.missing}</span></small></p>`}
  `;
}

/** @param {{ spans: Span[] }} props */
function Periods({ spans }) {
  /** @type {import("../../parts/table.js").Column<Period>[]} */
  const columns = [
    { title: t("Earliest"), cell: (one) => time(one.from) },
    { title: t("Latest"), cell: (one) => time(one.until) },
    { title: t("State"), cell: stateOf },
    { title: t("Size"), isNumber: true, cell: (one) => bytes(one.span?.bytes) },
    { title: t("Folder of the cluster"), cell: (one) => html`<span class="code">${one.cluster || "–"}</span>` },
  ];
  return html`
    <${Table} caption=${t("Times that can be restored")} columns=${columns} rows=${periodsOf(spans)} />
    <p>${t("This command restores a time on a node without data. PLACE is the directory, or s3://BUCKET/FOLDER. The command uses the time zone of its node, and this page that of your browser.")}</p>
    <pre tabindex="0"><code>flockmq backup restore PLACE --key backup.key --at 'YYYY-MM-DD hh:mm:ss'</code></pre>
  `;
}

/** @param {{ reload: () => void }} props */
function Pause({ reload }) {
  const resume = () =>
    ask({
      title: t("End the pause?"),
      text: html`
        <p>${t("Sinks, sources and bridges connect to their servers, and waiting records are sent. The continuous backup starts in a folder of its own. Discovery starts when the restored node restarts.")}</p>
        <p class="message warn">${t("Do not resume in a rehearsal, or while the original cluster runs: both would use the same servers.")}</p>
      `,
      yes: t("Resume the cluster"),
      isDanger: true,
      action: async () => {
        await request("POST", "backup/resume");
        note(t("The pause has ended."));
        reload();
      },
    });
  return html`
    <div class="message warn banner" role="status">
      <span>${t("This cluster was restored from a backup. Its sinks, sources, bridges, discovery and continuous backup are paused.")}</span>
      <button onClick=${resume}>${t("Resume the cluster")}</button>
    </div>
  `;
}
