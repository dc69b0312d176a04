import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../../mod.ts";
import { allow, allowPublic } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { testGateway } from "../../../tests/support/gateway.ts";
import { gatewayExposureOf } from "./gateway_exposure.ts";

@Service("shop.users")
class Users {
  @Method({ interceptors: [allow("*")] })
  list() {}
  @Method({ interceptors: [allowPublic] })
  login() {}
  @Method()
  erase() {}
}

@Service("shop.mail")
class Mail {
  @Method()
  send() {}
}

async function servedWith(expose, options = {}) {
  await using mesh = createService({ ...inMemory({ isolated: true }), log: SILENT, ...options });
  await mesh.handle(Users).handle(Mail).start();
  await using gateway = await testGateway({ mesh, expose });
  return gateway.routes.methods.map(({ member }) => member).sort().join(" ");
}

test("a gateway serves an unguarded method of a service with guards only by its full name", async () => {
  assert.equal(await servedWith("shop.*"), "list login send");
  assert.equal(await servedWith("shop.users,shop.users.era*"), "list login");
  assert.equal(await servedWith("shop.mail, shop.users.erase"), "erase send");
  assert.equal(await servedWith("shop.users.Users.Erase"), "erase");
  assert.equal(await servedWith("shop.users.erase,!shop.users"), "");
  assert.equal(await servedWith("*", { interceptors: [allowPublic] }), "erase list login send");
});

test("a gateway keeps the unguarded routes of a node that has started with them", () => {
  const route = { name: "Users.Terms", metadata: { http: "GET /terms" } };
  const endpoints = [route, { name: "Users.List", metadata: { muon_guards: "abc" } }];
  assert.equal(gatewayExposureOf(undefined, SILENT).allows({ name: "users", endpoints }, route), true);
  assert.equal(
    gatewayExposureOf("*", SILENT).allows({ name: "users" }, { name: "Users.Get", metadata: {} }),
    true,
  );
});

test("the log names each method that is left out, once", () => {
  const named = [];
  const { allows } = gatewayExposureOf("*,!users.inner", { warn: (_, { method }) => named.push(method) });
  const endpoints = [["list", { muon_guards: "abc" }], ["erase"], ["inner"]]
    .map(([member, metadata]) => ({ name: "Users.Any", metadata: { member, ...metadata } }));
  for (const endpoint of [...endpoints, ...endpoints, ...endpoints]) {
    allows({ name: "users", endpoints }, endpoint);
  }
  assert.deepEqual(named, ["users.erase"]);
});
