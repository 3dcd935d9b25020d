// Uses the dashboard of a node as an operator does. Called by dashboard.sh with the address of the dashboard, that of MQTT, and the MQTT port
// and the process id of the other node. PICTURES=DIR and CLIENT=ID write the pictures of the documentation.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";

const require = createRequire(`${process.env.TOOLS}/`);
const { chromium } = require("playwright-core");
const mqtt = require("mqtt");
const [address, broker, otherPort, otherPid] = process.argv.slice(2);
const WIDTHS = [360, 1280, 2560];
/** A client id that would be a script if a page took it for HTML. */
const ODD = `<img src=x onerror="document.title='run'">/ä%2F`;

const browser = await chromium.launch({ executablePath: process.env.BROWSER, args: ["--no-sandbox"] });
const page = await browser.newPage({ locale: "en-GB", baseURL: address });
const faults = [];
page.on("pageerror", (error) => faults.push(`${page.url()}: ${error.stack}`));
page.on("console", (message) => message.type() === "error" && faults.push(`${page.url()}: ${message.text()}`));
page.on("request", (request) => request.url().startsWith(address) || request.url().startsWith("data:") || faults.push(`foreign: ${request.url()}`));

const connect = (port, id, options = {}) => mqtt.connectAsync(`mqtt://127.0.0.1:${port}`, { clientId: id, reconnectPeriod: 0, ...options });
const heading = (name) => page.getByRole("heading", { name, level: 1 });
const loaded = () => page.waitForFunction(() => !document.querySelector("main")?.textContent.includes("Loading…"));
const step = async (name, run) => {
  const start = Date.now();
  await run();
  console.log(`ok: ${name} (${Date.now() - start} ms)`);
};

await step("wrong passwords are refused, right ones let in", async () => {
  await page.goto("/");
  await page.getByLabel("User name").fill("admin");
  await page.getByLabel("Password").fill("wrong");
  await page.keyboard.press("Enter");
  await page.getByRole("alert").waitFor();
  await page.getByLabel("Password").fill("public");
  await page.keyboard.press("Enter");
  await heading("Overview").waitFor();
  await page.getByText(/All \d+ nodes run\./).waitFor();
});

const odd = await connect(broker.split(":")[1], ODD, { username: "joe" });
await odd.subscribeAsync("building/7/#", { qos: 1 });
await odd.publishAsync("building/7/door", "open", { retain: true, qos: 1 });
const worker = await connect(otherPort, "worker");
await worker.subscribeAsync("$share/workers/jobs/#", { qos: 1 });

await step("each page fits, and has no fault that axe finds", async () => {
  const axe = readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
  const titles = await page.locator("aside nav a").allTextContents();
  assert.ok(titles.length > 10);
  for (const colorScheme of ["light", "dark"]) {
    await page.emulateMedia({ colorScheme });
    for (const title of titles) {
      await page.setViewportSize({ width: 1280, height: 900 });
      await page.locator("aside nav").getByRole("link", { name: title, exact: true }).click();
      await heading(title).waitFor();
      await loaded();
      // The policy of the pages allows no foreign script, so it runs outside of it.
      const found = await page.evaluate(`${axe}; axe.run().then((result) => result.violations.map((one) => one.id + ": " + one.nodes.map((node) => node.html).join(" ")))`);
      assert.deepEqual(found, [], `${title}, ${colorScheme}`);
      for (const width of colorScheme === "light" ? WIDTHS : []) {
        await page.setViewportSize({ width, height: 900 });
        const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
        assert.ok(excess <= 0, `${title} is ${excess} px too wide at ${width} px`);
        await page.waitForFunction(() => [...document.querySelectorAll(".uplot")].every((plot) => plot.clientWidth === plot.parentElement.clientWidth));
      }
    }
  }
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize({ width: 1280, height: 900 });
});

await step("the keyboard reaches the content", async () => {
  await page.goto("/");
  await heading("Overview").waitFor();
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  assert.equal(await page.evaluate(() => document.activeElement.id), "main");
});

await step("names from devices are text, and a client can be disconnected", async () => {
  await page.goto("/#/clients");
  await page.getByRole("link", { name: ODD }).click();
  await heading(ODD).waitFor();
  await page.getByText("building/7/#").first().waitFor();
  assert.ok(!(await page.title()).startsWith("run"));
  const closed = new Promise((resolve) => odd.once("close", resolve));
  await page.getByRole("button", { name: "Disconnect" }).first().click();
  await page.getByRole("dialog").getByRole("button", { name: "Disconnect" }).click();
  await closed;
});

await step("the replicas of the sessions are shown with their roles", async () => {
  await page.goto("/#/cluster");
  for (const name of ["Leader", "Voter"]) await page.getByRole("cell", { name, exact: true }).waitFor();
});

await step("a change of the cluster is seen without reloading", async () => {
  await page.goto("/#/clients");
  await page.getByLabel("Client id, user name or address").fill("worker");
  await page.getByRole("link", { name: "worker", exact: true }).waitFor();
  await worker.endAsync();
  await page.getByRole("link", { name: "worker", exact: true }).waitFor({ state: "detached" });
});

if (process.env.PICTURES) {
  const pictures = { overview: "/#/", client: `/#/clients/${process.env.CLIENT}` };
  for (const [name, at] of Object.entries(pictures)) {
    await page.goto(at);
    // Without the notes of earlier steps.
    await page.reload();
    await loaded();
    await page.screenshot({ path: `${process.env.PICTURES}/${name}.png` });
  }
}

await step("a silent node, the missing quorum and refused messages are shown, and nothing is stated about its clients", async () => {
  const far = await connect(otherPort, "far", { clean: false });
  await far.subscribeAsync("far/#", { qos: 1 });
  const near = await connect(broker.split(":")[1], ODD, { protocolVersion: 5 });
  process.kill(Number(otherPid), "SIGSTOP");
  try {
    await assert.rejects(near.publishAsync("far/1", "refused", { qos: 1 }));
    const shows = async (at, ...texts) => {
      await page.goto(`/#/${at}`);
      for (const text of texts) await page.getByText(text).first().waitFor();
      assert.equal(await page.locator(".health.good").count(), 0, at);
    };
    await shows("cluster", "Persistent sessions have no quorum.", "A copy of the sessions is missing", "messages_refused/no_quorum", "<img src=x");
    await shows("", "Not running, or out of reach", "Persistent sessions have no quorum.");
    await shows("alarms", "No answer from", "<img src=x");
    await shows("clients/far", "The state of this client is unknown");
    await shows("clients", "No answer from", "found on the nodes that have answered");
    await shows("listeners", "No answer from");
    assert.ok(!(await page.title()).startsWith("run"));
  } finally {
    process.kill(Number(otherPid), "SIGCONT");
    for (const client of [far, near]) client.end(true);
  }
});

assert.deepEqual(faults, []);
await browser.close();
