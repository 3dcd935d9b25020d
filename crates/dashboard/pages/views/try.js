/** An MQTT client in the browser. It shows what a device sees. */

import { useAnswer } from "../answer.js";
import { bytes, number, time } from "../format.js";
import { html } from "../html.js";
import * as mqtt from "../mqtt.js";
import { Input, valuesOf } from "../parts/dialog.js";
import { Badge, Card, Page, State } from "../parts/page.js";
import { forms, payloadText } from "../parts/payload.js";
import { href } from "../route.js";
import { useStore } from "../store.js";
import { useEffect, useMemo, useRef, useState } from "../vendor/preact.js";
import { t } from "../words.js";

/** @typedef {{ identifier: string | false, listen_on: string, running: boolean }} Listener */

/** Values of the connection form, except the password. @type {Record<string, string>} */
let last = { clientid: `dashboard-${Math.random().toString(36).slice(2, 8)}` };

export function Try() {
  const isOpen = useStore(mqtt.connection).state === "open";
  const wasOpen = useRef(isOpen);
  useEffect(() => {
    // The button that changed the connection is gone, and the focus with it.
    if (wasOpen.current !== isOpen)
      /** @type {HTMLElement | null} */ (document.querySelector("main form select, main form input"))?.focus();
    wasOpen.current = isOpen;
  }, [isOpen]);
  return html`
    <${Page} title=${t("Try MQTT")}>
      <${Connection} />
      ${isOpen && html`<div class="cards"><${Subscribe} /><${Publish} /></div>`}
      <${Log} />
    <//>
  `;
}

const qos = () => ({
  name: "qos",
  label: "QoS",
  type: "select",
  choices: [
    { value: "0", label: t("0: at most once") },
    { value: "1", label: t("1: at least once") },
    { value: "2", label: t("2: exactly once") },
  ],
});

function Connection() {
  const { state, text } = useStore(mqtt.connection);
  const listeners = useAnswer("listeners", {}, { every: 0 });
  const settings = useAnswer("settings", {}, { every: 0 });
  const addresses = useMemo(() => addressesOf(listeners.data ?? [], settings.data ?? []), [listeners.data, settings.data]);
  const field = (/** @type {string} */ name, /** @type {string} */ label, more = {}) =>
    html`<${Input} field=${{ name, label, value: last[name], ...more }} />`;
  const submit = async (/** @type {Record<string, string>} */ values) => {
    last = { ...values, password: "" };
    const { topic, payload } = values;
    await mqtt.connect({
      url: values.address || values.listener,
      clientId: values.clientid,
      username: values.username,
      password: values.password,
      version: values.version === "4" ? 4 : 5,
      isClean: values.clean === "true",
      will: topic ? { topic, payload: new TextEncoder().encode(payload), ...deliveryOf(values) } : undefined,
    });
  };
  if (state === "open") {
    return html`
      <${Card} title=${t("Connection")} actions=${html`<button onClick=${mqtt.disconnect}>${t("Disconnect")}</button>`}>
        <p><${Badge} kind="good">${t("connected")}<//> ${last.clientid} → ${last.address || last.listener}</p>
      <//>
    `;
  }
  if (!listeners.data || !settings.data) return html`<${State} of=${listeners.data ? settings : listeners} />`;
  return html`
    <${Card} title=${t("Connection")}>
      <${Form} action=${submit} yes=${state === "opening" ? t("Connecting…") : t("Connect")} isBusy=${state === "opening"} error=${text}>
        <div class="fields">
          ${field("listener", t("Listener"), { type: "select", choices: addresses, note: addresses.length ? "" : noListener() })}
          ${field("clientid", t("Client id"), { required: true })}
          ${field("username", t("User name"))}
          ${field("password", t("Password"), { type: "password" })}
          ${field("version", t("Protocol"), {
            type: "select",
            choices: [
              { value: "5", label: "MQTT 5" },
              { value: "4", label: "MQTT 3.1.1" },
            ],
          })}
          ${field("clean", t("Clean start: forget the last session"), { type: "checkbox", value: last.clean ?? "true" })}
        </div>
        <details>
          <summary>${t("Last will, another address")}</summary>
          <div class="fields">
            ${field("topic", t("Topic of the will"), { note: t("The node publishes the will if the connection breaks.") })}
            ${field("payload", t("Payload of the will"), { keepsBlanks: true })}
            ${field("qos", "", { ...qos(), label: t("QoS of the will") })}
            ${field("retain", t("Retain the will"), { type: "checkbox" })}
            ${field("address", t("Another address"), { note: t("Instead of the listener, such as wss://broker.example.com/mqtt") })}
          </div>
        </details>
      <//>
      ${text && html`<p><a href=${href(["clients", last.clientid])}>${t("Check access of {id}", { id: last.clientid })}</a></p>`}
    <//>
  `;
}

