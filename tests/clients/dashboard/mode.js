// A node with EMQX_COMPAT=5, where named sources take the place of the plugins.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { a, act, card, click, connect, dialog, fill, get, heading, loaded, mayConnect, mayPublish, open, page, picture, row, send, shows, step, submit, until } from "./browser.js";

const ann = { username: "ann", password: "hidden-1" };

await step("each page opens without an error", async () => {
  for (const title of await page.locator("aside nav a").allTextContents()) {
    await page.locator("aside nav").getByRole("link", { name: title, exact: true }).click();
    await heading(title).waitFor();
    await loaded();
    await picture(`mode ${title}`);
    assert.deepEqual(await page.locator("main [role=alert]").allTextContents(), [], title);
  }
});

await step("the users of the installation's chains are added in their groups", async () => {
  await open("authentication");
  await card("Sources").locator("li", { hasText: "only for mqtt:ws:default" }).getByRole("link", { name: "Users" }).click();
  await act("Add", page, { name: "browser", password: "hidden-2" });
  await row("browser").waitFor();
  await fill({ group: [""] }, page.locator("main"));
  await shows("This has no effect now", "No name has a password yet.");
  await open("authentication/users");
  assert.ok(!(await mayConnect(a, "c", ann)));
  await act("Add", page, { name: ann.username, password: ann.password });
  assert.deepEqual([await mayConnect(a, "c", ann), await mayConnect(a, "browser", { username: "x", password: "hidden-2" })], [true, false]);
  await open("authentication/sources/built_in");
  await fill(ann, page.locator(".source-editor > .card"));
  await click("Test");
  await shows("Allowed.");
});

await step("the ACL file and built-in rules decide", async () => {
  const client = await connect(a, "c", ann);
  await open("clients/c");
  await card("Attributes").getByText("ann").waitFor();
  await open("authorization/file");
  await page.locator("textarea").fill('{deny, all, publish, ["safe/#"]}.\n{allow, all, publish, ["open"]}.\n');
  await act("Save");
  await until(async () => !(await mayPublish(client, "safe/1")));
  await open("authorization/rules");
  await shows("This has no effect now");
  await act("Add", page, { holder: ["$all"], topic: "room/${client_attrs.site}", access: ["deny"] });
  assert.ok(await mayPublish(client, "room/ann"));
  await open("authorization/new?type=built_in");
  await click("Save");
  await card("Sources").getByRole("heading", { name: "2. Built-in database" }).waitFor();
  await until(async () => !(await mayPublish(client, "room/ann")));
});

await step("a resource is switched off and on, and a changed rule keeps its dialect", async () => {
  await send("POST", "resources", { id: "hook", type: "web_hook", config: { url: `${a.address}/status` } });
  await open("rules/resources");
  for (const [button, enabled] of [["Switch off", false], ["Switch on", true]]) {
    await act(button, row("hook"));
    assert.equal((await get("resources/hook")).enabled, enabled);
  }
  await send("POST", "rules", { id: "old", dialect: "classic", rawsql: 'SELECT * FROM "t"', actions: [] });
  await open("rules/edit/old");
  await fill({ description: "kept" }, page.locator("main"));
  await click("Save");
  await shows("The rule is saved");
  const { dialect, description } = await get("rules/old");
  assert.deepEqual([dialect, description], ["classic", "kept"]);
});

await step("a new API key opens the API of version 5", async () => {
  await open("accounts/applications");
  await click("Add");
  await submit({ app_id: "exporter" });
  const authorization = `Basic ${btoa(`exporter:${await dialog.locator('[aria-label="Secret"]').inputValue()}`)}`;
  await click("Done");
  assert.equal((await fetch(`${a.address}/api/v5/nodes`, { headers: { authorization, connection: "close" } })).status, 200);
});

await step("an archive is uploaded, and downloaded unchanged", async () => {
  const archive = "tests/it/emqx5/installations/backup.tar.gz";
  await open("backups");
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), click("Upload a file")]);
  await chooser.setFiles(archive);
  const [download] = await Promise.all([page.waitForEvent("download"), row("backup.tar.gz").getByRole("link", { name: "Download" }).click()]);
  assert.deepEqual(readFileSync(await download.path()), readFileSync(archive));
});
