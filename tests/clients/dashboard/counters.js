// Counters, and drops by reason.
import assert from "node:assert/strict";
import { a, b, card, cells, connect, fill, get, heading, inChinese, looksRight, ODD, open, page, row, showsChinese, step, until } from "./browser.js";

await step("the overview leads to the reason, the node and the client of dropped messages", async () => {
  const stuck = await connect(b, ODD, { customHandleAcks: () => {}, properties: { receiveMaximum: 1 } });
  await stuck.subscribeAsync("flood", { qos: 1 });
  for (const [node, topic, count] of [[b, "flood", 13], [a, "nobody", 2], [b, "nobody", 3]]) {
    const sender = await connect(node, "");
    for (let sent = 0; sent < count; sent++) await sender.publishAsync(topic, "x", { qos: 1 });
  }
  await open("");
  await page.getByRole("link", { name: "Dropped", exact: true }).click();
  await until(async () => (await cells("queue_full", "max_mqueue_len", b.name, ODD)).Total === "7");
  assert.equal((await cells("no_subscribers", a.name, b.name)).Total, "5");
  await looksRight("drops");
  await fill({ node: [a.name] }, page);
  await card("Lost or refused").getByText("None since").waitFor();
  assert.equal((await cells("no_subscribers")).Total, "2");
  await inChinese(() => showsChinese("counters?show=all", "配额已用完"));
  await row("queue_full").getByRole("link", { name: ODD }).click();
  await heading(ODD).waitFor();
});

await step("a counter is found by its meaning, with its sum, its rate and its nodes", async () => {
  const [near, far] = [await connect(a, "near"), await connect(b, "far")];
  for (const client of [near, far, far]) await client.publishAsync("kept", "x", { qos: 2, retain: true });
  await open("counters/all");
  await fill({ text: " qos 2 MESSAGES from" }, page);
  await until(async () => (await page.locator("tbody tr").count()) === 1);
  const found = await cells("messages.qos2.received");
  assert.deepEqual([found.Total, found[a.name], found[b.name]], ["3", "1", "2"]);
  await until(async () => {
    await near.publishAsync("more", "x", { qos: 2 });
    return Number((await cells("messages.qos2.received"))["Per second"]) > 0;
  });
  await until(async () => (await get("stats")).every((one) => one.stats["retained.count"] > 0));
  await open("counters/gauges");
  const retained = await cells("retained.count");
  assert.equal(Number(retained.Total), Math.max(retained[a.name], retained[b.name]), "copies count once");
  await looksRight("gauges");
  await inChinese(async () => {
    const texts = { messages: "来自客户端的消息", clients: "新建的会话", packets: "发给客户端的字节", gauges: "同 sessions" };
    for (const [tab, text] of Object.entries(texts)) await showsChinese(`counters/${tab}`, text);
  });
});

await step("the overview counts no message without a subscriber as dropped, and shows each alarm of a kind", async () => {
  const series = async () => (await get("nodes/self/monitor"))[0].series;
  const sender = await connect(a, "");
  const sending = setInterval(() => sender.publish("only/for/rules", "x"), 10);
  try {
    await until(async () => (await series()).dropped.at(-1) > 0 && (await series()).undelivered.at(-1) === 0);
    await open("");
    await until(async () => /^Dropped\s+0\s/.test(await page.locator(".metric", { hasText: "Dropped" }).innerText()));
  } finally {
    clearInterval(sending);
  }
  const alarm = (n) => ({ name: `dead_letters/rule-${n}`, message: `rule-${n} has ${n} dead letters`, activate_at: 1e15, details: {} });
  const data = [{ node: a.name, alarms: [1, 2, 3, 4, 5, 6, 7].map(alarm) }];
  await page.route("**/alarms/activated*", (route) => route.fulfill({ json: { code: 0, data } }));
  await page.reload();
  for (const text of ["rule-1 has 1", "rule-5 has 5", "and 2 more"]) await card("Alarms").getByText(text).waitFor();
  await page.unroute("**/alarms/activated*");
});
