// Requests that a proxy or a mount point can break.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { a, act, b, card, click, connect, dialog, fill, get, group, heading, MOUNT, open, page, row, send, shows, step, submit, until } from "./browser.js";

const NAMES = ["a/b", "/a//b/", "100%", "a%2Fb", "../../../../../../up", "a/./=../..", "a b?c=d&e;\\ä"];
const link = (name) => page.locator("main").getByRole("link", { name, exact: true });
const filtersOf = async (id) => (await get(`subscriptions?clientid=${encodeURIComponent(id)}`)).map((one) => one.topic);

for (const name of NAMES)
  await step(`the name ${name} works for a client, a topic, a ban, a user and a rule`, async () => {
    const client = await connect(b, name);
    await client.subscribeAsync(name);
    await client.publishAsync(name, "kept here", { qos: 1, retain: true });
    await open(`topics/routes?filter=${encodeURIComponent(MOUNT + name)}`);
    await row(MOUNT + name, b.name).waitFor();
    await open(`topics/retained?_match_topic=${MOUNT}%23`);
    await link(MOUNT + name).click();
    await shows("kept here");
    await act("Delete");
    assert.deepEqual(await get(`retainer/topics?_match_topic=${MOUNT}%23`), []);

    await open("traces/metrics");
    await act("Add topic metrics", page, { topic: MOUNT + name });
    await click("Remove", row(MOUNT + name));
    await until(async () => (await get("topic-metrics")).length === 0);

    await open("clients");
    await link(name).click();
    await heading(name).waitFor();
    await act("Unsubscribe");
    assert.deepEqual(await filtersOf(name), []);
    await act("Disconnect");
    await until(() => !client.connected);

    for (const [at, path, body] of [
      ["bans", "banned", { as: "clientid", who: name }],
      ["authentication/users", "auth_username", { username: name, password: "secret" }],
      ["authorization/rules", "acl", { clientid: name, topic: name, action: "pub", access: "deny" }],
    ]) {
      await send("POST", path, body);
      await open(at);
      await act("Remove", row(name));
      assert.deepEqual(await get(path), []);
    }
  });

await step("Unsubscribe ends the chosen filter, also of an absent session", async () => {
  const twin = await connect(b, "twin", { clean: false, properties: { sessionExpiryInterval: 600 } });
  // The list shows the first filter just as the client has written the second.
  await twin.subscribeAsync(["x", `${MOUNT}x`, "$share/g/y", "$queue/z"]);
  await open("clients/twin");
  await act("Unsubscribe", page.locator("tbody tr").filter({ has: page.getByText(`${MOUNT}x`, { exact: true }) }));
  assert.deepEqual((await filtersOf("twin")).filter((one) => one.endsWith("x")), [`${MOUNT}${MOUNT}x`]);
  await twin.endAsync();
  await shows("Disconnected since");
  await click("Subscribe");
  await shows(`Without the mount point ${MOUNT}`);
  await submit({ topic: "later" });
  await row(`${MOUNT}later`).waitFor();
  await open("topics/subscriptions?clientid=twin");
  await row(`${MOUNT}later`, "twin").waitFor();
  await page.getByRole("checkbox", { name: "Select this page" }).check();
  await act("Unsubscribe", group("Selected rows"));
  await until(async () => (await filtersOf("twin")).length === 0);
  await send("DELETE", "clients/twin");
});

await step("Try MQTT connects through the proxy", async () => {
  await open("try");
  await fill({ clientid: "proxied" }, page);
  await click("Connect");
  await card("Connection").getByText(`proxied → ${a.pages.replace("http", "ws")}/mqtt`).waitFor();
  assert.equal((await get("clients/proxied"))[0].listener, "mqtt:ws:external");
  await click("Disconnect");
});

await step("files of several megabytes go up and come down", async () => {
  const rows = Array.from({ length: 20_000 }, (_, n) => `${String(n).padStart(100, "d")},secret\n`);
  await open("authentication/users");
  await link("Import").click();
  await page.locator("main [type=file]").setInputFiles({ name: "fleet.csv", mimeType: "text/csv", buffer: Buffer.from(`user_id,password\n${rows.join("")}`) });
  await click("Check the file");
  await shows("The check has passed.");

  const backup = JSON.stringify({ version: "4.4", date: "x".repeat(3_000_000) });
  await open("backups");
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), click("Upload a file")]);
  await chooser.setFiles({ name: "large.json", mimeType: "application/json", buffer: Buffer.from(backup) });
  const [download] = await Promise.all([page.waitForEvent("download"), row("large.json").getByRole("link", { name: "Download" }).click()]);
  assert.ok(readFileSync(await download.path(), "utf8") === backup);
  await act("Delete", row("large.json"));
});

await step("a page of the proxy is not shown as its source text", async () => {
  await page.route("**/api/v4/topic-metrics", (route) =>
    route.request().method() === "POST" ? route.fulfill({ contentType: "text/html", body: "<html>Sign in</html>" }) : route.fallback(),
  );
  await open("traces/metrics");
  await click("Add topic metrics");
  await submit({ topic: "t" });
  await shows("A proxy before the node has answered with status 200.");
  await click("Cancel", dialog);
  await page.unroute("**/api/v4/topic-metrics");
});
