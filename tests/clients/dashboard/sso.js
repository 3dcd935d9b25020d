// Single sign-on through a balancer, against a real provider on another site. Called by dashboard_sso.sh.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { a, apply, card, click, fill, get, heading, inChinese, logIn, looksRight, ODD, open, page, row, send, shows, showsChinese, step, until } from "./browser.js";
import { CLIENT, IdentityProvider } from "./identity-provider.js";

const [dashboard, issuer] = process.env.SITES.split(" ");
const read = (file) => readFileSync(`${process.env.NODES}/${file}`, "utf8");
const person = (name, role, customer) => ({ email: `${name}@example.com`, email_verified: true, realm_access: { roles: ["staff", role] }, customer });
const people = {
  ann: { ...person("ann", "mq-admin", "@platform"), name: ODD },
  bob: person("bob", "mq-operator", "acme"),
  roleless: person("roleless", "sales", "@platform"),
  tenantless: person("tenantless", "mq-admin"),
  unverified: { ...person("ann", "mq-admin", "@platform"), email_verified: false },
};
const provider = new IdentityProvider({ issuer, redirect: dashboard, people, tls: { key: read("site.key"), cert: read("site.pem") } });
await provider.start();

const [context, main] = [page.context(), page.locator("main")];
const forgetPerson = () => context.clearCookies({ domain: new URL(issuer).hostname });
const pressSso = () => page.locator(".sso button").click();
async function identify(window, name) {
  await fill({ person: name }, window);
  await click("Continue", window);
}
async function signOn(name) {
  await forgetPerson();
  await pressSso();
  await identify(page, name);
}
async function testAs(name, [test, goOn] = ["Test", "Log in at the provider"]) {
  await forgetPerson();
  await click(test);
  const [window] = await Promise.all([context.waitForEvent("page"), click(goOn)]);
  await fill({ person: name }, window);
  // The window may close before a click would return.
  await window.evaluate(() => void setTimeout(() => document.forms[0].submit()));
  await until(() => window.isClosed());
}
const cookies = async () => (await context.cookies(dashboard)).map(({ name, value }) => `${name}=${value}`).join("; ");

/** Checks the status of a request on each of the three nodes. */
async function allNodesAnswer(status, path, cookie) {
  const seen = new Set();
  await until(async () => {
    const answer = await context.request.get(`${dashboard}api/v4/${path}`, { headers: cookie ? { cookie } : {} });
    assert.equal(answer.status(), status);
    return seen.add(answer.headers()["x-node"]).size === 3;
  });
}
async function isRefused(english, chinese) {
  await shows(english);
  await inChinese(() => shows(chinese));
  await allNodesAnswer(401, "clients");
}

await step("the form tests unsaved settings, and saves them", async () => {
  await send("POST", "users", { username: "rescue", password: "emergency-1" });
  await send("POST", "tenants", { name: "acme" });
  await context.clearCookies();
  await page.goto(`${dashboard}#/accounts/sso`);
  await logIn("rescue", "emergency-1");
  assert.equal(await main.locator("[name=redirect_url]").inputValue(), dashboard);
  await fill({ issuer, ...CLIENT, client_secret: "mistyped" }, main);
  await click("Test");
  await shows("UnknownIssuer");
  await fill({ cacertfile: "etc/certs/company.pem" }, main);
  await testAs("ann");
  await shows("invalid_client");
  await fill(CLIENT, main);
  await testAs("ann");
  await shows("This person would have no access.", "the claim groups is missing", "mq-admin", "<img src=x");
  await inChinese(() => shows("缺少声明 groups"));
  await fill({ role_claim: "realm_access.roles", administrators: "mq-admin", operators: "mq-operator", tenant_claim: "customer", platform_value: "@platform" }, main);
  await shows("The form has changed since this test.");
  await inChinese(async () => {
    await testAs("bob", ["测试", "前往提供方登录"]);
    await showsChinese("accounts/sso", "此人将可以访问");
  });
  assert.deepEqual(await card("Test a login").locator("dd").allInnerTexts(), ["sso:bob@example.com", "operator", "acme"]);
  await looksRight("sso form");
  assert.deepEqual(await get("settings/history"), []);
  await fill({ enable: true }, main);
  await click("Review");
  await apply("dashboard.sso.issuer", "******");
  await until(async () => (await main.locator("[name=client_secret]").inputValue()) === "******");
  await testAs("ann");
  await shows("the whole platform", "rescue");
  await click("Log out");
  await shows("Log in with SSO");
});

