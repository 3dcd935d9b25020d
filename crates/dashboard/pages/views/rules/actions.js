/** The forms of the actions of a rule, and of their fallbacks. */

import { html } from "../../html.js";
import { Field } from "../../parts/field.js";
import { reported } from "../../reported.js";
import { useRef } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { Completing, insert, isTextField, keepFocus } from "./completion.js";
import { givenName, grouped, local, targetOf, titleOf } from "./data.js";
import { initialValues, Params } from "./form.js";
import { Sends } from "./previews.js";
import { editResource } from "./resources.js";
import { Warnings } from "./sql.js";
import { inTemplate, placeholder } from "./suggestions.js";

/**
 * @import { Action, Catalog, Type, Values } from "./data.js"
 * @typedef {Action & { key?: number }} Edited A new action has a key, and an id only if the user has named it.
 */

let lastKey = 0;

/** The actions as the API takes them. With its id an action keeps its backlog. @param {Action[]} actions @returns {Action[]} */
export const forRequest = (actions) =>
  actions.map(({ id, name, params, fallbacks }) => ({ id: id || undefined, name, params, fallbacks: forRequest(fallbacks) }));

/**
 * @param {{ actions: Edited[], catalog: Catalog, names: string[], test: import("./tester.js").Test, warnings?: string[],
 *   previews?: import("./previews.js").Preview[], areFallbacks?: boolean, onChange: (actions: Edited[]) => void }} props
 *   `names` are those that the SQL selects.
 */
export function ActionForms({ actions, catalog, names, test, warnings, previews, areFallbacks, onChange }) {
  const add = (/** @type {Type} */ type) =>
    onChange([...actions, { key: ++lastKey, name: type.name, params: initialValues(type), fallbacks: [] }]);
  const form = (/** @type {Edited} */ action, /** @type {number} */ at) => {
    const type = catalog.actions.find((one) => one.name === action.name);
    const title = titleOf(catalog.actions, action.name);
    const update = (/** @type {Partial<Action>} */ changes) => onChange(actions.with(at, { ...action, ...changes }));
    const setParams = (/** @type {Values} */ changes) => update({ params: { ...action.params, ...changes } });
    return html`
      <div key=${action.key ?? action.id} class="card action" role="group" aria-label=${title}>
        <header>
          <h3>${at + 1}. ${title}</h3>
          <span class="note">${type && reported(local(type.description))}</span>
          <div class="actions">
            ${at > 0 && html`<button type="button" onClick=${() => onChange(actions.toSpliced(at - 1, 2, action, actions[at - 1]))}>${t("Move up")}</button>`}
            <button type="button" onClick=${() => onChange(actions.toSpliced(at, 1))}>${t("Remove")}</button>
          </div>
        </header>
        ${
          Boolean(type?.types?.length) &&
          html`<${ResourceChoice} names=${type?.types} catalog=${catalog} id=${action.params.$resource}
            onChange=${(/** @type {string} */ $resource) => setParams({ $resource })} />`
        }
        ${
          Boolean(type?.types?.length) &&
          html`<div class="filters"><${Field} name="action_id" label=${t("Name of the action")} placeholder=${t("automatic")}
            pattern="[\\w\\-]{1,64}" title=${t("Letters, digits, - and _.")} disabled=${!action.key}
            value=${action.key ? (action.id ?? "") : givenName(action)} onChange=${(/** @type {string} */ id) => update({ id })} /></div>`
        }
        ${
          type &&
          Object.keys(type.params).length > 0 &&
          html`<${Templates} names=${type.types?.length ? [...new Set([...names, "record_id"])] : names}>
            <${Params} type=${type} values=${action.params} onChange=${setParams} />
          <//>`
        }
        <div class="sends">
          <div><button type="button" onClick=${() => test.run("sample")}>${t("Show what it would send")}</button></div>
          ${previews?.[at] ? html`<${Sends} preview=${previews[at]} />` : html`<p class="message ${test.outcome.kind ?? ""}">${test.outcome.text?.()}</p>`}
        </div>
        ${
          (!areFallbacks || action.fallbacks.length > 0) &&
          html`<details>
            <summary>${t("Fallbacks ({n})", { n: action.fallbacks.length })}</summary>
            <div class="fallbacks">
              <p class="note">${t("They get a result when this action has finally failed.")}</p>
              <${ActionForms} areFallbacks actions=${action.fallbacks} catalog=${catalog} names=${names} test=${test} previews=${previews?.[at]?.fallbacks}
                onChange=${(/** @type {Edited[]} */ fallbacks) => update({ fallbacks })} />
            </div>
          </details>`
        }
      </div>
    `;
  };
  return html`
    <div class="state">${actions.map(form)}</div>
    <${Warnings} warnings=${warnings} />
    <div class="kinds" role="group" aria-label=${areFallbacks ? t("Add a fallback") : t("Add an action")}>
      ${grouped(catalog.actions, []).map(
        ({ label, types }) => html`<div>
          <p class="note">${label}</p>
          <div class="filters">
            ${types.map((type) => html`<button type="button" value=${type.name} onClick=${() => add(type)}>+ ${local(type.title)}</button>`)}
          </div>
        </div>`,
      )}
    </div>
  `;
}

/** Offers placeholders for the fields among its children: while one is typed, and as buttons. @param {{ names: string[], children?: unknown }} props */
function Templates({ names, children }) {
  const last = useRef(/** @type {import("./completion.js").TextField | null} */ (null));
  const onFocus = (/** @type {Event} */ { target }) => {
    if (isTextField(target) && target.inputMode !== "numeric") last.current = target;
  };
  const write = (/** @type {string} */ name) => (/** @type {{ currentTarget: HTMLElement }} */ event) => {
    const all = event.currentTarget.closest(".templates");
    const field = last.current?.isConnected ? last.current : (all?.querySelector("textarea") ?? all?.querySelector("input"));
    if (!isTextField(field)) return;
    if (field !== last.current) field.setSelectionRange(field.value.length, field.value.length);
    insert(field, placeholder(name));
  };
  return html`
    <div class="templates" onfocusin=${onFocus}>
      <div class="columns" role="group" aria-label=${t("Insert a placeholder")} onMouseDown=${keepFocus}>
        <span class="note">${t("Insert a placeholder")}</span>
        ${names.map((name) => html`<button type="button" class="code" onClick=${write(name)}>${placeholder(name)}</button>`)}
      </div>
      <${Completing} suggest=${inTemplate(names)}>${children}<//>
    </div>
  `;
}

/** @param {{ names: string[], catalog: Catalog, id?: string, onChange: (id: string) => void }} props `names` are the types that fit. */
function ResourceChoice({ names, catalog, id = "", onChange }) {
  const types = catalog.resourceTypes.filter((one) => names.includes(one.name));
  const choices = (catalog.resources.data ?? [])
    .filter((one) => names.includes(one.type))
    .map((one) => ({ value: one.id, label: `${one.id} · ${targetOf(types, one.type, one.config)}` }));
  if (!choices.some((one) => one.value === id)) choices.unshift({ value: id, label: id || t("Choose…") });
  const created = (/** @type {string} */ id) => {
    catalog.resources.reload();
    onChange(id);
  };
  return html`
    <div class="filters">
      <${Field} name="resource" label=${t("Resource")} required choices=${choices} value=${id} onChange=${onChange} />
      <button type="button" disabled=${!types.length} onClick=${() => editResource({ ...catalog, resourceTypes: types }, created)}>${t("New resource")}</button>
    </div>
  `;
}
