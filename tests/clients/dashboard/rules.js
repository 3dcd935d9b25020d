// Rules, from the first statement to their dead letters.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { a, act, actWithLoss, asViewer, b, card, click, confirm, connect, dialog, fill, get, group, heading, inChinese, loaded, MOUNT, ODD } from "./browser.js";
import { looksRight, open, page, picture, row, send, shows, showsChinese, step, submit, until } from "./browser.js";

const SQL = `SELECT\n  clientid, float(payload.celsius) AS celsius\nFROM\n  "${MOUNT}ovens/+"\nWHERE\n  payload.celsius > 250`;
const heat = (oven, celsius) => oven.publishAsync("ovens/7", JSON.stringify({ celsius }), { qos: 1 });

/** A web server that answers with `status`, and keeps the requests that it has taken. */
async function webServer() {
  const web = { status: 200, taken: [] };
  const server = createServer(async (request, response) => {
    const body = await text(request).catch(() => "");
    if (web.status === 200 && body) web.taken.push(`${request.url} ${request.headers["x-site"]} ${JSON.parse(body).celsius}`);
    response.writeHead(web.status).end();
  });
  await once(server.listen(0, "127.0.0.1").unref().on("connection", (socket) => socket.unref()), "listening");
  return Object.assign(web, { host: `127.0.0.1:${server.address().port}` });
}

async function writeSql(oven) {
  await fill({ rawsql: 'SELECT *\nFROM "ovens/+" WHEER qos = 1' }, page);
  await page.keyboard.press("Control+Enter");
  await page.locator("mark", { hasText: "WHEER" }).waitFor();
  await shows("line 2, column 16");
  await picture("rule syntax error");
  await fill({ event: ["$events/client_connected"] }, page);
  await click("Use its example");
  await card("Test").locator("[name=peername]").waitFor();
  await fill({ rawsql: SQL, payload: '{"celsius": 20}' }, page);
  await click("Test with this sample");
  await shows("No result");
  await click("Test with live data");
  await until(() => heat(oven, 300).then(() => card("Test").locator("pre").count()));
  await shows(/"celsius": 300/, "<img src=x", "JSON null");
}

async function addActions(web) {
  await group("Add an action").locator("[value=data_to_webserver]").click();
  await click("New resource");
  await fill({ type: ["web_hook"], id: "plant-api", url: `https://${web.host}` });
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), click("Upload", dialog.locator(".field:has([name=cacertfile])"))]);
  await chooser.setFiles({ name: "plant-ca.pem", mimeType: "text/plain", buffer: Buffer.from(a.read("etc/certs/cacert.pem")) });
  await dialog.locator("[name=cacertfile][readonly]").waitFor();
  await click("Test connection");
  await dialog.locator(".bad", { hasText: web.host }).waitFor();
  await looksRight("rule resource");
  await fill({ url: `http://${web.host}` });
  await click("Test connection");
  await shows("The connection works.");
  await confirm();
  assert.equal((await get("resources/plant-api")).config.cacertfile.filename, "plant-ca.pem");
  await fill({ path: "/hot" }, page);
  await page.getByPlaceholder("Name").nth(1).fill("x-site");
  await page.getByPlaceholder("Value").nth(1).fill("north");
  await group("Add an action").locator("[value=republish]").click();
  await fill({ target_topic: `${MOUNT}alerts/ovens`, payload_tmpl: "${celsius}" }, page);
}

/** Lets the server reject a result, and waits for its dead letter. */
async function reject(web, oven, celsius) {
  web.status = 400;
  await heat(oven, celsius);
  await until(async () => (await get("rules/hot-ovens/dead_letters")).length === 1);
  web.status = 200;
  await open("rules/list/hot-ovens");
  await row("/hot", "400").waitFor();
}

async function addFallback(web, oven) {
  await page.getByRole("link", { name: "Change", exact: true }).click();
  await page.getByText("Fallbacks (0)").first().click();
  await group("Add a fallback").first().locator("[value=republish]").click();
  await fill({ target_topic: `${MOUNT}alerts/unsent`, payload_tmpl: "${celsius}" }, page.locator(".fallbacks").first());
  await click("Save");
  await heading("hot-ovens").waitFor();
  web.status = 400;
  await heat(oven, 304);
  await until(() => oven.got.includes("alerts/unsent 304.0"));
}

await step("a rule is written, tested, watched, repaired and deleted", async () => {
  const [web, oven] = [await webServer(), await connect(a, ODD)];
  await oven.subscribeAsync("alerts/#");
  await open("rules");
  await click("New rule");
  await writeSql(await connect(b, `${ODD}2`));
  await addActions(web);
  await fill({ id: "hot-ovens", description: "Ovens above 250 °C" }, page);
  await looksRight("rule editor");
  await inChinese(() => showsChinese("rules/edit", "大于任何数字"));
  await click("Save");
  await heading("hot-ovens").waitFor();

  await send("POST", "messages/trace", { topic: `${MOUNT}ovens/#`, seconds: 600 });
  await heat(oven, 301);
  await until(() => web.taken.includes("/hot north 301") && oven.got.includes("alerts/ovens 301.0"));
  await open("traces/messages");
  await page.mouse.move(0, 0);
  await row("ovens/7", "rule").getByRole("link").first().click();
  await shows("has passed it to");
  await picture("rule trace");
  await page.getByRole("link", { name: "hot-ovens" }).click();
  await send("DELETE", "messages/trace");

  await reject(web, oven, 302);
  await looksRight("rule page");
  await inChinese(() => showsChinese("rules/list/hot-ovens", "应答为"));
  await asViewer(async () => {
    await row("/******").waitFor();
    const reading = ["Columns", "Download CSV", "Time", "Target", "Cause", "Payload", "Show"];
    assert.deepEqual(await page.locator(".page-head, .card").locator("button, .button").allInnerTexts(), reading);
  });
  await act("Resend all");
  await until(() => web.taken.includes("/hot north 302"));
  await reject(web, oven, 303);
  assert.equal(await page.locator("main img").count(), 0);
  await actWithLoss("Delete all", page, "dead letter");
  assert.deepEqual(await get("rules/hot-ovens/dead_letters"), []);
  await addFallback(web, oven);

  web.status = 503;
  await heat(oven, 305);
  await open("rules/flow");
  await heading("Rules").waitFor();
  await shows("Longest wait", "503 Service Unavailable");
  await looksRight("rule flow");
  if (process.env.PICTURES) await page.locator(".card:has(.flow)").screenshot({ path: `${process.env.PICTURES}/rule.png` });
  await open("rules/resources");
  await loaded();
  await picture("rule resources");
  await act("Change", row("plant-api"), { description: "changed in use" });
  await click("Delete", row("plant-api", "changed in use"));
  await submit();
  await shows("Switch these rules off first");
  await click("Cancel", dialog);
  await open("rules");
  await act("Switch off", row("hot-ovens"));
  assert.equal((await get("rules/hot-ovens")).enabled, false);
  await picture("rule list");
  await open("rules/list/hot-ovens");
  await act("Delete");
  await shows("There are no rules yet.");
  await open("rules/resources");
  await act("Change", row("plant-api"), { description: ODD });
  await actWithLoss("Delete", row("plant-api", ODD), "1 record of the buffer hot-ovens");
  assert.deepEqual(await get("resources"), []);
});
