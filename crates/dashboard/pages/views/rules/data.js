/** Rules, resources and their forms as the API gives them. */

import { useAnswer } from "../../answer.js";
import { language, t } from "../../words.js";

/**
 * @typedef {Record<string, string>} Label A text by language.
 * @typedef {Record<string, any>} Values The parameters of an action or a resource.
 * @typedef {{ type: string | string[], title: Label, description: Label, order?: number, required?: boolean, advanced?: boolean,
 *   default?: unknown, enum?: unknown[], input?: string, items?: { schema: Record<string, Param> } }} Param
 * @typedef {{ name: string, title: Label, description: Label, params: Record<string, Param>, types?: string[],
 *   category?: string }} Type A type of action or resource. `types` are the resource types of an action.
 * @typedef {{ node: string, last_error?: string | null } & Record<string, any>} OfNode Counters or state on one node.
 * @typedef {{ id?: string, name: string, params: Values, fallbacks: Action[], metrics?: OfNode[] }} Action
 * @typedef {{ id: string, rawsql: string, dialect?: string, description: string, on_action_failed: string, actions: Action[] }} Draft
 * @typedef {Draft & { enabled: boolean, for: string[], metrics: OfNode[], warnings?: string[] }} Rule
 * @typedef {{ id: string, type: string, description: string, config: Values, enabled?: boolean, status?: OfNode[],
 *   warnings?: string[] }} Resource
 * @typedef {{ event: string, title: Label, description: Label, columns: string[], test_columns: Values, sql_example: string }} RuleEvent
 * @typedef {{ actions: Type[], resourceTypes: Type[], resources: import("../../answer.js").Live<Resource[]> }} Catalog
 */

/** Types change only with the program. They are fetched again in case that the first request has failed. */
export const SELDOM = { every: 30_000 };

/** Everything that a rule can use. @returns {Catalog} */
export const useCatalog = () => ({
  actions: useAnswer("actions", {}, SELDOM).data ?? [],
  resourceTypes: useAnswer("resource_types", {}, SELDOM).data ?? [],
  resources: useAnswer("resources", { status: "nodes" }),
});

/** @param {Label} label */
export const local = (label) => label[language.value] ?? label.en;

/** @param {Type[]} types @param {string} name */
export const titleOf = (types, name) => local(types.find((one) => one.name === name)?.title ?? { en: name });

/** The sum of a counter over all nodes. @param {{ metrics?: OfNode[] }} owner @param {string} name @returns {number} */
export const total = ({ metrics = [] }, name) => metrics.reduce((sum, node) => sum + (node[name] ?? 0), 0);

/** Each action, followed by its fallbacks. @param {Action[]} actions @returns {Action[]} */
export const withFallbacks = (actions) => actions.flatMap((one) => [one, ...withFallbacks(one.fallbacks)]);

/** The sum of a counter over all actions of a rule. @param {Rule} rule @param {string} name */
export const actionTotal = (rule, name) => withFallbacks(rule.actions).reduce((sum, one) => sum + total(one, name), 0);

/** The number of dead letters of a rule and its actions. @param {Rule} rule */
export const deadLetters = (rule) => total(rule, "dead_letters") + actionTotal(rule, "dead_letters");

/** True if an action promises delivery, by its parameter or by default. @param {Action} action */
export function promisesDelivery({ params }) {
  if (params.delivery) return params.delivery === "at_least_once";
  const isExcluded =
    params.buffer_mode || params.insert_mode === "sync" || params.type === "sync" || params.required_acks === "none";
  return Boolean(params.$resource) && !isExcluded;
}

/** True if an action of the rule promises delivery. @param {Rule} rule */
export const isAtLeastOnce = (rule) => withFallbacks(rule.actions).some(promisesDelivery);

/** The id of an action, unless the node has generated it. @param {Action} action */
export const givenName = ({ id = "", name }) => (id.startsWith(`${name}_`) ? "" : id);

/** The parameters that a form shows, in their order. @param {Pick<Type, "params">} type */
export const paramsOf = (type) =>
  Object.entries(type.params)
    .filter(([name]) => name !== "$resource")
    .sort(([, a], [, b]) => (a.order ?? 0) - (b.order ?? 0));

/** Types by their kind of system. A type of resource that no action uses is a source. @param {Type[]} types @param {Type[]} actions */
export function grouped(types, actions) {
  const labels = {
    data_forward: t("Brokers and web services"),
    data_persist: t("Databases and storage"),
    source: t("Sources of messages"),
    debug: t("Debugging"),
  };
  const categoryOf = (/** @type {Type} */ type) =>
    type.category ?? actions.find((one) => one.types?.includes(type.name))?.category ?? "source";
  const sorted = types.toSorted((a, b) => a.title.en.localeCompare(b.title.en));
  return Object.entries(labels)
    .map(([category, label]) => ({ label, types: sorted.filter((type) => categoryOf(type) === category) }))
    .filter((group) => group.types.length > 0);
}

/** The address of a server, or else the first required value. @param {Type[]} types @param {string} name @param {Values} values */
export function targetOf(types, name, values) {
  if (values.host) return `${values.host}:${values.port}`;
  if (values.servers) return String(values.servers);
  const type = types.find((one) => one.name === name);
  const first = type && paramsOf(type).find(([, param]) => param.required && param.type === "string");
  return first ? String(values[first[0]] ?? "") : "";
}
