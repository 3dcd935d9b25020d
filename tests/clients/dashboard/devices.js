// The page of the devices.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { a, b, cells, connect, inChinese, looksRight, ODD, open, page, row, shows, showsChinese, step } from "./browser.js";

const flockmq = (...words) => promisify(execFile)(`${a.root}/bin/flockmq`, words);

await step("without the setting the page names its command", async () => {
  await open("devices");
  await shows("flockmq conf set broker.last_seen 30d");
});

await step("devices are listed with their state, and can be filtered", async () => {
  await flockmq("conf", "set", "broker.last_seen", "30d");
  const pump = await connect(b, "pump-7");
  await (await connect(b, ODD)).endAsync();
  await flockmq("users", "add", "spare-1", "a-long-secret");
  await open("clients");
  await open("devices");
  await row("normal").waitFor();
  assert.deepEqual([(await cells(row("pump-7"))).State, (await cells(row("normal"))).State], ["online", "offline"]);
  assert.equal(await page.locator("main img").count(), 0);
  await looksRight("list");
  await inChinese(() => showsChinese("devices", "离线"));
  await open("devices?state=never");
  await row("spare-1").filter({ hasText: "never seen" }).waitFor();
  await open("devices?state=hour");
  await shows("No device matches.");
  await pump.endAsync();
});
