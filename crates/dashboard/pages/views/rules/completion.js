/** A list of suggestions under the text field in which the user types. The focus stays in the field. */

import { html } from "../../html.js";
import { useLayoutEffect, useRef, useState } from "../../vendor/preact.js";
import { t } from "../../words.js";

/**
 * @typedef {HTMLInputElement | HTMLTextAreaElement} TextField
 * @typedef {{ text: string, label?: string, note?: string, back?: number }} Suggestion The caret ends `back` characters before the
 *   end of `text`.
 * @typedef {{ from: number, to: number, items: Suggestion[] }} Offer An item replaces the text between `from` and `to`.
 * @typedef {(text: string, caret: number, isAsked: boolean) => Offer | undefined} Suggest `isAsked` is true after Ctrl+Space.
 */

const ROWS_MAX = 8;
let lastId = 0;

/** Inserts a text at the caret. Unlike a new value, this can be undone. @param {TextField} field @param {string} text */
export function insert(field, text) {
  field.focus();
  document.execCommand("insertText", false, text);
}

/** @param {unknown} element @returns {element is TextField} */
export const isTextField = (element) =>
  element instanceof HTMLTextAreaElement || (element instanceof HTMLInputElement && element.type === "text" && !element.readOnly);

/**
 * Offers suggestions in all text fields among its children.
 * @param {{ suggest: Suggest, placeOf?: (field: TextField, at: number) => DOMRect, children?: unknown }} props
 *   The list begins below the rectangle of `placeOf`, or below the field.
 */
export function Completing({ suggest, placeOf, children }) {
  const [id] = useState(() => `suggestions-${++lastId}`);
  const [offer, setOffer] = useState(/** @type {(Offer & { field: TextField, at: number }) | undefined} */ (undefined));
  const list = useRef(/** @type {HTMLElement | null} */ (null));
  const close = () => setOffer(undefined);
  const open = (/** @type {unknown} */ field, /** @type {boolean} */ isAsked) => {
    if (!isTextField(field)) return;
    const found = suggest(field.value, field.selectionEnd ?? 0, isAsked);
    setOffer(found?.items.length ? { ...found, field, at: 0 } : undefined);
  };
  const accept = (/** @type {Suggestion} */ { text, back = 0 }) => {
    if (!offer) return;
    const { field, from, to } = offer;
    field.setSelectionRange(from, to);
    insert(field, text);
    field.setSelectionRange(from + text.length - back, from + text.length - back);
    close();
  };
  const onKeyDown = (/** @type {KeyboardEvent} */ event) => {
    const { key, ctrlKey, metaKey, shiftKey, altKey, isComposing, target } = event;
    if (isComposing) return;
    if (key === " " && ctrlKey) open(target, true);
    else if (!offer || key === "Shift") return;
    else if (ctrlKey || metaKey || shiftKey || altKey || /^(ArrowLeft|ArrowRight|Home|End|Page)/.test(key)) return close();
    else if (key === "Enter" || key === "Tab") accept(offer.items[offer.at]);
    else if (key === "ArrowDown") setOffer({ ...offer, at: (offer.at + 1) % offer.items.length });
    else if (key === "ArrowUp") setOffer({ ...offer, at: (offer.at || offer.items.length) - 1 });
    else if (key === "Escape") close();
    else return;
    event.preventDefault();
  };
  useLayoutEffect(() => {
    if (!offer || !list.current?.parentElement) return;
    const { field, from, at } = offer;
    const [box, place] = [
      list.current.parentElement.getBoundingClientRect(),
      placeOf?.(field, from) ?? field.getBoundingClientRect(),
    ];
    list.current.style.top = `${place.bottom - box.top + 2}px`;
    list.current.style.left = `${Math.max(0, Math.min(place.left - box.left, box.width - list.current.offsetWidth))}px`;
    list.current.scrollIntoView({ block: "nearest" });
    const relations = Object.entries({
      "aria-autocomplete": "list",
      "aria-controls": id,
      "aria-activedescendant": `${id}-${at}`,
    });
    for (const [name, value] of relations) field.setAttribute(name, value);
    return () => {
      for (const [name] of relations) field.removeAttribute(name);
    };
  }, [offer]);
  const first = Math.max(0, (offer?.at ?? 0) - ROWS_MAX + 1);
  const option = (/** @type {Suggestion} */ item, /** @type {number} */ row) => html`
    <li id=${`${id}-${first + row}`} role="option" aria-selected=${String(first + row === offer?.at)} onClick=${() => accept(item)}>
      <span class="code">${item.label ?? item.text}</span><small>${item.note}</small>
    </li>
  `;
  return html`
    <div class="completing" onInput=${(/** @type {Event} */ event) => open(event.target, false)} onKeyDown=${onKeyDown}
      onfocusout=${close} onClick=${close}>
      ${children}
      ${
        offer &&
        html`<ul ref=${list} id=${id} role="listbox" aria-label=${t("Suggestions")} onMouseDown=${keepFocus}>
          ${offer.items.slice(first, first + ROWS_MAX).map(option)}
        </ul>`
      }
    </div>
  `;
}

/** Lets a click leave the focus, and the keyboard of a phone, where they are. @param {Event} event */
export const keepFocus = (event) => event.preventDefault();
