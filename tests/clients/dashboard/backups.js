// The continuous backup, a whole backup, and the pause after its restore. Each step builds on the one before.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, rmSync } from "node:fs";
import { promisify } from "node:util";
import { a, act, asViewer, b, card, cells, click, dialog, get, heading, inChinese, logIn, looksRight, open, page, row, send, shows, showsChinese, step, until } from "./browser.js";

const flockmq = async (...words) => (await promisify(execFile)(`${a.root}/bin/flockmq`, words)).stdout.trim();
const setTarget = (place) => flockmq("conf", "set", "backup.target", place);
const statusWith = (holds) => until(() => get("backup").then((status) => holds(status) && status));
const hasAlarm = async (name) => JSON.stringify(await get("alarms/activated")).includes(name);
const fact = (name) => page.locator(`dt:text-is("${name}") + dd`);
const [vault, archive] = [`${a.root}/vault`, `${a.root}/whole.tar.zst`];
mkdirSync(vault, { recursive: true });
const continuous = card("Continuous backup");
const wholeBackup = page.getByRole("link", { name: "Download a whole backup" });

await step("without a target the page has the commands that set one", async () => {
  await open("backups");
  await shows('flockmq conf set backup.key "$(flockmq backup key backup.key)"', "flockmq conf set backup.target /mnt/backups", "s3:RESOURCE/FOLDER");
  await looksRight("no target");
  await inChinese(() => showsChinese("backups", "尚未设置持续备份"));
});

await step("the writer, the lag, and the times with their gap are shown", async () => {
  await flockmq("conf", "set", "backup.key", await flockmq("backup", "key", `${a.root}/backup.key`));
  await setTarget(vault);
  await statusWith(({ spans }) => spans.length === 1);
  await setTarget("off");
  await statusWith(({ node }) => node === null);
  await setTarget(vault);
  const { node, spans } = await statusWith(({ spans }) => spans.length > 1);
  await click("Refresh");
  await row("gap of").waitFor();
  assert.deepEqual([await fact("Target").innerText(), await fact("Written by").innerText()], [vault, node]);
  assert.match(await fact("Lag").innerText(), /^[\d,]+ m?s$/);
  const [later, gap, earlier] = await Promise.all([0, 1, 2].map((at) => cells(continuous.locator("tbody tr").nth(at))));
  assert.deepEqual([later.State, earlier.State, gap.Earliest], ["can be restored", "can be restored", earlier.Latest]);
  assert.equal(gap["Folder of the cluster"], spans[0].cluster);
  await looksRight("times");
  await inChinese(() => showsChinese("backups", "可恢复"));
});

await step("the target is not listed as often as the exports", async () => {
  const asked = [];
  const count = (request) => asked.push(new URL(request.url()).pathname);
  page.on("request", count);
  await until(() => asked.filter((path) => path.endsWith("/data/export")).length >= 2).finally(() => page.off("request", count));
  assert.ok(!asked.some((path) => path.endsWith("/backup")));
});

await step("a failing target shows its error as text, and its alarm leads to the page", async () => {
  const place = `${a.root}/etc/emqx.conf/<img src=x>`;
  await setTarget(place);
  await until(() => hasAlarm("backup_lags"));
  await inChinese(() => showsChinese("alarms", "持续备份滞后超过 10 秒"));
  await card("The continuous backup lags").getByRole("link", { name: "Show the backups" }).click();
  await continuous.getByRole("alert").filter({ hasText: place }).waitFor();
  await fact("Lag").locator(".bad").waitFor();
  assert.equal(await page.locator("main img").count(), 0);
  await looksRight("failing");
  await inChinese(() => showsChinese("backups", "不是目录"));
  await setTarget(vault);
  await until(async () => !(await hasAlarm("backup_lags")));
});

await step("the settings of backups have their Chinese", async () => {
  await inChinese(() => showsChinese("settings", "持续备份的位置"));
});

await step("a viewer sees no backups", () =>
  asViewer(async () => {
    await open("backups");
    await shows("Only administrators see the backups.");
    assert.equal(await wholeBackup.count(), 0);
  }));

await step("a whole backup is downloaded and restored, and the pause is ended", async () => {
  await send("POST", "banned", { as: "clientid", who: "saved" });
  await open("backups");
  const [download] = await Promise.all([page.waitForEvent("download"), wholeBackup.click()]);
  // The address of a file that the page holds in memory begins with `blob:`.
  assert.equal(download.url(), `${a.pages}/api/v4/backup/archive`);
  assert.match(download.suggestedFilename(), /^flockmq-.*\.tar\.zst$/);
  await download.saveAs(archive);

  await click("Log out");
  await page.goto("about:blank");
  for (const node of [b, a]) await node.emqx("stop");
  rmSync(`${a.root}/data`, { recursive: true });
  await flockmq("backup", "restore", archive, "--no-start");
  await a.emqx("start");
  assert.deepEqual((await get("banned")).map(({ who }) => who), ["saved"]);
  await page.goto("/");
  await logIn();

  await until(() => hasAlarm("restore_paused"));
  await open("alarms");
  await inChinese(() => shows("集群在恢复备份后处于暂停状态", "恢复备份后，数据目标、消息来源、桥接和备份已暂停"));
  await card("The cluster is paused after a restore").getByRole("link", { name: "Show the backups" }).click();
  await heading("Backups").waitFor();
  await shows("Its sinks, sources, bridges, discovery and continuous backup are paused.");
  await looksRight("paused");
  await inChinese(() => showsChinese("backups", "本集群由备份恢复而来"));
  await click("Resume the cluster");
  await click("Cancel", dialog);
  assert.ok((await get("backup")).is_paused);
  await act("Resume the cluster");
  await page.getByText("This cluster was restored").waitFor({ state: "detached" });
  await until(async () => !(await hasAlarm("restore_paused")));
});

await step("the backups of two clusters have no gap between them", async () => {
  const { spans } = await statusWith(({ spans }) => new Set(spans.map(({ cluster }) => cluster)).size === 2);
  await click("Refresh");
  await until(async () => (await continuous.getByText("can be restored", { exact: true }).count()) === spans.length);
  assert.equal(await continuous.getByText("gap of").count(), spans.length - 2);
});
