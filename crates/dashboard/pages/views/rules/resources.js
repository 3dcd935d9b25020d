/** Resources: the servers to which actions send, and sources of messages. */

import { may, request, segment } from "../../api.js";
import { number } from "../../format.js";
import { html } from "../../html.js";
import { ask, change } from "../../parts/dialog.js";
import { Field } from "../../parts/field.js";
import { nodeNames, withNodeLinks } from "../../parts/names.js";
import { Silent, State } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { reported } from "../../reported.js";
import { store, useStore } from "../../store.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { grouped, local, targetOf, titleOf, total } from "./data.js";
import { LastErrors, ResourceState } from "./flow.js";
import { initialValues, Params } from "./form.js";
import { Warnings } from "./sql.js";

/** @import { Catalog, Resource, Values } from "./data.js" */

/** Time for which a message that a source has dropped is shown as a present error, in milliseconds. */
const DROP_SHOWN = 60_000;

/** @param {Resource} resource */
const bodyOf = ({ id, type, description, config }) => ({ id: id || undefined, type, description, config });

/** @param {Values} answer @returns {string[]} */
const warningsOf = (answer) => answer.warnings ?? answer.data?.warnings ?? [];

/** The node uses the stored secrets of the resource with this id. @param {Resource} resource */
const test = (resource) => request("POST", "resources", { query: { test: true }, body: bodyOf(resource) });

/** @param {{ catalog: Catalog }} props */
export function Resources({ catalog }) {
  const { resources, resourceTypes } = catalog;
  const send = (/** @type {string} */ method, /** @type {Resource} */ one) =>
    request(method, `resources/${segment(one.id)}`).finally(resources.reload);
  const remove = (/** @type {Resource} */ one) =>
    ask({
      title: t("Delete the resource {id}?", { id: one.id }),
      yes: t("Delete"),
      isDanger: true,
      action: () => send("DELETE", one),
    });
  const toggle = (/** @type {Resource} */ { id, enabled }) =>
    ask({
      title: `${enabled ? t("Switch off") : t("Switch on")}: ${id}`,
      text: enabled
        ? t(
            "A resource that is off has no connection, and the records of its actions wait. When a buffer is full, its publishers wait too.",
          )
        : t("It connects again, and sends the records that wait."),
      yes: enabled ? t("Switch off") : t("Switch on"),
      isDanger: enabled,
      action: () => request("PUT", `resources/${segment(id)}`, { body: { enabled: !enabled } }).finally(resources.reload),
    });
  /** @type {import("../../parts/table.js").Column<Resource>[]} */
  const columns = [
    { title: t("Resource"), by: (one) => one.id, cell: (one) => html`${one.id}<p class="note">${one.description}</p>` },
    {
      title: t("Server"),
      cell: (one) =>
        html`<span class="code">${targetOf(resourceTypes, one.type, one.config)}</span><p class="note">${titleOf(resourceTypes, one.type)}</p>`,
    },
    {
      title: t("State"),
      cell: (one) =>
        html`<${ResourceState} resource=${one} /><${LastErrors} nodes=${one.status} />${sourceState(one)}<${Warnings} warnings=${one.warnings} />`,
    },
    {
      title: "",
      cell: (one) =>
        may("administrator") &&
        html`<div class="actions">
          <button onClick=${() => change(test(one), t("The connection works."))}>${t("Test connection")}</button>
          <button onClick=${() => change(send("POST", one), t("The nodes have connected again."))}>${t("Reconnect")}</button>
          <button onClick=${() => editResource(catalog, resources.reload, one)}>${t("Change")}</button>
          <button onClick=${() => toggle(one)}>${one.enabled ? t("Switch off") : t("Switch on")}</button>
          <button class="danger" onClick=${() => remove(one)}>${t("Delete")}</button>
        </div>`,
    },
  ];
  return html`<${State} of=${resources} />
    <${Silent} silent=${resources.meta?.silent} />
    <${Table} name="resources" rows=${resources.data} caption=${t("Resources")} columns=${columns} id=${(/** @type {Resource} */ one) => one.id}
    empty=${t("There are no resources yet. A resource is a server to which the actions of rules send, or a source of messages.")} />`;
}

