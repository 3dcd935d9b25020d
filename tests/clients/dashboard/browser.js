// The browser, the nodes, and the words of the steps.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";

export const require = createRequire(`${process.env.TOOLS}/`);
const mqtt = require("mqtt");
/** Time limit of each wait, in milliseconds. */
const PATIENCE = Number(process.env.PATIENCE ?? 60_000);

/** The mount point of the clients. An operator sees it before each of their topics. */
export const MOUNT = process.env.MOUNT ?? "";
export const PASSWORD = process.env.ADMIN_PASSWORD ?? "public";
const PROXY_PORT = Number(process.env.PROXY_PORT ?? 0);
/** Further servers of the test that the browser may visit. Their certificates are of a private CA. */
const SITES = process.env.SITES?.split(" ") ?? [];

function nodeAt(root, port, index) {
  const read = (file) => readFileSync(`${root}/${file}`, "utf8");
  return {
    root,
    port,
    read,
    name: read("etc/emqx.conf").match(/^node\.name = "?([^"\n]*)/m)[1],
    address: `http://127.0.0.1:${port + 7}`,
    /** The address of the dashboard for the browser. */
    pages: PROXY_PORT ? `http://127.0.0.1:${PROXY_PORT + index}/broker` : `http://127.0.0.1:${port + 7}`,
    write: (file, text) => writeFileSync(`${root}/${file}`, text),
    emqx: async (command) => (await promisify(execFile)(`${root}/bin/emqx`, [command])).stdout,
  };
}
const nodes = [2, 4, 6].filter((at) => process.argv[at]).map((at, index) => nodeAt(process.argv[at], Number(process.argv[at + 1]), index));
export const [a, b, c] = nodes;

const browser = await require("playwright-core").chromium.launch({ executablePath: process.env.BROWSER, args: ["--no-sandbox"] });
export const page = await browser.newPage({ locale: "en-GB", baseURL: a.pages, viewport: { width: 1280, height: 900 }, ignoreHTTPSErrors: SITES.length > 0 });
page.setDefaultTimeout(PATIENCE);
if (process.env.PAGES)
  await page.route("**/static/**", (route) => route.fulfill({ path: `${process.env.PAGES}/${route.request().url().split("/static/")[1]}` }));
const faults = [];
let isCutOff = false;
page.on("pageerror", (error) => faults.push(`${page.url()}: ${error.stack}`));
// A request that is in flight when a login ends gets 401.
page.on("console", (line) => line.type() === "error" && !isCutOff && !line.text().includes("status of 401") && faults.push(`${page.url()}: ${line.text()} ${line.location().url}`));
page.on("request", (request) => [...nodes.map((node) => new URL(node.pages).origin), ...SITES, "data:"].some((own) => request.url().startsWith(own)) || faults.push(`foreign: ${request.url()}`));

const clients = [];

/** Runs a step, and ends its MQTT clients. */
export async function step(name, run) {
  if (!new RegExp(process.env.STEPS ?? "").test(name)) return;
  const start = Date.now();
  const error = await run().then(() => null, (error) => error);
  console.log(`${error ? "FAILED" : "ok"}: ${name} (${Date.now() - start} ms)`);
  if (process.env.SCREENSHOTS) await picture(name);
  if (error) {
    faults.push(name);
    console.log(error.stack, (await page.locator("main, dialog").allInnerTexts()).map((text) => text.replace(/\s+/g, " ").slice(0, 1500)));
    await page.keyboard.press("Escape");
  }
  for (const client of clients.splice(0)) client.end(true);
}

export const picture = (name) =>
  process.env.SCREENSHOTS && page.screenshot({ path: `${process.env.SCREENSHOTS}/${name.replace(/\W+/g, "-").slice(0, 30)}.png`, fullPage: true });

export async function finish() {
  await browser.close();
  assert.deepEqual(faults, []);
}

/** Runs steps while the browser reaches no node. */
export async function withoutNetwork(run) {
  isCutOff = true;
  await page.context().setOffline(true);
  await run().finally(() => page.context().setOffline(false));
  await page.reload();
  isCutOff = false;
}

/** Waits until a condition holds, and returns its value. */
export async function until(condition) {
  for (const end = Date.now() + PATIENCE; Date.now() < end; await pause(50)) {
    const value = await condition();
    if (value) return value;
  }
  assert.fail(`never true: ${condition}`);
}

/** Connects a client. `got` has its messages as "TOPIC PAYLOAD". */
export async function connect(node, clientId, options = {}) {
  const client = await mqtt.connectAsync(`mqtt://127.0.0.1:${node.port}`, { clientId, protocolVersion: 5, reconnectPeriod: 0, ...options }, false);
  clients.push(client);
  client.got = [];
  return client.on("message", (topic, payload) => client.got.push(`${topic} ${payload}`)).on("error", () => {});
}
export const mayConnect = (...all) => connect(...all).then((client) => client.endAsync().then(() => true), () => false);
export const mayPublish = (client, topic) =>
  client.publishAsync(topic, "x", { qos: 1 }).then(() => true, (error) => (error.code === 0x87 ? false : Promise.reject(error)));

export const http = (path, { method = "GET", body, login = `admin:${PASSWORD}`, address = a.address } = {}) =>
  fetch(`${address}/api/v4/${path}`, { method, body: JSON.stringify(body), headers: { authorization: `Basic ${btoa(login)}`, connection: "close" } });
export const get = async (path, options) => (await (await http(path, options)).json()).data;
export async function send(method, path, body) {
  const answer = await (await http(path, { method, body })).json();
  assert.equal(answer.code, 0, JSON.stringify(answer));
}

