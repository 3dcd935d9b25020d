// Sorting, columns, selection and download.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { a, act, b, click, confirm, connect, dialog, fill, get, group, inChinese, looksRight, mayConnect, MOUNT, open, page, picture, row, send, shows, step, submit, until } from "./browser.js";

const firstIs = (/** @type {string} */ text) => page.locator("[aria-busy=false] tbody tr:first-child").getByText(text, { exact: true }).waitFor();
const select = (/** @type {string} */ name) => page.getByRole("checkbox", { name: `Select ${name}`, exact: true }).check();
const selected = group("Selected rows");

/** The lines of the file of a paged list. @returns {Promise<string[]>} */
async function download(button = "Download CSV") {
  await click(button);
  await dialog.getByText("100,000").waitFor();
  const [file] = await Promise.all([page.waitForEvent("download"), submit()]);
  return readFileSync(await file.path(), "utf8").split("\r\n").slice(0, -1);
}

await step("clients are sorted across nodes and pages, by a column that is remembered", async () => {
  const clients = await Promise.all(Array.from({ length: 60 }, (_, n) => connect(n % 2 ? a : b, `meter-${n + 10}`)));
  await clients[56].subscribeAsync(["x", "y"]);
  await open("clients");
  await click("Client id");
  await firstIs("meter-10");
  await click("Next");
  await firstIs("meter-60");
  await click("Client id");
  await firstIs("meter-69");
  await click("Columns");
  await dialog.getByLabel("Subscriptions").check();
  await dialog.getByLabel("Address").uncheck();
  await confirm();
  await click("Subscriptions");
  await page.reload();
  await firstIs("meter-66");
  await inChinese(async () => {
    await page.locator("th[aria-sort=descending]", { hasText: "订阅" }).waitFor();
    assert.doesNotMatch(await page.locator("thead").innerText(), /地址/);
  });
  await page.setViewportSize({ width: 360, height: 900 });
  await page.getByLabel("Sort by").selectOption("clientid");
  await firstIs("meter-10");
  const titles = await page.locator("tbody tr:first-child td[data-title]:visible").evaluateAll((all) => all.map((one) => one.dataset.title));
  assert.deepEqual(titles.filter(Boolean), ["Client id", "State"]);
  await page.setViewportSize({ width: 1280, height: 900 });
});

await step("selected clients are disconnected and banned, and a failure is named", async () => {
  const [one, far, two, kept] = await Promise.all(["one", "far", "two", "kept"].map((id, n) => connect(n % 2 ? a : b, `lamp-${id}`)));
  await open("clients?text=lamp");
  await shows("4 found");
  for (const id of ["one", "far", "two"]) await select(`lamp-${id}`);
  await looksRight("selection");
  const json = { code: 102, message: "its node does not answer" };
  await page.route("**/api/v4/clients/lamp-far", (route) => route.fulfill({ json }), { times: 1 });
  await click("Disconnect", selected);
  await submit();
  await dialog.getByText(/Done for 2 of 3.*lamp-far: its node/s).waitFor();
  await picture("partial failure");
  await until(() => !one.connected && !two.connected);
  const spared = await connect(b, "lamp-one");
  await confirm();
  await until(() => !far.connected);
  assert.ok(kept.connected && spared.connected);
  for (const id of ["one", "kept"]) await select(`lamp-${id}`);
  await act("Ban", selected);
  assert.deepEqual([await mayConnect(a, "lamp-one"), await mayConnect(a, "lamp-kept"), await mayConnect(a, "lamp-two")], [false, false, true]);
  await open("bans");
  await select("this page");
  await act("Remove", selected);
  assert.deepEqual(await get("banned"), []);
});

await step("selected rows of other lists are removed", async () => {
  const client = await connect(a, "owner");
  for (const name of ["one", "two"]) {
    await client.subscribeAsync([`plain/${name}`, `$share/g/${name}`, `$queue/${name}`]);
    await client.publishAsync(`kept/${name}`, "x", { qos: 1, retain: true });
    await send("POST", "auth_username", { username: name, password: "secret" });
    for (const [action, access] of [["pub", "deny"], ["sub", "allow"]]) await send("POST", "acl", { username: name, topic: "a/#", action, access });
  }
  for (const [at, button, path] of [
    ["topics/subscriptions?clientid=owner", "Unsubscribe", "subscriptions/owner"],
    [`topics/retained?_match_topic=${MOUNT}kept/%23`, "Delete", `retainer/topics?_match_topic=${MOUNT}kept/%23`],
    ["authentication/users", "Remove", "auth_username"],
    ["authorization/rules", "Remove", "acl"],
  ]) {
    await open(at);
    await row("two").waitFor();
    await select("this page");
    await act(button, selected);
    await until(async () => (await get(path)).length === 0);
  }
});

await step("a download has all pages of the filter in their order, and no formula", async () => {
  const client = await connect(b, "many");
  await client.subscribeAsync(Array.from({ length: 2100 }, (_, n) => `t/${n}`));
  // The internal listener has no mount point, so the filter begins like a formula.
  await (await connect({ port: a.port + 1 }, '=1+1,"温度";@x')).subscribeAsync("+/state", { qos: 1 });
  await open("topics/subscriptions?clientid=many");
  await click("Topic filter");
  await page.locator("[aria-sort=ascending] button").click();
  await firstIs(`${MOUNT}t/2099`);
  const lines = await download();
  assert.deepEqual(lines.slice(1), Array.from({ length: 2100 }, (_, n) => `"${MOUNT}t/${2099 - n}","many","0","${b.name}"`));
  await select(`many: ${MOUNT}t/2099`);
  await fill({ clientid: "", _match_topic: "a/state" }, page);
  await firstIs("+/state");
  assert.equal(await selected.count(), 0);
  await inChinese(async () => {
    const expected = ['\ufeff"主题过滤器","客户端 ID","QoS","节点"', `"'+/state","'=1+1,""温度"";'@x","1","${a.name}"`];
    assert.deepEqual(await download("下载 CSV"), expected);
  });
});

await step("a list that exceeds a limit or lacks a node says so", async () => {
  await page.route("**/api/v4/routes?*", (route) => {
    const [at, limit] = ["_page", "_limit"].map((name) => Number(new URL(route.request().url()).searchParams.get(name)));
    const meta = { page: at, limit, count: 1e6, hasnext: true, silent: at === 2 ? [b.name] : undefined };
    return route.fulfill({ json: { code: 0, data: [{ topic: `page/${at}`, node: a.name }], meta } });
  });
  await open("topics/routes");
  await click("Topic filter");
  await shows("The list has more than 10,000 rows");
  assert.match((await download()).at(-1), /page\/50/);
  await shows("The file is incomplete", "more than 100,000 rows", `No answer from ${b.name}`);
  await confirm();
  await page.unroute("**/api/v4/routes?*");
});
