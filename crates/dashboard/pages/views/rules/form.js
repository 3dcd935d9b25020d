/** Forms that the node describes, so that a new type of action or resource needs no page. */

import { html } from "../../html.js";
import { note } from "../../parts/dialog.js";
import { Field } from "../../parts/field.js";
import { reported } from "../../reported.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { local, paramsOf } from "./data.js";

/**
 * @import { Param, Type, Values } from "./data.js"
 * @import { Typed } from "../../parts/field.js"
 * @typedef {{ name: string, param: Param, value: any, onChange: (value: any) => void }} ParamProps
 */

const FILE_BYTES_MAX = 1 << 20;
/** The parameters that matter only with TLS. */
const OF_TLS = ["cacertfile", "certfile", "keyfile", "verify", "server_name_indication", "ciphers"];
let lastId = 0;

/** The values of a new form. The node adds the defaults of optional fields. @param {Type} type @returns {Values} */
export const initialValues = (type) =>
  Object.fromEntries(
    paramsOf(type).flatMap(([name, param]) => (param.required ? [[name, param.default ?? param.enum?.[0]]] : [])),
  );

/** @param {{ type: Type, values: Values, onChange: (changes: Values) => void }} props */
export function Params({ type, values, onChange }) {
  const fields = (/** @type {string} */ section) =>
    paramsOf(type)
      .filter(([name, param]) => section === (OF_TLS.includes(name) ? "tls" : param.advanced ? "advanced" : "usual"))
      .map(([name, param]) => {
        const set = (/** @type {unknown} */ value) => onChange({ [name]: value });
        return html`<${ParamField} key=${name} name=${name} param=${param} value=${values[name] ?? param.default ?? ""} onChange=${set} />`;
      });
  const [usual, tls, advanced] = ["usual", "tls", "advanced"].map(fields);
  const hasTls = Boolean(values.ssl || values.https_enabled) || /^https:/i.test(values.url ?? values.server);
  // They come from the API or an import: a mistyped name, or a parameter of an earlier release.
  const others = Object.keys(values).filter((name) => !Object.hasOwn(type.params, name) && values[name] !== undefined);
  const other = (/** @type {string} */ name) =>
    html`<button type="button" onClick=${() => onChange({ [name]: undefined })}>${t("Remove {name}", { name })}</button>`;
  return html`
    ${usual.length > 0 && html`<div class="fields">${usual}</div>`}
    ${tls.length > 0 && html`<details open=${hasTls}><summary>${t("Certificates for TLS")}</summary><div class="fields">${tls}</div></details>`}
    ${advanced.length > 0 && html`<details><summary>${t("Advanced")}</summary><div class="fields">${advanced}</div></details>`}
    ${others.length > 0 && html`<div class="columns"><span class="note">${t("Parameters without a field")}</span>${others.map(other)}</div>`}
  `;
}

/** @param {ParamProps} props */
function ParamField(props) {
  const { name, param, value, onChange } = props;
  const [id] = useState(() => `param-${++lastId}`);
  if (param.type === "file") return html`<${FileField} ...${props} />`;
  if (param.type === "object") return html`<${PairsField} ...${props} />`;
  if (param.type === "array") return html`<${RowsField} ...${props} />`;
  if (name === "delivery") return html`<${DeliveryField} ...${props} name=${id} />`;
  const known = param.type === "boolean" ? [false, true] : param.enum;
  const field = {
    name,
    label: local(param.title),
    help: reported(local(param.description)),
    required: param.required,
    value: String(value),
    onChange: (/** @type {string} */ text) => onChange(known?.find((one) => String(one) === text) ?? text),
  };
  if (param.input === "editable_select") {
    return html`<${Field} ...${field} list=${id} /><datalist id=${id}>${known?.map((one) => html`<option value=${String(one)} />`)}</datalist>`;
  }
  if (known) {
    const label = (/** @type {string} */ text) =>
      param.type === "boolean" && text ? (text === "true" ? t("on") : t("off")) : text;
    const texts = new Set([...known.map(String), String(param.default ?? ""), field.value]);
    return html`<${Field} ...${field} choices=${[...texts].map((text) => ({ value: text, label: label(text) }))} />`;
  }
  if (param.input === "textarea") return html`<${Field} ...${field} rows=${3} />`;
  if (param.type === "password") return html`<${Field} ...${field} type="password" autocomplete="new-password" />`;
  return html`<${Field} ...${field} inputmode=${param.type === "number" ? "numeric" : undefined} />`;
}

