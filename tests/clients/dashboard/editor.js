// The editor of rules: suggestions, the records of a test, unsaved changes, and the errors of a rule.
import assert from "node:assert/strict";
import { a, act, card, click, confirm, connect, dialog, fill, get, group, heading, looksRight, MOUNT, ODD } from "./browser.js";
import { open, page, picture, row, send, shows, step, until } from "./browser.js";

const field = (name) => page.locator(`[name=${name}]`);
const has = (name, text) => until(async () => (await field(name).inputValue()) === text);
const badge = (text) => page.locator(".badge", { hasText: text });

/** Types the beginning of a name, and takes the suggestion with this text by the keyboard. */
async function complete(typed, text, key = "Enter") {
  await page.keyboard.type(typed);
  await page.getByRole("listbox").getByText(text).first().waitFor();
  await page.locator("[role=option][aria-selected=true]", { hasText: text }).waitFor();
  await page.keyboard.press(key);
}

await step("the editor completes names, shows what an action would send, and keeps an unsaved rule", async () => {
  // No server has this port of the first node.
  // Only an import takes an unknown parameter.
  const config = { server: `127.0.0.1:${a.port + 8}`, database: "d", username: "u", pool_sise: 2 };
  await send("POST", "data/import", { version: "4.4", resources: [{ id: "db", type: "backend_pgsql", config }] });
  await open("rules/resources");
  await click("Change", row("pool_sise"));
  await dialog.getByText("did you mean").waitFor();
  await click("Remove pool_sise");
  await confirm();
  assert.equal((await get("resources/db")).warnings, undefined);
  await open("rules/edit");
  const payload = JSON.stringify({ celsius: 251, note: ODD });
  await fill({ payload, rawsql: "" }, page);
  await complete("SELECT clienti", "clientid", "Tab");
  await complete(", payload.n", "payload.note");
  await complete(" AS t\n, roun", "round(");
  await complete("payload.c", "payload.celsius");
  await page.keyboard.press("End");
  await page.keyboard.type(` AS celsius FROM "${MOUNT}ovens/+"`);
  const sql = `SELECT clientid, payload.note AS t\n, round(payload.celsius) AS celsius FROM "${MOUNT}ovens/+"`;
  await has("rawsql", sql);
  await has("payload", payload);

  await group("Add an action").locator("[value=data_to_pgsql]").click();
  await fill({ resource: ["db"], action_id: "store", id: "ovens", sql: "INSERT INTO t VALUES (" }, page);
  assert.deepEqual(await group("Insert a placeholder").locator("button").allInnerTexts(), ["${clientid}", "${t}", "${celsius}", "${record_id}"]);
  await click("${t}");
  await page.keyboard.type(", ${c");
  await page.getByRole("option", { name: "${celsius}" }).waitFor();
  await looksRight("rule suggestions");
  await page.keyboard.press("ArrowDown");
  await complete("", "${celsius}");
  await page.keyboard.type(", ${clientid})");
  await page.getByRole("radio", { name: "At least once" }).check();
  await page.keyboard.press("Control+Enter");
  await card("Test").locator(".sent", { hasText: "VALUES ($1, $2, $3)" }).getByText(/<img src=x.*251,"c_emqx"/).waitFor();
  assert.equal(await page.locator("main img").count(), 0);
  await picture("rule preview");

  await open("rules");
  await page.getByRole("link", { name: "Continue editing" }).click();
  await has("rawsql", sql);
  await has("payload", payload);
  await click("Cancel");
  await click("Cancel", dialog.filter({ hasText: "Discard the unsaved changes?" }));
  await click("Save");
  await heading("ovens").waitFor();
  const [{ id, params }] = (await get("rules/ovens")).actions;
  assert.deepEqual([id, params.sql], ["store", "INSERT INTO t VALUES (${t}, ${celsius}, ${clientid})"]);
});

await step("the error of a rule has a time, and its badge goes with the cause", async () => {
  await send("POST", "rules", { id: "doors", rawsql: `SELECT payload.is_open AS is_open FROM "${MOUNT}doors/+"`, actions: [{ name: "do_nothing" }] });
  const door = await connect(a, "door");
  await door.publishAsync("doors/1", "no JSON", { qos: 1 });
  await open("rules/list/doors");
  await badge("errors").waitFor();
  await page.locator(".last-error time").waitFor();
  await door.publishAsync("doors/1", "{}", { qos: 1 });
  await page.locator(".last-error.mended").waitFor();
  assert.equal(await badge("errors").count(), 0);
  await send("DELETE", "rules/doors");
});

await step("failed SQL and a skipped record are dead letters of their rule", async () => {
  const oven = await connect(a, "oven");
  for (const payload of ["no JSON", '{"celsius": 300}']) await oven.publishAsync("ovens/7", payload, { qos: 1 });
  await open("rules/list/ovens");
  await row("The SQL of the rule", "invalid JSON").waitFor();
  await shows("Retries");
  await act("Skip the oldest waiting record");
  await row("Data to PostgreSQL · store", "300").waitFor();
  await badge("dead letters").waitFor();
  await picture("rule letters");
});

await step("switching off a rule with at_least_once tells the price", async () => {
  await open("rules");
  await click("Switch off", row("ovens"));
  await shows("still acknowledged, but never reach its actions");
  await picture("rule off");
  await confirm();
  assert.equal((await get("rules/ovens")).enabled, false);
  await open("rules/list/ovens");
  await badge("unreachable").waitFor();
  await act("Delete");
  await send("DELETE", "resources/db?yes=true");
});
