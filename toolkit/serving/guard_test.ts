/** Each way in that a foreign web page or another machine has, tried against a real server. */
import assert from "node:assert/strict";
import { type IncomingHttpHeaders, request as httpRequest } from "node:http";
import { after, before, describe, test } from "node:test";
import { system } from "../../mod.ts";
import { Guard, type GuardOptions } from "./guard.ts";
import { type GuardedServer, serveGuarded } from "./guarded_server.ts";

const JSON_TYPE = { "content-type": "application/json" };
const TOKEN = "0123456789abcdef&=;%";

interface Answer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

/** Sends a request as it is written here: `fetch` refuses some headers. */
function send(
  { url }: GuardedServer,
  { method = "GET", path = "/", headers = {}, body }: {
    readonly method?: string;
    readonly path?: string;
    readonly headers?: Readonly<Record<string, string>>;
    readonly body?: string;
  } = {},
): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const { hostname, port } = new URL(url);
    const length = { "content-length": String(body?.length ?? 0) };
    const sent = httpRequest({
      hostname,
      port,
      method,
      path,
      headers: { ...length, ...headers },
      agent: false,
    }, async (response) => {
      let text = "";
      for await (const chunk of response) text += chunk;
      resolve({ status: response.statusCode!, headers: response.headers, text });
    });
    sent.on("error", reject);
    sent.end(body);
  });
}

async function serve(
  options: Partial<GuardOptions> & { readonly address?: string; readonly insecure?: boolean } = {},
) {
  const { address = "127.0.0.1:0", insecure, ...who } = options;
  const line = { system: await system(), options: insecure === undefined ? {} : { insecure } };
  return await serveGuarded(line, {
    name: "web",
    address,
    fetch: async (request) => new Response(`${request.method} ${await request.text()}`),
    ...who,
  });
}

describe("a server on loopback", () => {
  let server: GuardedServer;
  let own: string;
  before(async () => {
    server = await serve({ hosts: ["dash.example"], origins: ["https://app.example"] });
    own = new URL(server.url).host;
  });
  after(() => server[Symbol.asyncDispose]());

  test("serves its own pages, programs, and links that a person follows", async () => {
    const json = { method: "POST", body: "{}" };
    assert.equal((await send(server)).text, "GET ");
    assert.equal((await send(server, { ...json, headers: JSON_TYPE })).text, "POST {}");
    for (const host of [own, "localhost:1", "[::1]:1", "dash.example"]) {
      const headers = { ...JSON_TYPE, host, origin: `http://${host}`, "sec-fetch-site": "same-origin" };
      assert.equal((await send(server, { ...json, headers })).status, 200, host);
    }
    const link = {
      "sec-fetch-site": "cross-site",
      "sec-fetch-mode": "navigate",
      "sec-fetch-dest": "document",
    };
    assert.equal((await send(server, { headers: link })).status, 200);
    assert.equal(
      (await send(server, { ...json, headers: { ...JSON_TYPE, origin: "https://app.example" } })).status,
      200,
    );
  });

  test("refuses a page whose name was pointed at this machine", async () => {
    for (
      const host of [
        "evil.example",
        `evil.example:${own.split(":")[1]}`,
        "127.0.0.1.evil.example",
        "10.0.0.1",
        "a b",
      ]
    ) {
      const { status, text } = await send(server, { headers: { host, origin: `http://${host}` } });
      assert.deepEqual([status, JSON.parse(text).status], [403, "permission_denied"], host);
    }
  });

  test("refuses what a foreign page sends", async () => {
    const foreign: readonly Readonly<Record<string, string>>[] = [
      { origin: "https://evil.example" },
      { origin: "null" },
      { origin: "http://localhost:3000" },
      { "sec-fetch-site": "cross-site" },
      { "sec-fetch-site": "same-site", "sec-fetch-mode": "no-cors", "sec-fetch-dest": "script" },
      { "sec-fetch-site": "cross-site", "sec-fetch-mode": "navigate", "sec-fetch-dest": "iframe" },
    ];
    for (const headers of foreign) {
      const sent = { ...JSON_TYPE, ...headers };
      for (const method of ["GET", "POST", "OPTIONS"]) {
        assert.equal(
          (await send(server, { method, headers: sent })).status,
          403,
          `${method} ${JSON.stringify(headers)}`,
        );
      }
    }
    const form = {
      "sec-fetch-site": "cross-site",
      "sec-fetch-mode": "navigate",
      "sec-fetch-dest": "document",
    };
    assert.equal((await send(server, { method: "POST", headers: { ...JSON_TYPE, ...form } })).status, 403);
  });

  test("names the proxy if the browser says that a refused page is its own", async () => {
    const headers = { origin: "https://shop.example", "sec-fetch-site": "same-origin" };
    assert.match(JSON.stringify(await send(server, { headers })), /403.*pass on the header Host/);
  });

  test("refuses writes that a form could send", async () => {
    for (
      const type of [
        "text/plain",
        "application/x-www-form-urlencoded",
        "multipart/form-data; boundary=a",
        undefined,
      ]
    ) {
      const headers: Record<string, string> = type === undefined ? {} : { "content-type": type };
      for (const method of ["POST", "PUT", "PATCH", "DELETE"]) {
        assert.equal((await send(server, { method, headers, body: "{}" })).status, 415, `${method} ${type}`);
      }
    }
  });

  test("refuses what comes through a proxy, as that lets in other machines", async () => {
    assert.equal((await send(server, { headers: { "x-forwarded-for": "10.1.1.1" } })).status, 401);
  });

  test("lets no page run foreign code, show it in a frame or read it", async () => {
    const pages: readonly Readonly<Record<string, string>>[] = [{}, { origin: "https://evil.example" }];
    for (const headers of pages) {
      const answer = await send(server, { headers });
      assert.match(
        String(answer.headers["content-security-policy"]),
        /default-src 'none'.*frame-ancestors 'none'/,
      );
      assert.equal(answer.headers["cross-origin-resource-policy"], "same-origin");
      assert.equal(answer.headers["access-control-allow-origin"], undefined);
    }
  });
});

