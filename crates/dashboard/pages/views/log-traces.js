/** Log traces: files with all packets of a client, a topic or an address. */

import { useAnswer } from "../answer.js";
import { may, request, scope, segment, urlOf } from "../api.js";
import { bytes } from "../format.js";
import { html } from "../html.js";
import { numberColumn, timeColumn } from "../parts/columns.js";
import { ask, change, note } from "../parts/dialog.js";
import { choices } from "../parts/filters.js";
import { Badge, Page, Silent, State } from "../parts/page.js";
import { Pager, Table } from "../parts/table.js";
import { href, setQuery, useRoute } from "../route.js";
import { useEffect, useRef, useState } from "../vendor/preact.js";
import { t } from "../words.js";

/**
 * @typedef {{ name: string, type: "clientid" | "topic" | "ip_address", clientid?: string, topic?: string, ip_address?: string,
 *   start_at: string, end_at: string, status: "waiting" | "running" | "stopped", log_size: Record<string, number> }} Trace
 * @typedef {{ node: string, size: number, mtime: number }} File
 */

/** Asks, and starts a trace. @param {{ clientid?: string }} [subject] */
export function startTrace({ clientid } = {}) {
  const types = { clientid: t("a client id"), topic: t("a topic filter"), ip_address: t("an address") };
  const now = new Date().toISOString().replace(/\D/g, "").slice(0, 14);
  // A tenant's trace must end within a day, and the clock of the browser may be ahead.
  const longest = { [scope() ? 720 : 1440]: scope() ? t("12 hours") : t("1 day") };
  ask({
    title: t("Start a log trace"),
    text: t("Each node writes all packets of the subject to a file. Payloads may be in it."),
    fields: [
      {
        name: "name",
        label: t("Name"),
        required: true,
        value: `trace_${now}`,
        note: t("A name has letters, digits, - and _. It starts with a letter or digit."),
      },
      { name: "type", label: t("Packets of"), type: "select", choices: choices(types) },
      { name: "subject", label: t("Client id, topic filter or address"), required: true, value: clientid },
      {
        name: "minutes",
        label: t("Duration"),
        type: "select",
        choices: choices({ 10: t("10 minutes"), 60: t("1 hour"), ...longest }),
      },
    ],
    yes: t("Start"),
    action: async ({ name, type, subject, minutes }) => {
      const end = new Date(Date.now() + Number(minutes) * 60_000).toISOString();
      await request("POST", "trace", { body: { name, type, [type]: subject, end_at: end } });
      location.hash = href(["traces", "log", name]);
    },
  });
}

export function LogTraces() {
  /** @type {import("../answer.js").Live<Trace[]>} */
  const found = useAnswer("trace");
  const stop = (/** @type {string} */ name) =>
    change(request("PUT", `trace/${segment(name)}/stop`).then(found.reload), t("{name} has stopped.", { name }));
  const drop = (/** @type {string} */ name) => request("DELETE", `trace/${segment(name)}`);
  /** @type {import("../parts/selection.js").Bulk<Trace>} */
  const bulk = { actions: [{ label: t("Delete"), run: (one) => drop(one.name) }], onDone: found.reload };
  const remove = (/** @type {string} */ name) =>
    ask({
      title: t("Delete the trace {name}?", { name }),
      text: t("Its files are deleted on all nodes."),
      yes: t("Delete"),
      isDanger: true,
      action: async () => {
        await drop(name);
        note(t("{name} is deleted.", { name }));
        found.reload();
      },
    });
  const states = { waiting: t("waiting"), running: t("running"), stopped: t("stopped") };
  /** @type {import("../parts/table.js").Column<Trace>[]} */
  const columns = [
    { title: t("Name"), cell: (one) => html`<a href=${href(["traces", "log", one.name])}><b>${one.name}</b></a>` },
    { title: t("Packets of"), cell: (one) => one[one.type] },
    {
      title: t("State"),
      cell: (one) => html`<${Badge} kind=${one.status === "running" ? "good" : "plain"}>${states[one.status]}<//>`,
    },
    timeColumn(t("Begins"), (one) => Date.parse(one.start_at)),
    timeColumn(t("Ends"), (one) => Date.parse(one.end_at)),
    numberColumn(t("Size"), (one) => Object.values(one.log_size).reduce((sum, size) => sum + size, 0), bytes),
    {
      title: "",
      cell: (one) => html`
        <a href=${urlOf(`trace/${segment(one.name)}/download`)} download>${t("Download")}</a>
        ${may("operator") && one.status !== "stopped" && html` <button onClick=${() => stop(one.name)}>${t("Stop")}</button>`}
        ${may("operator") && html` <button onClick=${() => remove(one.name)}>${t("Delete")}</button>`}
      `,
    },
  ];
  return html`
    ${may("operator") && html`<div class="actions"><button class="main" onClick=${() => startTrace()}>${t("Start a log trace")}</button></div>`}
    <${State} of=${found} />
    <${Silent} silent=${found.meta?.silent} />
    <${Table} caption=${t("Log traces")} rows=${found.data} columns=${columns} id=${(/** @type {Trace} */ one) => one.name}
      name="log-traces" bulk=${may("operator") && bulk} empty=${t("There is no log trace.")} />
  `;
}

