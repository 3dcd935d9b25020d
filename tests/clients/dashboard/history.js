// The page of a node, and the history of living, dead and former members.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { a, b, card, click, connect, get, heading, inChinese, looksRight, open, page, row, send, shows, showsChinese, step, until } from "./browser.js";

const GONE = "gone@127.0.0.1";
/** @param {string} name */
const chart = (name) => page.getByRole("slider", { name, exact: true });

/** The values of a chart's first step, read with the keyboard. @param {string} name @returns {Promise<string>} */
async function firstValues(name) {
  await chart(name).press("Home");
  return chart(name).getAttribute("aria-valuetext");
}

await step("the name of a node leads to its page, and that to its clients and counters", async () => {
  await connect(a, "here");
  await connect(b, "there");
  for (const at of ["cluster", "clients", "clients/there", "listeners", "nodes", ""]) {
    await open(at);
    await page.getByRole("link", { name: b.name, exact: true }).first().click();
    await heading(b.name).waitFor();
  }
  await shows("The node runs.", "Open files");
  await row("mqtt:tcp:external", String(b.port), "open").waitFor();
  await row(a.name, "connected").waitFor();
  await chart("Memory").waitFor();
  await looksRight("node");
  await inChinese(() => showsChinese(`nodes/${b.name}`, "打开的文件"));
  await page.getByRole("link", { name: "Connected clients" }).click();
  await shows("1 found");
  await row("there").waitFor();
  await page.goBack();
  await page.locator("main").getByRole("link", { name: "Counters" }).click();
  await until(async () => (await page.locator("[name=node]").inputValue()) === b.name);
  await open("nodes/nobody@127.0.0.1");
  await shows("No node of this name");
});

await step("a week of history has a former member in its sums, by node and as a file", async () => {
  // Both nodes ran from six days ago until two days ago, and only the disk of one node knows it.
  const first = Math.floor(Date.now() / 1_800_000) - 288;
  const lines = [[GONE, 700], [b.name, 200]].map(([node, clients]) => {
    const stepOf = (number, ticks, value) => ({ number, ticks, values: Array(16).fill(ticks * value) });
    const steps = Array.from({ length: 192 }, (_, at) => stepOf(first + at, 180, clients + 100 * Math.sin(at / 8)));
    return JSON.stringify([node, [[stepOf((first + 191) * 180, 1, clients)], [], steps]]);
  });
  await b.emqx("stop");
  b.write("data/load_history.1.jsonl", lines.join("\n"));
  await b.emqx("start");
  await until(async () => (await get("monitor/latest")).some((one) => one.node === GONE));
  await open("");
  await click("7 days");
  await shows("steps of 30 min");
  await until(async () => /clients 900,/.test(await firstValues("Connected clients")));
  await looksRight("week");
  const zoomed = () => page.locator(".chart button").count();
  await until(async () => {
    await chart("Memory").dragTo(chart("Memory"), { sourcePosition: { x: 100, y: 50 }, targetPosition: { x: 200, y: 50 } });
    return (await zoomed()) > 1;
  });
  await click("Zoom out");
  await until(async () => (await zoomed()) === 0);
  await click("By node");
  await until(async () => (await firstValues("Connected clients · clients")).endsWith(`${b.name} 200, ${GONE} 700`));
  const [file] = await Promise.all([page.waitForEvent("download"), click("Download CSV")]);
  assert.equal(readFileSync(await file.path(), "utf8").split("\n").filter((line) => line.includes(GONE)).length, 192);
  await page.getByRole("link", { name: "Former members: 1" }).click();
  await row(GONE, "former member").getByRole("link").click();
  await card("Last known state").getByText("700", { exact: true }).first().waitFor();
});

await step("a dead node keeps its page, also after its removal", async () => {
  for (const id of ["one", "two", "three"]) await connect(b, id);
  await until(async () => (await get("monitor/latest")).find((one) => one.node === b.name)?.series.connections[0] === 3);
  process.kill(Number(await b.emqx("pid")), "SIGKILL");
  await open("");
  await page.locator(".health.bad").getByRole("link", { name: b.name }).click();
  await heading(b.name).waitFor();
  await shows("Not running, or out of reach", "A member is down");
  await card("Connections from other nodes").locator(".badge.bad").waitFor();
  await looksRight("dead node");
  await inChinese(() => shows("最后已知状态"));
  await send("POST", "cluster/force-leave", { node: b.name });
  await open(`nodes/${b.name}`);
  await shows("This node is no longer a member.");
  assert.equal(await card("Last known state").locator("dd").first().innerText(), "3");
  await chart("Connected clients").waitFor();
});