test("a server with a token is open to those who show it, in a header or once in the address", async () => {
  await using server = await serve({ token: TOKEN });
  const html = { accept: "text/html" };
  const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
  assert.equal((await send(server)).status, 401);
  assert.equal((await send(server, { headers: bearer("0123456789abcdef") })).status, 401);
  assert.equal((await send(server, { headers: bearer(TOKEN) })).status, 200);
  const form = await send(server, { headers: html });
  assert.deepEqual([form.status, form.text.includes('name="token"')], [401, true]);
  const wrong = await send(server, { path: "/?token=wrong", headers: html });
  assert.deepEqual([wrong.headers.location, wrong.headers["set-cookie"]], ["/?wrong_token", undefined]);
  const again = await send(server, { path: wrong.headers.location, headers: html });
  assert.deepEqual([again.status, again.text.includes("wrong"), form.text.includes("wrong")], [
    401,
    true,
    false,
  ]);
  assert.equal((await send(server, { path: "/?token=wrong" })).status, 401);

  const signedIn = await send(server, {
    path: `//evil.example/?token=${encodeURIComponent(TOKEN)}`,
    headers: html,
  });
  assert.deepEqual([signedIn.status, signedIn.headers.location], [303, "/evil.example/"]);
  const [cookie] = signedIn.headers["set-cookie"]!;
  assert.match(cookie!, /; HttpOnly; SameSite=Lax;/);
  assert.equal((await send(server, { headers: { cookie: `a=b; ${cookie!.split(";")[0]}` } })).status, 200);
  const foreign = { ...JSON_TYPE, cookie: cookie!.split(";")[0]!, origin: "https://evil.example" };
  assert.equal((await send(server, { method: "POST", headers: foreign })).status, 403);
});

test("behind a proxy that replaces Host, only the dashboard takes its named page over http", async () => {
  const named = { hosts: ["ops.example"] };
  await using dashboard = await serve({ ...named, isDashboard: true });
  await using other = await serve(named);
  const status = async (server, headers) =>
    (await send(server, { method: "POST", headers: { ...JSON_TYPE, ...headers } })).status;
  const page = { origin: "http://ops.example:8080" };
  assert.equal(await status(dashboard, page), 200);
  assert.equal(await status(other, page), 403);
  assert.equal(await status(dashboard, { origin: "http://evil.example:8080" }), 403);
  assert.equal(await status(dashboard, { origin: "null" }), 403);
  assert.equal(await status(dashboard, { ...page, "sec-fetch-site": "same-site" }), 403);
  assert.equal(await status(dashboard, { ...page, "content-type": "text/plain" }), 415);
});

