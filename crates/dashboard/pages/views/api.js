/** The paths of the HTTP API. Paths that only read can be tried here. */

import { useAnswer } from "../answer.js";
import { segment } from "../api.js";
import { bytes, number } from "../format.js";
import { html } from "../html.js";
import { Input, valuesOf } from "../parts/dialog.js";
import { Filters } from "../parts/filters.js";
import { Badge, Card, Page, State } from "../parts/page.js";
import { indented } from "../parts/payload.js";
import { Table } from "../parts/table.js";
import { reported, translated } from "../reported.js";
import { href, useRoute } from "../route.js";
import { useEffect, useRef, useState } from "../vendor/preact.js";
import { t } from "../words.js";

/** @typedef {{ path: string, method: string, descr: string }} Endpoint */

/** Characters of an answer that are shown. */
const SHOWN_MAX = 200_000;

/** @param {{ parts: string[] }} props */
export function Api({ parts: [path] }) {
  const found = useAnswer("", {}, { every: 0 });
  /** @type {Endpoint[] | undefined} */
  const all = found.data;
  const tried = all?.find((one) => one.path === path && one.method === "GET");
  if (tried) return html`<${Try} key=${path} endpoint=${tried} />`;
  return html`
    <${Page} title=${t("HTTP API")}>
      <${Card}>
        <p>
          ${t("Programs log in with an API key and its secret.")} <a href=${href(["accounts", "applications"])}>${t("API keys")}</a>
        </p>
        <${Filters} fields=${[{ name: "text", label: t("Search") }]} />
        <${State} of=${found} />
        <${Endpoints} all=${all} />
      <//>
    <//>
  `;
}

/** @param {{ all?: Endpoint[] }} props */
function Endpoints({ all }) {
  const words = (useRoute().query.text ?? "").toLowerCase().split(/\s+/);
  const rows = all?.filter(({ method, path, descr }) => {
    const text = `${method} /api/v4${path} ${descr} ${translated(descr)}`.toLowerCase();
    return words.every((word) => text.includes(word));
  });
  /** @type {import("../parts/table.js").Column<Endpoint>[]} */
  const columns = [
    { title: t("Method"), cell: (one) => html`<${Badge}>${one.method}<//>`, by: (one) => one.method },
    { title: t("Path"), cell: (one) => html`<span class="code">/api/v4${one.path}</span>`, by: (one) => one.path },
    { title: t("Description"), cell: (one) => reported(one.descr) },
    {
      title: "",
      cell: ({ method, path }) =>
        method === "GET" &&
        html`<a class="button" href=${href(["api", path])} aria-label=${t("Try {path}", { path })}>${t("Try")}</a>`,
    },
  ];
  return html`<${Table} caption=${t("Paths")} columns=${columns} rows=${rows} empty=${t("No path matches.")} />`;
}

/** @param {{ endpoint: Endpoint }} props */
function Try({ endpoint: { path, descr } }) {
  const form = useRef(/** @type {HTMLFormElement | null} */ (null));
  const [answer, setAnswer] = useState(/** @type {Awaited<ReturnType<typeof get>> | null} */ (null));
  const names = [...path.matchAll(/:(\w+)/g)].map(([, name]) => name);
  const send = async (/** @type {Event} */ event) => {
    event.preventDefault();
    const { query, ...values } = valuesOf(/** @type {HTMLFormElement} */ (form.current));
    const filled = path.replace(/:(\w+)/g, (_, name) => segment(values[name]));
    setAnswer(await get(`api/v4${filled}${query && "?"}${query}`));
  };
  useEffect(() => {
    if (names.length === 0) form.current?.requestSubmit();
  }, []);
  return html`
    <${Page} title=${`GET /api/v4${path}`} actions=${html`<a class="button" href=${href(["api"])}>${t("All paths")}</a>`}>
      <${Card}>
        <p>${reported(descr)}</p>
        <form class="filters" ref=${form} onSubmit=${send}>
          ${names.map((name) => html`<${Input} field=${{ name, label: name, required: true, value: name === "node" ? "self" : "" }} />`)}
          <${Input} field=${{ name: "query", label: t("Query"), value: "_limit=20" }} />
          <button class="main">${t("Send")}</button>
        </form>
      <//>
      ${answer && html`<${Answer} ...${answer} />`}
    <//>
  `;
}

/** @param {Awaited<ReturnType<typeof get>>} props */
const Answer = ({ url, status, text, size, took }) => html`
  <${Card} title=${t("Answer")} note=${`HTTP ${status}, ${bytes(size)}, ${number(took)} ms`}
    actions=${html`<a href=${url} target="_blank" rel="noreferrer">${t("Open in a tab")}</a>`}>
    <pre tabindex="0">${text.slice(0, SHOWN_MAX)}${text.length > SHOWN_MAX && "…"}</pre>
  <//>
`;

/** Fetches any answer as text, refusals too. @param {string} url */
async function get(url) {
  const start = performance.now();
  try {
    const response = await fetch(url, { headers: { "x-requested-with": "dashboard" } });
    const type = response.headers.get("content-type") ?? "";
    const body = await response.blob();
    const took = performance.now() - start;
    const text = /json|text/.test(type) ? indented(await body.text()) : t("This is a file of the type {type}.", { type });
    return { url, status: response.status, text, size: body.size, took };
  } catch {
    return { url, status: 0, text: t("The node does not answer."), size: 0, took: performance.now() - start };
  }
}
