// Publishes messages with QoS 1, and fails unless the broker accepts each one. Needs MQTT.js 5.
//
// Usage: node publisher.mjs TOPIC MESSAGE...     docs/guide/applications.md lists the environment variables
import { readFileSync } from "node:fs";
import mqtt from "mqtt";

const [topic, ...messages] = process.argv.slice(2);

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
  // MQTT 3.1.1 has no way to tell a publisher that its message was refused.
  protocolVersion: 5,
  reconnectPeriod: 0,
});
client.on("error", (error) => fail(error.message));
client.on("close", () => client.disconnecting || fail("connection lost"));

for (const message of messages) {
  // The promise waits for the PUBACK, and is rejected if that has an error code.
  await client.publishAsync(topic, message, { qos: 1 }).catch((error) => fail(error.message));
  console.log(`sent ${message}`);
}
await client.endAsync();
