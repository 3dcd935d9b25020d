// The forms of sinks and sources, and a rule that writes to a real PostgreSQL.
import assert from "node:assert/strict";
import { a, act, b, click, confirm, connect, dialog, fill, get, group, heading, inChinese, looksRight, MOUNT, ODD } from "./browser.js";
import { open, page, picture, row, send, shows, showsChinese, step, until } from "./browser.js";
import { PORT, withPostgres } from "./postgres.js";

async function writeRule() {
  await open("rules/edit");
  await group("Add an action").locator("[value=data_to_pgsql]").click();
  await click("New resource");
  await fill({ id: "plant-db", server: `127.0.0.1:${PORT}`, database: "postgres", username: "broker", password: "wrong" });
  await click("Test connection");
  await shows("password authentication failed");
  await picture("sink resource");
  await confirm({ password: "secret" });
  const rawsql = (await page.locator("[name=rawsql]").inputValue()).replace('"sensors/', `"${MOUNT}sensors/`);
  await fill({ id: "readings", rawsql }, page);
  await page.getByRole("radio", { name: "At least once" }).check();
  await looksRight("sink editor");
  await click("Save");
  await heading("readings").waitFor();
}

await step("a rule writes to PostgreSQL, and its buffer shows a backlog and a dead letter", () =>
  withPostgres(async (sql) => {
    await sql("CREATE ROLE broker LOGIN PASSWORD 'secret'");
    await writeRule();
    const oven = await connect(b, ODD);
    for (const payload of ["21", "it's hot"]) await oven.publishAsync("sensors/7", payload, { qos: 1 });
    await open("rules/buffers");
    await row("of rule readings", "failing", '"messages" does not exist').waitFor();
    await looksRight("sink buffers");

    // The statement that the form suggests fits this table.
    await sql("CREATE TABLE messages (clientid text, topic text, payload text CONSTRAINT short CHECK (length(payload) < 5)); GRANT INSERT ON messages TO broker");
    await until(async () => (await get("rules/readings/dead_letters")).length > 0);
    await row("of rule readings").getByRole("link", { name: "action 1 (Data to PostgreSQL, plant-db) of rule readings" }).click();
    await click("Show", row("check constraint", "Show"));
    await dialog.getByText("it's hot").first().waitFor();
    await picture("sink dead letter");
    await confirm();
    await picture("sink buffer");
    await sql("ALTER TABLE messages DROP CONSTRAINT short");
    await act("Resend all");
    await until(async () => (await sql("SELECT DISTINCT * FROM messages ORDER BY payload")) === `${ODD}|${MOUNT}sensors/7|21\n${ODD}|${MOUNT}sensors/7|it's hot`);
    await open("rules/list/readings");
    await heading("readings").waitFor();
    await shows("Mean delay", "At least once");
    await picture("sink rule");
    await act("Delete");
    await send("DELETE", "resources/plant-db?yes=true");
  }),
);

/** Waits until a form has a field for each parameter of its type. */
async function hasFields(form, { name, params }) {
  const titles = Object.values(params).map((param) => param.title.en);
  await until(() => form.locator(".field > span").allTextContents().then((all) => titles.every((title) => all.includes(title))));
  assert.doesNotMatch(await form.evaluate((it) => [...it.querySelectorAll("input, textarea")].map((one) => one.value).join()), /undefined|\[object/, name);
  await picture(`form ${name}`);
}

await step("each type of action and resource has a form, and a source is made", async () => {
  await open("rules/edit");
  for (const type of await get("actions")) {
    await group("Add an action").locator(`[value=${type.name}]`).click();
    await hasFields(group(type.title.en), type);
    await click("Remove", group(type.title.en));
  }
  await open("rules/resources");
  await click("New resource");
  for (const type of await get("resource_types")) {
    await fill({ type: [type.name] });
    await hasFields(dialog, type);
  }
  await dialog.locator('optgroup[label="Sources of messages"] [value=mqtt_subscriber]').waitFor({ state: "attached" });
  await fill({ type: ["mqtt_subscriber"], id: "edge", address: `127.0.0.1:${b.port}`, topic: "edge/1" });
  await click("Add a row");
  await fill({ topic: "edge/2", qos: "0" }, dialog.locator(".rows .filters").nth(1));
  await looksRight("source");
  await confirm();
  assert.deepEqual((await get("resources/edge")).config.subscription_opts, [{ topic: "edge/1", qos: 1 }, { topic: "edge/2", qos: 0 }]);
  await row("edge", "0 published").waitFor();
  await picture("source list");
  await act("Delete", row("edge"));
  await inChinese(() => showsChinese("rules/buffers", "没有缓冲区"));
});