export const dialog = page.locator("dialog");
export const heading = (name) => page.getByRole("heading", { name, level: 1, exact: true });
export const card = (title) => page.locator(`section:has(h2:text-is("${title}"))`);
export const group = (name, within = page) => within.getByRole("group", { name, exact: true });
export const row = (...texts) => texts.reduce((rows, hasText) => rows.filter({ hasText }), page.locator("tbody tr")).first();
/** The texts of a row by the titles of their columns. Takes the row, or texts in it. @returns {Promise<Record<string, string>>} */
export const cells = (...found) =>
  (typeof found[0] === "string" ? row(...found) : found[0]).evaluate((one) => Object.fromEntries([...one.cells].map((cell) => [cell.dataset.title, cell.innerText])));
export const click = (name, within = page) => within.locator(`button:text-is("${name}")`).first().click();
export const loaded = () => page.waitForFunction(() => !/Loading…|加载中|正在加载/.test(document.querySelector("main").textContent));
export async function shows(...texts) {
  for (const text of texts) await page.getByText(text).filter({ visible: true }).first().waitFor();
}

/** Opens a page. If it is open already, it fetches its data at once, as it does when its tab is shown again. */
export const open = (at) =>
  page.evaluate(async (hash) => {
    if (location.hash === hash) return void document.dispatchEvent(new Event("visibilitychange"));
    location.hash = hash;
    await new Promise((done) => addEventListener("hashchange", () => requestAnimationFrame(() => setTimeout(done)), { once: true }));
  }, `#/${at}`);

/** Fills fields by their names: a text is typed, a list is the value of a choice, a boolean a check box. */
export async function fill(values, within = dialog) {
  for (const [name, value] of Object.entries(values)) {
    const field = within.locator(`[name=${name}]`);
    await (Array.isArray(value) ? field.selectOption(value) : typeof value === "boolean" ? field.setChecked(value) : field.fill(value));
  }
}

/** Fills the dialog and submits it. */
export async function submit(values = {}) {
  await fill(values);
  await dialog.locator("footer button").last().click();
}

/** Submits the dialog, and waits for its success. */
export async function confirm(values) {
  await submit(values);
  await dialog.waitFor({ state: "detached" });
}

/** Presses a button, and confirms its dialog. */
export async function act(button, within, values) {
  await click(button, within);
  await confirm(values);
}

/** The question of the node before a loss. */
export const question = page.locator('dialog[aria-labelledby="question-title"]');

/** Presses a button, submits its dialog, and consents to the loss that the node then names. */
export async function actWithLoss(button, within, loss) {
  await click(button, within);
  await submit();
  await question.getByText(loss).waitFor();
  await question.locator("footer button").last().click();
  await until(async () => (await dialog.count()) === 0);
}

/** The faults of accessibility that axe finds on the page. */
export async function violations() {
  // The policy of the pages allows no foreign script, so it runs outside of it.
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(readFileSync(require.resolve("axe-core/axe.min.js"), "utf8"));
  return page.evaluate(`axe.run({ resultTypes: ["violations"] }).then((result) => result.violations.map((one) => one.id + ": " + one.nodes.map((node) => node.html).join(" ")))`);
}

/** Checks the page narrow and dark, then wide and light. */
export async function looksRight(name) {
  for (const [width, colorScheme] of [[360, "dark"], [1280, "light"]]) {
    await page.setViewportSize({ width, height: 900 });
    await page.emulateMedia({ colorScheme });
    await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
    await picture(`${name} ${colorScheme}`);
    await page.waitForFunction(() => document.documentElement.scrollWidth <= innerWidth);
    assert.deepEqual(await violations(), [], `${name}, ${colorScheme}`);
  }
}

export async function logIn(username = "admin", password = PASSWORD) {
  await fill({ username, password }, page.locator("main.login"));
  await page.keyboard.press("Enter");
  await page.locator("aside").waitFor();
}

/** Closes the warning about the shipped password, if the nodes have that. */
export const keepPassword = () => PASSWORD === "public" && click("Later");

export async function inChinese(run) {
  await click("中文");
  await run().finally(() => click("English"));
}

/** Waits until a page shows a text, and nothing that looks like an English sentence. */
export async function showsChinese(at, text) {
  await open(at);
  await shows(text);
  await loaded();
  const english = await page.locator("main").evaluate((main) => {
    const code = [...main.querySelectorAll("code, .code")].map((one) => one.innerText);
    return code.reduce((rest, one) => rest.replace(one, "`"), main.innerText).match(/\b[a-z]+( [a-z]+){3,}/gi);
  });
  await picture(`zh ${at}`);
  assert.equal(english, null, `${at}: ${english}`);
}

/** A client id that would be a script if a page took it for HTML. */
export const ODD = `<img src=x onerror="document.title='run'">/ä%2F`;

/** Runs steps with the login of a viewer. @param {() => Promise<unknown>} run */
export async function asViewer(run) {
  await send("POST", "users", { username: "guest", password: "looking-1", role: "viewer" });
  await click("Log out");
  await logIn("guest", "looking-1");
  await run().finally(async () => {
    await click("Log out");
    await logIn();
    await keepPassword();
    await send("DELETE", "users/guest");
  });
}

/** Waits for the review of a change of settings, with these texts, and applies it. @param {...(string | RegExp)} texts */
export async function apply(...texts) {
  const review = dialog.filter({ hasText: "The check has passed." });
  await click("Apply", texts.reduce((found, hasText) => found.filter({ hasText }), review));
  await review.waitFor({ state: "detached" });
}
