// Named sources of authentication and ACL, with a web service that the steps run themselves.
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { a, asViewer, b, card, click, confirm, connect, fill, get, inChinese, looksRight, mayConnect, mayPublish, ODD, open, page, shows, showsChinese, step, until } from "./browser.js";

const service = createServer(async (request, response) => {
  const { username, password, topic } = await json(request);
  if (request.headers.authorization !== "Bearer hidden-1") return void response.writeHead(500).end();
  const isAllowed = topic ? topic !== "safe" : password === "right";
  const answer = { result: username === "stranger" ? "ignore" : isAllowed ? "allow" : "deny", is_superuser: username === "root", client_attrs: { tenant: ODD } };
  response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(answer));
});
await once(service.listen(0, "127.0.0.1"), "listening");
const web = { url: `http://127.0.0.1:${service.address().port}/`, headers: '{\n  "authorization": "Bearer hidden-1"\n}' };

const form = page.locator(".source-editor > form");
const tester = page.locator(".source-editor > .card");
const names = async (purpose) => (await get("sources")).filter((one) => one.purpose === purpose).map((one) => one.name);
const press = (name) => page.getByRole("button", { name, exact: true }).click();
const logsIn = (password, node = a) => mayConnect(node, "meter", { username: "meter", password });

async function add(at, type, values) {
  await open(`${at}/sources`);
  await page.getByRole("link", { name: "Add a source" }).click();
  await page.locator(".types").getByRole("link", { name: type }).click();
  await fill(values, form);
}
async function test(values, result) {
  await fill(values, tester);
  await click("Test", tester);
  await tester.getByText(result).waitFor();
}
async function save() {
  await click("Save");
  await card("Sources").waitFor();
}
async function remove(name) {
  await press(`Remove: ${name}`);
  await confirm();
}

await step("a source of authentication is tested before it is saved, and then decides on all nodes", async () => {
  await add("authentication", "HTTP", { name: "web", url: web.url });
  await test({ username: "meter", password: "right" }, /The source has failed|No match/);
  await fill(web, form);
  await test({}, "Allowed.");
  await test({ password: "wrong" }, "Denied.");
  await test({ username: "stranger" }, "No match.");
  await test({ username: "root", password: "right" }, "Allowed, as a superuser.");
  await looksRight("source form");
  assert.deepEqual(await names("auth"), []);
  await fill({ name: "no name" }, form);
  await click("Save");
  await form.getByRole("alert").getByText("the name of a source").waitFor();
  await fill({ name: "web" }, form);
  await save();
  assert.deepEqual([await logsIn("right", b), await logsIn("wrong", b), await mayConnect(a, "anonymous")], [true, false, false]);
});

await step("the page of a client shows its attributes as text", async () => {
  await connect(a, "meter", { username: "meter", password: "right" });
  await open("clients/meter");
  await card("Attributes").getByText(ODD).waitFor();
  assert.deepEqual(await card("Attributes").locator("dt").allTextContents(), ["site", "tenant"]);
});

await step("a change of a source keeps its secret, and a viewer sees neither secret nor button", async () => {
  await open("authentication/sources/web");
  assert.doesNotMatch(await form.locator("[name=headers]").inputValue(), /hidden-1/);
  await form.getByText("Advanced").click();
  await fill({ timeout: "20s" }, form);
  await test({ username: "meter", password: "right" }, "Allowed.");
  await save();
  assert.equal((await get("sources"))[0].settings.timeout, "20s");
  assert.ok(await logsIn("right"));
  await asViewer(async () => {
    await card("Sources").getByRole("link", { name: "Settings" }).first().click();
    assert.ok(await form.locator("[name=url]").isDisabled());
    assert.equal(await page.locator("main button").count(), 0);
    await open("authorization/file");
    assert.ok(!(await page.locator("textarea").isEditable()));
    assert.deepEqual(await page.locator("main button").allTextContents(), ["Check access"]);
  });
});

await step("sources are moved, switched off and removed", async () => {
  const head = ['{"alg":"HS256"}', '{"sub":"meter"}'].map((part) => Buffer.from(part).toString("base64url")).join(".");
  const token = `${head}.${createHmac("sha256", "hidden-2").update(head).digest("base64url")}`;
  await add("authentication", "JWT", { secret: "hidden-2" });
  await test({ password: token }, "Allowed.");
  await save();
  assert.ok(!(await logsIn(token)));
  await press("Ask earlier: jwt");
  await confirm();
  assert.deepEqual(await names("auth"), ["jwt", "web"]);
  assert.ok(await logsIn(token, b));
  await card("Sources").getByRole("heading", { name: "1. JWT" }).waitFor();
  await press("Switch off: jwt");
  await confirm();
  assert.ok(!(await logsIn(token, b)));
  await page.getByRole("button", { name: "Switch on: jwt" }).waitFor();
  await looksRight("sources");
  await press("Remove: web");
  await shows("anybody may then connect without a password");
  await confirm();
  await remove("jwt");
  assert.deepEqual(await names("auth"), []);
  assert.ok(await mayConnect(a, "anonymous"));
});

await step("a source of the ACL is tested with a topic, and saved", async () => {
  await add("authorization", "HTTP", web);
  await test({ topic: "safe" }, "Denied.");
  await test({ topic: "other" }, "Allowed.");
  await save();
  const client = await connect(b, "meter", { username: "meter" });
  assert.deepEqual([await mayPublish(client, "other"), await mayPublish(client, "safe")], [true, false]);
  await remove("http");
  await until(() => mayPublish(client, "safe"));
});

await step("a comment in a query of several lines is refused", async () => {
  await add("authentication", "PostgreSQL", { server: "127.0.0.1:1", database: "mqtt", query: "SELECT password_hash FROM users -- all\nWHERE name = ${username}" });
  await click("Save");
  await shows("Remove the comments");
  assert.deepEqual(await names("auth"), []);
});

await step("a source of SCRAM leads to its users, which are in effect", async () => {
  await add("authentication", "SCRAM", { group: "provers" });
  assert.equal(await tester.count(), 0);
  await save();
  const plugins = page.waitForResponse("**/api/v4/plugins");
  await card("Sources").locator("li", { hasText: "SCRAM" }).getByRole("link", { name: "Users" }).click();
  await plugins;
  await until(async () => (await page.locator("select[name=group]").inputValue()) === "provers");
  assert.equal(await page.getByText("This has no effect now").count(), 0);
  await open("authentication/sources");
  await remove("scram");
});

await step("the form of each type has Chinese for all its fields", () =>
  inChinese(async () => {
    for (const { purpose, type } of await get("source_types")) {
      const at = `${purpose === "auth" ? "authentication" : "authorization"}/new?type=${type}`;
      await open(at);
      await form.evaluate((one) => one.querySelectorAll("details").forEach((folded) => folded.setAttribute("open", "")));
      await showsChinese(at, "保存");
      assert.deepEqual((await form.locator(".field > span").allTextContents()).filter((label) => /^[a-z_.]+$/.test(label)), [], at);
    }
  }));

service.close().closeAllConnections();
