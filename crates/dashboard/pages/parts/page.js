/** The frame of a page, and its simple parts. */

import { html, visible } from "../html.js";
import { useEffect } from "../vendor/preact.js";
import { t } from "../words.js";
import { withNodeLinks } from "./names.js";

/**
 * A page with its title. `actions` are buttons beside it.
 * @param {{ title: string, actions?: unknown, children?: unknown }} props
 */
export function Page({ title, actions, children }) {
  useEffect(() => {
    document.title = `${visible(title)} · FlockMQ`;
  }, [title]);
  return html`
    <header class="page-head">
      <h1 tabindex="-1">${title}</h1>
      <div class="actions">${actions}</div>
    </header>
    ${children}
  `;
}

/** @param {{ title?: string, note?: unknown, actions?: unknown, wide?: boolean, children?: unknown }} props */
export function Card({ title, note, actions, wide, children }) {
  return html`
    <section class=${wide ? "card wide" : "card"}>
      ${
        title &&
        html`<header><h2>${title}</h2>${note && html`<span class="note">${note}</span>`}<div class="actions">${actions}</div></header>`
      }
      ${children}
    </section>
  `;
}

/** A short word about a state. The word says it too, not only the colour. @param {{ kind?: "good" | "bad" | "warn" | "plain", children?: unknown }} props */
export const Badge = ({ kind = "plain", children }) => html`<span class="badge ${kind}">${children}</span>`;

/** A metric with its name. @param {{ label: unknown, value: unknown, note?: unknown, kind?: string }} props */
export const Metric = ({ label, value, note, kind = "" }) => html`
  <div class="metric ${kind}"><span class="label">${label}</span><strong>${value}</strong><span class="note">${note}</span></div>
`;

/** Facts about one thing, as pairs of a name and a value. @param {{ rows: [string, unknown][] }} props */
export const Facts = ({ rows }) => html`
  <dl class="facts">${rows.map(([name, value]) => html`<div><dt>${name}</dt><dd>${value}</dd></div>`)}</dl>
`;

/** A part of a limit as a bar. @param {{ value: number, limit: number, label: string }} props */
export function Meter({ value, limit, label }) {
  const share = limit > 0 ? Math.min(1, value / limit) : 0;
  const kind = share > 0.9 ? "bad" : share > 0.75 ? "warn" : "";
  return html`<span class="meter ${kind}" role="img" aria-label=${`${label} ${Math.round(share * 100)} %`}>
    <span style=${{ width: `${share * 100}%` }}></span>
  </span>`;
}

/**
 * The error of an answer, or a sign that it is loading. The element around it always stays: Preact puts what follows a
 * component into the wrong place if the component becomes empty at the same time.
 * @param {{ of: { error?: string, data?: unknown } }} props
 */
export const State = ({ of }) => html`
  <div class="state">
    ${
      of.error
        ? html`<p class="message bad" role="alert">${of.error}</p>`
        : of.data === undefined && html`<p class="message" role="status">${t("Loading…")}</p>`
    }
  </div>
`;

/** Nodes whose part of the answer is missing. @param {{ silent?: string[] }} props */
export const Silent = ({ silent = [] }) => html`
  <div class="state">
    ${silent.length > 0 && html`<p class="message warn" role="status">${withNodeLinks(t("No answer from {nodes}", { nodes: silent.join(", ") }), silent)}</p>`}
  </div>
`;

/**
 * Pages under one title. Their names are in the address.
 * @param {{ tabs: { name: string, title: string }[], current: string, href: (name: string) => string }} props
 */
export const Tabs = ({ tabs, current, href }) => html`
  <nav class="tabs">
    ${tabs.map(({ name, title }) => html`<a href=${href(name)} aria-current=${name === current ? "page" : undefined}>${title}</a>`)}
  </nav>
`;