test("the web apps beside the dashboard do not take such a page", async () => {
  const section = { matches: () => true, fetch: () => new Response("app"), types: ["*"] };
  await using server = await serve({ hosts: ["ops.example"], isDashboard: true, section });
  const { status } = await send(server, { method: "POST", headers: { origin: "http://ops.example:8080" } });
  assert.equal(status, 403);
});

test("the dashboard signs a browser in below the path that only the browser knows", async () => {
  await using server = await serve({ token: TOKEN, isDashboard: true });
  const { headers } = await send(server, { path: `/?token=${encodeURIComponent(TOKEN)}` });
  assert.equal(headers.location, "./");
  assert.doesNotMatch(headers["set-cookie"]![0]!, /Path=|Secure/);
  const behindTls = {
    path: `/?token=${encodeURIComponent(TOKEN)}`,
    headers: { "x-forwarded-proto": "https" },
  };
  assert.match((await send(server, behindTls)).headers["set-cookie"]![0]!, /; Secure$/);
  const signOut = (path) => send(server, { method: "POST", path, headers: JSON_TYPE });
  assert.match((await signOut("/?sign_out")).headers["set-cookie"]![0]!, /^muon_\w+=; .*Max-Age=0$/);
  assert.deepEqual([(await signOut("/")).status, (await signOut("/-/call?sign_out")).status], [401, 401]);
});

test("a server that other machines can reach needs a token, and TLS", async () => {
  const address = "0.0.0.0:0";
  await assert.rejects(
    serve({ address, insecure: true }),
    /without a token: everyone on that network could use it/,
  );
  await assert.rejects(
    serve({ address, token: "short", insecure: true }),
    /--web_token must have at least 16/,
  );
  await assert.rejects(serve({ address, token: TOKEN }), /without TLS/);
  await assert.rejects(
    serve({ address: "8082" }),
    /^CommandError: --web_address must be host:port|^Error: --web_address/,
  );
  await using server = await serve({ address, token: TOKEN, insecure: true });
  const at = { url: server.url.replace("0.0.0.0", "127.0.0.1") };
  const open = (host: string) =>
    send(at as GuardedServer, { headers: { host, authorization: `Bearer ${TOKEN}` } });
  assert.equal((await open("10.0.0.1:80")).status, 200);
  assert.equal((await open("evil.example")).status, 403);
});

test("an allowed page may embed what the server has, and no other", () => {
  const answer = { status: 200, headers: { "content-type": "image/png" }, body: null };
  const outcome = (origins, headers, method = "GET") => {
    const guard = new Guard({ name: "api", local: true, origins, types: ["*"] });
    const request = new Request("http://127.0.0.1/logo", {
      method,
      headers: { "sec-fetch-site": "cross-site", ...headers },
    });
    const policy = guard.protectAnswer(answer, request).headers["cross-origin-resource-policy"];
    assert.equal(guard.protect(new Response(), request).headers.get("cross-origin-resource-policy"), policy);
    return `${guard.refuse(request)?.status ?? 200} ${policy}`;
  };
  const shop = ["https://shop.example"];
  assert.equal(outcome(shop, { referer: "https://shop.example/cart", cookie: "a=1" }), "200 cross-origin");
  assert.equal(outcome(["*"], {}), "200 cross-origin");
  for (
    const [origins, headers, method] of [
      [shop, { referer: "https://shop.example.org/" }],
      [shop, {}],
      [shop, { referer: "https://shop.example/" }, "POST"],
      [["*"], { cookie: "a=1" }],
      [undefined, { referer: "https://shop.example/" }],
    ]
  ) assert.equal(outcome(origins, headers, method), "403 same-origin");
});

test("the host must be exactly a name or an address, and comes from the URL if there is no header", () => {
  const guard = new Guard({ name: "api", local: true, hosts: ["10.0.0.1"] });
  const statusAt = (url, headers = {}) =>
    guard.refuse({ method: "GET", url, headers: new Headers(headers) })?.status ?? 200;
  for (const host of ["localhost:1", "127.0.0.2", "[::1]:1", "10.0.0.1"]) {
    assert.equal(statusAt(`http://${host}/`), 200, host);
  }
  for (const host of ["evil.example", "10.0.0.2", "[fe80::1]"]) {
    assert.equal(statusAt(`http://${host}/`), 403, host);
  }
  for (const host of ["", "ada@localhost", "localhost/x", "localhost:x", "evil.example"]) {
    assert.equal(statusAt("http://localhost/", { host }), 403, host);
  }
});
