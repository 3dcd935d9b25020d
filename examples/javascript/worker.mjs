// Takes jobs from a shared subscription, and acknowledges each one after it is processed. Needs MQTT.js 5.
//
// Usage: node worker.mjs CLIENT_ID FILTER FILE     docs/guide/applications.md lists the environment variables
import { readFileSync } from "node:fs";
import { appendFile } from "node:fs/promises";
import mqtt from "mqtt";

const [clientId, filter, output] = process.argv.slice(2);

// Stands for your work. A job can arrive twice. The client reads no packets meanwhile, so end within the keep-alive of 60 s.
async function processJob(job) {
  console.log(`processing ${job}`);
  await appendFile(output, `${job}\n`);
}

function fail(reason) {
  console.error(reason);
  process.exit(1);
}

const client = mqtt.connect({
  protocol: "mqtts",
  host: process.env.MQTT_HOST,
  port: Number(process.env.MQTT_PORT ?? 8883),
  ca: readFileSync(process.env.MQTT_CA),
  username: process.env.MQTT_USERNAME,
  password: process.env.MQTT_PASSWORD,
  protocolVersion: 5,
  reconnectPeriod: 0,
  // A persistent session needs all three.
  clientId,
  clean: false,
  properties: { sessionExpiryInterval: 24 * 60 * 60 },
});
client.on("error", (error) => fail(error.message));
client.on("close", () => fail("connection lost"));

// MQTT.js sends the PUBACK when `acknowledge` is called. It would not wait for an async listener of the event "message".
client.handleMessage = (packet, acknowledge) => {
  processJob(packet.payload.toString()).then(
    () => acknowledge(),
    (error) => fail(error.message),
  );
};

await client.subscribeAsync(`$share/workers/${filter}`, { qos: 1 }).catch((error) => fail(error.message));
console.log("subscribed");
