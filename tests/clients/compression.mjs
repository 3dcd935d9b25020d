// Tests permessage-deflate with mqtt.js on the library ws, and in a browser. Arguments: the first port of a node, and its CA file.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const require = createRequire(`${process.env.TOOLS}/`);
const port = Number(process.argv[2]);
const [ws, wss] = [`ws://127.0.0.1:${port + 3}/mqtt`, `wss://127.0.0.1:${port + 4}/mqtt`];
const ca = readFileSync(process.argv[3]);

/** @param {number} bytes @returns {string} */
const noise = (bytes) => createHash("shake256", { outputLength: bytes }).update("seed").digest("base64");
// The repetitions of noise are farther apart than a small window allows.
const payloads = ["", "x", noise(201).repeat(9), noise(3000), noise(3000), '{"temperature": 21.5}'.repeat(40_000), noise(60_000)];
const total = payloads.join("").length;

/**
 * Sends payloads to the client itself, and returns those that arrive. It also runs in the browser.
 * @param {import("mqtt").MqttClient} client @param {string[]} texts @returns {Promise<string[]>}
 */
function echo(client, texts) {
  return new Promise((resolve, reject) => {
    /** @type {string[]} */
    const got = [];
    const topic = String(client.options.clientId);
    const next = () => (got.length < texts.length ? client.publish(topic, texts[got.length], { qos: 1 }) : resolve(got));
    client.on("error", reject).on("close", () => reject(new Error("the connection has ended")));
    client.on("message", (_, payload) => got.push(payload.toString()) && next());
    client.subscribe(topic, { qos: 1 }, next);
  });
}

const offers = [
  false,
  {},
  { threshold: 0, serverNoContextTakeover: true, clientNoContextTakeover: true },
  { clientMaxWindowBits: false },
  // With small chunks zlib checks each distance against its window.
  ...[8, 9, 12].map((bits) => ({ serverMaxWindowBits: bits, clientMaxWindowBits: bits, zlibInflateOptions: { chunkSize: 256 } })),
];
for (const url of [ws, wss]) {
  for (const perMessageDeflate of offers) {
    /** @type {import("ws").WebSocket} */
    const socket = new (require("ws"))(url, "mqtt", { ca, perMessageDeflate });
    /** @type {Promise<import("node:http").IncomingMessage>} */
    const upgrade = new Promise((resolve) => socket.once("upgrade", resolve));
    const client = await require("mqtt").connectAsync(url, { reconnectPeriod: 0, createWebsocket: () => socket });
    assert.deepEqual(await echo(client, payloads), payloads);
    const { headers, socket: tcp } = await upgrade;
    console.log(`${url} ${headers["sec-websocket-extensions"]}: ${total} bytes as ${tcp.bytesWritten} and ${tcp.bytesRead}`);
    for (const bytes of [tcp.bytesWritten, tcp.bytesRead]) assert(perMessageDeflate ? bytes < total / 5 : bytes > total);
    await assert.rejects(echo(client, ["0".repeat(2 << 20)]), "max_packet_size counts the bytes after decompression");
    client.end(true);
  }
}

const browser = await require("playwright-core").chromium.launch({ executablePath: process.env.BROWSER, args: ["--no-sandbox"] });
const page = await browser.newPage({ ignoreHTTPSErrors: true });
// A browser lets only pages of this host connect to it.
await page.goto(`http://127.0.0.1:${port + 3}/`);
await page.addScriptTag({ path: `${process.env.TOOLS}/node_modules/mqtt/dist/mqtt.min.js` });
for (const url of [ws, wss]) {
  const client = await page.evaluateHandle(`mqtt.connectAsync("${url}", {
    reconnectPeriod: 0,
    createWebsocket: (url, protocols) => (window.socket = new WebSocket(url, protocols)),
  })`);
  assert.deepEqual(await client.evaluate(echo, payloads), payloads);
  const extensions = await page.evaluate("socket.extensions");
  console.log(`${url} ${extensions}: browser`);
  assert.match(extensions, url === ws ? /^permessage-deflate/ : /server_no_context_takeover/);
}
await browser.close();
