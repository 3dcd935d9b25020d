// Finding, judging and changing clients.
import assert from "node:assert/strict";
import { a, act, actWithLoss, b, card, click, connect, fill, get, heading, inChinese, mayConnect, MOUNT, ODD, open, page, question, row, send, shows, showsChinese, step, submit, until } from "./browser.js";

await step("clients with odd names are shown as text, opened and disconnected", async () => {
  const bystander = await connect(a, "bystander");
  const hidden = { "evil\u202egnp.exe": "evil<U+202E>gnp.exe", "a\u2067b\u200bc": "a<U+2067>b<U+200B>c" };
  for (const id of [ODD, "..", ".", "=..", ...Object.keys(hidden)]) {
    const client = await connect(b, id);
    await client.subscribeAsync("building/\u202d7/#");
    await open("clients");
    await page.getByRole("link", { name: hidden[id] ?? id, exact: true }).click();
    await heading(hidden[id] ?? id).waitFor();
    await shows("building/<U+202D>7/#");
    await until(async () => (await page.title()) === `${hidden[id] ?? id} · FlockMQ`);
    await act("Disconnect");
    await until(() => !client.connected);
  }
  assert.ok(bystander.connected);
});

await step("a search follows the cluster without reloading", async () => {
  const worker = await connect(b, "worker", { username: "night-shift" });
  await connect(a, "other");
  await open("clients");
  await fill({ text: "night" }, page);
  await shows("User name (1)", "1 found");
  await row("worker").waitFor();
  await worker.endAsync();
  await row("worker").waitFor({ state: "detached" });
});

await step("absent sessions are found, and ended after a count", async () => {
  const kept = { clean: false, properties: { sessionExpiryInterval: 600 } };
  for (const id of ["left-1", "left-2", "stays"]) {
    const client = await connect(b, id, kept);
    await client.subscribeAsync("left", { qos: 1 });
    await client.endAsync();
  }
  const online = await connect(a, "left-online", kept);
  await online.publishAsync("left", "waits", { qos: 1 });
  await until(async () => (await get("clients?conn_state=disconnected&_gte_mqueue_len=1")).length === 3);
  await open("clients");
  await fill({ text: "left-" }, page);
  await shows("3 found");
  await click("End offline sessions");
  await shows("2 sessions match the filters", "2 waiting messages");
  await click("End 2 sessions");
  await shows("2 sessions have ended.");
  assert.deepEqual((await get("clients?conn_state=disconnected&_gte_mqueue_len=1")).map((one) => one.clientid), ["stays"]);
  assert.ok(online.connected);
  await send("DELETE", "clients/stays?yes=true");
  await send("DELETE", "clients/left-online");
});

await step("a ban that would delete messages is asked for again, with their number", async () => {
  const client = await connect(b, "hoarder", { clean: false, properties: { sessionExpiryInterval: 600 } });
  await client.subscribeAsync("hoard", { qos: 1 });
  await client.endAsync();
  const publisher = await connect(a, "publisher");
  for (const payload of ["1", "2", "3"]) await publisher.publishAsync("hoard", payload, { qos: 1 });
  await open("clients/hoarder");
  await inChinese(async () => {
    await click("封禁");
    await submit();
    await question.getByText("删除 3 条等待中的消息").waitFor();
    await click("取消", question);
    await shows("未做任何更改。");
    await click("取消");
  });
  assert.deepEqual([await get("banned"), (await get("clients/hoarder")).length], [[], 1]);
  await actWithLoss("Ban", page, "3 waiting messages are deleted");
  await until(async () => (await get("clients/hoarder")).length === 0);
  await send("DELETE", "banned/clientid/hoarder");
});

await step("a client is subscribed, unsubscribed and banned on its page", async () => {
  const lamp = await connect(b, "lamp");
  await open("clients/lamp");
  await act("Subscribe", page, { topic: "lamp/#", qos: ["1"] });
  await lamp.publishAsync("lamp/1", "on");
  await until(() => lamp.got.includes("lamp/1 on"));
  await act("Unsubscribe");
  assert.deepEqual(await get("subscriptions/lamp"), []);
  await act("Ban");
  await until(() => !lamp.connected);
  assert.ok(!(await mayConnect(a, "lamp")));
  await open("clients");
  await act("Check access", page, { id: "lamp" });
  await shows("Its client id is banned by admin", "The client is banned.");
  await inChinese(() => showsChinese("clients/lamp", "其客户端 ID已被封禁"));
});

