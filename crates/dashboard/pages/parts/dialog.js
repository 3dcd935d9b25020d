/** Confirmations before a change, forms for a change, and notes about its result. */

import { number } from "../format.js";
import { html } from "../html.js";
import { store, useStore } from "../store.js";
import { useLayoutEffect, useRef, useState } from "../vendor/preact.js";
import { t } from "../words.js";

/**
 * A field of a form.
 * @typedef {{ name: string, label: string, type?: "text" | "password" | "number" | "select" | "checkbox" | "area" | "file" | "date",
 *   value?: string, choices?: { value: string, label: string }[], note?: string, required?: boolean, keepsBlanks?: boolean }} Field
 */

/**
 * A prompt. Its `action` runs while the dialog is open; its error is shown there, so that nothing that was typed is lost.
 * @typedef {{ title: string, text?: unknown, fields?: Field[], yes: string, isDanger?: boolean, onBack?: () => void,
 *   onClose?: () => void, action?: (values: Record<string, string>, work: Work) => Promise<unknown> }} Prompt Without an action it only tells something.
 * @typedef {{ signal: AbortSignal, onProgress: (done: number, all: number) => void }} Work For a long action. Closing the dialog
 *   aborts `signal`. `all` is -1 if it is unknown.
 */

const current = store(/** @type {Prompt | null} */ (null));
/** The question of a node about a loss. It lies over the dialog that has sent the request. */
const question = store(/** @type {Prompt | null} */ (null));
const notes = store(/** @type {{ id: number, text: string, isError: boolean }[]} */ ([]));
let lastNote = 0;

/** Opens a dialog. @param {Prompt} asked */
export const ask = (asked) => current.set(asked);

export function closeDialogs() {
  question.set(null);
  current.set(null);
}

/** Asks over the open dialog. Returns true if the operator agrees. @param {Prompt} asked @returns {Promise<boolean>} */
export const askAgain = (asked) =>
  new Promise((answer) =>
    question.set({ ...asked, isDanger: true, action: async () => answer(true), onClose: () => answer(false) }),
  );

/** Shows the data that a request would delete. @param {string[]} losses */
export const askConsent = (losses) =>
  askAgain({
    title: t("Delete waiting data?"),
    text: html`<ul>${losses.map((loss) => html`<li>${loss}</li>`)}</ul><p>${t("This cannot be undone.")}</p>`,
    yes: t("Delete and continue"),
  });

/** Shows a short text for some seconds. @param {string} text @param {{ isError?: boolean }} [options] */
export function note(text, { isError = false } = {}) {
  const id = ++lastNote;
  notes.set([...notes.value, { id, text, isError }]);
  setTimeout(() => notes.set(notes.value.filter((one) => one.id !== id)), isError ? 10_000 : 4000);
}

/** Runs a change without a confirmation, and tells its result. @param {Promise<unknown>} change @param {string} done */
export async function change(change, done) {
  try {
    await change;
    note(done);
  } catch (error) {
    note(/** @type {Error} */ (error).message, { isError: true });
  }
}

/** @param {{ field: Field }} props */
export function Input({ field }) {
  const { name, label, type = "text", value = "", choices = [], note, required, keepsBlanks } = field;
  if (type === "checkbox") {
    return html`<label class="check"><input type="checkbox" name=${name} defaultChecked=${value === "true"} /> ${label}</label>`;
  }
  const rest = { name, required, autocomplete: "off", multiple: type === "file", "data-keeps-blanks": keepsBlanks };
  return html`
    <label class="field">
      <span>${label}</span>
      ${
        type === "select"
          ? html`<select ...${rest}>${choices.map((one) => html`<option value=${one.value} selected=${one.value === value}>${one.label}</option>`)}</select>`
          : type === "area"
            ? html`<textarea ...${rest} rows="5" defaultValue=${value}></textarea>`
            : html`<input ...${rest} type=${type} defaultValue=${type === "file" ? undefined : value} autocapitalize="off" spellcheck="false" />`
      }
      ${note && html`<small>${note}</small>`}
    </label>
  `;
}

