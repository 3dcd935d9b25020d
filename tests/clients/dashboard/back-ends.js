// The sources of authentication and ACL, with a web service that the steps run themselves.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { a, b, card, cells, confirm, connect, get, group, inChinese, looksRight, mayConnect, mayPublish, open, send, shows, showsChinese, step, until } from "./browser.js";

const DELAY_MS = 40;
let isBroken = false;
const service = createServer((request, response) => {
  if (isBroken) return void request.socket.destroy();
  setTimeout(() => response.writeHead(/bad/.test(request.url) ? 403 : 200).end(/stranger/.test(request.url) ? "ignore" : ""), DELAY_MS);
});
await once(service.listen(0, "127.0.0.1"), "listening");
const lines = ["auth_req", "acl_req"].flatMap((kind) =>
  [`url = http://127.0.0.1:${service.address().port}/`, "method = get", "params = user=%u,topic=%t"].map((line) => `auth.http.${kind}.${line}\n`),
);
for (const node of [a, b]) node.write("etc/plugins/emqx_auth_http.conf", `${lines.join("")}auth.http.timeout = 30s\n`);

/** @param {{ name: string }} node @param {string} verb */
const plugin = (node, verb) => send("PUT", `nodes/${node.name}/plugins/emqx_auth_http/${verb}`);
/** @param {string} username */
const as = (username) => ({ username, password: "x" });
/** @param {{ name: string }} node */
const source = (node) => group("HTTP").locator("tr", { hasText: node.name });

/** A step in which these nodes have the plugin. @param {string} name @param {{ name: string }[]} nodes @param {() => Promise<void>} run */
const withPlugin = (name, nodes, run) =>
  step(name, async () => {
    isBroken = false;
    for (const node of nodes) await plugin(node, "load");
    await run().finally(() => send("PUT", "plugins/emqx_auth_http/unload"));
  });

await withPlugin("back ends show their order, and their answers and latency on each node", [b], async () => {
  await open("authentication/sources");
  await shows("The nodes differ in their sources or their order.");
  await plugin(a, "load");
  const client = await connect(b, "good", as("good"));
  for (const name of ["bad", "bad", "stranger"]) assert.equal(await mayConnect(b, name, as(name)), name === "stranger");
  assert.deepEqual([await mayPublish(client, "fine"), await mayPublish(client, "bad")], [true, false]);
  // An explanation asks the service too, and must not count.
  assert.equal((await get("explain?clientid=good&action=publish&topic=other")).result, "allow");
  for (const [at, counts, order] of [
    ["authorization", "1 1 0 0", ["1. Built-in database", "2. HTTP", "3. ACL file"]],
    ["authentication", "1 2 1 0", ["1. Built-in database", "2. HTTP"]],
  ]) {
    await open(`${at}/sources`);
    const shown = await cells(source(b));
    assert.deepEqual(await card("Sources").locator("h3").allTextContents(), order);
    assert.equal([shown.State, shown.Allowed, shown.Denied, shown["No match"], shown.Errors].join(" "), `answers ${counts}`);
    assert.match(shown["Median latency"], /\d m?s$/);
  }
  assert.ok((await get(`nodes/${b.name}/back_ends`))[0].authentication[1].latency_ms_p50 > DELAY_MS / 2);
  assert.equal((await cells(source(a))).State, "not asked yet");
  assert.equal((await cells("external")).Sources, "Built-in database → HTTP → allowed");
});

await withPlugin("back ends show an outage with its node and cause, and its end", [a, b], async () => {
  isBroken = true;
  await until(async () => !(await mayConnect(b, "new", as("new"))) && JSON.stringify(await get("back_ends")).includes('"down"'));
  await open("authentication/sources");
  await shows("Requests fail: HTTP.", `Last error on ${b.name}`);
  await source(b).getByText("down").waitFor();
  await looksRight("back ends");
  await inChinese(() => showsChinese(`authentication/sources?node=${a.name}`, "尚无请求"));
  isBroken = false;
  await until(() => mayConnect(b, "new", as("new")));
  await open("authentication/sources");
  await source(b).getByText("answers").waitFor();
});

await withPlugin("back ends change their order on all nodes", [a, b], async () => {
  await send("POST", "auth_username", as("bad"));
  await until(() => mayConnect(b, "both", as("bad")));
  await open("authentication/sources");
  await card("Sources").getByRole("button", { name: "Ask earlier: HTTP" }).press("Enter");
  await shows("auth_order");
  await confirm();
  await card("Sources").getByRole("heading", { name: "1. HTTP" }).waitFor();
  for (const node of [a, b]) assert.ok(!(await mayConnect(node, "both", as("bad"))));
});

service.close().closeAllConnections();