/** The nodes and counters of a source. @param {Resource} resource */
function sourceState({ status = [] }) {
  const metrics = status.flatMap(({ node, source }) => {
    if (!source) return [];
    const { last_failure: last_error, last_failure_at: last_error_at } = source;
    return [{ ...source, node, last_error, last_error_at, has_error: Date.now() - last_error_at < DROP_SHOWN }];
  });
  if (metrics.length === 0) return null;
  const nodes = nodeNames(metrics.filter((one) => one.is_active).map((one) => one.node));
  const counts = ["published", "waiting", "skipped", "failed"].map((name) => [name, number(total({ metrics }, name))]);
  return html`
    <p class="note">${
      nodes
        ? withNodeLinks(
            t("Runs on {nodes}", { nodes }),
            status.map((one) => one.node),
          )
        : t("Runs on no node")
    }</p>
    <p class="note">${t("{published} published, {waiting} waiting, {skipped} skipped, {failed} failed", Object.fromEntries(counts))}</p>
    <${LastErrors} nodes=${metrics} />
  `;
}

/** Opens the form of a resource, or of a new one. @param {Catalog} catalog @param {(id: string) => void} onSaved @param {Resource} [old] */
export function editResource(catalog, onSaved, old) {
  const [first] = grouped(catalog.resourceTypes, catalog.actions)[0].types;
  const draft = store(old ?? { id: "", type: first.name, description: "", config: initialValues(first) });
  ask({
    title: old ? t("Change the resource {id}", { id: old.id }) : t("New resource"),
    text: html`<${ResourceForm} catalog=${catalog} draft=${draft} isNew=${!old} />`,
    yes: t("Save"),
    action: async () => {
      const body = bodyOf(draft.value);
      const answer = await (old
        ? request("PUT", `resources/${segment(old.id)}`, { body })
        : request("POST", "resources", { body }));
      onSaved(old?.id ?? answer.data.id);
      const warnings = warningsOf(answer);
      if (warnings.length > 0)
        ask({
          title: t("The resource is saved, but it has warnings"),
          text: html`<${Warnings} warnings=${warnings} />`,
          yes: t("Close"),
        });
    },
  });
}

/** @param {{ catalog: Catalog, draft: import("../../store.js").Store<Resource>, isNew: boolean }} props */
function ResourceForm({ catalog: { resourceTypes: types, actions }, draft, isNew }) {
  const resource = useStore(draft);
  const [outcome, setOutcome] = useState(
    /** @type {{ text: string, kind: string, warnings?: string[] }} */ ({ text: "", kind: "" }),
  );
  const type = types.find((one) => one.name === resource.type);
  const update = (/** @type {Partial<Resource>} */ changes) => {
    draft.set({ ...draft.value, ...changes });
    setOutcome({ text: "", kind: "" });
  };
  const setType = (/** @type {string} */ name) =>
    update({ type: name, config: initialValues(types.find((one) => one.name === name) ?? types[0]) });
  const choices = grouped(types, actions).map((group) => ({
    label: group.label,
    choices: group.types.map((one) => ({ value: one.name, label: local(one.title) })),
  }));
  const runTest = async () => {
    setOutcome({ text: t("Connecting…"), kind: "" });
    const result = await test(resource).then(
      (answer) => ({ text: t("The connection works."), kind: "good", warnings: warningsOf(answer) }),
      (error) => ({ text: error.message, kind: "bad", warnings: warningsOf(error.answer) }),
    );
    if (draft.value === resource) setOutcome(result);
  };
  return html`
    <div class="fields resource">
      <${Field} name="type" label=${t("Type")} disabled=${!isNew} value=${resource.type} onChange=${setType} choices=${choices} />
      <${Field} name="id" label=${t("Name")} disabled=${!isNew} placeholder=${t("automatic")} value=${resource.id}
        onChange=${(/** @type {string} */ id) => update({ id })} />
      <${Field} name="description" label=${t("Description")} value=${resource.description}
        onChange=${(/** @type {string} */ description) => update({ description })} />
    </div>
    <p class="note">${type && reported(local(type.description))}</p>
    <div class="state">
      ${
        type &&
        html`<${Params} key=${type.name} type=${type} values=${resource.config}
          onChange=${(/** @type {Values} */ changes) => update({ config: { ...draft.value.config, ...changes } })} />`
      }
    </div>
    <${Warnings} warnings=${outcome.warnings ?? resource.warnings} />
    <div class="banner">
      <button type="button" onClick=${runTest}>${t("Test connection")}</button>
      <span class="message ${outcome.kind}" role="status">${outcome.text}</span>
    </div>
  `;
}
