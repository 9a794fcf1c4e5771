// Tests sign-in, sessions, and the pages that each role can see.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, test } from "node:test";
import { launch, open } from "./browser.js";
import { Cluster, eventually, plugin } from "./nodes.js";

const [browser, cluster] = [await launch(), new Cluster()];
after(() => Promise.all([browser.close(), cluster.stop()]));
before(async () => {
  await cluster.start(1);
  await cluster.run("tenant create shop");
  for (const name of ["payroll", "shop/orders"]) await cluster.run(`fsm create ${name}`, plugin("kv"));
});

test("a link is good once, and its session lasts until signing out", async (t) => {
  const link = await cluster.link();
  const ui = await open(t, browser, link);
  assert.equal(ui.page.url(), `${cluster.url}/ui/#/`);
  const second = await open(t, browser, link);
  await second.sees("This link was already used");
  await second.inspect("door");
  await ui.page.reload();
  await ui.sees("Healthy");
  const kept = await ui.page.evaluate(() => sessionStorage["coracle.session"]);
  const [cookie] = await ui.page.context().cookies();
  assert.ok(cookie.httpOnly && !(link + kept + cookie.value).includes(cluster.token));
  /** @param {Record<string, string>} headers */
  const status = async (headers) => (await fetch(`${cluster.url}/v1/fsms`, { headers })).status;
  const [jar, secret] = [{ Cookie: `${cookie.name}=${cookie.value}` }, { "Coracle-Console": JSON.parse(kept).secret }];
  assert.deepEqual([await status(jar), await status(secret), await status({ ...jar, ...secret })], [401, 401, 200]);
  await ui.press("Sign out");
  await ui.sees("Open the console with a link");
  assert.equal(await status({ ...jar, ...secret }), 401);
  await ui.page.goto(await cluster.link());
  await ui.sees("Healthy");
});

test("a page on another port can neither read, write nor frame", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  const { secret } = JSON.parse(await ui.page.evaluate(() => sessionStorage["coracle.session"]));
  const server = createServer((_, reply) =>
    reply.setHeader("Content-Type", "text/html").end(`<iframe src="${cluster.url}/ui/"></iframe>`),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const other = await ui.page.context().newPage();
  await other.goto(`http://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}`);
  const outcomes = await other.evaluate(
    async ([url, leaked]) => {
      /** @type {RequestInit} */
      const write = { method: "POST", credentials: "include", body: new Blob(["put planted 1"]) };
      await fetch(`${url}/v1/fsms/payroll/apply`, { ...write, mode: "no-cors" }).catch(() => {});
      const tried = await Promise.allSettled([
        fetch(`${url}/v1/fsms`, { credentials: "include" }),
        fetch(`${url}/v1/fsms/payroll/apply`, { ...write, headers: { "Coracle-Console": leaked } }),
      ]);
      return tried.map((result) => result.status);
    },
    [cluster.url, secret],
  );
  assert.deepEqual(outcomes, ["rejected", "rejected"]);
  assert.equal((await cluster.request("POST", "/v1/fsms/payroll/query", "get planted")).status, 422);
  assert.match(other.frames()[1].url(), /^chrome-error:/);
});

test("the content policy stops markup and inline style, and these tests would notice", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  await assert.rejects(
    ui.page.evaluate(() => document.body.insertAdjacentHTML("beforeend", "<b>")),
    /TrustedHTML/,
  );
  await ui.page.evaluate(() => document.body.setAttribute("style", "color: red"));
  await eventually(() =>
    assert.deepEqual(ui.faults, ["violated require-trusted-types-for", "violated style-src-attr"]),
  );
  ui.faults.length = 0;
});

test("a tenant sees and uses its own, and nothing else", async (t) => {
  const ui = await open(
    t,
    browser,
    await cluster.link(await cluster.run("token create access grocer --role admin --tenant shop")),
  );
  await ui.sees(/^State machines Plugins Slow commands Tenants Tokens Audit trail$/, ui.part("Pages"));
  const [filtered] = await Promise.all([ui.page.waitForResponse(/availability=available/), ui.press("1 available")]);
  assert.equal((await filtered.json()).matching, 1);
  await ui.inspect("tenant");
  await ui.page.getByRole("link", { name: "shop/orders" }).click();
  await ui.fill({ Command: "put pears 3" });
  await ui.press("Send command");
  await ui.sees("ok", ui.part("Response"));
  await ui.go("fsms/payroll");
  await ui.sees("has only admin on tenant shop");
  await ui.go("backups");
  await ui.sees("requires more permissions");
});

