/** muon warns of a download that a browser shows as a page. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { secureHeaders } from "hono/secure-headers";
import { z } from "zod";
import { jsonLogger, Method, Service } from "../../mod.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { edgeDoor, fetchDoor, publicDoor } from "../support/doors.ts";
import { testGateway } from "../support/gateway.ts";

const text = z.string().optional();
const download = {
  input: z.object({ type: text, name: text, policy: text }),
  output: z.object({ data: z.instanceof(Uint8Array), type: z.string(), name: text }),
  download: true,
};

@Service("files")
class Files {
  @Method({ ...download, http: "GET /whole" })
  whole({ type = "text/html", name, policy }, ctx) {
    if (policy !== undefined) ctx.setHeader({ "content-security-policy": policy });
    return { data: new Uint8Array(1), type, name };
  }

  @Method({ ...download, http: "GET /streamed" })
  async *streamed(input, ctx) {
    yield this.whole(input, ctx);
  }
}

function warnings() {
  const lines = [];
  return { lines, log: jsonLogger((line) => /run scripts/.test(line) && lines.push(JSON.parse(line))) };
}

const behind = (middleware) => defineWeb({ app: new Hono().use(middleware) });
const DOORS = {
  "a public port": (options) => publicDoor([Files], options),
  "the edge": (options) => edgeDoor([Files], options),
  async "a gateway"(options) {
    const parts = new AsyncDisposableStack();
    const { service } = parts.use(await publicDoor([Files]));
    const gateway = parts.use(await testGateway({ mesh: service, ...options }));
    return Object.assign(parts, { send: parts.use(await fetchDoor(gateway.fetch)).send });
  },
};
const SITES = { "a site": defineWeb({}), "an application": behind(secureHeaders()) };

for (const [place, open] of Object.entries(DOORS)) {
  for (const [site, web] of Object.entries(SITES)) {
    test(`${place} with ${site} warns once for each method, unless the page has a name or a policy`, async () => {
      const { lines, log } = warnings();
      await using door = await open({ log, web });
      const get = async (path) => assert.equal((await door.send(`GET ${path}`)).status, 200);
      const sheet = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";
      for (
        const query of [
          "name=a.html",
          "policy=sandbox",
          "policy=script-src+*",
          "type=image/png",
          `type=${sheet}`,
        ]
      ) {
        await get(`/whole?${query}`);
      }
      assert.deepEqual(lines, []);
      for (const path of ["/whole", "/whole", "/streamed?type=image/svg%2Bxml;charset=utf-8"]) {
        await get(path);
      }
      assert.deepEqual(lines.map(({ level, method }) => `${level} ${method}`), [
        "warn Files.Whole",
        "warn Files.Streamed",
      ]);
      assert.match(lines[0].hint, /"sandbox"/);
    });
  }
}

test("the policy that counts is the one that the middleware leaves", async () => {
  const { lines, log } = warnings();
  const get = async (contentSecurityPolicy, path) => {
    await using door = await publicDoor([Files], {
      log,
      web: behind(secureHeaders({ contentSecurityPolicy })),
    });
    await door.send(`GET ${path}`);
    return lines.splice(0).map(({ hint }) => hint).join();
  };
  assert.equal(await get({ defaultSrc: ["'self'"], sandbox: [] }, "/whole"), "");
  assert.equal(await get({ sandbox: [] }, "/whole"), "");
  assert.match(await get({ scriptSrc: ["sandbox.example"] }, "/whole"), /give the file a name/);
  assert.match(await get({ scriptSrc: ["'self'"] }, "/whole?policy=sandbox"), /a middleware replaces/);
});
