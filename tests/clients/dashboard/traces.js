// Message traces of replicated sessions, on three nodes.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { a, act, b, c, cells, connect, get, inChinese, looksRight, MOUNT, ODD, open, page, row, send, shows, showsChinese, step, until } from "./browser.js";

const KEPT = { clean: false, properties: { sessionExpiryInterval: 600 } };
const here = () => page.url().split("#/")[1];

async function absent(id, filter) {
  const client = await connect(c, id, KEPT);
  await client.subscribeAsync(filter, { qos: 1 });
  await client.endAsync();
  await until(async () => (await get(`clients/${encodeURIComponent(id)}`))[0]?.connected === false);
}

/** Waits until the list shows this result for a message, and opens its way. */
async function openWay(topic, result) {
  await open("traces/messages");
  await page.mouse.move(0, 0);
  await until(async () => (await cells(topic)).Result.replace(/\s+/g, " ").trim() === result);
  await row(topic).getByRole("link").first().click();
}

await step("a message waits for an absent session and a shared group, and reaches both", async () => {
  await absent(ODD, "pumps/+");
  await absent("worker", "$share/crew/pumps/+");
  await open("traces/messages");
  await act("Trace messages", page, { subject: `${MOUNT}pumps/#`, seconds: ["600"] });
  await (await connect(b, "pump-7")).publishAsync("pumps/7", "on", { qos: 1 });
  await openWay("pumps/7", "queued × 2");
  await shows("a quorum has it on disk", `it is queued until ${ODD} connects`, "it waits for a member of $share/crew/");
  for (const id of [ODD, "worker"]) await connect(c, id, KEPT);
  await openWay("pumps/7", "delivered × 2 acknowledged × 2");
  await shows("it is queued for worker as a member of", "worker has received it (PUBACK)");
  assert.equal(await page.locator("tbody .badge", { hasText: "committed" }).count(), 1);
  assert.equal(await page.locator("main img").count(), 0);
  await looksRight("way");
  await inChinese(() => showsChinese(here(), "多数副本已将其写入磁盘"));
});

await step("the page of a client leads to the causes of its lost messages", async () => {
  await absent("valve", "valves/+");
  await open("clients/valve");
  await inChinese(() => act("追踪消息", page, { seconds: ["600"] }));
  const sender = await connect(b, "sender");
  for (const topic of ["valves/1", "valves/2"]) await sender.publishAsync(topic, "x", { qos: 1 });
  await openWay("valves/1", "dropped");
  await shows("valve does not get it: its queue was full");
  await send("DELETE", "clients/valve?yes=true");
  await openWay("valves/2", "dropped");
  await shows("valve does not get it: its session has ended");
  await inChinese(() => showsChinese(here(), "其会话已结束"));
});

await step("a broadcast names some subscribers and counts the others, also in emqx_ctl", async () => {
  await Promise.all(Array.from({ length: 25 }, (_, n) => absent(`lamp-${n}`, "lamps")));
  const command = spawn(`${a.root}/bin/emqx_ctl`, ["message", "follow", `${MOUNT}lamps`, "600"]);
  let printed = "";
  command.stdout.on("data", (text) => (printed += text));
  try {
    const sender = await connect(b, "switch");
    for (const node of [a, b, c]) await until(async () => (await get("messages/trace", node)).topic === `${MOUNT}lamps`);
    await sender.publishAsync("lamps", "on", { qos: 1 });
    await openWay("lamps", "queued × 20 and more");
    await shows("5 more subscriptions match");
    await until(() => printed.includes("5 more subscriptions match"));
    assert.deepEqual([/a quorum has it on disk/g, /it is queued until lamp-/g].map((text) => printed.match(text).length), [1, 20]);
    await inChinese(() => showsChinese(here(), "另有 5 个订阅匹配"));
    await open("traces/messages");
    await row("lamps").waitFor();
    await looksRight("broadcast");
  } finally {
    command.kill();
  }
});
