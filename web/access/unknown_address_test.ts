import assert from "node:assert/strict";
import { test } from "node:test";
import { Hono } from "hono";
import { z } from "zod";
import { edge } from "../../edge/mod.ts";
import { createService, fetchHandler, jsonLogger, Method, Service, SILENT } from "../../mod.ts";
import { ServiceCore } from "../../runtime/service/service_core.ts";
import { inMemory } from "../../testing.ts";
import { publicDoor } from "../../tests/support/entry_points.ts";
import { testGateway } from "../../tests/support/gateway.ts";
import { clientAddressOf, contextOf, defineWeb, getConnInfo } from "../site/mod.ts";

/** Returns the address that a function reads, or why it is not known. */
function outcomeOf(read) {
  try {
    return read();
  } catch ({ message }) {
    return /set trustedProxies/.test(message)
      ? "forwarded"
      : /clientAddress/.test(message)
      ? "missing"
      : message;
  }
}

@Service("users")
class Users {
  @Method({ http: "GET /address", output: z.string() })
  address(_, ctx) {
    return outcomeOf(() => clientAddressOf(ctx));
  }
}

const FORWARDED = { "x-forwarded-for": "192.0.2.7" };
const app = () =>
  new Hono()
    .get("/page", async (c) => c.json(await contextOf(c).client("users").address()))
    .get("/hono", (c) => c.json(outcomeOf(() => getConnInfo(c).remote.address)));
const request = (headers = {}) => new Request("http://localhost/address", { headers });
const serviceWith = (options = {}) =>
  createService({ ...inMemory({ isolated: true }), log: SILENT, ...options }).handle(Users);

test("rate needs trustedProxies at a port and at a gateway, unless the platform supplies the address", async () => {
  const web = defineWeb({ hosts: [], rate: "5/s" });
  await assert.rejects(publicDoor([Users], { web }), /rate needs the option trustedProxies/);
  await using mesh = serviceWith();
  await mesh.start();
  await assert.rejects(testGateway({ mesh, web }), /rate needs the option trustedProxies/);
  await using _direct = await testGateway({ mesh, web, trustedProxies: 0 });
  await using hosted = serviceWith({ web, publicAddress: "127.0.0.1:0" });
  ServiceCore.serveOnlySite(hosted, { routesByHost: true });
  await hosted.start();
});

test("each way to read the client's address needs trustedProxies, whatever headers the request has", async () => {
  const rows = [
    [undefined, {}, "forwarded"],
    [undefined, { "muon-client-unknown": "missing" }, "forwarded"],
    [undefined, FORWARDED, "forwarded"],
    [0, {}, "127.0.0.1"],
    [0, { "muon-client-unknown": "missing" }, "127.0.0.1"],
    [0, FORWARDED, "127.0.0.1"],
    [1, FORWARDED, "192.0.2.7"],
  ];
  for (const [trustedProxies, headers, expected] of rows) {
    const web = defineWeb({ app: app(), trustedProxies });
    await using door = await publicDoor([Users], { web });
    for (const path of ["/address", "/page", "/hono"]) {
      assert.equal(JSON.parse((await door.send(`GET ${path}`, { headers })).text), expected, path);
    }
    await using withoutApp = await publicDoor([Users], { web: defineWeb({ trustedProxies }) });
    assert.equal(JSON.parse((await withoutApp.send("GET /address", { headers })).text), expected);
    let seenByAuthorize;
    const authorize = (asked) => (seenByAuthorize = outcomeOf(() => asked.address), { name: "ada" });
    await using gateway = await testGateway({ mesh: door.service, web, authorize });
    const response = await gateway.fetch(request(headers), { peer: { address: "127.0.0.1:1" } });
    assert.deepEqual([await response.json(), seenByAuthorize], [expected, expected]);
  }
});

test("inside another server, clientAddress supplies the address, and a request without one is refused", async () => {
  const errors = [];
  const log = jsonLogger((line) => errors.push(line), { level: "error" });
  const rows = [[{}, "missing"], [{ rate: "9/s" }, 500], [{ rate: "9/s", trustedProxies: 1 }, "192.0.2.7"]];
  for (const [options, withoutAddress] of rows) {
    await using service = serviceWith({ web: defineWeb({ hosts: [], ...options }), log });
    const handler = fetchHandler(service);
    await service.start();
    const resultOf = (response) => response.ok ? response.json() : response.status;
    assert.equal(
      await resultOf(await handler(request(FORWARDED), { clientAddress: "192.0.2.7" })),
      "192.0.2.7",
    );
    assert.equal(await resultOf(await handler(request(FORWARDED))), withoutAddress);
  }
  assert.match(errors.join(), /rate cannot count.*clientAddress/);
});

test("the edge takes requests without an address, as from another Worker", async () => {
  const worker = edge(Users, { web: defineWeb({ rate: "9/s", trustedProxies: 0 }), log: SILENT });
  assert.equal(await (await worker.fetch(request())).json(), "edge");
});