for (const rights of ["admin --tenant shop", "deploy --fsm shop/orders", "read --tenant shop", "monitor"]) {
  test(`every page that is offered to the role ${rights} works`, async (t) => {
    const ui = await open(
      t,
      browser,
      await cluster.link(await cluster.run(`token create access visitor --role ${rights}`)),
    );
    ui.page.on("response", (response) => response.status() === 403 && ui.faults.push(response.url()));
    /** @param {string} menu */
    const visit = async (menu) => {
      const links = await ui.part(menu).getByRole("link").all();
      assert.ok(links.length >= 2);
      for (const link of links) {
        await ui.go(String(await link.getAttribute("href")).slice(2));
        await ui.page.locator(".loading").first().waitFor({ state: "detached" });
        assert.deepEqual(await ui.page.locator(".notice.bad").allInnerTexts(), []);
        assert.doesNotMatch(await ui.front.innerText(), /payroll/);
      }
    };
    await visit("Pages");
    if (rights === "monitor") return;
    await ui.go("fsms/shop%2Forders");
    assert.equal(await ui.button("Send command").isDisabled(), rights.startsWith("read"));
    await visit("Fsm tabs");
  });
}

test("a token is made and revoked, which ends its session and is audited", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  await ui.go("tokens");
  await ui.press("New token");
  await ui.fill({ Name: "<b>till", "Only this tenant": "shop", "Only this fsm": "orders" });
  await ui.field("Role").selectOption("write");
  await ui.press("Create");
  await ui.sees(/\w/, ui.page.getByRole("alert"));
  await ui.inspect("token-new");
  await ui.fill({ Name: "till" });
  await ui.press("Create");
  const token = await ui.part("Token").locator("pre").innerText();
  await ui.press("Close");
  await ui.sees("till write fsm shop/orders in 30 days");
  // The browser fires a dialog's `close` event, which removes the dialog, after the click has returned.
  await eventually(async () => assert.ok(!(await ui.page.content()).includes(token)));
  await ui.inspect("tokens");
  const till = await open(t, browser, await cluster.link(token));
  await ui.press("Revoke", ui.row("till"));
  await ui.press("Revoke");
  await till.sees("The session has ended");
  assert.doesNotMatch(await till.front.innerText(), /orders/);
  await ui.go("audit");
  await ui.inspect("audit");
  await ui.part("Filter").fill("revoke");
  await ui.sees(/1 of 1 .* admin revokeAccess ok/);
});

test("a tenant is made, changed and removed, but never overwritten", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  await ui.go("tenants");
  await ui.press("New tenant");
  await ui.fill({ Name: "shop", fsms: "4", memory_bytes: "9007199254740993" });
  await ui.press("Save");
  await ui.sees("shop already exists");
  await ui.fill({ Name: "bakery" });
  await ui.press("Save");
  await ui.press("Quotas", ui.row("bakery"));
  await ui.fill({ fsms: "5" });
  await ui.press("Save");
  await ui.sees("bakery 0 of 5");
  assert.match(await (await cluster.request("GET", "/v1/tenants/bakery")).text(), /"memory_bytes":9007199254740993/);
  await ui.inspect("tenants");
  await ui.press("Remove", ui.row("bakery"));
  await ui.press("Remove");
  await ui.row("bakery").waitFor({ state: "detached" });
});

test("a dialog does not undo a newer change of the quotas", async (t) => {
  await cluster.request("PUT", "/v1/tenants/dairy", { quotas: { fsms: 1 } });
  t.after(() => cluster.request("DELETE", "/v1/tenants/dairy"));
  const ui = await open(t, browser, await cluster.link());
  await ui.go("tenants");
  await ui.press("Quotas", ui.row("dairy"));
  await cluster.request("PUT", "/v1/tenants/dairy", { quotas: { fsms: 2 } });
  await ui.press("Save");
  await ui.sees(/has changed this setting/);
});

test("the theme follows the system until the other is chosen", async (t) => {
  const ui = await open(t, browser, await cluster.link());
  const colour = () => ui.page.evaluate(() => getComputedStyle(document.body).backgroundColor);
  const light = await colour();
  await ui.page.emulateMedia({ colorScheme: "dark" });
  assert.notEqual(await colour(), light);
  await ui.press("Switch theme");
  await ui.page.reload();
  await ui.sees("Healthy");
  assert.equal(await colour(), light);
});