/** Bytes of a file that are shown at a time. */
const PART = 50_000;

/** The file of a trace on one node, the end first. It grows while packets come. @param {{ name: string }} props */
export function LogFile({ name }) {
  const { query } = useRoute();
  /** @type {import("../answer.js").Live<File[]>} */
  const files = useAnswer(`trace/${segment(name)}/detail`);
  // The longest file is shown first, and stays when another one becomes longer.
  const longest = files.data?.toSorted((a, b) => b.size - a.size)[0];
  const first = useRef(/** @type {string | undefined} */ (undefined));
  if (longest?.size) first.current ??= longest.node;
  const file = files.data?.find((one) => one.node === (query.node ?? first.current)) ?? longest;
  const parts = Math.max(1, Math.ceil((file?.size ?? 0) / PART));
  const choose = (/** @type {Event} */ event) =>
    setQuery({ node: /** @type {HTMLSelectElement} */ (event.target).value, page: undefined });
  return html`
    <${Page} title=${name} actions=${html`<a class="button" href=${urlOf(`trace/${segment(name)}/download`)} download>${t("Download")}</a>`}>
      <p><a href=${href(["traces", "log"])}>${t("All log traces")}</a></p>
      <${State} of=${files} />
      ${
        file &&
        html`
        <label class="filters">${t("File of")}
          <select onChange=${choose}>
            ${files.data?.map((one) => html`<option value=${one.node} selected=${one === file}>${one.node} (${bytes(one.size)})</option>`)}
          </select>
        </label>
        <${LogPart} key=${file.node} name=${name} node=${file.node} parts=${parts} />`
      }
    <//>
  `;
}

/** @param {{ name: string, node: string, parts: number }} props */
function LogPart({ name, node, parts }) {
  const [page, setPage] = useState(parts);
  /** @type {import("../answer.js").Live<{ items: string }>} */
  const part = useAnswer(
    `trace/${segment(name)}/log`,
    { node, position: (page - 1) * PART, bytes: PART },
    { every: 2000, isKept: true },
  );
  const text = useRef(/** @type {HTMLPreElement | null} */ (null));
  const isAtEnd = useRef(true);
  const onScroll = () => {
    const { scrollTop = 0, clientHeight = 0, scrollHeight = 0 } = text.current ?? {};
    isAtEnd.current = scrollTop + clientHeight > scrollHeight - 20;
  };
  useEffect(() => {
    if (isAtEnd.current) text.current?.scrollTo(0, text.current.scrollHeight);
  }, [part.data]);
  return html`
    <${State} of=${part} />
    ${part.data && html`<pre ref=${text} onScroll=${onScroll} tabindex="0">${part.data.items || t("Nothing is written yet.")}</pre>`}
    <${Pager} meta=${{ page, limit: 1, count: parts, hasnext: page < parts }} onPage=${setPage} />
  `;
}