await step("denials are counted and explained", async () => {
  await send("POST", "acl", { topic: "locked/#", action: "pubsub", access: "deny" });
  await until(async () => (await get("explain?action=publish&topic=locked/1", b)).result === "deny");
  const sensor = await connect(b, "sensor");
  await open("clients/sensor");
  await page.locator(".health.good").waitFor();
  // Equal packets in a row are a burst.
  for (let n = 0; n < 70; n++) sensor.publish("locked/0", "x");
  for (const qos of [1, 2]) await assert.rejects(sensor.publishAsync(`locked/${qos}`, "x", { qos }), { code: 0x87 });
  await open("clients/sensor");
  await page.locator(".health.bad", { hasText: /Denied publishes: 72\..*locked\/2/ }).waitFor();
  await shows("Denied. An ACL rule of all clients, for locked/#.");
  await inChinese(() => showsChinese("clients/sensor", "针对所有客户端的访问规则"));
  await fill({ topic: "free" }, card("Check access"));
  await shows("Allowed.");
  await sensor.publishAsync("free", "x", { qos: 1 });
  await open("clients/sensor");
  await page.locator(".health.warn").waitFor();
  await assert.rejects(sensor.subscribeAsync("locked/+"));
  await open("clients");
  await row("sensor").locator(".badge.bad", { hasText: "73" }).waitFor();
  const { last_at, ...denied } = (await get("clients/sensor"))[0].acl_denied;
  assert.deepEqual(denied, { publish: 72, subscribe: 1, last_action: "subscribe", last_topic: "locked/+", last_qos: 0, last_retain: false });
  await connect(b, "sensor");
  assert.equal((await get("clients/sensor"))[0].acl_denied, undefined);

  await send("POST", "acl", { clientid: "keeper", topic: "state", action: "pub", access: "deny", retain: true });
  await assert.rejects((await connect(a, "keeper")).publishAsync("state", "x", { qos: 1, retain: true }));
  await open("clients/keeper");
  await shows("Denied. An ACL rule of its client id");
});

await step("Try MQTT connects, subscribes and publishes", async () => {
  const device = await connect(a, "device");
  await device.subscribeAsync("up/#");
  await open("try");
  for (const version of ["5", "4"]) {
    // The first choice is a listener of this node.
    if (version === "4") await fill({ listener: [`ws://127.0.0.1:${b.port + 3}/devices`] }, page);
    await fill({ clientid: "browser", version: [version] }, page);
    await click("Connect");
    await fill({ filter: `down/${version}`, qos: ["1"] }, card("Subscribe"));
    await click("Subscribe");
    await until(async () => (await get(`routes/${encodeURIComponent(`${MOUNT}down/${version}`)}`)).length === 1);
    const [{ node, proto_ver }] = await get("clients/browser");
    assert.deepEqual([node, proto_ver], version === "5" ? [a.name, 5] : [b.name, 4]);
    await device.publishAsync(`down/${version}`, `to the browser ${version}`);
    await fill({ topic: "up/1", payload: version, qos: ["2"] }, card("Publish"));
    await click("Publish");
    await until(() => device.got.includes(`up/1 ${version}`));
    await shows(`to the browser ${version}`);
    await click("Unsubscribe");
    await until(async () => (await get("subscriptions/browser")).length === 0);
    await click("Disconnect");
    await until(async () => (await get("clients/browser")).length === 0);
  }
  await page.getByText("Last will, another address").click();
  await fill({ address: `ws://localhost:${a.port + 3}/devices`, version: ["5"], topic: "up/will", payload: "gone" }, page);
  await click("Connect");
  await card("Publish").waitFor();
  await send("DELETE", "clients/browser");
  await until(() => device.got.includes("up/will gone"));
  await send("POST", "banned", { as: "clientid", who: "browser" });
  await click("Connect");
  await shows("This client id, user name or address is banned.");
});
