// Adding, changing and removing listeners.
import assert from "node:assert/strict";
import { a, apply, b, click, confirm, connect, dialog, get, inChinese, mayConnect, open, picture, row, shows, showsChinese, step, submit, until } from "./browser.js";

await step("a listener is changed, and each node keeps its address and its clients", async () => {
  const client = await connect(b, "stays");
  await open("listeners");
  await click("Change", row("mqtt:tcp:external"));
  await submit({ max_connections: "4321", lines: "rate_limit = 100KB,10s" });
  await apply("→ 4321", "listener.tcp.external.rate_limit");
  for (const node of [a, b]) await row(`127.0.0.1:${node.port}`, "4,321").waitFor();
  assert.ok(client.connected);
  await inChinese(() => showsChinese("listeners", "添加监听器"));
});

await step("a listener is added and removed, and a node that is away is named", async () => {
  // Two nodes on one host cannot open the same port.
  await b.emqx("stop");
  await until(async () => (await get("nodes")).filter((node) => node.node_status === "Running").length === 1);
  const added = { port: a.port + 8 };
  await open("listeners");
  await click("Add a listener");
  await submit({ name: "external" });
  await dialog.getByText("There is one of that name already.").waitFor();
  await submit({ name: "plant" });
  await submit({ address: `127.0.0.1:${a.port + 7}` });
  await dialog.getByText("Nothing has changed.").waitFor();
  await picture("port in use");
  await submit({ address: `127.0.0.1:${added.port}` });
  await apply(`No answer from ${b.name}`);
  await shows("The change is saved");
  await confirm();
  assert.ok(await mayConnect(added, "new"));
  await click("Remove", row("mqtt:tcp:plant"));
  await apply("listener.tcp.plant");
  await confirm();
  await row("mqtt:tcp:plant").waitFor({ state: "detached" });
  await until(async () => !(await mayConnect(added, "new")));
});
