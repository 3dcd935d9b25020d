// Streams and declared queues. The browser uses the first node, and the clients the second.
import assert from "node:assert/strict";
import { act, actWithLoss, asViewer, b, card, cells, click, confirm, connect, get, inChinese, looksRight, ODD, open, page, row, shows, showsChinese, step, submit, until } from "./browser.js";

const KEPT = { clean: false, properties: { sessionExpiryInterval: 600 } };

await step("a stream is created, after a mistake", async () => {
  await open("streams");
  await click("Create a stream");
  await submit({ name: "meters", filter: "dev/#", max_age: "7" });
  await shows("needs a unit, such as 7s, 7h or 7d");
  await confirm({ max_age: "2d" });
  await act("Change", row("meters"), { max_bytes: "5MB" });
  await row("meters", "2d · 5MB").waitFor();
  await looksRight("streams");
});

await step("the stream and the topic tree show and plot the history of a topic", async () => {
  const meter = await connect(b, "meter");
  for (let n = 0; n < 20; n++) await meter.publishAsync("dev/1/data", `{"temp":${20 + (n % 7)}}`, { qos: 1, retain: true });
  await meter.publishAsync("dev/2/data", ODD, { qos: 1 });
  await open("streams/streams/meters");
  assert.equal((await cells("onerror")).Publisher, "meter");
  assert.equal(await page.locator("main img").count(), 0);
  await page.getByRole("link", { name: "dev/1/data" }).first().click();
  await card("Plot").locator("canvas").last().waitFor();
  assert.equal(await page.locator("tbody tr").count(), 20);
  await looksRight("stream");
  await open("topics/tree?at=dev/1/data/");
  await card("History").locator("canvas").waitFor();
  await looksRight("topic-history");
});

await step("a dead letter is shown and resent", async () => {
  await open("streams/queues");
  await act("Declare a queue", page, { name: "print", filter: "jobs/#", max_deliveries: "1", prefetch: "4" });
  assert.equal((await get("queues/print")).prefetch, "4");
  const worker = await connect(b, "worker", KEPT);
  worker.handleMessage = () => worker.stream.destroy();
  await worker.subscribeAsync("$share/print/jobs/#", { qos: 1 });
  await (await connect(b, "employer")).publishAsync("jobs/a", "page 7", { qos: 1 });
  await until(async () => (await get("queues/print")).dead_letters === 1);
  await worker.endAsync(true);
  await open("streams/queues");
  await looksRight("declared-queues");
  await asViewer(async () => {
    await open("streams/queues/print");
    assert.equal((await cells("page 7")).Cause, "its worker disconnected");
    assert.equal(await page.getByRole("button", { name: "Resend" }).count(), 0);
  });
  await open("streams/queues/print");
  await looksRight("dead-letters");
  await act("Resend", row("page 7"));
  await shows("No job has failed.");
  assert.equal((await get("queues/print")).waiting, 1);
});

await step("the pages are in Chinese, and a stream is deleted", async () => {
  await inChinese(() => showsChinese("streams/queues", "声明的队列"));
  await open("streams");
  await actWithLoss("Delete", row("meters"), "of the stream meters");
  await shows("There is no stream.");
});
