// Drain and rebalance.
import assert from "node:assert/strict";
import { a, act, asViewer, b, card, click, confirm, connect, dialog, get, http, inChinese, looksRight, mayConnect, open, page, picture, row, shows, showsChinese, step, submit, until } from "./browser.js";

const QUICK = { wait_health_check: "1", wait_takeover: "1" };
const IDLE = "No node is drained, and no rebalance runs.";
const availability = async () => (await http("load_rebalance/availability_check", b)).status;

await step("a drain shows its step, and only an administrator can stop it", async () => {
  const client = await connect(b, "stays");
  await open("draining");
  await click("Drain", row(b.name));
  await submit({ conn_evict_rate: "0" });
  await dialog.getByText("enter a number above 0").waitFor();
  await picture("drain form");
  await confirm({ conn_evict_rate: "10", wait_health_check: "3600" });
  await page.locator("[aria-current=step]", { hasText: /load balancer.*min left/ }).waitFor();
  assert.equal(await availability(), 503);
  await looksRight("draining");
  await asViewer(async () => {
    await row(b.name, "out of service").waitFor();
    assert.equal(await page.getByRole("button", { name: /^(Stop|Drain|Rebalance)$/ }).count(), 0);
  });
  await act("Stop");
  await shows(IDLE);
  await until(async () => (await availability()) === 200);
  assert.ok(client.connected);
});

await step("a node is drained, and returns to service", async () => {
  await until(async () => (await get("clients")).length === 0);
  await (await connect(b, "absent", { clean: false, properties: { sessionExpiryInterval: 3600 } })).endAsync();
  let farewell;
  (await connect(b, "present")).on("disconnect", (packet) => (farewell = packet));
  await open("draining");
  await act("Drain", row(b.name), { ...QUICK, redirect_to: `127.0.0.1:${a.port}` });
  await shows("The node is empty.", "1 of 1", "2 of 2");
  await until(() => farewell);
  assert.deepEqual([farewell.reasonCode, farewell.properties.serverReference], [0x9c, `127.0.0.1:${a.port}`]);
  await until(async () => (await get("clients/absent"))[0]?.node === a.name);
  assert.ok(!(await mayConnect(b, "present")));
  await inChinese(async () => {
    await showsChinese("alarms", "节点处于疏散状态");
    await showsChinese("clients/present", "疏散");
    await showsChinese("draining", "节点已清空");
  });
  await act("Return to service");
  await until(() => mayConnect(b, "present"));
});

await step("a rebalance is refused, stopped, and run to its end", async () => {
  const clients = await Promise.all(Array.from({ length: 12 }, (_, n) => connect(b, `crowd-${n}`)));
  await open("draining");
  await shows(IDLE, "A node has far fewer clients than the others.");
  await click("Rebalance");
  assert.equal(await dialog.locator("[name=count]").inputValue(), "2");
  await submit({ count: "1000" });
  await dialog.getByText("The nodes are balanced").waitFor();
  await confirm({ count: "2", wait_health_check: "3600" });
  await row(b.name, "gives clients away").waitFor();
  await inChinese(() => showsChinese("draining?rebalance", "源节点"));
  await act("Stop", card("Rebalance"));
  await shows(IDLE);
  await until(async () => (await availability()) === 200);
  assert.ok(clients.every((client) => client.connected));
  await act("Rebalance", page, { ...QUICK, count: "2" });
  await until(() => clients.some((client) => !client.connected));
  await until(async () => (await availability()) === 200);
  await shows(IDLE);
});
