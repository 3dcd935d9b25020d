// The security report.
import assert from "node:assert/strict";
import { a, card, get, looksRight, open, step } from "./browser.js";

await step("the security report has each port with its causes, and each finding with its remedy", async () => {
  const report = await get(`nodes/${a.name}/security`);
  await open(`security?node=${a.name}`);
  const [ports, findings] = [card(`Ports of ${a.name}`), card(`Findings on ${a.name}`)];
  const plain = ports.getByRole("row").filter({ hasText: "mqtt:tcp:external" });
  await plain.getByText("anybody").waitFor();
  await plain.getByText("Details").click();
  await plain.getByText("allow_anonymous = true").waitFor();
  await findings.getByText(/set .*allow_anonymous/).first().waitFor();
  assert.equal(await ports.locator("tbody tr").count(), report.ports.length);
  assert.equal(await findings.locator("tbody tr").count(), report.findings.length);
  await looksRight("security");
});
