/** The schemas by which payloads of Protobuf and CBOR are shown and decoded. */

import { useAnswer } from "../answer.js";
import { may, request, scope, segment } from "../api.js";
import { html } from "../html.js";
import { ask, note } from "../parts/dialog.js";
import { choices } from "../parts/filters.js";
import { topicText } from "../parts/names.js";
import { Badge, Page, State } from "../parts/page.js";
import { buttonColumn, Table } from "../parts/table.js";
import { useTenants } from "../parts/tenant.js";
import { translated } from "../reported.js";
import { t } from "../words.js";

/**
 * @typedef {{ name: string, tenant?: string, type: "protobuf" | "cbor", files?: Record<string, string>, message?: string,
 *   topic?: string, error?: string }} Schema The list has no texts of files.
 */

const TYPES = { protobuf: "Protobuf", cbor: "CBOR" };

/** @param {string} method @param {Schema} schema @param {object} [body] */
const send = (method, { name, tenant }, body) =>
  request(method, `payload_schemas/${segment(name)}`, { body, query: { _tenant: scope() ? undefined : tenant } });

/** @param {Partial<Schema>} old @returns {import("../parts/dialog.js").Field[]} */
const fieldsOf = ({ name, message, topic }) => [
  { name: "topic", label: t("Topic filter"), value: topic, note: t("Its payloads are shown as JSON. Rules need no filter.") },
  {
    name: "files",
    label: t("Files of Protobuf"),
    type: "file",
    note: name ? t("Empty: the files stay.") : t("Choose the .proto file, and those that it imports."),
  },
  { name: "message", label: t("Message type"), value: message, note: t("Needed if the files have several.") },
];

/** @param {Record<string, string>} values */
async function bodyOf({ files: _, tenant, ...values }) {
  const field = /** @type {HTMLInputElement} */ (document.querySelector("dialog [name=files]"));
  const chosen = [...(field.files ?? [])];
  const texts = await Promise.all(chosen.map(async (file) => [file.name, await file.text()]));
  const files = texts.length > 0 ? Object.fromEntries(texts) : undefined;
  return { ...values, tenant: tenant || undefined, files, topic: values.topic || null, message: values.message || null };
}

/** @param {Schema} schema */
async function showFiles(schema) {
  const files = Object.entries((await send("GET", schema)).data.files);
  const text = files.map(([name, text]) => html`<h3>${name}</h3><pre tabindex="0">${text}</pre>`);
  ask({ title: schema.name, text, yes: t("Close") });
}

export function Schemas() {
  /** @type {import("../answer.js").Live<Schema[]>} */
  const found = useAnswer("payload_schemas");
  const tenants = useTenants();
  const done = (/** @type {string} */ text) => {
    note(text);
    found.reload();
  };
  const add = () =>
    ask({
      title: t("Add a schema"),
      fields: [
        { name: "name", label: t("Name"), required: true },
        ...tenants.fields,
        { name: "type", label: t("Type"), type: "select", choices: choices(TYPES) },
        ...fieldsOf({}),
      ],
      yes: t("Save"),
      action: async (values) => {
        if (values.type === "protobuf" && !values.files) throw new Error(t("Choose the .proto file, and those that it imports."));
        await request("POST", "payload_schemas", { body: await bodyOf(values) });
        done(t("The schema is in effect."));
      },
    });
  const edit = (/** @type {Schema} */ one) =>
    ask({
      title: t("Change {name}", { name: one.name }),
      fields: fieldsOf(one),
      yes: t("Save"),
      action: async (values) => {
        await send("PUT", one, await bodyOf(values));
        done(t("The schema is in effect."));
      },
    });
  const remove = (/** @type {Schema} */ one) =>
    ask({
      title: t("Delete {name}?", { name: one.name }),
      text: t("Its payloads are no longer shown as JSON."),
      yes: t("Delete"),
      isDanger: true,
      action: () => send("DELETE", one).then(() => done(t("Deleted: {n}", { n: one.name }))),
    });
  const files = (/** @type {Schema} */ one) => {
    const show = () => showFiles(one).catch((error) => note(error.message, { isError: true }));
    return one.files ? html`<button onClick=${show}>${t("Show")}</button> ${Object.keys(one.files).join(", ")}` : "–";
  };
  const name = (/** @type {Schema} */ { name, error }) =>
    html`<b>${name}</b> ${error && html`<${Badge} kind="bad">${t("no effect")}<//><p class="note">${translated(error)}</p>`}`;
  /** @type {import("../parts/table.js").Column<Schema>[]} */
  const columns = [
    { title: t("Name"), by: (one) => one.name, cell: name },
    ...tenants.columns,
    { title: t("Type"), cell: (one) => TYPES[one.type] },
    { title: t("Topic filter"), cell: (one) => (one.topic ? topicText(one.topic) : "–") },
    { title: t("Message type"), cell: (one) => one.message ?? "–" },
    { title: t("Files of Protobuf"), cell: files },
    ...buttonColumn(
      may("administrator"),
      (/** @type {Schema} */ one) =>
        html`<button onClick=${() => edit(one)}>${t("Change")}</button><button onClick=${() => remove(one)}>${t("Delete")}</button>`,
    ),
  ];
  return html`
    <${Page} title=${t("Schemas")} actions=${may("administrator") && html`<button class="main" onClick=${add}>${t("Add")}</button>`}>
      <${State} of=${found} />
      <${Table} caption=${t("Schemas")} columns=${columns} rows=${found.data}
        empty=${t("There is no schema. With one, payloads of Protobuf or CBOR are shown as JSON. Sparkplug needs none.")} />
    <//>
  `;
}
