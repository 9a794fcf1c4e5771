// Tests the console behind nginx. The browser resolves every `.test` host name to loopback.

/** @import { TestContext } from "node:test" */
/** @import { Console } from "./browser.js" */
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { sha256 } from "../../host/ui/core/sha256.js";
import { launch, open } from "./browser.js";
import { nginx } from "./nginx.js";
import { Cluster, plugin } from "./nodes.js";

const KEEP_HOST = "proxy_set_header Host $http_host;";
const VERSION_1_1 = "proxy_http_version 1.1;";

const [browser, cluster] = [await launch(), new Cluster()];
after(() => Promise.all([browser.close(), cluster.stop()]));
before(async () => {
  await cluster.start(1, () => cluster.configure(1, (config) => `allowed_origins = ["http://known.test"]\n${config}`));
  await cluster.run("tenant create shop");
  await cluster.run("fsm create shop/sums", plugin("probe"));
});

/** @param {TestContext} t @param {string} origin @param {Cluster} target */
const enter = async (t, origin, target = cluster) =>
  open(t, browser, (await target.link()).replace(target.url, origin));

/** The plugin `kv`, with a custom section `x` of 2 MiB. */
function largePlugin() {
  const section = [Buffer.from([0, 0x80, 0x80, 0x80, 0x01, 1, 0x78]), randomBytes((1 << 21) - 2)];
  return Buffer.concat([readFileSync(plugin("kv")), ...section]);
}

/** @param {Console} ui @param {Buffer} buffer */
async function upload(ui, buffer) {
  await ui.go("plugins");
  await ui.press("Upload a plugin");
  await ui.field("File").setInputFiles({ name: "large.wasm", mimeType: "application/wasm", buffer });
  await ui.press("Upload");
}

/** @param {Buffer} bytes */
const digest = (bytes) => createHash("sha256").update(bytes).digest("hex");

test("the console's SHA-256 is right around the ends of blocks", () => {
  for (const length of [0, 1, 55, 56, 63, 64, 65, 119, 120, 100_000]) {
    const bytes = randomBytes(length);
    assert.equal(sha256(bytes), digest(bytes), `${length} bytes`);
  }
});

for (const [title, site, more, encryptsToNode] of [
  ["one line, by an address", "http://127.0.0.1"],
  ["one line, by a name", "http://console.test"],
  ["one line, with TLS", "https://console.test"],
  ["HTTP/1.1 to the node", "http://console.test", VERSION_1_1],
  ["the browser's Host", "http://console.test", KEEP_HOST],
  ["the browser's Host over HTTP/1.1, by an allowed name", "http://known.test", KEEP_HOST + VERSION_1_1],
  ["TLS only to the node", "http://console.test", "proxy_ssl_protocols TLSv1.3;", "yes"],
]) {
  test(`with ${title}, commands, streams, copying and signing out work`, async (t) => {
    const tls = site.startsWith("https:");
    const upstream = encryptsToNode ? cluster.url.replace("http:", "https:") : cluster.url;
    const origin = `${site}:${await nginx(t, cluster, { tls, upstream, more })}`;
    const ui = await enter(t, origin);
    await ui.sees("Healthy");
    const [cookie] = await ui.page.context().cookies();
    assert.equal(cookie.secure, tls);
    assert.equal(await ui.page.evaluate(async () => (await fetch("/v1/fsms")).status), 401);

    await ui.go("fsms/shop%2Fsums/methods/put");
    await ui.fill({ key: "by", value: title });
    await ui.press("Send command");
    await ui.sees("ok", ui.part("Response"));
    await ui.press("Copy");
    await ui.sees("Copied.");
    await ui.field("value").press("Control+a");
    await ui.field("value").press("Control+v");
    assert.ok((await ui.field("value").inputValue()).startsWith(`curl '${origin}/v1/fsms/shop%2Fsums/call/put'`));

    await ui.go("fsms/shop%2Fsums/events");
    await ui.sees("elected n1", ui.part("Activity"));
    await cluster.request("POST", "/v1/fsms/shop%2Fsums/call/emit", { topic: "late", data: origin });
    await ui.sees(`late "${origin}"`);
    await ui.press("Sign out");
    await ui.sees(`coracle ui --endpoint ${origin}`);
  });
}

test("a plugin that is larger than a body may be gets through, also if the proxy gives up once (that is mocked)", async (t) => {
  const ui = await enter(t, `http://console.test:${await nginx(t, cluster)}`);
  const bytes = largePlugin();
  await ui.page.route(/in_parts/, (route) => route.fulfill({ status: 504, body: "Gateway Time-out" }), { times: 1 });
  await upload(ui, bytes);
  await ui.sees(`Stored as ${digest(bytes).slice(0, 12)}`);
  assert.equal((await cluster.get(`/v1/plugins/${digest(bytes)}`)).bytes, bytes.length);
});

test("where a setting is needed, the page names it", async (t) => {
  const small = await enter(t, `http://console.test:${await nginx(t, cluster, { more: "client_max_body_size 1k;" })}`);
  await upload(small, readFileSync(plugin("kv")));
  await small.sees("client_max_body_size", small.page.getByRole("alert"));

  const origin = `http://console.test:${await nginx(t, cluster, { more: KEEP_HOST + VERSION_1_1 })}`;
  const refused = await enter(t, origin);
  await refused.sees(`allowed_origins = ["${origin}"]`);
  await refused.inspect("refused");
});

test("without tokens the console works, and a page whose name leads to the proxy gets nothing", async (t) => {
  const local = new Cluster();
  t.after(() => local.stop());
  await local.start(1, () => local.withoutTokens());
  await local.run("fsm create kv", plugin("kv"));
  for (const more of ["", VERSION_1_1, KEEP_HOST]) {
    const port = await nginx(t, local, { more });
    const ui = await enter(t, `http://console.test:${port}`, local);
    await ui.go("fsms/kv");
    await ui.fill({ Command: "put boat coracle" });
    await ui.press("Send command");
    await ui.sees("ok", ui.part("Response"));

    const rebound = await ui.page.context().newPage();
    await rebound.goto(`http://other.test:${port}/ui/`);
    const statuses = await rebound.evaluate(async () => {
      const headers = { "Coracle-Origin": location.origin, "Content-Type": "application/json" };
      const write = { method: "POST", headers, body: "put boat planted" };
      const answers = await Promise.all([
        fetch("/v1/fsms"),
        fetch("/v1/fsms/kv/apply", write),
        fetch("/v1/fsms/kv/apply", { ...write, headers: { ...headers, "Coracle-Console": "guessed" } }),
        fetch("/v1/console/links", { ...write, body: "{}" }),
      ]);
      return answers.map((response) => response.status);
    });
    assert.ok(
      statuses.every((status) => status === 401 || status === 403),
      `${more} ${statuses}`,
    );
  }
  assert.equal(await local.run("query kv get boat"), "coracle");
});
