/** Whole backups and exports. A file may have any size, so no script reads one: links download them, and `fetch` streams a `File`. */

import { useAnswer } from "../answer.js";
import { may, request, segment, urlOf } from "../api.js";
import { bytes, number } from "../format.js";
import { html } from "../html.js";
import { ask, change, note } from "../parts/dialog.js";
import { nodeLink } from "../parts/names.js";
import { Card, Meter, Page, Silent, State } from "../parts/page.js";
import { Table } from "../parts/table.js";
import { useRef, useState } from "../vendor/preact.js";
import { t } from "../words.js";
import { ContinuousBackup } from "./backups/continuous.js";

/**
 * @typedef {{ filename: string, size: number, created_at: string, node: string }} File
 * @typedef {{ imported?: Record<string, number>, skipped?: Record<string, string[]> }} Imported
 */

/** Names of skipped entries that are shown for each kind. */
const NAMES_MAX = 20;

export function Backups() {
  if (may("administrator"))
    return html`<${Page} title=${t("Backups")}><${ContinuousBackup} /><${WholeBackup} /><${Exports} /><//>`;
  return html`<${Page} title=${t("Backups")}><p class="message">${t("Only administrators see the backups.")}</p><//>`;
}

/** A refusal has the status 200, so the attribute `download` would save it as the backup. A new tab shows it instead. */
const WholeBackup = () => html`
  <${Card} title=${t("Whole backup")}
    actions=${html`<a class="button" href=${urlOf("backup/archive")} target="_blank">${t("Download a whole backup")}</a>`}>
    <p>${t("One file has the data of the running cluster, with its sessions, queues and streams. It lacks the directory etc of each node, and the sessions and buffers that are not replicated.")}</p>
    <p><b>${t("It is not encrypted.")}</b> ${t("This command restores it on a node without data:")} <code>flockmq backup restore FILE</code></p>
  <//>
`;

function Exports() {
  /** @type {import("../answer.js").Live<File[]>} */
  const found = useAnswer("data/export");
  const own = useAnswer("nodes/self", {}, { every: 0 }).data?.node;
  const picker = useRef(/** @type {HTMLInputElement | null} */ (null));
  const [uploads, setUploads] = useState(/** @type {{ name: string }[]} */ ([]));
  const files = found.data && [...found.data].reverse();

  const upload = async () => {
    const input = /** @type {HTMLInputElement} */ (picker.current);
    const file = input.files?.[0];
    if (!file) return;
    const { name } = file;
    const send = async () => {
      setUploads((all) => [...all, file]);
      try {
        await request("POST", "data/file", { query: { raw: true, filename: name }, body: file });
      } finally {
        setUploads((all) => all.filter((one) => one !== file));
      }
      found.reload();
    };
    // The same file can be chosen again.
    input.value = "";
    if (!files?.some((one) => one.filename === name && one.node === own))
      return change(send(), t("{name} is uploaded.", { name }));
    ask({
      title: t("Replace {name}?", { name }),
      text: t("The node has a file of that name already. Its content is lost."),
      yes: t("Replace"),
      isDanger: true,
      action: send,
    });
  };
  const remove = (/** @type {File} */ { filename: name }) =>
    ask({
      title: t("Delete {name}?", { name }),
      text: t("The file is lost unless you have a copy."),
      yes: t("Delete"),
      isDanger: true,
      action: async () => {
        await request("DELETE", `data/file/${segment(name)}`);
        note(t("{name} is deleted.", { name }));
        found.reload();
      },
    });
  /** @type {import("../parts/table.js").Column<File>[]} */
  const columns = [
    { title: t("File"), cell: (one) => html`<span class="code">${one.filename}</span>` },
    // A time of 4.4 has no leading zeros: 2026-3-4 5:06:07.
    { title: t("Time on the node"), cell: (one) => one.created_at.replace(/\b\d\b/g, "0$&") },
    { title: t("Size"), isNumber: true, cell: (one) => bytes(one.size), by: (one) => one.size },
    { title: t("Node"), cell: (one) => nodeLink(one.node), by: (one) => one.node },
    {
      title: "",
      cell: (one) => html`
        <div class="actions">
          <button onClick=${() => importFile(one)}>${t("Import")}</button>
          ${
            one.node === own &&
            html`
              <a class="button" href=${urlOf(`data/file/${segment(one.filename)}`, { raw: true })} download=${one.filename}>${t("Download")}</a>
              <button class="danger" onClick=${() => remove(one)}>${t("Delete")}</button>
            `
          }
        </div>
        ${own && one.node !== own && html`<small>${t("Download or delete it on the dashboard of this node.")}</small>`}
      `,
    },
  ];
  const actions = html`
    <input type="file" accept=".json,.gz" hidden ref=${picker} onChange=${upload} />
    <button onClick=${() => picker.current?.click()}>${t("Upload a file")}</button>
    <button onClick=${() => makeExport(found.reload)}>${t("Make an export")}</button>
  `;
  return html`
    <${Card} title=${t("Exports")} actions=${actions}>
      <p>${t("An export has the settings of the cluster, tenants, users, ACL rules, bans, accounts, rules, resources, schemas, and the definitions of streams and queues. Unless a schedule made it, it has the retained messages too. Protect it: it has password hashes, and the secrets of resources and settings as plain text.")}</p>
      <p>${t("It lacks the directory etc of each node, with its files of settings and certificates, and the plugins and modules that each node has loaded. It also lacks sessions, and the messages that wait or are in streams.")}</p>
      ${uploads.map(({ name }) => html`<p class="message" role="status">${t("Uploading {name}…", { name })}</p>`)}
      <${State} of=${found} />
      <${Silent} silent=${found.meta?.silent} />
      <${Table} name="backups" caption=${t("Exports")} columns=${columns} rows=${files} id=${(/** @type {File} */ one) => `${one.node} ${one.filename}`}
        silent=${found.meta?.silent} empty=${t("There is no export yet.")} />
    <//>
  `;
}

