import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../mod.ts";
import { allow, allowPublic } from "../../os/mod.ts";
import { MESH_ONLY } from "../../runtime/base/model/http_route.ts";
import { inMemory } from "../../testing.ts";
import { testGateway } from "../../tests/support/gateway.ts";
import { meshExposureOf } from "./mesh_exposure.ts";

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
  await using gateway = await testGateway({ mesh, expose, expect: ["shop.users"] });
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
  assert.equal(meshExposureOf(undefined, { log: SILENT }).allows({ name: "users", endpoints }, route), true);
  assert.equal(
    meshExposureOf("*", { log: SILENT }).allows({ name: "users" }, { name: "Users.Get", metadata: {} }),
    true,
  );
});

test("a method that is only for the mesh is exposed only to callers in the mesh", () => {
  const endpoint = { name: "Flow.Cancel", metadata: { [MESH_ONLY]: "true" } };
  const isExposed = (options) =>
    meshExposureOf("*", { log: SILENT, ...options }).allows({ name: "shop" }, endpoint);
  assert.deepEqual([isExposed({}), isExposed({ areInMesh: true })], [false, true]);
});

test("the log names each method that is left out, once", () => {
  const named = [];
  const { allows } = meshExposureOf("*,!users.inner", {
    log: { warn: (_, { method }) => named.push(method) },
    checksExclusions: true,
  });
  const endpoints = [["list", { muon_guards: "abc" }], ["erase"], ["inner"]]
    .map(([member, metadata]) => ({ name: "Users.Any", metadata: { member, ...metadata } }));
  for (const endpoint of [...endpoints, ...endpoints, ...endpoints]) {
    allows({ name: "users", endpoints }, endpoint);
  }
  assert.deepEqual(named, ["users.erase"]);
});

const recordOf = (name, ...members) => ({
  name,
  endpoints: members.map((member) => ({
    name: `Any.${member}`,
    metadata: { member, http: `GET /${member}` },
  })),
});
const RECORDS = [recordOf("shop.orders", "get"), recordOf("shop.payments", "cards"), recordOf("hr", "staff")];

function exposedMembers({ allows }) {
  return RECORDS.flatMap((record) => record.endpoints.filter((endpoint) => allows(record, endpoint)))
    .map(({ metadata }) => metadata.member).join(" ");
}

test("an exclusion that matches nothing closes what it may have meant, routes included", () => {
  for (
    const [patterns, expected] of Object.entries({
      "shop.*,hr,!shop.payments": "get staff",
      "shop.*,hr,!shop.payment": "staff",
      "shop.*,hr,!shpo.payments": "",
      "shop.*,hr,!*.crads": "",
      "shop.*,shop.orders.get,!shop.payment": "get staff",
      "shop.orders,shop.payments,!shop.payments.crads": "get staff",
      "shop.orders,!shop.*.crads": "staff",
      "*,!shop.payment": "",
      "!shop.payment": "",
    })
  ) {
    const exposure = meshExposureOf(patterns, { log: SILENT });
    exposure.update(RECORDS);
    assert.equal(exposedMembers(exposure), expected, patterns);
  }
});

test("an exclusion is logged once while it matches nothing, and an outage after a match closes nothing", () => {
  const logged = [];
  const exposure = meshExposureOf("shop.*,!shop.payments", {
    log: { warn: (_, fields) => logged.push(fields) },
  });
  assert.equal(exposedMembers(exposure), "staff");
  const seen = [[], [RECORDS[0]], RECORDS, []].map((
    records,
  ) => (exposure.update(records), exposedMembers(exposure)));
  assert.deepEqual(seen, ["staff", "staff", "get staff", "get staff"]);
  assert.deepEqual(logged, [{ exclusion: "!shop.payments" }]);
});