const noListener = () =>
  location.protocol === "https:"
    ? t("No listener for wss is open. From this page the browser opens only encrypted connections.")
    : t("No listener for WebSocket is open.");

/**
 * Addresses of the listeners for browsers. The same port on several nodes is one address.
 * @param {{ node: string, listeners: Listener[] }[]} nodes
 * @param {{ name: string, value: string | null }[]} settings Those of this node.
 */
function addressesOf(nodes, settings) {
  const setting = (/** @type {string} */ name) => settings.find((one) => one.name === name)?.value;
  const schemes = location.protocol === "https:" ? ["wss"] : ["ws", "wss"];
  /** @type {Map<string, string[]>} */
  const found = new Map();
  for (const { node, listeners } of nodes) {
    for (const { identifier, listen_on, running } of listeners) {
      const [, scheme, name] = (identifier || "").split(":");
      const [, bound, port] = listen_on.match(/^(?:([^/]*):)?(\d+)$/) ?? [];
      if (!running || !port || !schemes.includes(scheme)) continue;
      // A listener on one interface may be out of reach under the name of the dashboard.
      const others = bound && !/^(0\.0\.0\.0|\[?::\]?)$/.test(bound) ? [bound] : [];
      for (const host of new Set([location.hostname, ...others])) {
        const path = setting(`listener.${scheme}.${name}.mqtt_path`) ?? "*";
        const url = `${scheme}://${host}:${port}${path === "*" ? "/mqtt" : path}`;
        found.set(url, [...(found.get(url) ?? []), node]);
      }
    }
  }
  const where = (/** @type {string[]} */ names) => (names.length === 1 ? names[0] : t("{n} nodes", { n: number(names.length) }));
  // The browser reaches this node for certain, and may not trust the certificate of wss.
  const rank = (/** @type {[string, string[]]} */ [url, names]) =>
    (names.includes(setting("node.name") ?? "") ? 0 : 2) + Number(url.startsWith("wss"));
  const direct = [...found]
    .sort((a, b) => rank(a) - rank(b))
    .map(([url, names]) => ({ value: url, label: `${url} · ${where(names)}` }));
  if (/^\/[^/]*$/.test(location.pathname)) return direct;
  // Only a proxy serves the pages below a prefix. The manual gives it a location for WebSocket beside them.
  const proxied = new URL("mqtt", location.href).href.replace(/^http/, "ws");
  return [{ value: proxied, label: `${proxied} · ${t("through the proxy")}` }, ...direct];
}

/** @param {Record<string, string>} values */
const deliveryOf = (values) => ({ qos: /** @type {mqtt.QoS} */ (Number(values.qos)), retain: values.retain === "true" });

function Subscribe() {
  const filters = useStore(mqtt.filters);
  return html`
    <${Card} title=${t("Subscribe")}>
      <${Form} action=${(/** @type {Record<string, string>} */ values) => mqtt.subscribe(values.filter, deliveryOf(values).qos)} yes=${t("Subscribe")}>
        <div class="fields">
          <${Input} field=${{ name: "filter", label: t("Topic filter"), value: "#", required: true }} />
          <${Input} field=${qos()} />
        </div>
      <//>
      <ul class="plain">
        ${filters.map(
          (one) => html`<li key=${one}>
            <code>${one}</code> <button onClick=${() => mqtt.unsubscribe(one)} aria-label=${t("Unsubscribe from {filter}", { filter: one })}>${t("Unsubscribe")}</button>
          </li>`,
        )}
      </ul>
    <//>
  `;
}

