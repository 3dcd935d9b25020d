// A cluster as shipped leads from its empty overview to a first message.
import assert from "node:assert/strict";
import { exec } from "node:child_process";
import { promisify } from "node:util";
import { act, b, card, cells, click, heading, inChinese, looksRight, mayConnect, ODD, page, showsChinese, step } from "./browser.js";

await step("the first steps add a user, name a refused device, and show the message of their command", async () => {
  const steps = card("First steps");
  await steps.getByText("None has come yet.").waitFor();
  await looksRight("first steps");
  await act("Add a user", steps, { username: " pump 1 ", password: `it's "$HOME" !1` });
  assert.ok(!(await mayConnect(b, ODD, { username: "pump 1", password: "wrong" })));
  assert.equal((await cells("onerror")).Cause, "The user name or the password is wrong.");
  await promisify(exec)(await steps.getByLabel("Command for a terminal", { exact: true }).inputValue());
  await steps.getByRole("status").getByText("It works").waitFor();
  await looksRight("first steps done");
  await inChinese(() => showsChinese("", "快速开始"));
  await click("Hide");
  await page.reload();
  await heading("Overview").waitFor();
  assert.equal(await steps.count(), 0);
});
