/** The MQTT client of the browser. It stays connected while other pages are open. */

import { account, request } from "./api.js";
import { formOf } from "./parts/payload.js";
import { store } from "./store.js";
import { t } from "./words.js";

/**
 * @typedef {{ id: number, at: number, kind: "in" | "out" | "note" | "error", text?: string, topic?: string, qos?: number,
 *   retain?: boolean, payload?: Uint8Array, size?: number, json?: string, isAsked?: boolean }} Entry `isAsked` is true once the node has been asked for `json`.
 * @typedef {{ url: string, clientId: string, username: string, password: string, version: 4 | 5, isClean: boolean,
 *   will?: import("./vendor/mqtt.js").IClientOptions["will"] }} Options
 * @typedef {0 | 1 | 2} QoS
 */

/** Entries of the log that are kept. */
const KEPT_MAX = 500;
/** Bytes of a payload that are kept. */
const PAYLOAD_MAX = 16_384;
/** Time between two changes of the log on the screen, in milliseconds. */
const LOG_EVERY = 500;
/** Seconds that a session outlives its connection unless it starts clean, as MQTT 3.1.1 does without being asked. */
const SESSION_EXPIRY = 7200;

/** `text` says why a connection ended. */
export const connection = store(
  /** @type {{ state: "closed" | "opening" | "open", text: string }} */ ({ state: "closed", text: "" }),
);
/** Topic filters of this client. */
export const filters = store(/** @type {string[]} */ ([]));
/** The latest messages and events, the newest first. */
export const log = store(/** @type {Entry[]} */ ([]));
/** True while the log stands still for a reader. */
export const isPaused = store(false);

/** @type {import("./vendor/mqtt.js").MqttClient | undefined} */
let client;
/** Entries that the screen does not show yet, the oldest first. @type {Entry[]} */
let waiting = [];
let timer = 0;
let lastId = 0;
let isDecoding = false;

/** @param {Omit<Entry, "id" | "at">} entry */
function write(entry) {
  waiting.push({ ...entry, id: ++lastId, at: Date.now() });
  if (waiting.length > KEPT_MAX) waiting.shift();
  if (timer === 0) timer = setTimeout(show, LOG_EVERY);
}

function show() {
  timer = 0;
  if (isPaused.value || waiting.length === 0) return;
  log.set([...waiting.reverse(), ...log.value].slice(0, KEPT_MAX));
  waiting = [];
  if (!isDecoding) decode();
}
isPaused.watch(show);

/** Lets the node decode the binary payloads of the log, one at a time, the newest first. */
async function decode() {
  const isDue = (/** @type {Entry} */ { payload, size, isAsked }) =>
    !isAsked && payload && payload.length === size && formOf(payload) === "hex";
  isDecoding = true;
  for (let entry = log.value.find(isDue); entry; entry = log.value.find(isDue)) {
    entry.isAsked = true;
    const query = { topic: entry.topic, payload: btoa(String.fromCharCode(...(entry.payload ?? []))) };
    const json = (await request("GET", "decoded_payload", { query, isPrivate: true }).catch(() => null))?.data.json;
    if (json !== undefined) log.set(log.value.map((one) => (one === entry ? { ...one, json } : one)));
  }
  isDecoding = false;
}

export function clearLog() {
  waiting = [];
  log.set([]);
}

/** @param {Options} options */
export async function connect({ url, clientId, username, password, version, isClean, will }) {
  if (!/^wss?:\/\/./.test(url)) return closed(t("An address starts with ws:// or wss://."));
  connection.set({ state: "opening", text: "" });
  const { connect: open } = await import("./vendor/mqtt.js");
  let reason = "";
  try {
    client = open(url, {
      clientId,
      username: username || undefined,
      password: password || undefined,
      protocolVersion: version,
      clean: isClean,
      properties: version === 5 && !isClean ? { sessionExpiryInterval: SESSION_EXPIRY } : undefined,
      will,
      keepalive: 120,
      connectTimeout: 10_000,
      reconnectPeriod: 0,
      // The other kinds need a worker from a text, which the page's security policy forbids.
      timerVariant: "native",
    });
  } catch (error) {
    return closed(/** @type {Error} */ (error).message);
  }
  const current = client;
  current.on("connect", ({ sessionPresent }) => {
    connection.set({ state: "open", text: "" });
    const session = sessionPresent ? t("The node had kept its session.") : "";
    write({ kind: "note", text: `${t("Connected as {name}.", { name: clientId })} ${session}` });
  });
  current.on("message", (topic, payload, { qos, retain }) => {
    write({ kind: "in", topic, qos, retain, size: payload.length, payload: Uint8Array.from(payload.subarray(0, PAYLOAD_MAX)) });
  });
  current.on("packetreceive", (packet) => {
    const isForNobody = (packet.cmd === "puback" || packet.cmd === "pubrec") && packet.reasonCode === 0x10;
    if (isForNobody) write({ kind: "note", text: t("Nobody subscribes to the topic of the sent message.") });
  });
  current.on("error", (error) => {
    reason = reasonOf(error);
  });
  current.on("disconnect", ({ reasonCode = 0 }) => {
    reason = reasonOf({ code: reasonCode, message: t("The node closed the connection.") });
  });
  current.on("close", () => {
    if (client !== current) return;
    const lost = t("The connection was lost: the node closed it, or the network failed.");
    closed(reason || (connection.value.state === "open" ? lost : unreachable(url)));
  });
}

