// The questions and confirmations of the pages, each against what a client then sees.
import assert from "node:assert/strict";
import { a, act, actWithLoss, apply, b, cells, click, confirm, connect, dialog, fill, get, heading, http, keepPassword, logIn, looksRight } from "./browser.js";
import { mayConnect, mayPublish, open, page, question, row, send, shows, step, submit, until, withoutNetwork } from "./browser.js";

const KEPT = { clean: false, properties: { sessionExpiryInterval: 600 } };
const PUMP = { username: "pump", password: "secret-1" };

await step("the messages in flight to a silent device wait, and the node counts them before they are deleted", async () => {
  await keepPassword();
  const [device, sender] = [await connect(b, "silent", KEPT), await connect(a, "sender")];
  await device.subscribeAsync("orders", { qos: 1 });
  device.handleMessage = () => {};
  for (let n = 0; n < 20; n++) await sender.publishAsync("orders", `${n}`, { qos: 1 });
  await until(async () => (await get("clients/silent"))[0].inflight === 20);
  device.stream.destroy();
  await until(async () => !(await get("clients/silent"))[0].connected);
  await open("clients?_gte_mqueue_len=20");
  assert.equal((await cells("silent")).Waiting, "20");
  await actWithLoss("End session", row("silent"), "20 waiting messages are deleted");
  assert.equal((await connect(b, "silent", KEPT)).connackPacket.sessionPresent, false);
});

await step("a dialog closes with its page, its tenant and its login", async () => {
  await send("POST", "tenants", { name: "acme" });
  await open("tenants/acme");
  await click("ACL rules");
  await click("Add");
  await fill({ holder: ["$all"], topic: "#" });
  await page.goBack();
  await dialog.waitFor({ state: "detached" });
  await open("authentication/users");
  await click("Add");
  await fill({ password: "typed-1" });
  await page.context().clearCookies();
  await page.locator("main.login").waitFor();
  assert.equal(await dialog.count(), 0);
  await logIn();
  await keepPassword();
});

await step("a pasted name loses its blanks, and a ban reaches the device of a tenant", async () => {
  await open("authentication/users");
  await act("Add", page, { name: " pump ", password: PUMP.password, tenant: ["acme"] });
  await until(() => mayConnect(b, "p1", PUMP));
  await open("bans");
  await act("Add", page, { who: "p1 ", tenant: ["acme"] });
  await shows("p1 is banned.");
  await until(async () => !(await mayConnect(b, "p1", PUMP)));
  assert.ok(await mayConnect(b, "p1"));
});

await step("a ban by a pattern and the removal of a user count their clients", async () => {
  const pair = [await connect(a, "t-1"), await connect(b, "t-2")];
  await open("bans");
  await click("Add");
  await submit({ as: ["clientid_re"], who: "^t-" });
  await question.getByText("Sessions that this ban ends: 2.").waitFor();
  assert.ok(pair.every((one) => one.connected));
  await click("Ban", question);
  await until(() => pair.every((one) => !one.connected));
  const user = { username: "valve", password: "secret-2" };
  await send("POST", "auth_username", user);
  const valve = await connect(a, "v1", user);
  await open("authentication/users");
  await click("Remove", row("valve"));
  await dialog.getByText(/its clients are disconnected.*Clients now: 1\./).waitFor();
  await confirm();
  await until(() => !valve.connected);
});

await step("the stream of a tenant leads to the tenant's own publisher", async () => {
  await send("POST", "streams", { name: "meters", filter: "dev/#", tenant: "acme" });
  await (await connect(b, "p2", PUMP)).publishAsync("dev/1", "7", { qos: 1 });
  await open("streams");
  await row("meters").getByRole("link", { name: "meters" }).click();
  await page.getByRole("link", { name: "p2" }).click();
  await shows(`Connected to ${b.name}`);
  await click("Leave the tenant");
});

await step("a new ACL rule takes the chosen place", async () => {
  const client = await connect(b, "ruled");
  await open("authorization/rules");
  await act("Add", page, { name: "ruled", topic: "own", access: ["allow"] });
  await act("Add", page, { name: "ruled", topic: "#", access: ["deny"], place: ["last"] });
  await until(async () => !(await mayPublish(client, "other")));
  assert.ok(await mayPublish(client, "own"));
  await click("Check access");
  await confirm({ id: "ruled" });
  await heading("ruled").waitFor();
});

await step("a logout that does not reach the node says so", async () => {
  await withoutNetwork(async () => {
    await click("Log out");
    await shows("You are still logged in.");
  });
  await page.locator("aside").waitFor();
});

await step("the only administrator stays one, and resets the password of a customer, who learns of a suspension", async () => {
  await send("POST", "users", { username: "ann", password: "forgotten-1", tenant: "acme" });
  await open("accounts");
  await click("Change", page.locator('tr:has(b:text-is("admin"))'));
  await submit({ role: ["viewer"] });
  await dialog.getByText("admin is the only administrator").waitFor();
  await looksRight("only administrator");
  await click("Cancel", dialog);
  await act("New password", row("ann"), { password: "renewed-1", again: "renewed-1" });
  assert.equal((await http("clients", { login: "ann:renewed-1" })).status, 200);
  await send("POST", "tenants/acme/suspend");
  await click("Log out");
  for (const [password, text] of [["wrong-12", "User name or password is wrong."], ["renewed-1", "is suspended"]]) {
    await fill({ username: "ann", password }, page.locator("main.login"));
    await page.keyboard.press("Enter");
    await shows(text);
  }
  await logIn();
});

await step("a wrong number is refused in plain words", async () => {
  await open("streams/queues");
  await click("Declare a queue");
  await submit({ name: "q", filter: "jobs", max_jobs: "-1" });
  await dialog.getByText("is not a whole number from 0").waitFor();
  await click("Cancel", dialog);
});

await step("the undoing of a new listener counts its clients", async () => {
  // Two nodes on one host cannot open the same port.
  await b.emqx("stop");
  await until(async () => (await get("nodes")).filter((node) => node.node_status === "Running").length === 1);
  const extra = { port: a.port + 8 };
  await send("PUT", "settings", { set: { "listener.tcp.extra": `127.0.0.1:${extra.port}` } });
  const clients = [await connect(extra, "one"), await connect(extra, "two")];
  await open("settings/history");
  await click("Undo", row("listener.tcp.extra"));
  await apply("removed", "Connected now: 2.");
  await until(() => clients.every((one) => !one.connected));
});
