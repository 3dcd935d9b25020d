// Topics, kept messages, traces and measurements.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { a, act, b, click, connect, fill, get, inChinese, MOUNT, open, page, picture, row, shows, showsChinese, step, until } from "./browser.js";

await step("subscriptions, routes and shared groups are found", async () => {
  await (await connect(b, "cook")).subscribeAsync(["kitchen/+", "cellar/+", "$share/cooks/orders/#"]);
  await until(async () => (await get("shared")).some((one) => one.group === "cooks"));
  for (const [tab, filter] of [["subscriptions", { _match_topic: `${MOUNT}kitchen/1` }], ["routes", { filter: `${MOUNT}kitchen/+` }]]) {
    await open(`topics/${tab}`);
    await row("cellar/+").waitFor();
    await fill(filter, page);
    await row("cellar/+").waitFor({ state: "detached" });
    await row("kitchen/+", b.name).waitFor();
  }
  await open("topics/shared");
  await row("cooks", "orders/#", b.name).waitFor();
});

await step("a retained message is read and deleted, and the others stay", async () => {
  const door = await connect(a, "door");
  for (const topic of ["..", "kept"]) await door.publishAsync(topic, '{"open":true}', { retain: true, qos: 1 });
  await open(`topics/retained?_match_topic=${MOUNT}%2B`);
  await page.getByRole("link", { name: `${MOUNT}..`, exact: true }).click();
  await shows('"open": true');
  await act("Delete");
  assert.deepEqual(await get(`retainer/topics?_match_topic=${MOUNT}%2B`), [`${MOUNT}kept`]);
});

await step("delayed messages are listed and deleted", async () => {
  // A mount point would come before `$delayed`. The internal listener has none.
  await (await connect({ port: b.port + 1 }, "timer")).publishAsync("$delayed/3600/later", "x", { qos: 1 });
  await open("topics/delayed");
  await act("Delete", row("later", "timer"));
  assert.deepEqual(await get("delayed"), []);
});

await step("messages are followed, traced and counted", async () => {
  const [sender, receiver] = [await connect(a, "sender"), await connect(b, "receiver")];
  await receiver.subscribeAsync("way/1", { qos: 1 });
  await until(async () => (await get(`routes/${encodeURIComponent(`${MOUNT}way/1`)}`)).length === 1);
  await open("traces/messages");
  await act("Trace messages", page, { subject: `${MOUNT}way/#` });
  await open("traces/log");
  await act("Start a log trace", page, { name: "packets", subject: "sender" });
  await open("traces/metrics");
  await act("Add topic metrics", page, { topic: `${MOUNT}way/1` });
  await sender.publishAsync("way/1", "x", { qos: 1 });
  await until(() => receiver.got.length === 1);
  await open("traces/metrics");
  await click("Remove", row("way/1", "(1)"));
  await until(async () => (await get("topic-metrics")).length === 0);

  await open("traces/messages");
  await click("Stop");
  await until(async () => !(await get("messages/trace")).running);
  await row("way/1", "delivered").getByRole("link").first().click();
  await shows("it was sent to receiver with QoS 1");
  await inChinese(() => showsChinese(page.url().split("#/")[1], "已发给"));

  await open("traces/log/packets");
  await page.locator("pre", { hasText: "way/1" }).waitFor();
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Download" }).click()]);
  assert.match(readFileSync(await download.path(), "latin1"), /^PK.*packets/s);
  await open("traces/log");
  await click("Stop", row("packets"));
  await until(async () => (await get("trace"))[0].status === "stopped");
  await act("Delete", row("packets"));
  assert.deepEqual(await get("trace"), []);
});

await step("one slow client does not hide another", async () => {
  await open("traces/slow");
  await click("Switch on");
  await shows("No subscription is slow.");
  const sender = await connect(a, "sender");
  for (const [id, topics, delay] of [["hog", 15, 600], ["modest", 1, 150]]) {
    const client = await connect(a, id);
    await client.subscribeAsync(`${id}/#`, { qos: 1 });
    client.stream.cork();
    await Promise.all(Array.from({ length: topics }, (_, n) => sender.publishAsync(`${id}/${n}`, "x", { qos: 1 })));
    // The acknowledgements are late by this time.
    setTimeout(() => client.stream.uncork(), delay);
    await until(async () => client.got.length === topics && (await get(`clients/${id}`))[0].inflight === 0);
  }
  await open("traces/slow");
  await row("modest").waitFor();
  await row("hog", "and 8 more").waitFor();
  await click("Clear the list");
  await until(async () => (await get("slow_subscriptions")).length === 0);
});

await step("a filling queue is seen before it drops", async () => {
  const [filler, away] = [await connect(a, "filler"), await connect(a, "<i>away", { clean: false, protocolVersion: 4 })];
  await away.subscribeAsync("filling", { qos: 1 });
  await away.endAsync();
  for (let n = 0; n < 7; n++) await filler.publishAsync("filling", "x".repeat(500_000), { qos: 1 });
  const isHigh = async () => JSON.stringify(await get("alarms/activated")).includes("sessions_queue_high");
  await until(isHigh);
  await open("alarms");
  await shows("A queue is nearly full");
  await inChinese(() => showsChinese("alarms", "1 个队列已满或即将写满"));
  await open("cluster");
  await row("<i>away", "Drops the oldest").waitFor();
  await picture("largest queues");
  await (await connect(a, "<i>away")).endAsync();
  await filler.endAsync();
  await until(async () => !(await isHigh()));
});

await step("dropped messages lead to their reason and their client", async () => {
  const [sender, stuck] = [await connect(a, "sender"), await connect(a, "stuck", { customHandleAcks: () => {} })];
  await stuck.subscribeAsync("flood", { qos: 1 });
  const flood = setInterval(() => sender.publish("flood", "x", { qos: 1 }), 10);
  try {
    await until(async () => JSON.stringify(await get("alarms/activated")).includes("stuck"));
    await open("alarms");
    await row("max_mqueue_len", '"stuck"').waitFor();
    await inChinese(() => showsChinese("alarms", "订阅者队列已满"));
    await until(async () => (await get("nodes/self/monitor"))[0].series.dropped.at(-1) > 0);
    await open("");
    await page.locator(".metric.warn").getByRole("link", { name: "Clients" }).click();
    await shows("1 found");
    await page.getByRole("link", { name: "stuck" }).click();
    await shows("its queue is full and drops messages");
    await until(() => /max_mqueue_len.*stuck/.test(a.read("log/emqx.log.1")));
  } finally {
    clearInterval(flood);
  }
});