/** @param {string} text */
function closed(text) {
  client?.end(true);
  client = undefined;
  filters.set([]);
  connection.set({ state: "closed", text });
  if (text) write({ kind: "error", text });
}

export function disconnect() {
  client?.end();
  client = undefined;
  write({ kind: "note", text: t("Disconnected.") });
  closed("");
}

/** @param {string} filter @param {QoS} qos */
export async function subscribe(filter, qos) {
  try {
    await client?.subscribeAsync(filter, { qos });
  } catch (error) {
    const { packet, message } = /** @type {Error & { packet?: { granted: number[] } }} */ (error);
    const code = packet ? packet.granted[0] : 0x8f;
    if ([0x80, 0x8f].includes(code) && /^(\$share\/\$stream:|\$stream\/)/.test(filter))
      throw new Error(t("No stream has this name, or the start or the filter is wrong. The page of a stream shows its filter."));
    if (code === 0x83 && filter.startsWith("$share/"))
      throw new Error(t("The worker of a declared queue needs QoS 1, and a session without a clean start."));
    throw new Error(reasonOf({ code, message }));
  }
  filters.set([...filters.value.filter((one) => one !== filter), filter]);
  write({ kind: "note", text: t("Subscribed to {filter}.", { filter }) });
}

/** @param {string} filter */
export async function unsubscribe(filter) {
  await client?.unsubscribeAsync(filter);
  filters.set(filters.value.filter((one) => one !== filter));
  write({ kind: "note", text: t("Unsubscribed from {filter}.", { filter }) });
}

/** @param {string} topic @param {string} text @param {QoS} qos @param {boolean} retain */
export async function publish(topic, text, qos, retain) {
  const payload = new TextEncoder().encode(text);
  try {
    await client?.publishAsync(topic, text, { qos, retain });
    write({ kind: "out", topic, qos, retain, payload, size: payload.length });
  } catch (error) {
    throw new Error(reasonOf(/** @type {Error} */ (error)));
  }
}

/** @param {string} url */
function unreachable(url) {
  const text = t("No connection to {url}. The listener is closed, a firewall is between, or the path is wrong.", { url });
  const advice = t("Or the browser does not trust the certificate: open {url} in a new tab to see it.", {
    url: url.replace("wss:", "https:"),
  });
  return url.startsWith("wss:") ? `${text} ${advice}` : text;
}

/** Says in plain words why the node refused something. @param {{ code?: number | string, message: string }} error */
function reasonOf({ code, message }) {
  const notAllowed = t("The node does not allow it: the ACL denies it, the client is banned, or it has to log in.");
  const wrongPassword = t("User name or password is wrong.");
  const wrongId = t("The node does not accept this client id.");
  /** @type {Record<string, string>} */
  const reasons = {
    1: t("The node does not accept this version of MQTT."),
    2: wrongId,
    3: t("The node is not available."),
    4: wrongPassword,
    5: notAllowed,
    132: t("The node does not accept this version of MQTT."),
    133: wrongId,
    134: wrongPassword,
    135: notAllowed,
    136: t("The node is not available."),
    137: t("The node is busy. Try again later."),
    138: t("This client id, user name or address is banned."),
    139: t("The node shuts down."),
    141: t("The node heard nothing from this client for too long."),
    142: t("Another client connected with the same client id."),
    143: t("This topic filter is not valid."),
    144: t("This topic is not valid."),
    149: t("The message is larger than the node accepts."),
    151: t("A limit of the node is reached."),
    152: t("An operator disconnected this client."),
    154: t("The node keeps no retained messages for this client."),
    155: t("The node does not accept this QoS."),
    159: t("Too many clients connect at the same time. Try again later."),
  };
  return reasons[String(code)] ?? message;
}

// The next one to log in sees nothing of it.
account.watch(() => {
  if (account.value) return;
  if (client) disconnect();
  clearLog();
});
