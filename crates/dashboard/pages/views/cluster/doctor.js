/** Examines the connections of this node, and says what to do. */

import { request } from "../../api.js";
import { html } from "../../html.js";
import { valuesOf } from "../../parts/dialog.js";
import { nodeLink } from "../../parts/names.js";
import { Card } from "../../parts/page.js";
import { Table } from "../../parts/table.js";
import { reported, translated } from "../../reported.js";
import { useState } from "../../vendor/preact.js";
import { t } from "../../words.js";

/** @typedef {{ node: string, check: string, result: "ok" | "wrong" | "warning" | "advice" | "skipped", found: string, advice: string }} Finding */

export function Doctor() {
  const [state, setState] = useState(
    /** @type {{ isBusy: boolean, error?: string, findings?: Finding[] }} */ ({ isBusy: false }),
  );
  const examine = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const query = valuesOf(/** @type {HTMLFormElement} */ (event.target));
    setState({ isBusy: true });
    try {
      setState({ isBusy: false, findings: (await request("GET", "cluster/doctor", { query })).data });
    } catch (error) {
      setState({ isBusy: false, error: /** @type {Error} */ (error).message });
    }
  };
  return html`
    <${Card} title=${t("Examine connections")} note=${t("names, ports, certificates, cookies, clocks")}>
      <form class="filters" onSubmit=${examine}>
        <label class="field">
          <span>${t("Node")}</span>
          <input name="node" placeholder=${t("all members")} autocomplete="off" autocapitalize="off" spellcheck="false" />
        </label>
        <button class="main" disabled=${state.isBusy}>${t("Examine")}</button>
      </form>
      <div role="status">
        ${state.isBusy && html`<p class="message">${t("This takes up to 10 seconds.")}</p>`}
        ${state.error && html`<p class="message bad">${state.error}</p>`}
        ${state.findings && html`<${Findings} findings=${state.findings} />`}
      </div>
    <//>
  `;
}

/** @param {{ findings: Finding[] }} props */
function Findings({ findings }) {
  const wrong = findings.filter((one) => ["wrong", "warning", "advice"].includes(one.result));
  const fine = findings.filter((one) => one.result === "ok");
  /** @type {import("../../parts/table.js").Column<Finding>[]} */
  const columns = [
    { title: t("Node"), cell: (one) => nodeLink(one.node) },
    { title: t("Check"), cell: (one) => translated(one.check) },
    { title: t("Result"), cell: (one) => reported(one.found) },
  ];
  return html`
    ${wrong.length === 0 && html`<p class="message good">${t("All {n} checks are fine.", { n: fine.length })}</p>`}
    ${wrong.map(
      (one) =>
        html`<div class="message ${one.result === "wrong" ? "bad" : "warn"}"><h3>${one.node}: ${translated(one.check)}</h3><p>${reported(one.found)}</p><p><b>${reported(one.advice)}</b></p></div>`,
    )}
    <details>
      <summary>${t("Show the checks that are fine: {n}", { n: fine.length })}</summary>
      <${Table} caption=${t("Checks that are fine")} rows=${fine} columns=${columns} />
    </details>
  `;
}
