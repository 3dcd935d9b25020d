/** The page that adds, changes or shows a named source. */

import { useAnswer } from "../../answer.js";
import { may } from "../../api.js";
import { html } from "../../html.js";
import { Field } from "../../parts/field.js";
import { choices } from "../../parts/filters.js";
import { Card, Page, State } from "../../parts/page.js";
import { reported } from "../../reported.js";
import { href, useRoute } from "../../route.js";
import { useRef, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { GATEWAYS } from "../gateways.js";
import { HashField } from "./hash-field.js";
import { examplesOf, initialValues, KEY_FIELDS, LONG, labelOf, sectionsOf, summaryOf } from "./source-fields.js";
import { SourceTest } from "./source-test.js";
import { PAGES, pathOf, sendChange, typeName, useSources } from "./sources.js";

/**
 * @import { SourceField, SourceType, Values } from "./source-fields.js"
 * @import { Purpose, Source } from "./sources.js"
 */

/** The node shows this in place of a secret, and keeps the secret if it gets this back. */
const HIDDEN = "******";
const HTTP_ANSWER = '`{"result": "allow"}`';

/** @param {{ purpose: Purpose, name?: string }} props Without a name it adds a source. */
export function SourceEditor({ purpose, name }) {
  /** @type {import("../../answer.js").Live<SourceType[]>} */
  const types = useAnswer("source_types", {}, { every: 0 });
  const sources = useSources(purpose, { every: 0 });
  const { query } = useRoute();
  const source = sources.data?.find((one) => one.name === name);
  const offered = types.data?.filter((one) => one.purpose === purpose);
  const type = offered?.find((one) => one.type === (source?.type ?? query.type));
  const content = (/** @type {Source[]} */ all, /** @type {SourceType[]} */ offered) => {
    if (name && !source) return html`<p class="message bad" role="alert">${t("It does not exist any more.")}</p>`;
    if (!source && !may("administrator")) return html`<p class="message">${t("Only administrators add sources.")}</p>`;
    if (!type) return html`<${TypeChoice} types=${offered} listener=${query.listener} />`;
    return html`<${SourceForm} key=${type.type} type=${type} source=${source} all=${all} />`;
  };
  const adding = purpose === "auth" ? t("Add a source of authentication") : t("Add a source of the ACL");
  return html`
    <${Page} title=${name ? t("Source {name}", { name }) : adding}>
      <p><a href=${href([PAGES[purpose], "sources"])}>${t("All sources")}</a></p>
      <${State} of=${types.data ? sources : types} />
      ${offered && sources.data && content(sources.data, offered)}
    <//>
  `;
}

/** @param {{ types: SourceType[], listener?: string }} props */
const TypeChoice = ({ types, listener }) => html`
  <div class="types">
    ${types.map(
      ({ purpose, type }) => html`<a class="card" href=${href([PAGES[purpose], "new"], { type, listener })}>
        <strong>${typeName(type)}</strong><small>${summaryOf(purpose, type)}</small>
      </a>`,
    )}
  </div>
`;

/** @param {string} type @param {Source[]} all */
function freeName(type, all) {
  const names = [type, ...all.map((_, at) => `${type}_${at + 2}`)];
  return names.find((name) => all.every((one) => one.name !== name)) ?? type;
}

/** The settings as the API takes them: each in one line, and none empty. @param {SourceType} type @param {Values} values */
function settingsOf({ type, fields }, values) {
  // A comment would swallow the following lines, and with them perhaps the WHERE of a query.
  if (/(--|#).*\n\s*\S/.test(values.query ?? "") || /%.*\n\s*\S/.test(values.rules ?? ""))
    throw new Error(t("Remove the comments, or write everything in one line. The setting is stored as one line."));
  const pairs = fields.map(({ name, secret }) => {
    const text = values[name] ?? "";
    return [name, secret ? text : text.trim().replace(/\s*\n\s*/g, " ")];
  });
  return { ...Object.fromEntries(pairs.filter(([, text]) => text)), type };
}

/** @param {{ type: SourceType, source?: Source, all: Source[] }} props */
function SourceForm({ type, source, all }) {
  const { purpose } = type;
  // A new source joins the chain of the MQTT listeners, if there is one.
  const { listener = all.some((one) => one.listener === "mqtt") ? "mqtt" : "" } = useRoute().query;
  const [name, setName] = useState(source?.name ?? freeName(type.type, all));
  const [values, setValues] = useState(source?.settings ?? { listener, ...initialValues(purpose, type.type) });
  const [keyKind, setKeyKind] = useState(
    Object.keys(KEY_FIELDS).find((kind) => KEY_FIELDS[kind].some((it) => values[it])) ?? "secret",
  );
  const [saving, setSaving] = useState({ isBusy: false, error: "" });
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  const set = (/** @type {Values} */ changes) => setValues((last) => ({ ...last, ...changes }));
  const list = href([PAGES[purpose], "sources"]);
  const save = async (/** @type {Event} */ event) => {
    event.preventDefault();
    setSaving({ isBusy: true, error: "" });
    try {
      const settings = settingsOf(type, values);
      await (source
        ? sendChange("PUT", pathOf(source), { settings })
        : sendChange("POST", `sources/${purpose}`, { name, settings }));
      location.assign(list);
    } catch (error) {
      setSaving({ isBusy: false, error: /** @type {Error} */ (error).message });
    }
  };
  const chooseKey = (/** @type {string} */ kind) => {
    const others = Object.values(KEY_FIELDS)
      .flat()
      .filter((field) => !KEY_FIELDS[kind].includes(field));
    set(Object.fromEntries(others.map((field) => [field, ""])));
    setKeyKind(kind);
  };
  const keyKinds = choices({ secret: t("a shared secret"), public: t("a public key"), jwks: t("a key set (JWKS)") });
  const { usual, tls, advanced } = sectionsOf(type, values, keyKind);
  const inputs = (/** @type {SourceField[]} */ fields) =>
    fields.map(
      (field) => html`<${Setting} key=${field.name} field=${field} value=${values[field.name] ?? ""}
        example=${examplesOf(type.type)[field.name]} onChange=${(/** @type {string} */ text) => set({ [field.name]: text })} />`,
    );
  const folded = (/** @type {string} */ title, /** @type {SourceField[]} */ fields) =>
    fields.length > 0 &&
    html`<details open=${fields.some((field) => source?.settings[field.name] && source.settings[field.name] !== field.default)}>
      <summary>${title}</summary><div class="fields">${inputs(fields)}</div>
    </details>`;
  const isFirst = purpose === "auth" && !source && !all.some((one) => one.enable && [values.listener, ""].includes(one.listener));
  const tested = () => (form.current?.reportValidity() ? { name: source?.name, settings: settingsOf(type, values) } : undefined);
  return html`
    <div class="source-editor">
      <form class="plain" ref=${form} onSubmit=${save}>
        <${Card} title=${typeName(type.type)} note=${summaryOf(purpose, type.type)}>
          <fieldset disabled=${!may("administrator")}>
            <div class="fields">
              ${!source && html`<${Field} name="name" label=${t("Name")} value=${name} onChange=${setName} required />`}
              ${purpose === "auth" && html`<${ListenerField} value=${values.listener ?? ""} onChange=${(/** @type {string} */ listener) => set({ listener })} />`}
              ${type.type === "jwt" && html`<${Field} name="key_kind" label=${t("Tokens are verified with")} value=${keyKind} choices=${keyKinds} onChange=${chooseKey} />`}
              ${inputs(usual)}
            </div>
            ${type.type === "http" && html`<p class="note">${reported(t("The service answers with {answer}. The result may also be deny or ignore.", { answer: HTTP_ANSWER }))}</p>`}
            ${type.type === "scram" && html`<p class="note">${t("Set the passwords of its users after you add this source. Only an MQTT 5 client can test such a login.")}</p>`}
            ${folded("TLS", tls)}${folded(t("Advanced"), advanced)}
          </fieldset>
          ${Object.values(values).some((text) => text.includes(HIDDEN)) && html`<p class="note">${t("****** stands for a stored secret. Enter it again if you change the server.")}</p>`}
        <//>
        ${isFirst && html`<p class="message warn">${t("Once this source is saved, its listeners refuse each client that no source accepts, also anonymous ones.")}</p>`}
        <${State} of=${{ data: null, error: saving.error }} />
        ${
          may("administrator") &&
          html`<div class="actions">
            <a class="button" href=${list}>${t("Cancel")}</a><button class="main" disabled=${saving.isBusy}>${t("Save")}</button>
          </div>`
        }
      </form>
      ${may("administrator") && type.type !== "scram" && html`<${SourceTest} purpose=${purpose} version=${values} tested=${tested} />`}
    </div>
  `;
}

/** @param {{ field: SourceField, value: string, example?: string, onChange: (value: string) => void }} props */
function Setting({ field, value, example, onChange }) {
  const { name, kind, required } = field;
  const inUse = value || (field.default ?? "");
  const label = labelOf(name);
  if (name === "password_hash" || name === "new_passwords") {
    const first = name === "new_passwords" ? { argon2id: "Argon2id" } : {};
    return html`<${HashField} name=${name} label=${label} value=${inUse} first=${first} onChange=${onChange} />`;
  }
  const all = { name, label, required, onChange, help: reported(field.description) };
  if (kind === "boolean")
    return html`<${Field} ...${all} value=${inUse} choices=${choices({ true: t("on"), false: t("off") })} />`;
  if (kind === "choice")
    return html`<${Field} ...${all} value=${inUse} choices=${field.choices.map((word) => ({ value: word, label: word }))} />`;
  const text = { ...all, value, placeholder: field.default ?? example };
  if (LONG.includes(name))
    return html`<${Field} ...${text} rows=${Math.min(12, Math.max(2, value.split("\n").length, Math.ceil(value.length / 60)))} />`;
  if (field.secret && !value.startsWith("file://"))
    return html`<${Field} ...${text} type="password" autocomplete="new-password" />`;
  return html`<${Field} ...${text} isWide=${["url", "jwks_url", "command"].includes(name)} inputmode=${kind === "integer" ? "numeric" : undefined} />`;
}

/** @param {{ value: string, onChange: (value: string) => void }} props */
function ListenerField({ value, onChange }) {
  /** @type {import("../../answer.js").Live<{ listeners: { identifier: string | false }[] }[]>} */
  const { data = [] } = useAnswer("listeners", {}, { every: 0 });
  const ids = data.flatMap((node) => node.listeners.map((one) => String(one.identifier))).filter((id) => id.startsWith("mqtt:"));
  const labels = {
    "": t("all listeners and gateways"),
    mqtt: t("all MQTT listeners"),
    ...Object.fromEntries(ids.map((id) => [id, id])),
    ...Object.fromEntries(GATEWAYS.map((one) => [one.word, one.title])),
  };
  return html`<${Field} name="listener" label=${t("For")} value=${value} choices=${choices({ ...labels, ...(value in labels ? {} : { [value]: value }) })} onChange=${onChange} />`;
}
