// Passwords, ACL rules and bans of devices, and their lines in the audit log.
import assert from "node:assert/strict";
import { a, act, b, click, connect, get, mayConnect, mayPublish, open, page, row, send, shows, step, submit } from "./browser.js";

await step("passwords of devices are added, changed and removed", async () => {
  for (const [tab, kind] of [["users", "username"], ["clientids", "clientid"]]) {
    const logsIn = (password) => mayConnect(a, "meter", { username: "meter", password });
    await open(`authentication/${tab}`);
    await act("Add", page, { name: "meter", password: "hidden-1" });
    assert.deepEqual([await logsIn("hidden-1"), await logsIn("hidden-2")], [true, false]);
    await act("New password", row("meter"), { password: "hidden-2" });
    assert.deepEqual([await logsIn("hidden-1"), await logsIn("hidden-2")], [false, true]);
    await act("Remove", row("meter"));
    assert.deepEqual(await get(`auth_${kind}`), []);
  }
});

await step("an ACL rule holds for those whom the form names, and for nobody else", async () => {
  const clients = [await connect(a, "joe"), await connect(a, "c2", { username: "joe" }), await connect(a, "c3")];
  const allowed = () => Promise.all(clients.map((client) => mayPublish(client, "safe/1")));
  const right = { topic: "safe/#", action: ["pub"], access: ["deny"] };
  await open("authorization/rules");
  await click("Add");
  await submit({ ...right, holder: ["clientid"] });
  await shows("Enter the client id or user name");
  await submit({ holder: ["$all"], name: "joe" });
  await shows("An ACL rule for everybody has no name.");
  await click("Cancel");
  assert.deepEqual(await allowed(), [true, true, true]);
  for (const [holder, name, expected] of [
    ["clientid", "joe", [false, true, true]],
    ["username", "joe", [true, false, true]],
    ["$all", "", [false, false, false]],
  ]) {
    await act("Add", page, { ...right, holder: [holder], name });
    assert.deepEqual(await allowed(), expected);
    await act("Remove", row("safe/#"));
    await row("safe/#").waitFor({ state: "detached" });
    assert.deepEqual(await allowed(), [true, true, true]);
  }
});

await step("bans are added and removed", async () => {
  await open("bans");
  for (const [as, who, length] of [["clientid", "..", "3600"], ["username", "mallory", ""], ["peerhost", "127.0.0.1", "86400"]]) {
    await act("Add", page, { as: [as], who, length: [length], reason: "noisy" });
    assert.ok(!(await mayConnect(a, "..", { username: "mallory" })), as);
    await act("Remove", row(who, "noisy"));
    assert.ok(await mayConnect(a, "..", { username: "mallory" }), as);
  }
});

await step("the audit log names the subject of each change, and no secret", async () => {
  await send("POST", "banned?as=clientid&who=by-query&password=hidden-3", { token: "hidden-4" });
  await send("POST", "auth_username", ["ann", "bob"].map((username) => ({ username, password: "hidden-5" })));
  await send("POST", "apps", { app_id: "scripts", name: "Scripts", secret: "hidden-6", role: "viewer" });
  await send("POST", "acl", Array.from({ length: 30 }, (_, n) => ({ clientid: `${n}`, topic: "t".repeat(300), action: "pub", access: "allow" })));
  const [{ details }] = await get("audit");
  assert.ok(details.omitted > 0 && details.items.length + details.omitted === 30);
  await open("accounts/audit");
  for (const texts of [
    ["POST banned", "as username", "who mallory", "reason noisy"],
    ["POST banned", "who by-query"],
    ["POST acl", "username joe", "topic safe/#", "action pub", "access deny"],
    ["POST acl", "everybody", "topic safe/#"],
    ["DELETE acl/clientid/joe/topic/safe/#"],
    ["POST auth_username", "ann", "bob"],
    ["POST apps", "app_id scripts", "role viewer"],
  ])
    await row(...texts).waitFor();
  assert.match(a.read("log/audit.log"), /"who":"mallory"/);
  assert.doesNotMatch(a.read("log/audit.log"), /hidden-/);
  // dashboard.sh has joined the nodes by emqx_ctl.
  assert.equal(JSON.parse(b.read("log/audit.log").split("\n")[0]).details.items[0].node, a.name);
});
