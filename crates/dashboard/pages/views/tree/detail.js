/** The selected topic of the tree, and the deletion of its branch. */

import { useAnswer } from "../../answer.js";
import { may, request } from "../../api.js";
import { number, time } from "../../format.js";
import { html } from "../../html.js";
import { ask, note } from "../../parts/dialog.js";
import { clientLink } from "../../parts/names.js";
import { Card, Facts } from "../../parts/page.js";
import { href } from "../../route.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { wholeRetained } from "../retained.js";
import { TopicHistory } from "../streams/history.js";
import { levelName, useLevel } from "./level.js";
import { latest } from "./live.js";
import { Plot, pointOf, preview, Value } from "./value.js";

/** @typedef {import("./live.js").Sample} Sample */

const PAYLOAD_BYTES = 64 * 1024;
const HISTORY_ROWS = 30;

/**
 * @param {{ tree: import("./level.js").Tree, topic: string, onWatch: (filter: string) => void,
 *   onDeleted: (topic: string) => void }} props
 */
export function Detail({ tree, topic, onWatch, onDeleted }) {
  const own = useLevel(tree, { prefix: topic, limit: 1 }).data?.branches.find((one) => one.topic === topic)?.message;
  const below = useLevel(tree, { prefix: `${topic}/`, limit: 1 }).data?.count;
  /** @type {import("../../answer.js").Live<Sample>} */
  const whole = useAnswer(own ? "retainer/message" : null, { topic, bytes: PAYLOAD_BYTES });
  const [pinned, pin] = useState(/** @type {Sample | undefined} */ (undefined));
  const node = tree.live.find(topic);
  const samples = node?.messages ?? [];
  const shown = pinned ?? latest(whole.data ?? own, node);
  const [retained, names] = [(below ?? 0) + (own ? 1 : 0), topic.split("/")];
  const crumb = (/** @type {string} */ name, /** @type {number} */ at) => [
    at > 0 && html`<span>/</span>`,
    html`<button onClick=${() => tree.select(names.slice(0, at + 1).join("/"))}>${levelName(name)}</button>`,
  ];
  const remove = () => removeBranch(topic, onDeleted).catch((error) => note(error.message, { isError: true }));
  return html`
    <section class="card">
      <h2 class="crumbs">${names.map(crumb)}</h2>
      <${Facts} rows=${[
        [t("Retained messages"), number(below === undefined ? null : retained)],
        [t("Messages seen"), number(node?.count)],
        [t("Messages/s"), number(node && tree.live.isRunning ? tree.live.rateOf(node) : null)],
      ]} />
      <div class="tools">
        ${may("operator") && html`<button onClick=${() => onWatch(`${topic}/#`)}>${t("Watch this branch")}</button>`}
        ${may("operator") && retained > 0 && html`<button class="danger" onClick=${remove}>${t("Delete branch…")}</button>`}
        ${own && html`<a href=${href(["topics", "retained", topic])}>${t("Expiry and properties")}</a>`}
      </div>
    </section>
    ${
      shown &&
      html`<${Value} sample=${shown} previous=${samples[samples.indexOf(shown) - 1]}
        fetchWhole=${shown.at === own?.at ? () => wholeRetained(topic) : undefined}>
        <${Facts} rows=${[
          [t("Published at"), time(shown.at)],
          [t("Publisher"), shown.publisher ? clientLink(shown.publisher) : t("the node")],
          [t("QoS"), shown.retain === false ? shown.qos : `${shown.qos} · ${t("Retained")}`],
        ]} />
      <//>`
    }
    <${Plot} points=${samples.map(pointOf)} />
    ${(samples.length > 0 || pinned) && html`<${History} samples=${samples} pinned=${pinned} pin=${pin} />`}
    <${TopicHistory} topic=${topic} />
  `;
}

/** @param {{ samples: Sample[], pinned?: Sample, pin: (sample?: Sample) => void }} props */
function History({ samples, pinned, pin }) {
  const row = (/** @type {Sample} */ sample) => html`<li key=${sample}>
    <button class="branch" aria-current=${sample === pinned ? "true" : undefined} onClick=${() => pin(sample)}>
      <small>${time(sample.at)}</small><span class="code preview">${preview(sample)}</span>
    </button>
  </li>`;
  const actions = pinned && html`<button onClick=${() => pin(undefined)}>${t("Show the latest")}</button>`;
  return html`<${Card} title=${t("Latest messages")} actions=${actions}>
    <ul class="latest">${samples.slice(-HISTORY_ROWS).reverse().map(row)}</ul>
  <//>`;
}

/** Shows a dry run, and then deletes the branch piece by piece. @param {string} topic @param {(topic: string) => void} onDeleted */
async function removeBranch(topic, onDeleted) {
  const filter = `${topic}/#`;
  const send = async (/** @type {object} */ fields, query = {}) =>
    (await request("POST", "retainer/tree/delete", { query, body: { topic: filter, ...fields } })).data;
  const { matched, examples } = await send({ dry_run: true });
  ask({
    title: t("Delete retained messages?"),
    text: html`
      <p>${t("Retained messages in {filter}: {n}. They are deleted on all nodes, and cannot be restored.", { filter, n: number(matched) })}</p>
      <ul class="names code" tabindex="0">
        ${examples.map((/** @type {string} */ one) => html`<li>${one}</li>`)}${matched > examples.length && html`<li>…</li>`}
      </ul>
    `,
    yes: t("Delete"),
    isDanger: true,
    action: async (_, { signal, onProgress }) => {
      let [done, cursor] = [0, ""];
      while (cursor !== null && !signal.aborted) {
        onProgress(done, Math.max(done, matched));
        const part = await send({ dry_run: false, cursor }, { yes: matched > 0 || undefined });
        [done, cursor] = [done + part.deleted, part.cursor];
      }
      note(t("Deleted: {n}", { n: number(done) }));
      onDeleted(topic);
    },
  });
}