/**
 * The values of a form. Unchecked boxes are `false`. A line of text loses the blanks around it, which come with pasted names.
 * @param {HTMLFormElement} form @returns {Record<string, string>}
 */
export function valuesOf(form) {
  const inputs = [...form.elements].filter((one) => "name" in one && one.name);
  return Object.fromEntries(
    inputs.map((one) => {
      const input = /** @type {HTMLInputElement} */ (one);
      if (input.type === "checkbox") return [input.name, String(input.checked)];
      return [input.name, input.type === "text" && !("keepsBlanks" in input.dataset) ? input.value.trim() : input.value];
    }),
  );
}

/** The finished part of long work. `all` is -1 if it is unknown. @param {{ label: string, done: number, all: number }} props */
export const Progress = ({ label, done, all }) => html`
  <div class="progress">
    <progress aria-label=${label} ...${all < 0 ? {} : { value: all ? done / all : 1 }}></progress>
    <span>${all < 0 ? number(done) : t("{n} of {limit}", { n: number(done), limit: number(all) })}</span>
  </div>
`;

/** The place of the open dialog and of the notes. */
export function Dialogs() {
  const [asked, loss] = [useStore(current), useStore(question)];
  return html`
    ${asked && html`<${Dialog} key=${asked} asked=${asked} place=${current} id="dialog-title" />`}
    ${loss && html`<${Dialog} key=${loss} asked=${loss} place=${question} id="question-title" />`}
    <div class="notes" aria-live="polite">
      ${useStore(notes).map((one) => html`<p key=${one.id} class=${one.isError ? "bad" : ""}>${one.text}</p>`)}
    </div>
  `;
}

/** @param {{ asked: Prompt, place: typeof current, id: string }} props */
function Dialog({ asked, place, id }) {
  const dialog = useRef(/** @type {HTMLDialogElement | null} */ (null));
  const [state, setState] = useState({ isBusy: false, error: "" });
  const [progress, setProgress] = useState(/** @type {{ done: number, all: number } | null} */ (null));
  const [aborter] = useState(() => new AbortController());
  useLayoutEffect(() => {
    if (!dialog.current?.open) dialog.current?.showModal();
    return () => {
      aborter.abort();
      asked.onClose?.();
    };
  }, []);
  const close = () => place.set(null);
  const submit = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const values = valuesOf(/** @type {HTMLFormElement} */ (event.target));
    setState({ isBusy: true, error: "" });
    try {
      await asked.action?.(values, { signal: aborter.signal, onProgress: (done, all) => setProgress({ done, all }) });
      if (place.value === asked) close();
    } catch (error) {
      // The node begins an error with its own name for the field.
      const labelOf = (/** @type {string} */ name) => asked.fields?.find((one) => one.name === name)?.label ?? name;
      setState({ isBusy: false, error: /** @type {Error} */ (error).message.replace(/^[a-z]+_\w+(?=[: ])/, labelOf) });
    }
  };
  return html`
    <dialog ref=${dialog} onClose=${close} aria-labelledby=${id}>
      <form onSubmit=${submit}>
        <h2 id=${id}>${asked.title}</h2>
        ${typeof asked.text === "string" ? html`<p>${asked.text}</p>` : asked.text}
        ${(asked.fields ?? []).map((field) => html`<${Input} field=${field} />`)}
        ${state.isBusy && progress && html`<${Progress} label=${asked.title} ...${progress} />`}
        ${state.error && html`<p class="message bad" role="alert">${state.error}</p>`}
        <footer>
          ${asked.onBack && html`<button type="button" onClick=${asked.onBack}>${t("Back")}</button>`}
          ${asked.action && html`<button type="button" onClick=${close}>${t("Cancel")}</button>`}
          <button class=${asked.isDanger ? "danger" : "main"} disabled=${state.isBusy}>${asked.yes}</button>
        </footer>
      </form>
    </dialog>
  `;
}
