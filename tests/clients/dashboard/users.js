// Superusers, the import of users, ordered ACL lists, the ACL file, bans by pattern, and API keys.
import assert from "node:assert/strict";
import { a, act, b, card, cells, click, confirm, connect, dialog, fill, get, group, heading, http, looksRight, mayConnect, mayPublish, ODD, open, page, row, send, shows, step, submit, until } from "./browser.js";

const main = page.locator("main");

await step("the navigation has groups, and addresses lead to their pages", async () => {
  assert.deepEqual(await group("Access control").getByRole("link").allTextContents(), ["Security report", "Authentication", "Authorization", "Bans"]);
  for (const [at, title, part] of [
    ["authentication/users", "Authentication", "Users"],
    ["authorization/rules", "Authorization", "Built-in rules"],
    ["authentication/clientids", "Authentication", "Client ids"],
    ["authentication/sources", "Authentication", "Sources"],
  ]) {
    await open(at);
    await heading(title).waitFor();
    await card(part).waitFor();
  }
});

await step("users are imported after a check, and a bad file is refused with its line", async () => {
  const choose = async (text) => {
    await main.locator("[type=file]").setInputFiles({ name: "users.csv", mimeType: "text/csv", buffer: Buffer.from(text) });
    await click("Check the file");
  };
  await open("authentication/users");
  await main.getByRole("link", { name: "Import", exact: true }).click();
  await choose("user_id,password,is_superuser\nann,one,false\nbob,two,maybe\n");
  await main.getByRole("alert").getByText("users.csv, line 3").waitFor();
  await choose(`\ufeffuser_id;password;is_superuser\r\nann;one;FALSE\r\n"${ODD.replaceAll('"', '""')}";two;TRUE\r\n`);
  await shows("The check has passed.");
  await looksRight("import");
  assert.deepEqual(await get("auth_username"), []);
  await click("Import");
  assert.deepEqual([(await cells("ann")).Superuser, (await cells(ODD)).Superuser], ["no", "yes"]);
  await until(async () => !(await mayConnect(b, "c", { username: "ann", password: "two" })));
  assert.ok(await mayConnect(b, "c", { username: "ann", password: "one" }));
});

await step("a long import shows the time left, and is cancelled", async () => {
  const rows = Array.from({ length: 5000 }, (_, n) => `device-${n},secret-${n}\n`);
  await main.getByRole("link", { name: "Import", exact: true }).click();
  await main.locator("[type=file]").setInputFiles({ name: "fleet.csv", mimeType: "text/csv", buffer: Buffer.from(`user_id,password\n${rows.join("")}`) });
  await click("Check the file");
  await shows("The check has passed.");
  await click("Import");
  await shows("Time left: about");
  await looksRight("import-progress");
  await click("Cancel");
  await main.getByRole("alert").getByText("cancelled").waitFor();
  assert.equal((await get("auth_username")).length, 2);
});

await step("the order of an ACL list decides, but not for a superuser", async () => {
  const allowed = async () => {
    const client = await connect(a, "c", { username: "ann", password: "one" });
    return [await mayPublish(client, "room/ann"), await mayPublish(client, "room/bob")];
  };
  await open("authorization/rules");
  await act("Edit a list", page, { holder: ["username"], name: "ann" });
  await fill({ topic: "room/#", access: ["deny"] }, group("Rule 1"));
  await click("Add a row");
  await fill({ topic: "room/${username}", qos: ["0,1"] }, group("Rule 2"));
  await click("Save");
  assert.equal((await cells("room/${username}"))["Only for"], "QoS 0, 1");
  assert.deepEqual(await allowed(), [false, false]);
  await row("room/#").getByRole("link", { name: "Edit the list" }).click();
  await group("Rule 1").getByRole("button", { name: "Move down" }).press("Enter");
  await group("Rule 2").locator("button:focus").waitFor();
  await looksRight("ACL list");
  await click("Save");
  await card("Built-in rules").waitFor();
  assert.deepEqual(await allowed(), [true, false]);
  await open("authentication/users?text=ann");
  await act("Change", row("ann"), { superuser: true });
  assert.deepEqual(await allowed(), [true, true]);
});

await step("the ACL file is checked, saved for all nodes, and given up again", async () => {
  // The session "c" of the last step belongs to its user until each node has learned of its end.
  const client = await connect(b, "of-the-file");
  const area = main.locator("textarea");
  await open("authorization/file");
  const shipped = await area.inputValue();
  await area.fill('% Rules\n{deny, all, publish, ["safe/#"]}.\n{allow, everybody}.\n');
  await click("Save");
  await click("Go to line 3");
  assert.equal(await area.evaluate((one) => one.value.slice(one.selectionStart).trim()), "{allow, everybody}.");
  await looksRight("ACL file");
  await area.fill('{deny, all, publish, ["safe/#"]}.\n{allow, all}.\n');
  // The unsaved text outlasts a look at another page.
  await open("bans");
  await open("authorization/file");
  assert.ok(await mayPublish(client, "safe/1"));
  await act("Save");
  await until(async () => !(await mayPublish(client, "safe/1")));
  await act("Use the file again");
  await until(() => mayPublish(client, "safe/1"));
  await until(async () => (await area.inputValue()) === shipped);
});

await step("bans of a network and of patterns are added and removed", async () => {
  await open("bans");
  await click("Add");
  await submit({ as: ["clientid_re"], who: "(" });
  await dialog.getByRole("alert").waitFor();
  await click("Cancel");
  for (const [as, who] of [["peerhost_net", "127.0.0.0/8"], ["clientid_re", "^test-\\d+/?$"], ["username_re", "lor"]]) {
    await act("Add", page, { as: [as], who });
    assert.ok(!(await mayConnect(a, "test-1", { username: "mallory" })), as);
    await act("Remove", row(who));
    assert.ok(await mayConnect(a, "test-1", { username: "mallory" }), as);
  }
});

await step("a new API key is shown with its secret once", async () => {
  await open("accounts/applications");
  await click("Add");
  await submit({ name: "Exporter" });
  const [key, secret] = [await dialog.locator('[aria-label="API key"]').inputValue(), await dialog.locator('[aria-label="Secret"]').inputValue()];
  await confirm();
  assert.equal((await http("nodes", { login: `${key}:${secret}`, address: `http://127.0.0.1:${a.port + 6}` })).status, 200);
  assert.equal((await cells(key)).Name, "Exporter");
  assert.ok(!(await page.content()).includes(secret));
  await send("DELETE", `apps/${key}`);
});
