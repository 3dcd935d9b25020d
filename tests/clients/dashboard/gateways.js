// The page of the gateways, with a STOMP client.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createConnection } from "node:net";
import { a, apply, card, click, confirm, dialog, get, looksRight, open, page, picture, row, shows, step, submit } from "./browser.js";

await step("a gateway gets an address, is loaded, shows its client and is unloaded", async () => {
  const stomp = card("STOMP");
  // With EMQX_COMPAT=5 the gateway would ask the authenticators of MQTT, which do not know `guest`.
  execFileSync(`${process.argv[2]}/bin/emqx_ctl`, ["conf", "set", "auth_gateways=none"]);
  await open("gateways");
  await click("Change", stomp);
  await submit({ '"stomp.listener"': `127.0.0.1:${a.port + 8}` });
  await apply("stomp.listener");
  await page.keyboard.press("Escape");
  // The nodes share one host, so only one of them can have the address.
  await open(`gateways?node=${a.name}`);
  await click("Load", stomp);
  await shows("Load: emqx_stomp");
  assert.equal(await dialog.getByRole("alert").count(), (await get(`nodes/${a.name}/plugins/emqx_stomp/warnings`)).length);
  await picture("gateway warnings");
  await confirm();
  await row("stomp:tcp", `127.0.0.1:${a.port + 8}`, a.name, "open").waitFor();
  const socket = createConnection(a.port + 8, "127.0.0.1").on("error", () => {});
  socket.write("CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\0");
  assert.match(String(await once(socket, "data")), /^CONNECTED/);
  await open(`gateways?node=${a.name}`);
  await stomp.getByText("Clients: 1").waitFor();
  await looksRight("gateways");
  await stomp.getByText("Clients: 1").click();
  await row("guest", "STOMP").waitFor();
  await open(`gateways?node=${a.name}`);
  await click("Unload", stomp);
  await shows("its clients are disconnected");
  await Promise.all([once(socket, "close"), confirm()]);
  await stomp.getByText("not loaded").waitFor();
});
