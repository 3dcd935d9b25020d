/** The editor of the ACL file. The cluster stores the edited text, and the files on the nodes stay as they are. */

import { useAnswer } from "../../answer.js";
import { account, may, request } from "../../api.js";
import { html } from "../../html.js";
import { ask, note } from "../../parts/dialog.js";
import { Badge, Card, State } from "../../parts/page.js";
import { reported } from "../../reported.js";
import { store, useStore } from "../../store.js";
import { useRef, useState, html as verbatim } from "../../vendor/preact.js";
import { t } from "../../words.js";
import { Unasked } from "./sources.js";

/**
 * @typedef {{ text: string, edited: boolean, path: string | null, enabled: boolean, warnings: string[] }} RuleFile
 * @typedef {{ text: string, faults: string[], warnings: string[] }} Verdict The answer of the node about a text.
 */

const EXAMPLES = `{allow, {username, "backend"}, all, ["#"]}.
{allow, {clientid, {re, "^meter-"}}, publish, ["meters/\${clientid}/#"]}.
{allow, {ipaddr, "10.0.0.0/8"}, subscribe, ["$SYS/#"]}.
{deny, all, subscribe, ["$SYS/#", {eq, "#"}]}.
{deny, all}.`;

/** The unsaved text stays while other pages are shown. `base` is the stored text from which it began. */
const draft = store(/** @type {{ text: string, base: string, owner?: string } | null} */ (null));
account.watch(() => account.value && account.value.username !== draft.value?.owner && draft.set(null));
addEventListener("beforeunload", (event) => draft.value && event.preventDefault());

/** The number of the line that a message names, or 0. @param {string} message */
const lineOf = (message) => Number(message.match(/(?:\bline |第 ?)(\d+)/)?.[1] ?? 0);

export function AclFile() {
  /** @type {import("../../answer.js").Live<RuleFile>} */
  const found = useAnswer("acl_file");
  return html`
    <${State} of=${found} />
    <${Unasked} purpose="acl" isAsked=${found.data?.enabled ?? true} />
    ${found.data && html`<${Editor} file=${found.data} reload=${found.reload} />`}
  `;
}

/** @param {{ file: RuleFile, reload: () => void }} props */
function Editor({ file, reload }) {
  const unsaved = useStore(draft);
  const [verdict, setVerdict] = useState(/** @type {Verdict | null} */ (null));
  const area = useRef(/** @type {HTMLTextAreaElement | null} */ (null));
  // A text area has only line feeds.
  const stored = file.text.replace(/\r\n?/g, "\n");
  const text = unsaved?.text ?? stored;
  const edit = (/** @type {string} */ text) =>
    draft.set(text === stored ? null : { text, base: unsaved?.base ?? stored, owner: account.value?.username });
  const isChecked = verdict?.text === text;
  const { faults = [], warnings = [] } = isChecked ? verdict : { warnings: unsaved ? [] : file.warnings };
  const check = async () => {
    const answer = await request("PUT", "acl_file", { body: { text, dry_run: true } }).then(
      ({ data }) => ({ faults: [], warnings: data.warnings }),
      (error) => ({ faults: error.message.split("\n"), warnings: [] }),
    );
    setVerdict({ text, ...answer });
    return answer.faults.length === 0;
  };
  const apply = (/** @type {string} */ method, /** @type {unknown} */ body) => async () => {
    await request(method, "acl_file", { body });
    await reload();
    draft.set(null);
    setVerdict(null);
    note(t("The rules are in effect."));
  };
  const save = async () =>
    (await check()) &&
    ask({
      title: t("Save the ACL file?"),
      text: t("These rules count at once on all nodes. The files on the nodes stay as they are, and no longer count."),
      yes: t("Save"),
      action: apply("PUT", { text }),
    });
  const reset = () =>
    ask({
      title: t("Use the file again?"),
      text: t("The edited text is lost. Each node uses the rules of its own file again."),
      yes: t("Use the file again"),
      isDanger: true,
      action: apply("DELETE", undefined),
    });
  const discard = () =>
    ask({ title: t("Discard the unsaved changes?"), yes: t("Discard"), isDanger: true, action: async () => draft.set(null) });
  const goTo = (/** @type {number} */ line) => {
    const start = text.split("\n", line - 1).reduce((sum, one) => sum + one.length + 1, 0);
    area.current?.focus({ preventScroll: true });
    area.current?.setSelectionRange(start, start);
    area.current?.previousElementSibling?.children[line - 1]?.scrollIntoView({ block: "center" });
  };
  const remark = (/** @type {string} */ kind) => (/** @type {string} */ message) =>
    html`<p class="message ${kind} banner">
      <span>${reported(message)}</span>
      ${lineOf(message) > 0 && html`<button onClick=${() => goTo(lineOf(message))}>${t("Go to line {n}", { n: lineOf(message) })}</button>`}
    </p>`;
  const origin = file.edited ? html`<${Badge} kind="warn">${t("edited for the cluster")}<//>` : html`<code>${file.path}</code>`;
  return html`
    <${Card} title=${t("ACL file")} note=${origin}
      actions=${may("administrator") && file.edited && html`<button onClick=${reset}>${t("Use the file again")}</button>`}>
      <${TextArea} text=${text} wrong=${faults.map(lineOf)} area=${area} onChange=${edit} />
      <div class="plan" role="status">
        ${unsaved && unsaved.base !== stored && remark("warn")(t("The rules have been changed since you began. Saving replaces that version."))}
        ${faults.map(remark("bad"))}${warnings.map(remark("warn"))}
        ${isChecked && faults.length === 0 && remark("good")(t("The check has passed. Nothing has changed yet."))}
      </div>
      ${
        may("administrator") &&
        html`<div class="actions">
          ${unsaved && html`<span class="note">${t("not saved yet")}</span><button onClick=${discard}>${t("Discard")}</button>`}
          <button onClick=${check}>${t("Check the rules")}</button>
          <button class="main" disabled=${!unsaved} onClick=${save}>${t("Save")}</button>
        </div>`
      }
    <//>
    <${Card} title=${t("Examples")} note=${t("The first rule that matches decides.")}><pre>${EXAMPLES}</pre><//>
  `;
}

/** Hidden characters stay as they are, or the text would not line up with the text area. @param {{ text: string, wrong: number[] }} props */
const Lines = ({ text, wrong }) =>
  text
    .split("\n")
    .map(
      (line, at) => verbatim`<div class=${wrong.includes(at + 1) ? "bad" : /^\s*%/.test(line) ? "comment" : ""}>${line}</div>`,
    );

/** The text area lies transparent on the numbered lines. @param {{ text: string, wrong: number[], area: unknown, onChange: (text: string) => void }} props */
const TextArea = ({ text, wrong, area, onChange }) => html`
  <div class="scrolled"><div class="lines code">
    <div aria-hidden="true"><${Lines} text=${text} wrong=${wrong} /></div>
    <textarea ref=${area} name="text" aria-label=${t("ACL file")} aria-invalid=${wrong.length > 0} rows="12" spellcheck=${false}
      autocapitalize="off" readonly=${!may("administrator")} value=${text}
      onInput=${(/** @type {import("../../parts/field.js").Typed} */ event) => onChange(event.currentTarget.value)}></textarea>
  </div></div>
`;
