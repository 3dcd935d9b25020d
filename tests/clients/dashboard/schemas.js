// Schemas, and decoded payloads in the browser's own client.
import assert from "node:assert/strict";
import { act, b, card, click, confirm, connect, dialog, fill, get, inChinese, looksRight, open, page, row, shows, showsChinese, step, submit } from "./browser.js";

const choose = (text) => dialog.locator("[type=file]").setInputFiles({ name: "meter.proto", mimeType: "text/plain", buffer: Buffer.from(text) });

await step("a schema is added after a mistake, and decodes a payload in Try MQTT", async () => {
  await open("schemas");
  await click("Add");
  await choose("message Reading {");
  await submit({ name: "reading", topic: "proto/#" });
  await dialog.getByRole("alert").getByText("meter.proto").waitFor();
  await choose('\ufeffsyntax = "proto3";\r\nmessage Reading { uint32 watts = 1; string unit = 2; uint32 amps = 3; }');
  await confirm();
  await looksRight("schemas");
  await inChinese(() => showsChinese("schemas", "消息类型"));
  await open("try");
  await click("Connect");
  const subscribe = async (filter) => {
    await fill({ filter }, card("Subscribe"));
    await click("Subscribe", card("Subscribe"));
  };
  await subscribe("$share/$stream:nothing@earliest/#");
  await shows("No stream has this name");
  await subscribe("$share/mail/mail/#");
  await shows("The worker of a declared queue needs QoS 1");
  await subscribe("proto/#");
  await shows("Subscribed to proto/#.");
  await (await connect(b, "meter")).publishAsync("proto/1", Buffer.from([0x08, 7, 0x12, 1, 0x57, 0x18, 2]), { qos: 1 });
  await shows('{"watts":7,"unit":"W","amps":2}');
  await looksRight("decoded");
  await click("Disconnect");
});

await step("a change keeps the files of a schema, and the schema is deleted", async () => {
  await open("schemas");
  await act("Change", row("reading"), { topic: "other/#" });
  await click("Show", row("reading", "other/#"));
  await dialog.getByText("uint32 watts").waitFor();
  await click("Close", dialog);
  await act("Delete", row("reading"));
  assert.deepEqual(await get("payload_schemas"), []);
});
