/** A site with `hosts: ["*"]` serves customers' domains, and gives no other page anything. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Hono } from "hono";
import { createService, fetchHandler, Method, Service, SILENT } from "../../mod.ts";
import { accountOf, allow, allowPublic, auth } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { apiDoor, commandDoor, publicDoor, siteDoors } from "../support/entry_points.ts";

@Service("status", { interceptors: [allowPublic] })
class Status {
  @Method({ http: "POST /ack" })
  ack() {
    return "done";
  }

  @Method({ http: "GET /live" })
  async *live() {
    yield 1;
  }
}

@Service("account")
class Account {
  @Method({ http: "GET /me", interceptors: [allow("*")] })
  me(_, ctx) {
    return accountOf(ctx).id;
  }
}

const host = "status.customer.test";
const hosts = ["*", "shop.example"];
const app = new Hono().get("/host", (c) => c.text(new URL(c.req.url).host));
const site = await siteDoors([Status], defineWeb({ hosts, app }));
const plain = await publicDoor([Status, Account], { web: defineWeb({ hosts }), namespace: "plain" });
after(async () => {
  await plain[Symbol.asyncDispose]();
  await site[Symbol.asyncDispose]();
});

const SAME_ORIGIN = { "sec-fetch-site": "same-origin" };
const SOCKET = {
  connection: "Upgrade",
  upgrade: "websocket",
  "sec-websocket-version": "13",
  "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
};

const OWN = [
  { origin: `http://${host}` },
  { origin: `https://${host}` },
  { origin: `https://${host}`, "x-forwarded-proto": "https", ...SAME_ORIGIN },
  { origin: `http://${host}`, "x-forwarded-proto": "http, https" },
  { origin: `https://${host}:8443`, host: `${host}:8443` },
  { origin: `https://${host}`, host: `${host.toUpperCase()}:443` },
  // A proxy has dropped the port, and a form has the policy no-referrer.
  { origin: `https://${host}:8443`, ...SAME_ORIGIN },
  { origin: "null", ...SAME_ORIGIN },
  { origin: "https://shop.example", host: "shop.example" },
];

const HOSTILE = [
  { origin: "https://other.test" },
  { origin: `http://${host}`, "sec-fetch-site": "cross-site" },
  { origin: `http://${host}`, "x-forwarded-proto": "https" },
  { origin: `http://${host}`, "x-forwarded-proto": "WSS, http" },
  { origin: `ftp://${host}` },
  { origin: `httpx://${host}` },
  { origin: `https://${host}:8443` },
  { origin: `https://${host}:8443`, "sec-fetch-site": "same-site" },
  { origin: `https://${host}`, host: `${host}:8443` },
  { origin: "null" },
  { origin: "null", "sec-fetch-site": "cross-site" },
  { origin: `https://sub.${host}` },
  { origin: "https://customer.test" },
  { origin: `https://${host}.other.test` },
  { origin: "https://*" },
  { origin: "https://shop.example" },
  { origin: "http://localhost" },
  { origin: `https://${host}`, host: "shop.example" },
  { origin: "https://other.test", "x-forwarded-host": "other.test", forwarded: "host=other.test" },
  // A proxy has replaced `Host`.
  { origin: "https://other.test", ...SAME_ORIGIN },
  { origin: "https://other.test", host: "localhost", "x-forwarded-host": "other.test", ...SAME_ORIGIN },
];

async function checkPages(door, { line, own, more }) {
  for (const [pages, status] of [[OWN, own], [HOSTILE, 403]]) {
    for (const page of pages) {
      const response = await door.send(line, { headers: { host, ...more, ...page } });
      assert.equal(response.status, status, `${JSON.stringify(page)} ${response.text}`);
      if (status === 403) assert.equal(response.headers.get("access-control-allow-origin"), null);
    }
  }
}

test("any name is served, and the application sees the name in Host", () =>
  site.each(async (door) => {
    for (const name of [host, "other.test:8080", "shop.example"]) {
      assert.equal((await door.send("GET /host", { headers: { host: name } })).text, name);
    }
  }));

test("a URL in the request line does not choose the customer, and a malformed Host is refused", async () => {
  const door = site.doors.public;
  await door.send("GET /host", { headers: { host: "other.test" } });
  assert.equal((await door.send("GET http://other.test/host", { headers: { host } })).text, host);
  for (const name of ["a@b.test", "b.test/a", "b.test:port"]) {
    assert.ok([400, 403].includes((await plain.send("POST /ack", { headers: { host: name } })).status), name);
  }
});

test("only the page of the called name may call", async () => {
  const call = { line: "POST /ack", own: 200, more: { "content-length": "0" } };
  await site.each((door) => checkPages(door, call));
  await checkPages(plain, call);
  await checkPages(plain, {
    line: "OPTIONS /ack",
    own: 204,
    more: { "access-control-request-method": "POST" },
  });
});

test("only that page may open a WebSocket", async () => {
  const { public: own, api, native = own } = site.doors;
  for (const door of [plain, own, api, native]) {
    await checkPages(door, { line: "GET /live", own: 101, more: SOCKET });
  }
});

test("over TLS, the page without TLS is another origin", async () => {
  await using service = createService({
    ...inMemory({ isolated: true }),
    log: SILENT,
    web: defineWeb({ hosts }),
  });
  const handle = fetchHandler(service.handle(Status));
  await service.start();
  for (const [scheme, status] of [["https", 200], ["http", 403]]) {
    const request = new Request(`https://${host}/ack`, {
      method: "POST",
      headers: { origin: `${scheme}://${host}` },
    });
    assert.equal((await handle(request, { clientAddress: "127.0.0.1" })).status, status);
  }
});

test("the cookie counts only for that page", async () => {
  const cookie = `__Host-muon-token=${await plain.service.use(auth).issue({ id: "ada" })}`;
  await checkPages(plain, { line: "GET /me", own: 200, more: { cookie } });
  const navigation = { "sec-fetch-mode": "navigate", "sec-fetch-dest": "document" };
  for (
    const [page, status] of [
      [SAME_ORIGIN, 200],
      [{ "sec-fetch-site": "none" }, 200],
      [{ referer: `https://${host}/a`, ...SAME_ORIGIN }, 200],
      [{ referer: `https://sub.${host}/`, "sec-fetch-site": "same-site" }, 403],
      [{ referer: `http://${host}/`, "sec-fetch-site": "cross-site" }, 403],
      [{ referer: "https://*/", "sec-fetch-site": "same-site" }, 403],
      [{ referer: "https://other.test/", "sec-fetch-site": "cross-site", ...navigation }, 401],
    ]
  ) {
    const response = await plain.send("GET /me", { headers: { host, cookie, ...page } });
    assert.equal(response.status, status, JSON.stringify(page));
  }
});

test("without that entry, another name is refused", async () => {
  const web = defineWeb({ hosts: ["*.shop.example"] });
  await using own = await publicDoor([Status], { web, namespace: "listed" });
  await using api = await apiDoor(web);
  await using withoutSite = await commandDoor("api");
  for (const door of [own, api, withoutSite]) {
    assert.equal((await door.send("GET /live", { headers: { host } })).status, 403);
  }
});