function Publish() {
  const send = (/** @type {Record<string, string>} */ values) => {
    const { qos, retain } = deliveryOf(values);
    return mqtt.publish(values.topic, values.payload, qos, retain);
  };
  return html`
    <${Card} title=${t("Publish")}>
      <${Form} action=${send} yes=${t("Publish")}>
        <div class="fields">
          <${Input} field=${{ name: "topic", label: t("Topic"), required: true }} />
          <${Input} field=${qos()} />
        </div>
        <${Input} field=${{ name: "payload", label: t("Payload"), type: "area" }} />
        <${Input} field=${{ name: "retain", label: t("Retain: new subscribers get it too"), type: "checkbox" }} />
      <//>
    <//>
  `;
}

/**
 * A form that stays as it is after its action, and shows its error.
 * @param {{ action: (values: Record<string, string>) => Promise<unknown>, yes: string, isBusy?: boolean, error?: string, children?: unknown }} props
 */
function Form({ action, yes, isBusy = false, error = "", children }) {
  const [own, setOwn] = useState("");
  const submit = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    setOwn("");
    try {
      await action(valuesOf(/** @type {HTMLFormElement} */ (event.target)));
    } catch (error) {
      setOwn(/** @type {Error} */ (error).message);
    }
  };
  return html`
    <form class="plain" onSubmit=${submit}>
      ${children}
      ${(own || error) && html`<p class="message bad" role="alert">${own || error}</p>`}
      <div><button class="main" disabled=${isBusy}>${yes}</button></div>
    </form>
  `;
}

function Log() {
  const entries = useStore(mqtt.log);
  const isPaused = useStore(mqtt.isPaused);
  const [form, setForm] = useState(/** @type {import("../parts/payload.js").Form} */ ("text"));
  if (entries.length === 0) return null;
  const choose = (/** @type {Event} */ event) =>
    setForm(/** @type {typeof form} */ (/** @type {HTMLSelectElement} */ (event.target).value));
  const actions = html`
    <select aria-label=${t("Show payloads as")} value=${form} onChange=${choose}>
      ${forms().map((one) => html`<option value=${one.value}>${one.label}</option>`)}
    </select>
    <button aria-pressed=${isPaused} onClick=${() => mqtt.isPaused.set(!isPaused)}>${isPaused ? t("Continue") : t("Pause")}</button>
    <button onClick=${mqtt.clearLog}>${t("Clear")}</button>
  `;
  return html`
    <${Card} title=${t("Messages")} note=${t("the last 500, newest first")} actions=${actions}>
      <ol class="log" tabindex="0" aria-label=${t("Messages")}>
        ${entries.map((entry) => html`<${Line} key=${entry.id} entry=${entry} form=${form} />`)}
      </ol>
    <//>
  `;
}

/** An entry never changes, so that it is made once even if 1,000 come in a second. @param {{ entry: mqtt.Entry, form: import("../parts/payload.js").Form }} props */
function Line({ entry, form }) {
  const { at, kind, text, topic, qos, retain, payload, size = 0, json } = entry;
  return useMemo(() => {
    const isCut = payload && payload.length < size;
    const shown = json === undefined || form === "hex" ? payload : new TextEncoder().encode(json);
    return html`
      <li class=${kind}>
        <header>
          <span class="note">${time(at)}</span>
          ${kind === "out" && html`<${Badge}>${t("sent")}<//>`}
          ${topic !== undefined && html`<b>${topic}</b>`}
          ${topic !== undefined && html`<span class="note">QoS ${qos}${retain && `, ${t("retained")}`}, ${bytes(size)}</span>`}
          ${text && html`<span>${text}</span>`}
        </header>
        ${shown && size > 0 && html`<pre>${payloadText(shown, form)}${isCut && "…"}</pre>`}
      </li>
    `;
  }, [entry, form]);
}
