/** The web proxy of `muon web`, and that neither its apps nor the origins of `--web_cors` reach the dashboard's API. */
// test: slow, on bun
// test: programs
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, before, test } from "node:test";
import { WebSocket, WebSocketServer } from "ws";
import { connect } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { launchChromium } from "../../tests/support/chromium.ts";
import { runMuon, startMuon } from "../../tests/support/command.ts";
import { without } from "../../tools/programs.ts";

const TOKEN = "0123456789abcdef";
const PAGE = `<!doctype html><h1>Shop</h1><script>document.title = "ran"</script>
<form method="post" action="/shop/order"><button>Order</button></form>`;

const code = inMemory();
const opened = new AsyncDisposableStack();
/** A web server that is an app, and also the site of `--web_cors`. */
const server = createServer(({ method, url, headers }, response) => {
  const isPage = url === "/";
  response.setHeader("content-type", isPage ? "text/html" : "application/json");
  if (url === "/open") response.setHeader("access-control-allow-origin", "*");
  const { cookie, authorization, "x-micro-web-base-path": base } = headers;
  response.end(isPage ? PAGE : JSON.stringify({ method, url, base, cookie, authorization }));
});
new WebSocketServer({ server }).on("connection", (socket, { url }) => socket.send(url));
let site: string;

before(async () => {
  await once(server.listen(0, "127.0.0.1"), "listening");
  opened.defer(() => void (server.close(), server.closeAllConnections()));
  const address = `127.0.0.1:${server.address().port}`;
  site = `http://${address}`;
  const { registry } = opened.use(await connect(code));
  for (const name of ["acme.web.shop", "acme.web.main.js", "acme.web.-", "acme.other", "go.micro.web.blog"]) {
    const nodes = [{ id: name, address, metadata: {} }];
    await registry.register({ name, version: "1", metadata: {}, endpoints: [], nodes }, { ttl: 600_000 });
  }
});
after(() => opened.disposeAsync());

async function web(flags: string) {
  const muon = opened.use(startMuon(`web --web_address :0 --web_cors ${site} ${flags}`, { code }));
  const { origin, searchParams } = new URL(await muon.printed(/muon web on (\S+)/));
  const headers = { authorization: `Bearer ${searchParams.get("token")}` };
  return { url: origin, headers, apps: await muon.printed(/pages on (\S+)/) };
}

test("--web_namespace passes requests and WebSockets on to its apps, and to nothing else", async () => {
  const { url, apps, headers } = await web("--web_namespace acme.web");
  for (const base of [url, apps]) {
    const response = await fetch(`${base}/shop/cart?id=1`, { method: "PUT", body: "a" });
    assert.deepEqual(await response.json(), { method: "PUT", url: "/cart?id=1", base: "/shop" });
    const socket = new WebSocket(`${base.replace("http", "ws")}/shop/live`);
    assert.equal(String(await once(socket, "message").then(([data]) => data)), "/live");
    socket.terminate();
    for (const path of ["/other", "/blog"]) {
      const missing = await fetch(base + path, { headers });
      assert.deepEqual([missing.status, (await missing.json()).status], [404, "not_found"]);
    }
  }
  assert.match(await (await fetch(`${url}/main.js`, { headers })).text(), /import/);
  assert.ok((await (await fetch(`${url}/-/registry`, { headers })).json()).services.length > 0);
  assert.deepEqual(await (await fetch(`${url}/shop/a`, { headers })).json(), {
    method: "GET",
    url: "/a",
    base: "/shop",
  });
  assert.match(await runMuon("web --web_cors shop.example/a", { code }), /--web_cors[^]*exit 2/);
});

test("an app's own CORS stays as it is, and mistakes in names are explained", async () => {
  const { apps } = await web("--web_namespace acme.web");
  const response = await fetch(`${apps}/shop/open`, { headers: { origin: site } });
  await response.text();
  const allowed = ["origin", "credentials"].map((name) =>
    response.headers.get(`access-control-allow-${name}`)
  );
  assert.deepEqual(allowed, ["*", null]);
  assert.match((await (await fetch(`${apps}/`)).json()).detail, /\/NAME.* acme\.web\.NAME/);
  for (const wrong of ["acme.web.", ".acme", "acme..web"]) {
    assert.match(
      await runMuon(`web --web_address nowhere --web_namespace ${wrong}`, { code }),
      /--web_namespace[^]*exit 2/,
    );
  }
});

test("with --web_token, apps need the token, and never see it", async () => {
  const { url } = await web(`--web_token ${TOKEN}`);
  const refused = await fetch(`${url}/blog/a`);
  assert.deepEqual([refused.status, (await refused.json()).status], [401, "unauthenticated"]);
  const headers = { authorization: `Bearer ${TOKEN}`, cookie: `muon_web_1=${TOKEN}; cart=1` };
  assert.deepEqual(await (await fetch(`${url}/blog/a`, { headers })).json(), {
    method: "GET",
    url: "/a",
    base: "/blog",
    cookie: "cart=1",
  });
  const preflight = await fetch(`${url}/blog/a`, {
    method: "OPTIONS",
    headers: { origin: site, "access-control-request-method": "PUT" },
  });
  assert.deepEqual([preflight.status, preflight.headers.get("access-control-allow-origin")], [204, site]);
});

test("in a browser, apps work, --web_cors opens them, and neither reaches the dashboard's API", {
  skip: without("chromium"),
}, async () => {
  const { url, apps } = await web("--web_namespace acme.web");
  const browser = await launchChromium();
  opened.defer(() => browser.close());
  const page = await browser.newPage();
  const post = (target: string) =>
    page.evaluate(
      (target) =>
        fetch(target, { method: "POST", headers: { "content-type": "application/json" }, body: "{}" })
          .then(({ status }) => status, () => "blocked"),
      target,
    );

  await page.goto(`${url}/shop/`);
  assert.deepEqual([page.url(), await page.title()], [`${apps}/shop/`, "ran"]);
  assert.deepEqual([await post("/shop/a"), await post(`${url}/-/rpc`)], [200, "blocked"]);
  await Promise.all([page.waitForNavigation(), page.click("button")]);
  assert.match(await page.content(), /"method":"POST","url":"\/order"/);

  await page.goto(site);
  assert.deepEqual([await post(`${url}/shop/a`), await post(`${url}/-/rpc`)], [200, "blocked"]);
  // A form is not redirected: its response is on the dashboard's origin.
  await page.$eval("form", (form, action) => form.action = action, `${url}/shop/`);
  await Promise.all([page.waitForNavigation(), page.click("button")]);
  assert.deepEqual([page.url(), await page.title(), await page.evaluate("origin")], [
    `${url}/shop/`,
    "",
    "null",
  ]);

  await page.goto(site.replace("127.0.0.1", "localhost"));
  assert.equal(await post(`${url}/shop/a`), "blocked");
  const direct = await fetch(`${url}/-/registry`, { headers: { origin: site } });
  assert.deepEqual([direct.status, (await direct.json()).status], [403, "permission_denied"]);
});
