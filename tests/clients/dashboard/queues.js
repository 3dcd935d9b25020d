// The view into a queue. The browser uses the first node, the publisher the second, and the subscribers the third.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createConnection } from "node:net";
import { asViewer, b, c, card, cells, click, confirm, connect, dialog, get, inChinese, looksRight, MOUNT, ODD, open, page, row, shows, showsChinese, step, submit, until } from "./browser.js";

const KEPT = { clean: false, properties: { sessionExpiryInterval: 600 } };
const client = `clients/${encodeURIComponent(ODD)}`;
const link = (name, within = page) => within.getByRole("link", { name, exact: true }).click();

async function publish(topic, payloads) {
  const sender = await connect(b, "sender");
  await Promise.all(payloads.map((payload) => sender.publishAsync(topic, payload, { qos: 1 })));
}

async function leave(id, filter) {
  const device = await connect(c, id, KEPT);
  await device.subscribeAsync(filter, { qos: 1 });
  await device.endAsync();
  await until(async () => (await get(`clients/${encodeURIComponent(id)}`))[0]?.connected === false);
}

/** Saves the shown queue, and returns its messages. */
async function save(button = "Save as JSON Lines") {
  await click(button);
  const [file] = await Promise.all([page.waitForEvent("download"), confirm()]);
  const lines = readFileSync(await file.path(), "utf8").trimEnd().split("\n").map((line) => JSON.parse(line));
  assert.deepEqual(lines.pop(), { complete: true, messages: lines.length });
  return lines;
}

const sent = [...Array.from({ length: 50 }, (_, n) => `{"order":${n}}`), ODD, Buffer.from([0, 255, 16]), "long".repeat(50_000)];
await leave(ODD, "orders/#");
await publish("orders/<b>new", sent);

await step("the queue of an absent client is listed in pages, as text", async () => {
  await open(client);
  await card("Limits").getByText(/of 1(\.0+)? Gi?B/).waitFor();
  await looksRight("client");
  await link("Look into the queue");
  const first = await cells('{"order":0}');
  assert.deepEqual([first.Topic, first.QoS, first.Publisher], [`${MOUNT}orders/<b>new`, "1", "sender"]);
  await click("Next");
  await row("00 ff 10").waitFor();
  assert.equal((await cells("onerror")).Payload, ODD);
  await looksRight("queue");
  await click("Show", row("longlong"));
  await shows("A saved queue has the whole payload.");
  await looksRight("message");
  await confirm();
  assert.equal(await page.locator("main img, td b").count(), 0);
  await click("Previous");
  await row('{"order":49}').waitFor();
});

await step("a viewer saves the queue, and the audit log says so", async () => {
  await asViewer(async () => {
    await open(`${client}/queue`);
    const payloads = (await save()).map(({ encoding, payload }) => (encoding === "plain" ? payload : Buffer.from(payload, "base64")));
    assert.deepEqual(payloads, sent);
  });
  await open("accounts/audit");
  await row("guest", "mqueue_download").waitFor();
});

await step("a save shows its progress, and gives no file if it breaks off", async () => {
  await open(`${client}/queue`);
  // A proxy that passes the first line, and later ends the transfer without an error.
  await page.evaluate(() => {
    const real = fetch;
    window.fetch = async (url, options) => {
      const answer = await real(url, options);
      if (!url.includes("mqueue_download")) return answer;
      window.fetch = real;
      const line = new TextEncoder().encode(`${(await answer.text()).split("\n")[0]}\n`);
      return new Response(new ReadableStream({ start: (stream) => (window.transfer = stream).enqueue(line) }), answer);
    };
  });
  let files = 0;
  page.once("download", () => files++);
  await click("Save as JSON Lines");
  await submit();
  await dialog.getByText("1 of 53").waitFor();
  await page.evaluate(() => window.transfer.close());
  await shows("No file was saved.");
  assert.equal(files, 0);
  await click("Cancel", dialog);
});

await step("a slow client has messages in flight, in both languages", async () => {
  const slow = await connect(c, "slow", { properties: { receiveMaximum: 1 }, customHandleAcks: () => {} });
  await slow.subscribeAsync("slow", { qos: 1 });
  await publish("slow", ["sent-1", "waits-2"]);
  await until(async () => (await get("clients/slow/mqueue")).count === 1);
  await open("clients/slow/queue");
  await row("waits-2").waitFor();
  await link("In flight");
  await row("sent-1").waitFor();
  await inChinese(async () => {
    await showsChinese("clients/slow/inflight", "sent-1");
    await showsChinese("clients/slow/queue", "最早消息已等待");
    assert.deepEqual((await save("保存为 JSON Lines")).map((one) => one.state), ["inflight", "queued"]);
  });
});

await step("the backlog of a shared group is listed and saved, in both languages", async () => {
  await leave("worker", "$share/workers/jobs/#");
  await publish("jobs/print", ["job-1", "job-2"]);
  await open("topics/shared");
  await link("Look into the queue", row("workers"));
  await row("jobs/print", "job-2").waitFor();
  assert.deepEqual((await save()).map((one) => one.payload), ["job-1", "job-2"]);
  await inChinese(async () => {
    await showsChinese(page.url().split("#/")[1], "查看不会消费消息");
    await looksRight("group zh");
  });
});

await step("a huge topic does not fill the page", async () => {
  await leave("wide", "wide/#");
  await publish(`wide/${"L".repeat(60_000)}`, ["behind-it"]);
  await until(async () => (await get("clients/wide/mqueue")).count === 1);
  await open("clients/wide/queue");
  assert.ok((await row("behind-it").boundingBox()).height < 200);
});

await step("a button removes the message at which a consumer is stalled", async () => {
  await leave("crashes", "jobs/#");
  await publish("jobs/bad", ["x"]);
  for (let round = 0; round < 3; round++) {
    const socket = createConnection(c.port, "127.0.0.1");
    socket.write(Buffer.from("\x10\x13\0\x04MQTT\x04\0\0\0\0\x07crashes", "latin1"));
    for await (const bytes of socket) if (bytes.includes("jobs/bad")) break;
    await until(async () => (await get("clients/crashes"))[0]?.connected === false);
  }
  await open("alarms");
  await shows("closes its connection at the same message");
  await looksRight("stalled");
  await click("Remove the message");
  await confirm();
  await until(async () => (await get("clients/crashes/mqueue")).count === 0);
  await shows("No alarm is active.");
});
