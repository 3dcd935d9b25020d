// The life of a customer. The browser logs each 403 as an error, which fails the run.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { a, act, b, card, cells, click, confirm, connect, dialog, fill, get, group, heading, http, inChinese, keepPassword, loaded, logIn, looksRight, mayConnect, mayPublish, ODD, open, page, picture, row, send, shows, showsChinese, step, submit, until } from "./browser.js";

const main = page.locator("main");
const link = (name) => main.getByRole("link", { name, exact: true });
const PUMP = { username: "pump", password: "secret-1" };
const BOLT = { username: "bolt-drill", password: "secret-2" };
const KEPT = { clean: false, properties: { sessionExpiryInterval: 600 } };
const inAcme = (path, node) => get(`${path}?_tenant=acme`, node);

async function downloaded(start) {
  const [file] = await Promise.all([page.waitForEvent("download"), start()]);
  return readFileSync(await file.path(), "utf8");
}
async function become(...login) {
  await click("Log out");
  await logIn(...login);
}
async function importUser({ username, password }) {
  await main.locator("[type=file]").setInputFiles({ name: "users.csv", mimeType: "text/csv", buffer: Buffer.from(`user_id,password\n${username},${password}\n`) });
  await click("Check the file");
  await click("Import");
  await row(username).waitFor();
}

await step("a tenant is added with limits, and bad input changes nothing", async () => {
  await keepPassword();
  await open("tenants");
  await shows("There is no tenant yet.");
  await click("Add");
  await submit({ name: "Acme Ltd", description: ODD, max_connections: "2", max_sessions: "9", max_retained_bytes: "much" });
  await shows("Retained bytes: Enter a size");
  await submit({ max_retained_bytes: "2 mb" });
  await shows("the name of a tenant has");
  await looksRight("tenant form");
  assert.deepEqual(await get("tenants"), []);
  await confirm({ name: "acme" });
  await heading("acme").waitFor();
  await shows(ODD, "No limit is reached.");
  await click("Change");
  assert.equal(await dialog.locator("[name=max_retained_bytes]").inputValue(), "2MB");
  await confirm({ description: "Pumps", max_sessions: "", max_queue_messages: "50" });
  const limits = Object.entries((await get("tenants/acme", b)).limits).filter(([, value]) => value);
  assert.deepEqual(Object.fromEntries(limits), { max_connections: 2, max_retained_bytes: 2 << 20, max_queue_messages: 50 });
});

await step("accounts, API keys and users get their tenant", async () => {
  await send("POST", "tenants", { name: "bolt" });
  await act("Add an account", page, { username: "ops", password: "customer-1", role: ["administrator"] });
  await open("accounts/users");
  await row("ops", "acme").waitFor();
  await act("Add", page, { username: "wall", password: "customer-1", tenant: ["acme"] });
  await act("Change", row("wall"), { tags: "hall" });
  assert.equal((await cells("wall", "hall")).Tenant, "acme");
  await open("accounts/applications");
  await page.getByRole("columnheader", { name: "Tenant" }).waitFor();
  await click("Add");
  await submit({ app_id: "billing", tenant: ["acme"] });
  const secret = await dialog.locator("[aria-label=Secret]").inputValue();
  await confirm();
  assert.equal((await cells("billing")).Tenant, "acme");
  assert.equal((await http("nodes", { login: `billing:${secret}`, address: `http://127.0.0.1:${a.port + 6}` })).status, 403);
  await open("authentication/import");
  await fill({ tenant: ["bolt"] }, main);
  await importUser(BOLT);
  await link("bolt").waitFor();
  await act("Add", page, { name: "pump", password: PUMP.password, tenant: ["acme"] });
  await act("Add", page, { name: "archive", password: "secret-3", platform: true });
  assert.deepEqual([(await cells("pump")).Tenant, (await cells("archive")).Tenant], ["acme", "platform client"]);
  await act("Change", row("archive"), { platform: false });
  assert.ok(!(await get("auth_username/archive")).is_platform);
});