/** A path on the nodes, or an uploaded file. @param {ParamProps} props */
function FileField({ name, param, value, onChange }) {
  const label = local(param.title);
  const isUploaded = Boolean(value.file);
  const upload = () => {
    const input = Object.assign(document.createElement("input"), { type: "file" });
    input.addEventListener("change", async () => {
      const file = input.files?.[0];
      if (file && file.size > FILE_BYTES_MAX) note(t("The file is larger than 1 MiB."), { isError: true });
      else if (file) onChange({ filename: file.name, file: await file.text() });
    });
    input.click();
  };
  return html`
    <div class="field" role="group" aria-label=${label}>
      <span>${label}</span>
      <div class="inline">
        <input name=${name} aria-label=${label} readonly=${isUploaded} placeholder=${t("Path on each node")}
          value=${typeof value === "string" ? value : (value.filename ?? "")} onInput=${(/** @type {Typed} */ event) => onChange(event.currentTarget.value)} />
        <button type="button" onClick=${isUploaded ? () => onChange("") : upload}>${isUploaded ? t("Remove") : t("Upload")}</button>
      </div>
      <small>${reported(local(param.description))}</small>
    </div>
  `;
}

/** Names with values, such as HTTP headers. The last row is always empty, and rows without a name do not count. @param {ParamProps} props */
function PairsField({ param, value, onChange }) {
  const [pairs, setPairs] = useState(() => /** @type {string[][]} */ (Object.entries(value)));
  const rows = pairs.at(-1)?.join("") === "" ? pairs : [...pairs, ["", ""]];
  const update = (/** @type {string[][]} */ next) => {
    setPairs(next);
    onChange(Object.fromEntries(next.filter(([name]) => name)));
  };
  return html`
    <div class="field wide" role="group" aria-label=${local(param.title)}>
      <span>${local(param.title)}</span>
      ${rows.map(
        (pair, row) => html`<div class="inline">
          ${[t("Name"), t("Value")].map(
            (label, at) => html`<input aria-label=${label} placeholder=${label} value=${pair[at]} spellcheck=${false}
              onInput=${(/** @type {Typed} */ event) => update(rows.with(row, pair.with(at, event.currentTarget.value)))} />`,
          )}
          <button type="button" aria-label=${t("Remove")} disabled=${row === rows.length - 1} onClick=${() => update(rows.toSpliced(row, 1))}>×</button>
        </div>`,
      )}
      <small>${reported(local(param.description))}</small>
    </div>
  `;
}

/** A list of objects, such as the topics of a source. @param {ParamProps} props */
function RowsField({ param, value, onChange }) {
  const columns = paramsOf({ params: param.items?.schema ?? {} });
  const blank = Object.fromEntries(columns.map(([name, column]) => [name, column.default ?? ""]));
  /** @type {Values[]} */
  const rows = value.length > 0 ? value : param.required ? [blank] : [];
  const line = (/** @type {Values} */ row, /** @type {number} */ at) => html`
    <div class="filters">
      ${columns.map(
        ([
          name,
          column,
        ]) => html`<${Field} name=${name} label=${local(column.title)} title=${local(column.description)} required=${column.required}
          value=${row[name] ?? ""} onChange=${(/** @type {string} */ text) => onChange(rows.with(at, { ...row, [name]: text }))} />`,
      )}
      <button type="button" aria-label=${t("Remove")} onClick=${() => onChange(rows.toSpliced(at, 1))}>×</button>
    </div>
  `;
  return html`
    <div class="field wide rows" role="group" aria-label=${local(param.title)}>
      <span>${local(param.title)}</span>
      <small>${reported(local(param.description))}</small>
      ${rows.map(line)}
      <div><button type="button" onClick=${() => onChange([...rows, blank])}>${t("Add a row")}</button></div>
    </div>
  `;
}

/** The two promises of an action, each with its price. `name` is unique on the page. @param {ParamProps} props */
function DeliveryField({ name, param, value, onChange }) {
  const promises = [
    [
      "best_effort",
      t("Best effort"),
      t("Records wait on one node. They can be lost with that node, and a full buffer drops the oldest."),
    ],
    [
      "at_least_once",
      t("At least once"),
      t("An acknowledged message arrives even if a node dies. A full buffer refuses publishers."),
    ],
  ];
  return html`
    <div class="field wide" role="radiogroup" aria-label=${local(param.title)}>
      <span>${local(param.title)}</span>
      <div class="fields">
        ${promises.map(
          ([word, title, text]) => html`<label class="promise">
            <input type="radio" name=${name} value=${word} checked=${value === word} onChange=${() => onChange(word)} />
            <strong>${title}</strong><small>${reported(text)}</small>
          </label>`,
        )}
      </div>
    </div>
  `;
}
