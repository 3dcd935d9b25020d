// Listeners, alarms, settings, plugins and the list of paths.
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { a, act, b, card, click, confirm, connect, dialog, fill, get, inChinese, loaded, mayConnect, mayPublish, MOUNT, open, page, picture, row, shows, showsChinese, step, submit, until } from "./browser.js";

await step("a listener is closed, opened and restarted, and its alarm is ended and cleared", async () => {
  const listener = row("mqtt:tcp:external", b.name);
  const hasAlarm = async (state) => JSON.stringify(await get(`alarms/${state}`)).includes("listener_stopped");
  const client = await connect(b, "stays");
  await open("listeners");
  await act("Close", listener);
  await until(async () => !(await mayConnect(b, "new")));
  await open("alarms");
  await act("End", card("A listener is stopped"));
  assert.deepEqual([await hasAlarm("activated"), await hasAlarm("deactivated")], [false, true]);
  await act("Clear the history");
  assert.ok(!(await hasAlarm("deactivated")));
  await open("listeners");
  await click("Open", listener);
  await until(() => mayConnect(b, "new"));
  await act("Restart", listener);
  await shows("was restarted");
  await click("Reload certificates");
  await shows("All nodes have read their certificates again.");
  const changes = (await get("audit?_limit=2")).map(({ path, code }) => `${path.split("/").at(-1)} ${code}`);
  assert.deepEqual(changes, ["pem-cache 0", "restart 0"]);
  assert.ok(client.connected && (await mayConnect(b, "new")));
});

await step("settings show the changed lines, pending edits and broken files", async () => {
  await open("settings");
  await shows("The files have no edits that wait.", "zone.external.max_mqueue_len");
  // These are the lines of lib.sh and dashboard.sh.
  const changed = `acl_nomatch allow_anonymous dashboard.default_user.password management.default_application.secret
    dashboard.listener.http listener.ssl.external listener.tcp.external listener.tcp.internal listener.ws.external
    listener.ws.external.mqtt_path listener.wss.external management.listener.http module.slow_subs.threshold
    mqtt.session_alone_after node.cookie node.dist_use_interface node.name zone.external.max_mqueue_bytes zone.external.max_mqueue_len`;
  const optional = MOUNT ? ["zone.external.mountpoint"] : [];
  assert.deepEqual(await card("Settings of all nodes").locator("td b").allTextContents(), [...changed.split(/\s+/), ...optional].sort());
  assert.doesNotMatch(await page.locator("main").innerText(), /`/);
  const before = b.read("etc/emqx.conf");
  try {
    const lines = "mqtt.max_packet_size = 2MB\nnode.cookie = hidden-1\nzone.new.max_inflight = 7\n";
    b.write("etc/emqx.conf", `# Lines that move are no edits.\n${before.replace(/^mqtt.session_alone_after.*/m, "")}${lines}`);
    await click("Refresh");
    await row("mqtt.max_packet_size", "1MB", "2MB", b.name, "when the files are reloaded").waitFor();
    await row("node.cookie", b.name, "when the node restarts").waitFor();
    const pending = ["mqtt.max_packet_size", "mqtt.session_alone_after", "node.cookie", "zone.new.max_inflight"];
    assert.deepEqual(await card("Pending edits").locator("td b").allTextContents(), pending);
    assert.doesNotMatch(await page.content(), /hidden-|cookie-of-the-tests/);
    await inChinese(() => showsChinese("settings", "离线或慢速客户端的队列长度上限"));
    b.write("etc/emqx.conf", `node.cookie hidden-2\n${before}`);
    await click("Refresh");
    await shows(`${b.name} would not start with its files. Errors: etc/emqx.conf:1.`);
  } finally {
    b.write("etc/emqx.conf", before);
  }
  await fill({ show: ["all"], text: "auth.mysql.server" }, page);
  await row("auth.mysql.server", "plugin not loaded").waitFor();
  await act("Change the level", page, { level: ["notice"] });
  assert.equal((await get("log")).primary_level, "notice");
});

