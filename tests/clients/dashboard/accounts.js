// Operators, applications and exports.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { a, act, click, confirm, dialog, get, http, keepPassword, logIn, mayConnect, open, page, row, send, shows, step, submit } from "./browser.js";

await step("an operator is added, logs in, changes the password, is promoted and removed", async () => {
  const status = async (login) => (await http("acl-cache", { method: "DELETE", login })).status;
  await open("accounts/users");
  await act("Add", page, { username: "wall", password: "screen-1" });
  await click("Log out");
  await logIn("wall", "screen-1");
  await act("Change my password", page, { old: "screen-1", password: "screen-2", again: "screen-2" });
  assert.deepEqual([await status("wall:screen-1"), await status("wall:screen-2")], [401, 403]);
  await open("plugins");
  await row("emqx_retainer").waitFor();
  assert.equal(await page.locator("tbody button").count(), 0);
  await click("Log out");
  await logIn();
  await keepPassword();
  await open("accounts/users");
  await act("Change", row("wall"), { role: ["operator"] });
  assert.equal(await status("wall:screen-2"), 200);
  await act("Remove", row("wall"));
  assert.equal(await status("wall:screen-2"), 401);
});

await step("an application is added, gets a new secret, is switched off and removed", async () => {
  const status = async (secret) => (await http("nodes", { login: `boards:${secret}`, address: `http://127.0.0.1:${a.port + 6}` })).status;
  const secretAfter = async (values) => {
    await submit(values);
    const secret = await dialog.locator("input[readonly][aria-label=Secret]").inputValue();
    await confirm();
    return secret;
  };
  await open("accounts/applications");
  await click("Add");
  const first = await secretAfter({ app_id: "boards", end: "2099-01-01" });
  assert.equal(await status(first), 200);
  await click("Change", row("boards"));
  const second = await secretAfter({ renew: true });
  assert.deepEqual([await status(first), await status(second)], [401, 200]);
  await act("Change", row("boards"), { status: false });
  assert.equal(await status(second), 401);
  await act("Remove", row("boards"));
  assert.ok(!(await get("apps")).some((one) => one.app_id === "boards"));
});

await step("an export is made, downloaded, deleted, uploaded and imported", async () => {
  await send("POST", "banned", { as: "clientid", who: "saved" });
  await open("backups");
  await act("Make an export");
  const made = row("emqx-export-");
  const [download] = await Promise.all([page.waitForEvent("download"), made.locator("a[download]").click()]);
  await act("Delete", made);
  assert.ok(!(await get("data/export")).some(({ filename }) => filename === download.suggestedFilename()));
  await send("DELETE", "banned/clientid/saved");
  assert.ok(await mayConnect(a, "saved"));
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), click("Upload a file")]);
  await chooser.setFiles({ name: "mine.json", mimeType: "application/json", buffer: readFileSync(await download.path()) });
  await click("Import", row("mine.json"));
  await submit();
  await shows("mine.json is imported");
  await confirm();
  assert.ok(!(await mayConnect(a, "saved")));
});
