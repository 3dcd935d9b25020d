/** The topic tree: retained messages and the topics of streams level by level, together with the live traffic below a filter. */

import { may } from "../api.js";
import { bytes, number } from "../format.js";
import { html } from "../html.js";
import { Badge, Silent } from "../parts/page.js";
import { setQuery, useRoute } from "../route.js";
import { useState } from "../vendor/preact.js";
import { t } from "../words.js";
import { Detail } from "./tree/detail.js";
import { Level, moveFocus } from "./tree/level.js";
import { useWatch } from "./tree/watch.js";

export function TopicTree() {
  // The address has a slash behind the topic, as the name of a level may be empty.
  const selected = useRoute().query.at?.slice(0, -1);
  const [typed, setTyped] = useState("#");
  const [filter, setFilter] = useState("");
  const [revision, setRevision] = useState(0);
  const { live, error } = useWatch(filter, selected, () => setFilter(""));
  const watch = (/** @type {string} */ wanted) => {
    setTyped(wanted);
    setFilter(wanted);
  };
  const onDeleted = (/** @type {string} */ topic) => {
    live.forget(topic);
    setRevision((last) => last + 1);
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    watch(typed);
  };
  /** @type {import("./tree/level.js").Tree} */
  const tree = { live, selected, revision, select: (topic) => setQuery({ at: `${topic}/` }) };
  return html`
    ${
      may("operator") &&
      html`<form class="watch" onSubmit=${submit}>
        <label for="watch-filter">${t("Live traffic")}</label>
        <input id="watch-filter" class="code" required autocomplete="off" autocapitalize="off" spellcheck=${false} value=${typed}
          placeholder="plant/+/state" onInput=${(/** @type {any} */ event) => setTyped(event.currentTarget.value)} />
        <button class="main" disabled=${filter === typed}>${t("Watch")}</button>
        ${filter && html`<button type="button" onClick=${() => setFilter("")}>${t("Stop")}</button>`}
        ${live.isRunning && html`<${Totals} live=${live} />`}
      </form>`
    }
    <${Notices} live=${live} error=${error} />
    <div class="explorer">
      <section class="card tree" aria-label=${t("Topic tree")} onKeyDown=${moveFocus}>
        <${Level} tree=${tree} prefix="" node=${live.root} />
      </section>
      <div class="detail">
        ${
          selected === undefined
            ? html`<p class="card message">${t("Choose a topic to see its value.")}</p>`
            : html`<${Detail} key=${selected} tree=${tree} topic=${selected} onWatch=${watch} onDeleted=${onDeleted} />`
        }
      </div>
    </div>
  `;
}

/** @param {{ live: import("./tree/live.js").LiveTree }} props */
const Totals = ({ live }) => html`
  <p class="totals">
    <${Badge} kind=${live.isSampled ? "warn" : "good"}>${live.isSampled ? t("sampled") : t("live")}<//>
    <b>${live.isEstimated && "≈ "}${t("{n} messages/s", { n: number(live.rateOf(live.root)) })}</b>
    <span class="note">${bytes(live.rateOf(live.payloads))}/s</span>
  </p>
`;

/** Tells what the tree lacks. @param {{ live: import("./tree/live.js").LiveTree, error: string }} props */
function Notices({ live, error }) {
  const warnings = [
    live.isSampled &&
      t("This filter is busy, so the tree shows a sample and its counts may be too low. A narrower filter shows more."),
    live.isFull && t("The page has no room for some topics. Choose a narrower filter."),
  ];
  return html`
    <div class="state">
      ${error && html`<p class="message bad" role="alert">${error}</p>`}
      ${warnings.map((text) => text && html`<p class="message warn" role="status">${text}</p>`)}
      <${Silent} silent=${live.silent} />
    </div>
  `;
}