await step("usage shows a reached limit, and is saved as CSV", async () => {
  await (await connect(a, "one", PUMP)).publishAsync("state", "of acme", { qos: 1, retain: true });
  await connect(b, "two", PUMP);
  await (await connect(a, "one", BOLT)).publishAsync("state", "of bolt", { qos: 1, retain: true });
  await open("clients");
  await row("$tenants/acme/two").getByRole("link", { name: "acme", exact: true }).waitFor();
  await link("$tenants/acme/two").click();
  await card("Check access").getByText("Allowed.").waitFor();
  await picture("client of a tenant");
  await link("acme").click();
  await shows("At the limit: Connected clients.", "present limit");
  await looksRight("tenant");
  assert.match(await downloaded(() => click("Download CSV")), /"Time","Connected clients","Sessions".*Z",2,2,/s);
  await inChinese(() => showsChinese("tenants/acme", "已达限额"));
  await open("tenants");
  assert.equal((await cells("acme", "at a limit"))["Connected clients"], "2 / 2");
  await looksRight("tenants");
  assert.match(await downloaded(() => act("Download CSV")), /"acme","Pumps","at a limit",2,2,.*"bolt"/s);
  await fill({ _like_name: "bo" }, main);
  await row("acme").waitFor({ state: "detached" });
  await send("PUT", "tenants/acme", { limits: { max_connections: 100 } });
});

await step("the platform acts inside a tenant until it leaves", async () => {
  await open("tenants/bolt");
  await click("Bans", group("Inside the tenant"));
  await page.reload();
  await shows("You are inside the tenant bolt.");
  await act("Add", page, { who: "bolt-thief" });
  assert.deepEqual([await mayConnect(a, "bolt-thief", BOLT), await mayConnect(a, "bolt-thief")], [false, true]);
  await picture("inside");
  await page.goBack();
  await heading("bolt").waitFor();
  await click("Clients", group("Inside the tenant"));
  await open("traces");
  await act("Start a log trace", page, { name: "bolt-trace", subject: "one" });
  await heading("bolt-trace").waitFor();
  assert.match(await downloaded(() => link("Download").click()), /^PK/);
  await click("Leave the tenant");
  await open("traces/log");
  await link("$tenants/bolt/bolt-trace").click();
  await shows("Nothing is written yet.");
  await open("accounts/audit");
  await row("POST banned").getByRole("link", { name: "bolt", exact: true }).waitFor();
  // The next login must not inherit this.
  await open("tenants/bolt");
  await click("Clients", group("Inside the tenant"));
});

await step("each link of a customer leads to its own data", async () => {
  await (await connect(b, "one", PUMP)).subscribeAsync(["orders/#", "$share/pumps/jobs"]);
  await (await connect(b, "one", BOLT)).subscribeAsync(["bolt/#", "$share/bolt/jobs"]);
  for (const name of ["wall", "ops"]) {
    await become(name, "customer-1");
    assert.deepEqual(await page.locator("aside nav a").allTextContents(), ["Usage", "Traces", "Clients", "Devices", "Topics", "Streams and queues", "Schemas", "Authentication", "Authorization", "Bans", "Accounts"]);
    for (const at of ["settings", "tenants/bolt", "nodes"]) {
      await open(at);
      await heading("Usage").waitFor();
    }
    const found = new Set(["", "authentication/new", "authorization/file", "traces/messages/1", "accounts/audit"]);
    for (const at of found) {
      await open(at);
      await loaded();
      assert.equal(await heading("Usage").count(), at ? 0 : 1, at);
      assert.deepEqual(await main.getByRole("alert").allTextContents(), [], at);
      assert.doesNotMatch(await main.innerText(), /bolt|archive|\$tenants/, at);
      if (name === "wall") assert.equal(await main.locator("button.main, button.danger, tbody button").count(), 0, at);
      for (const next of await page.locator('a[href^="#/"]').evaluateAll((all) => all.map((one) => one.hash.slice(2)))) found.add(next);
    }
    assert.ok(found.has("clients/one") && found.has("topics/retained/state"));
  }
  await open("");
  await page.reload();
  await card("Usage over time").waitFor();
  await looksRight("usage");
});

await step("clients and traces are managed by the customer", async () => {
  const [own, other] = [await connect(b, "one", PUMP), await connect(b, "one", BOLT)];
  await open("clients/one");
  await act("Subscribe", page, { topic: "lamp/#" });
  await row("lamp/#").waitFor();
  await picture("own client");
  await act("Log trace", page, { name: "packets", minutes: ["720"] });
  await until(async () => (await mayPublish(own, "lamp/1")) && (await inAcme("trace"))[0].log_size[b.name] > 0);
  await until(() => own.got.includes("lamp/1 x"));
  await page.locator("pre", { hasText: "lamp/1" }).waitFor();
  await open("traces");
  assert.match(await downloaded(() => link("Download").click()), /^PK.*packets/s);
  await click("Stop", row("packets"));
  await act("Delete", row("packets", "stopped"));
  await open("clients/one");
  await act("Unsubscribe");
  await own.subscribeAsync(["a", "$share/g/b"]);
  await open("topics/subscriptions");
  await main.locator("thead [type=checkbox]").check();
  await act("Unsubscribe");
  assert.deepEqual(await inAcme("subscriptions"), []);
  for (const login of [PUMP, BOLT]) await (await connect(a, "away", { ...login, ...KEPT })).endAsync();
  await open("clients?sort=clientid");
  await row("away", "disconnected").waitFor();
  assert.match(await downloaded(() => act("Download CSV")), /\n"away","pump".*\r\n"one","pump".*\r\n$/);
  await act("End offline sessions");
  assert.deepEqual([(await inAcme("clients/away")).length, (await get("clients/away?_tenant=bolt")).length], [0, 1]);
  await act("Disconnect", row("one"));
  await until(() => !own.connected);
  for (const as of ["clientid", "username", "peerhost"]) {
    const client = await connect(a, "one", PUMP);
    await open("clients/one");
    await card("Session").waitFor();
    await act("Ban", page, { as: [as] });
    await until(() => !client.connected);
    await open("bans");
    await act("Remove");
  }
  assert.ok(await mayPublish(other, "still/here"));
});

await step("kept messages are deleted by the customer", async () => {
  await send("PUT", "modules/emqx_mod_delayed/load");
  await (await connect(a, "timer", PUMP)).publishAsync("$delayed/3600/later", "x", { qos: 1 });
  await open("topics/delayed");
  await act("Delete", row("later", "timer"));
  assert.deepEqual(await get("delayed"), []);
  await open("topics/retained/state");
  await shows("of acme");
  await act("Delete");
  assert.deepEqual([await inAcme("retainer/topics"), await get("retainer/topics?_tenant=bolt")], [[], ["state"]]);
});

await step("users, bans, ACL rules and the password are changed by the customer", async () => {
  await open("authentication");
  await link("Import").click();
  await importUser({ username: "meter", password: "secret-4" });
  await act("Add", page, { name: "valve", password: "secret-5" });
  await act("New password", row("valve"), { password: "secret-6" });
  await act("Change", row("valve"), { superuser: true });
  await act("Remove", row("meter"));
  assert.deepEqual((await inAcme("auth_username")).map((one) => one.username).sort(), ["pump", "valve"]);
  const allowed = async (login) => mayPublish(await connect(a, `probe-${login.username}`, login), "safe");
  await open("bans");
  for (const [as, who] of [["peerhost_net", "127.0.0.0/8"], ["clientid_re", "^pro"], ["username_re", "."]]) {
    await act("Add", page, { as: [as], who });
    assert.deepEqual([await mayConnect(a, "probe", PUMP), await mayConnect(a, "probe", BOLT)], [false, true], as);
    await act("Remove", row(who));
    await shows("Nobody is banned.");
  }
  await open("authorization");
  await act("Add", page, { holder: ["$all"], topic: "safe", access: ["deny"] });
  assert.deepEqual([await allowed(PUMP), await allowed(BOLT), await allowed({ username: "valve", password: "secret-6" })], [false, true, true]);
  await act("Edit a list", page, { holder: ["username"], name: "pump" });
  await fill({ topic: "safe" }, group("Rule 1"));
  await click("Save");
  await row("pump").waitFor();
  assert.ok(await allowed(PUMP));
  for (const holder of ["pump", "everybody"]) await act("Remove", row(holder));
  assert.deepEqual(await inAcme("acl"), []);
  await open("accounts");
  await act("Change my password", page, { old: "customer-1", password: "customer-2", again: "customer-2" });
  await become("ops", "customer-2");
});

await step("suspension keeps the data, and deletion counts it first", async () => {
  await become();
  const client = await connect(b, "one", PUMP);
  await client.publishAsync("state", "x", { qos: 1, retain: true });
  await open("tenants/acme");
  await act("Suspend");
  await shows("Suspended: its clients");
  await until(() => !client.connected);
  assert.ok(!(await mayConnect(a, "one", PUMP)));
  await act("Resume");
  assert.ok(await mayConnect(a, "one", PUMP));
  await click("Delete");
  const count = (title) => dialog.locator(`dt:text-is("${title}") + dd`).innerText();
  assert.deepEqual([await count("Retained messages"), await count("Users"), await count("Accounts")], ["1", "2", "3"]);
  await submit({ typed: "bolt" });
  await shows("That is not the name of this tenant.");
  await looksRight("deletion");
  await confirm({ typed: "acme" });
  await row("bolt").waitFor();
  await row("acme").waitFor({ state: "detached" });
  assert.deepEqual((await get("users")).map((one) => one.username), ["admin"]);
});