/** @param {() => void} reload */
function makeExport(reload) {
  ask({
    title: t("Make an export"),
    text: html`<p>${t("This node writes a file with the data of the whole cluster. Clients are not affected.")}</p><${Progress} />`,
    yes: t("Make an export"),
    action: async () => {
      const { data } = await request("POST", "data/export");
      note(t("{name} is ready.", { name: data.filename }));
      reload();
    },
  });
}

/** @param {File} file */
function importFile({ filename, node }) {
  ask({
    title: t("Import {name}?", { name: filename }),
    text: html`
      <p>${t("Entries of the same name get the values of the file, others are added, and nothing is deleted. Accounts of the dashboard get the passwords in the file, yours too.")}</p>
      <${Progress} />
    `,
    yes: t("Import"),
    isDanger: true,
    action: async () => {
      const { data } = await request("POST", "data/import", { body: { filename, node } });
      const [about, isWhole] = [{ name: filename }, Object.keys(data?.skipped ?? {}).length === 0];
      const title = isWhole ? t("{name} is imported", about) : t("Only a part of {name} is imported", about);
      ask({ title, text: html`<${Result} of=${data ?? {}} />`, yes: t("Done") });
    },
  });
}

/** The name of a kind of entries. @param {string} kind */
const kindName = (kind) =>
  ({
    users: t("users of devices"),
    rights: t("ACL rules"),
    "ACL lists": t("ACL lists"),
    "ACL file": t("ACL file"),
    settings: t("settings"),
    bans: t("bans"),
    applications: t("applications"),
    "dashboard users": t("users of the dashboard"),
    "retained messages": t("retained messages"),
    "entries that are not valid": t("entries that are not valid"),
    rules: t("rules"),
    resources: t("resources"),
    schemas: t("schemas"),
    modules: t("modules"),
  })[kind] ?? kind;

/** @param {{ of: Imported }} props */
function Result({ of: { imported = {}, skipped = {} } }) {
  const kinds = Object.entries(imported);
  const left = Object.entries(skipped);
  const names = (/** @type {string[]} */ all) => {
    const rest = all.length - NAMES_MAX;
    return `${all.slice(0, NAMES_MAX).join(", ")}${rest > 0 ? ` ${t("and {n} more", { n: number(rest) })}` : ""}`;
  };
  return html`
    ${kinds.length === 0 && html`<p>${t("No entry was imported.")}</p>`}
    <ul>${kinds.map(([kind, count]) => html`<li>${kindName(kind)}: ${number(count)}</li>`)}</ul>
    ${
      left.length > 0 &&
      html`
        <p class="message warn">${t("Not imported, because this broker has no place for it or does not accept it:")}</p>
        <ul>${left.map(([kind, all]) => html`<li><b>${kindName(kind)}</b>: ${names(all)}</li>`)}</ul>
      `
    }
  `;
}

/** The running export or import of this node. */
function Progress() {
  const { job, is_checking: isChecking, done = 0, total = 0 } = useAnswer("data/progress", {}, { every: 1000 }).data ?? {};
  if (!job) return null;
  const counts = { done: number(done), total: number(total) };
  const text = isChecking ? t("{done} of {total} entries are checked", counts) : t("{done} of {total} entries", counts);
  return html`<p role="status">${text} <${Meter} value=${done} limit=${total} label=${text} /></p>`;
}
