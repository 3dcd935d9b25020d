// A source of logins in a real PostgreSQL.
import assert from "node:assert/strict";
import { act, b, card, click, fill, mayConnect, open, page, step } from "./browser.js";
import { PORT, withPostgres } from "./postgres.js";

await step("a source in PostgreSQL is tested in its form, and its verdicts are those that devices get", () =>
  withPostgres(async (sql) => {
    await sql(`CREATE USER broker PASSWORD 'hidden-1'; CREATE TABLE mqtt_user (username text, password_hash text, salt text, is_superuser bool);
      INSERT INTO mqtt_user VALUES ('meter', encode(sha256('right'), 'hex'), '', false); GRANT SELECT ON mqtt_user TO broker`);
    const [form, tester] = ["form", ".card"].map((part) => page.locator(`.source-editor > ${part}`));
    const test = async (password, verdict) => {
      await fill({ username: "meter", password }, tester);
      assert.equal(await tester.locator(".message").count(), 0, "an edit removes the verdict");
      await click("Test", tester);
      await tester.getByText(verdict).waitFor();
    };
    await open("authentication/new?type=pgsql");
    await fill({ name: "db", server: ` 127.0.0.1:${PORT} `, database: "postgres", username: "broker", password: "wrong" }, form);
    await test("right", "password authentication failed");
    await fill({ password: "hidden-1" }, form);
    await test("wrong", "Denied.");
    await test("right", "Allowed.");
    await click("Save");
    await card("Sources").waitFor();
    const logsIn = (password) => mayConnect(b, "meter", { username: "meter", password });
    assert.deepEqual([await logsIn("right"), await logsIn("wrong")], [true, false]);
    await act("Remove", card("Sources"));
    assert.ok(!(await logsIn("right")));
  }),
);
