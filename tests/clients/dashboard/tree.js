// The topic tree. nginx gives its requests to the three nodes in turn, and buffers the answers.
import assert from "node:assert/strict";
import { a, asViewer, b, c, card, click, confirm, connect, dialog, get, inChinese, keepPassword, logIn, looksRight, ODD, open, page, picture, send, shows, showsChinese, step, until } from "./browser.js";

const nodes = [a, b, c];

const branch = (name) => page.locator(".tree .branch").filter({ has: page.locator(".name").getByText(name, { exact: true }) }).first();
const says = (name, hasText) => branch(name).filter({ hasText }).waitFor();
const payload = (hasText) => page.locator(".detail pre").filter({ hasText }).waitFor();
const at = (topic) => `topics/tree?at=${encodeURIComponent(`${topic}/`)}`;
const onAllNodes = (holds) => until(async () => (await Promise.all(nodes.map(holds))).every(Boolean));
const hasWatches = (count) => onAllNodes(async (node) => (await get("messages/watches", node)).length === count);
const hasRetained = (prefix, count) => onAllNodes(async (node) => (await get(`retainer/tree?prefix=${prefix}`, node)).count === count);
const reading = (n) => JSON.stringify({ temperature: Number((-4 + 3 * Math.sin(n / 5)).toFixed(2)), unit: "°C", fan: { rpm: 1200 + n, on: true } });

async function begin(address = "topics/tree") {
  await open("topics/routes");
  await open(address);
}
async function retain(entries, properties) {
  const client = await connect(b, "gateway-7");
  for (const [topic, value] of entries) client.publish(topic, value, { retain: true, properties });
  await client.publishAsync("done", "", { qos: 1 });
  await client.endAsync();
}
async function watch(filter) {
  await page.locator("#watch-filter").fill(filter);
  await page.keyboard.press("Enter");
}
/** Calls `publish` five times a second during `run`. */
async function during(publish, run) {
  let n = 0;
  const timer = setInterval(() => publish(n++), 200);
  await run().finally(() => clearInterval(timer));
}

await keepPassword();
await retain([
  ["plant/hall-1/cooler", reading(0)], ["plant/hall-1/door", "closed"], ["plant/hall-2/press/state", "running"], ["plant/status", "online"],
  ["/lead", "slash"], ["odd//x", "below empty"], [`odd/${ODD}`, JSON.stringify({ [ODD]: ODD })], ["odd/..", "dots"], ["odd/__proto__", "own"],
  ["odd/binary", Buffer.from([0, 255, 16])], ["odd/huge", "温".repeat(300_000)],
  ...Array.from({ length: 250 }, (_, n) => [`meters/m${1000 + n}`, String(n)]),
]);
await hasRetained("meters/", 250);

await step("retained topics open level by level, by pointer and by keys", async () => {
  await begin();
  await says("plant", "4 retained");
  await branch("$SYS").waitFor();
  await branch("plant").click();
  await says("status", /online.*\d\d:\d\d:\d\d/);
  for (const key of ["ArrowDown", "ArrowRight"]) await page.keyboard.press(key);
  await branch("cooler").click();
  await payload('"rpm": 1200');
  await page.reload();
  await says("door", "closed");
  await shows("gateway-7");
  await branch("meters").click();
  for (const next of ["m1100", "m1249"]) {
    await click("Next");
    await branch(next).waitFor();
  }
  await click("Previous");
  await branch("m1199").waitFor();
  await page.getByLabel("Name begins with").pressSequentially("m102");
  await until(async () => (await page.locator(".tree .name").filter({ hasText: /^m1/ }).count()) === 10);
});

await step("odd names and payloads stay text, and an expired message vanishes", async () => {
  await retain([["odd/brief", "x"]], { messageExpiryInterval: 1 });
  await begin();
  await branch("(empty)").click();
  await says("lead", "slash");
  for (const [name, text] of [["/x", "below empty"], [ODD, "<img src=x"], ["..", "dots"], ["__proto__", "own"], ["binary", "00 ff 10"], ["huge", "温温"]]) {
    await open(at(`odd/${name}`));
    await payload(text);
    assert.equal(await page.locator("main img").count(), 0);
  }
  await shows("Only the first 64 KiB are shown.");
  await click("Show all");
  await page.getByText("Only the first").waitFor({ state: "detached" });
  await branch("brief").waitFor({ state: "detached" });
  await looksRight("odd");
});