await step("a plugin is loaded, reloaded and unloaded, and a failure names its node and cause", async () => {
  const configure = (node, secret, more = "") =>
    node.write("etc/plugins/emqx_auth_jwt.conf", `auth.jwt.secret = ${secret}\nauth.jwt.from = password\n${more}`);
  const text = [{ alg: "HS256" }, { acl: { pub: ["own"] } }].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  // Anonymous clients get in too, so the rights in the token show whether it counts.
  const counts = async (node, secret) => {
    const password = `${text}.${createHmac("sha256", secret).update(text).digest("base64url")}`;
    return connect(node, "", { username: "u", password }).then(async (client) => !(await mayPublish(client, "foreign")), () => false);
  };
  const both = async (secret) => [await counts(a, secret), await counts(b, secret)];
  const [plugin, client] = [row("emqx_auth_jwt"), await connect(b, "stays")];
  for (const node of [a, b]) configure(node, "first");
  await open("settings");
  await click("Refresh");
  await row("auth.jwt.secret", b.name).getByRole("link", { name: "emqx_auth_jwt" }).click();
  await act("Load", plugin);
  assert.deepEqual(await both("first"), [false, true]);
  assert.deepEqual((await get(`nodes/${b.name}/settings/pending`)).edits, []);
  await open("plugins");
  await shows(`not loaded on ${a.name}`);
  await act("Load", plugin);
  await plugin.locator(".badge.good").waitFor();

  configure(a, "second");
  configure(b, "second", "auth.jwt.pubkey = etc/missing.pem\n");
  await click("Reload", plugin);
  await submit();
  await dialog.getByText(new RegExp(`${b.name}: .*missing.pem.*Done on ${a.name}`, "s")).waitFor();
  await picture("failed reload");
  assert.deepEqual([await both("first"), await both("second")], [[false, true], [true, false]]);
  configure(b, "second");
  await confirm();
  assert.deepEqual(await both("second"), [true, true]);
  await act("Unload", plugin);
  assert.deepEqual(await both("second"), [false, false]);
  assert.ok(client.connected);
});

await step("the dialog warns before a plugin lets strangers in", async () => {
  a.write("etc/plugins/emqx_auth_jwt.conf", "auth.jwt.secret = emqxsecret\n");
  await open("plugins");
  await click("Load", row("emqx_auth_jwt"));
  await dialog.getByText("everybody can sign tokens").waitFor();
  await click("Cancel", dialog);
  a.write("etc/plugins/emqx_auth_jwt.conf", "auth.jwt.secret = second\n");
});

await step("the dashboard outlives the reload of its own plugin", async () => {
  await open("plugins");
  await act("Reload", row("emqx_dashboard"));
  await open("accounts/audit");
  await row(`${a.name}/plugins/emqx_dashboard/reload`, "done").waitFor();
});

await step("a module is reloaded, unloaded and loaded", async () => {
  const [module, client, rules] = [row("emqx_mod_acl_internal"), await connect(a, "ruled"), a.read("etc/acl.conf")];
  await open("plugins");
  a.write("etc/acl.conf", "{deny");
  await click("Reload", module);
  await submit();
  await dialog.getByText(/acl\.conf.*line 1/s).waitFor();
  a.write("etc/acl.conf", `{deny, all, publish, ["by-file"]}.\n${rules}`);
  await confirm();
  assert.ok(!(await mayPublish(client, "by-file")));
  await act("Unload", module);
  assert.ok(await mayPublish(client, "by-file"));
  await act("Load", module);
  assert.ok(!(await mayPublish(client, "by-file")));
  await inChinese(() => showsChinese("plugins", "延迟发布"));
});

await step("a path of the API is found and tried", async () => {
  await inChinese(() => showsChinese("api?text=brokers", "版本和运行时长"));
  await row("/brokers/:node").getByRole("link").click();
  await fill({ node: b.name }, page);
  await click("Send");
  await page.locator("pre", { hasText: '"uptime"' }).waitFor();
});
