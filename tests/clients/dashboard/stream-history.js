// The history of topics in streams, whatever its length.
import assert from "node:assert/strict";
import { b, card, click, connect, dialog, fill, get, inChinese, looksRight, open, page, row, send, shows, showsChinese, step, until } from "./browser.js";

const history = page.locator('section:has(> header h2:text-is("History"))');
const plot = history.locator("[role=slider]");
const legend = async (key) => {
  await plot.press(key);
  return history.locator("figcaption b").innerText();
};

await step("a long history begins with its newest message, turns pages, follows, and plots its whole period", async () => {
  await send("POST", "streams", { name: "long", filter: "plant/#" });
  const meter = await connect(b, "meter");
  const publish = (n) => meter.publishAsync("plant/7/temp", `{"timestamp":1,"n":${n}}`, { qos: 1 });
  for (let first = 0; first < 7200; first += 20) await Promise.all(Array.from({ length: 20 }, (_, n) => publish(first + n)));
  await open("streams/streams/long?filter=plant/7/temp");
  await row().getByText('"n":7199}').waitFor();
  await shows("A sample of the whole period.");
  assert.equal(await legend("Home"), "0");
  assert.equal(await legend("End"), "7199");
  await publish(7200);
  await row('"n":7200}').waitFor();
  await looksRight("long history");
  await click("Next");
  await row().getByText('"n":7150}').waitFor();
  await fill({ period: ["own"], until: "2020-01-01T00:00" }, history);
  await shows("The stream has no such message in this period.");
  await page.reload();
  await shows("The stream has no such message in this period.");
  await fill({ from: "2021-01-01T00:00" }, history);
  await shows("The period ends before it begins.");
  await inChinese(() => showsChinese("streams/streams/long", "订阅过滤器"));
  const reader = await connect(b, "reader");
  await reader.subscribeAsync(await page.getByLabel("Subscription", { exact: true }).inputValue());
  await until(() => reader.got[0]?.includes('"n":0}'));
});

await step("the tree has a topic that is only in a stream, and offers each stream that takes it", async () => {
  await send("POST", "streams", { name: "empty", filter: "plant/+/temp" });
  await open("topics/tree");
  for (const name of ["plant", "7", "temp"]) await page.locator(`.tree .branch:has(b:text-is("${name}"))`).click();
  await history.filter({ hasText: "empty" }).getByText("no such message").waitFor();
  await history.filter({ hasText: "long" }).locator("tbody tr").first().waitFor();
  await looksRight("tree of streams");
});

await step("Sparkplug metrics are plotted by their names, and a long message is shown whole", async () => {
  // The fields of Sparkplug B: a metric has name (1), datatype (4) and int_value (10).
  const metric = ([name, value]) => [0x12, name.length + 6, 0x0a, name.length, ...Buffer.from(name), 0x20, 7, 0x50, value];
  const edge = await connect(b, "edge");
  const publish = (type, metrics) => edge.publishAsync(`spBv1.0/g/${type}/e`, Buffer.from([0x08, 1, ...metrics.flatMap(metric)]), { qos: 1 });
  await send("POST", "streams", { name: "spark", filter: "spBv1.0/#" });
  await publish("NBIRTH", Array.from({ length: 100 }, (_, n) => [`line/station/metric-${n}`, n]));
  for (const one of [["temp", 21], ["rpm", 90], ["temp", 22], ["rpm", 91]]) await publish("NDATA", [one]);
  await open("streams/streams/spark?filter=spBv1.0/g/NDATA/e");
  assert.deepEqual([await legend("Home"), await legend("End")], ["21", "22"]);
  await page.getByLabel("Number to plot").selectOption("metrics.rpm");
  await until(async () => (await legend("Home")) === "90");
  await open("streams/streams/spark");
  await click("Show", row("NBIRTH"));
  await dialog.getByText("Only the first").waitFor();
  await click("Show all", dialog);
  await dialog.getByText("metric-99").waitFor();
  await looksRight("whole payload");
  await click("Close", dialog);
});

await step("the page of a queue has its waiting jobs and the filter of workers, and an expired job is not resent", async () => {
  await send("POST", "queues", { name: "mail", filter: "mail/#" });
  const employer = await connect(b, "employer");
  await employer.publishAsync("mail/a", "too late", { qos: 1, properties: { messageExpiryInterval: 1 } });
  await employer.publishAsync("mail/a", "letter 2", { qos: 1 });
  await until(async () => (await get("queues/mail")).dead_letters === 1);
  await open("streams/queues/mail");
  await card("Waiting jobs").getByText("letter 2").waitFor();
  await click("Resend", row("too late"));
  await dialog.locator("footer button").last().click();
  await dialog.getByText("expiry interval of their publisher has passed").waitFor();
  await click("Cancel", dialog);
  await looksRight("queue");
  const worker = await connect(b, "postman", { clean: false, properties: { sessionExpiryInterval: 60 } });
  await worker.subscribeAsync(await page.getByLabel("Subscription", { exact: true }).inputValue(), { qos: 1 });
  await until(() => worker.got[0] === "mail/a letter 2");
  await send("DELETE", "queues/mail?yes=true");
  await card("Waiting jobs").waitFor({ state: "detached" });
  await send("POST", "queues", { name: "mail", filter: "mail/#" });
  await card("Waiting jobs").getByText("No message waits here.").waitFor();
});