await step("a person logs in, is audited and logs out on all nodes", async () => {
  await page.goto(a.address);
  await page.getByRole("link", { name: dashboard }).click();
  await shows("Log in with SSO");
  await looksRight("sso login");
  await open("accounts/audit");
  await signOn("ann");
  await row("sso:ann@example.com", "sso/callback").waitFor();
  assert.equal(page.url(), `${dashboard}#/accounts/audit`);
  assert.equal(await page.getByText("Change my password").count(), 0);
  await looksRight("sso audit");
  const cookie = await cookies();
  await allNodesAnswer(200, "users", cookie);
  await click("Log out");
  await shows("Log in with SSO");
  await allNodesAnswer(401, "users", cookie);
});

await step("a customer logs in in Chinese, until the tenant is deleted", async () => {
  await open("clients");
  await inChinese(async () => {
    await signOn("bob");
    await shows("sso:bob@example.com · acme");
    await allNodesAnswer(200, "clients");
    await allNodesAnswer(403, "nodes");
    await send("DELETE", "tenants/acme");
    await shows("使用单点登录");
    await signOn("bob");
    await shows("你的账号无权访问");
    await looksRight("sso refusal zh");
  });
});

await step("people without a role or a tenant stay out", async () => {
  for (const name of ["roleless", "tenantless"]) {
    await signOn(name);
    await isRefused("Your account has no access", "你的账号无权访问");
  }
  await signOn("unknown");
  await isRefused("has refused the login", "拒绝了此次登录");
});

await step("a person without a verified address gets in, but not under that address", async () => {
  await signOn("unverified");
  await heading("Clients").waitFor();
  assert.equal(await page.getByText("sso:ann@example.com").count(), 0);
  await shows("sso:unverified");
  await click("Log out");
});

await step("keys are rotated in the middle of a login", async () => {
  await forgetPerson();
  await pressSso();
  await page.locator("[name=person]").waitFor();
  provider.rotateKey();
  await identify(page, "ann");
  await heading("Clients").waitFor();
  await click("Log out");
});

await step("a wrong audience is refused", async () => {
  provider.overrides = { aud: "another-application" };
  await signOn("ann");
  await isRefused("is not valid", "应答无效").finally(() => (provider.overrides = null));
});

await step("a repeated code is refused, also with the cookie of its login", async () => {
  await forgetPerson();
  await pressSso();
  await page.locator("[name=person]").waitFor();
  const attempt = await context.cookies(dashboard);
  const [back] = await Promise.all([page.waitForRequest((one) => one.url().startsWith(`${dashboard}?code=`)), identify(page, "ann")]);
  await click("Log out");
  await shows("Log in with SSO");
  await page.goto(back.url());
  await isRefused("This login has expired", "此次登录已过期");
  await context.addCookies(attempt);
  await page.goto(back.url());
  await isRefused("has refused the login", "拒绝了此次登录");
});

await step("the provider is down: sessions and local accounts go on", async () => {
  await signOn("ann");
  await shows("sso:ann@example.com");
  provider.stop();
  await allNodesAnswer(200, "clients");
  await click("Log out");
  const aware = new Set();
  await until(async () => {
    const answer = await context.request.post(`${dashboard}api/v4/sso/login`);
    return (await answer.json()).message === "sso_provider_down" && aware.add(answer.headers()["x-node"]).size === 3;
  });
  await pressSso();
  await isRefused("Local accounts still work.", "本地账号仍可登录");
  await logIn("rescue", "emergency-1");
  await open("accounts/sso");
  await click("Test");
  await shows("Connection refused");
  await fill({ enable: false }, main);
  await click("Review");
  await apply("on → off");
  assert.equal(await get("sso/login"), null);
});

await step("logins have crossed nodes, and no log has a token", async () => {
  const balancer = read("access.log");
  const steps = [...balancer.matchAll(/^(\S+) POST \S+sso\/(login|callback)/gm)];
  assert.ok(steps.some(([, node, name], at) => name === "callback" && steps[at - 1][2] === "login" && steps[at - 1][1] !== node));
  const logs = ["a", "b", "c"].flatMap((node) => readdirSync(`${process.env.NODES}/${node}/log`).map((file) => read(`${node}/log/${file}`))).join();
  assert.match(logs, /it was issued to another client: its audience is .*another-application/);
  assert.match(logs, /invalid_grant/);
  for (const { code, tokens } of provider.secrets)
    assert.ok(!logs.includes(code) && ![...tokens, "s3cr3t"].some((secret) => (logs + balancer).includes(secret)));
});
provider.stop();
