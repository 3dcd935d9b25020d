/** Adding, changing and removing a listener on all nodes. A listener is the settings below `listener.TYPE.NAME`. */

import { request } from "../../api.js";
import { html } from "../../html.js";
import { ask, note } from "../../parts/dialog.js";
import { choices } from "../../parts/filters.js";
import { href } from "../../route.js";
import { t } from "../../words.js";
import { askChange, review, settingLines } from "../settings/change.js";

/**
 * @import { Field } from "../../parts/dialog.js"
 * @import { Setting } from "../settings/table.js"
 */

const TYPES = { tcp: "TCP", ssl: "TLS", ws: "WebSocket", wss: "WebSocket + TLS", quic: "QUIC" };

/** @param {string} id Such as `mqtt:tcp:external`. */
const keyOf = (id) => id.replace(/^mqtt:(\w+):/, "listener.$1.");

/** The usual options of a type, with the values for a new listener. @param {string} type @returns {Field[]} */
const optionsOf = (type) => [
  { name: "address", label: t("Port, or address and port"), note: "1884, 10.0.0.5:1884", required: true },
  { name: "zone", label: t("Zone"), value: "external" },
  { name: "max_connections", label: t("Maximum connections"), value: "102400" },
  { name: "max_conn_rate", label: t("Maximum new connections per second") },
  ...(type.startsWith("ws") ? [{ name: "mqtt_path", label: t("Path"), value: "/mqtt" }] : []),
  ...(["ssl", "wss", "quic"].includes(type)
    ? [
        { name: "certfile", label: t("Certificate file on each node"), value: "etc/certs/cert.pem" },
        { name: "keyfile", label: t("Key file on each node"), value: "etc/certs/key.pem" },
      ]
    : []),
];

/** Only the fields that the operator changes become values of the cluster. @param {string} id @param {() => void} onDone @param {Setting[]} [settings] */
function askOptions(id, onDone, settings) {
  const key = keyOf(id);
  const full = (/** @type {string} */ name) =>
    name === "address" ? key : name.startsWith("listener.") ? name : `${key}.${name}`;
  const options = optionsOf(id.split(":")[1]).map((field) => {
    if (!settings) return field;
    const now = settings.find((one) => one.name === full(field.name));
    if (now?.agree === false)
      return { ...field, value: "", required: false, note: t("The nodes differ. Empty: each keeps its value.") };
    return { ...field, value: now?.value ?? "" };
  });
  askChange({
    title: settings ? t("Change {name} on all nodes", { name: id }) : t("Add {name} on all nodes", { name: id }),
    fields: [
      ...options,
      { name: "lines", label: t("Other options, one in each line"), type: "area", note: "rate_limit = 100KB,10s" },
    ],
    bodyOf: (values) => {
      const edited = options.filter(({ name, value }) => values[name].trim() !== (settings ? value : ""));
      const pairs = [...edited.map(({ name }) => [name, values[name].trim()]), ...settingLines(values.lines)];
      if (pairs.length === 0) throw new Error(t("All values stay the same."));
      return { set: Object.fromEntries(pairs.map(([name, value]) => [full(name), value])) };
    },
    onDone,
  });
}

/** @param {string[]} taken The ids of all listeners. @param {() => void} onDone */
export const addListener = (taken, onDone) =>
  ask({
    title: t("Add a listener"),
    fields: [
      { name: "type", label: t("Protocol"), type: "select", choices: choices(TYPES) },
      { name: "name", label: t("Name"), required: true },
    ],
    yes: t("Continue"),
    action: async ({ type, name }) => {
      const id = `mqtt:${type}:${name.trim()}`;
      if (!/^[a-z\d][\w-]*$/i.test(name.trim()))
        throw new Error(t("A name has letters, digits, - and _. It starts with a letter or digit."));
      if (taken.includes(id)) throw new Error(t("There is one of that name already."));
      askOptions(id, onDone);
    },
  });

/** @param {string} id @param {() => void} onDone */
export const changeListener = (id, onDone) =>
  request("GET", "settings/cluster", { query: { prefix: keyOf(id) } }).then(
    ({ data }) => askOptions(id, onDone, data.settings),
    (/** @type {Error} */ error) => note(error.message, { isError: true }),
  );

/** @param {string} id @param {() => void} onDone */
export const removeListener = (id, onDone) =>
  review({ title: t("Remove {name} on all nodes", { name: id }), body: { remove: [keyOf(id)] }, onDone });

/** The beginning of the keys of a listener, or of its gateway. @param {string} id */
const prefixOf = (id) => (id.startsWith("mqtt:") ? keyOf(id) : id.replace(/:.*/, ".").replace("mqttsn", "mqtt.sn"));

/** A link to all settings of a listener. @param {string} id */
export const listenerLink = (id) => html`<a href=${href(["settings"], { text: prefixOf(id), show: "all" })}><b>${id}</b></a>`;