const LANGUAGES = [
  ["en", (run) => run(), { watch: "Watch this branch", stop: "Stop", remove: "Delete branch…", cancel: "Cancel", sample: "shows a sample", plot: "Plot" }],
  ["zh", inChinese, { watch: "观察此分支", stop: "停止", remove: "删除分支…", cancel: "取消", sample: "只显示抽样", plot: "曲线" }],
];
for (const [language, inLanguage, words] of LANGUAGES) {
  const task = (name, run) => step(`${language}: ${name}`, () => inLanguage(run));

  await task("live traffic of all nodes has rates, JSON and a plot", async () => {
    const clients = await Promise.all(nodes.map((node, n) => connect(node, `line-${n}`)));
    const publish = (n) => [["hall-1/cooler", reading(n)], ["hall-1/power", String(400 + (n % 7))], ["hall-2/press/strokes", String(n)]]
      .forEach(([topic, value], from) => clients[from].publish(`plant/${topic}`, value));
    await begin(at("plant"));
    await hasWatches(0);
    await during(publish, async () => {
      await click(words.watch);
      for (const name of ["hall-2", "press", "hall-1", "cooler"]) await branch(name).click();
      for (const name of ["cooler", "power", "strokes"]) await branch(name).locator(".rate").filter({ hasText: /^[45](\.\d)?\/s/ }).waitFor();
      await until(async () => Number(await page.getByRole("slider").getAttribute("aria-valuemax")) > 40);
      assert.match(await page.getByRole("slider").getAttribute("aria-valuetext"), /temperature -\d/);
      assert.doesNotMatch((await page.locator("pre .changed").allInnerTexts()).join(), /unit|^$/);
      assert.equal(await page.getByText(words.sample).count(), 0);
      if (process.env.PICTURES && language === "en") await page.screenshot({ path: `${process.env.PICTURES}/tree.png` });
      await looksRight(`live ${language}`);
      await card(words.plot).locator("select").selectOption("fan.rpm");
      await card(words.plot).getByText(/fan\.rpm 1\d{3}/).waitFor();
      if (language === "zh") await showsChinese(at("plant/hall-1/cooler"), "最近的消息");
      await click(words.stop);
      await hasWatches(0);
    });
    await page.locator(".latest button").nth(5).click();
    // The last answer of the watch may still move the rows.
    const earlier = page.locator(".latest li:nth-child(n+6) button[aria-current]");
    await payload(`"rpm": ${(await earlier.innerText()).match(/"rpm":(\d+)/)[1]}`);
  });

  await task("a busy filter is sampled, and the page says so", async () => {
    const client = await connect(c, "flood");
    await begin();
    await during((n) => Array.from({ length: 300 }, (_, k) => client.publish(`busy/${(n * 300 + k) % 3000}`, reading(k))), async () => {
      await watch("busy/#");
      await shows(words.sample);
      await page.locator(".tree .tools .note").waitFor();
      assert.ok((await page.locator(".tree .branch").count()) < 120);
      await picture(`busy ${language}`);
    });
    await begin();
    await hasWatches(0);
  });

  await task("a branch is deleted after a dry run", async () => {
    await retain([["old", "x"], ["older", "stays"], ...Array.from({ length: 2500 }, (_, n) => [`old/${n}/state`, "x"])]);
    await hasRetained("old", 2502);
    await begin(at("old"));
    await shows("2,501");
    await click(words.remove);
    await dialog.filter({ hasText: /2,501.*old\/0\/state/s }).waitFor();
    await looksRight(`delete ${language}`);
    await click(words.cancel);
    await hasRetained("old", 2502);
    await click(words.remove);
    await confirm();
    await branch("old").waitFor({ state: "detached" });
    await hasRetained("old", 1);
    assert.deepEqual((await get("audit"))[0].details.items, [{ topic: "old/#", dry_run: false }]);
  });
}

await step("a bad filter is refused, and a hidden or closed tab ends its watch", async () => {
  const setHidden = (value) => page.evaluate((value) => void Object.defineProperty(document, "hidden", { value, configurable: true }), value);
  await begin();
  await watch("a/#/b");
  await shows("That is not a valid topic.");
  await watch("a/#");
  await hasWatches(1);
  await setHidden(true);
  await hasWatches(0);
  await setHidden(false);
  await hasWatches(1);
  await page.reload();
  await hasWatches(0);
});

await step("a viewer only reads", () =>
  asViewer(async () => {
    await begin(at("plant/status"));
    await payload("online");
    assert.equal(await page.getByRole("button", { name: /Watch|Delete/ }).count(), 0);
  }));

await step("a tenant has its own tree, and its watch survives a node", async () => {
  await send("POST", "tenants", { name: "acme" });
  await send("POST", "users", { username: "ops", password: "customer-1", role: "operator", tenant: "acme" });
  await click("Log out");
  await logIn("ops", "customer-1");
  await begin();
  await watch("#");
  await hasWatches(1);
  await nodes.pop().emqx("stop");
  await shows("No answer from");
  await send("POST", "mqtt/publish", { topic: "foreign", payload: "x" });
  await send("POST", "mqtt/publish?_tenant=acme", { topic: "pump", payload: "42" });
  await says("pump", "42");
  assert.deepEqual(await page.locator(".tree .name").allInnerTexts(), ["pump"]);
  await begin();
  await hasWatches(0);
});
