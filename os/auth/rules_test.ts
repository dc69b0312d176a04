import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, createService, Method, type MuonError, Service, SILENT, Subscribe } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { AuthWorld } from "../../tests/support/worlds/auth_world.ts";
import { allow, auth, osCredentials } from "../mod.ts";
import { authDefinition, serveOs } from "../services.ts";
import { decide } from "./rules.ts";

@Service("shop", { interceptors: [allow()] })
class Shop {
  @Method()
  refund() {}

  @Method()
  list() {}

  @Subscribe("order.placed", { everyNode: true })
  placed() {}
}

/** Returns what becomes of calls of `refund` and `list`. */
async function resultsWith(rules: Record<string, "granted" | "denied">) {
  const memory = { ...inMemory({ isolated: true }), log: SILENT };
  await using mesh = await connect(memory);
  for (const [endpoint, access] of Object.entries(rules)) {
    await mesh.use(auth).setRule({ id: access, scope: "", service: "shop", endpoint, access, priority: 0 });
  }
  await using service = createService(memory).handle(Shop);
  await service.start();
  const shop = mesh.client<Shop>("shop");
  return await Promise.all(
    [shop.refund(), shop.list()].map((call) => call.then(() => "ok", (error: MuonError) => error.status)),
  );
}

test("a rule denies a method by its endpoint, and by its name in the code", async () => {
  for (const name of ["Shop.Refund", "refund", "ref*"]) {
    assert.deepEqual(
      await resultsWith({ "*": "granted", [name]: "denied" }),
      ["unauthenticated", "ok"],
      name,
    );
  }
});

test("a stored rule that never granted anything does not start to", async () => {
  assert.deepEqual(await resultsWith({ refund: "granted" }), ["unauthenticated", "unauthenticated"]);
});

test("a rule is stored with its endpoint's name, and one that matches nothing is reported", async () => {
  await using world = new AuthWorld();
  const os = await world.serve((service) => serveOs(service, ["auth"]).handle(Shop));
  const admin = os.client(authDefinition, { credentials: os.use(osCredentials) });
  const warningOf = async (call) => (await call.header).get("muon-warning")?.replace(/^.*?: /, "");
  let count = 0;
  for (
    const [given, endpoint, warning] of [
      [{ endpoint: "refund" }, "Shop.Refund"],
      [{ endpoint: "refund", access: "denied" }, "Shop.Refund"],
      [{ endpoint: "ref*", access: "denied" }, "ref*"],
      [{ endpoint: "order.placed" }, "order.placed"],
      [{ service: "sh*" }, "*"],
      [{ service: "order.placed" }, "*"],
      [{ endpoint: "ref*" }, "ref*", "shop has no endpoint ref*; did you mean Shop.Refund?"],
      [
        { endpoint: "Refund" },
        "Refund",
        "shop has no endpoint Refund; did you mean Shop.Refund?",
      ],
      [
        { endpoint: "refnud" },
        "refnud",
        "shop has no endpoint refnud; did you mean Shop.Refund?",
      ],
      [
        { endpoint: "Shop.Placed" },
        "Shop.Placed",
        "shop has no endpoint Shop.Placed; did you mean order.placed?",
      ],
      [{ service: "shpo" }, "*", "no service shpo is registered; did you mean shop?"],
      [
        { scope: "orders:*" },
        "*",
        'the scope "orders:*" is no pattern: only a caller with exactly this scope has it',
      ],
      [{ scope: "a,b" }, "*", 'the scope "a,b" is no list: write a rule for each scope'],
    ]
  ) {
    const call = admin.createRule({ id: `r${count++}`, scope: "*", service: "shop", ...given });
    assert.deepEqual([(await call).endpoint, await warningOf(call)], [endpoint, warning]);
  }
  assert.match(await warningOf(admin.updateRule({ id: "r0", service: "shpo" })), /no service/);
  await os.use(auth).setRule({ ...await admin.readRule({ id: "r1" }), endpoint: "nothing" });
  await os.use(auth).setRule({ ...await admin.readRule({ id: "r1" }), endpoint: "*", scope: "a,b" });
  assert.equal(world.logged(/a rule matches nothing/).length, 10);
  await assert.rejects(admin.createRule({ id: "x", service: "shop" }), /scope.*is missing/);
});

test("a rule applies to no scope, service or endpoint whose name only overlaps with its own", () => {
  const rule = {
    id: "a",
    scope: "admin",
    service: "shop",
    endpoint: "Shop.List",
    access: "granted",
    priority: 0,
  };
  const applies = ({ scope, service, endpoint }) =>
    decide([rule], { id: "ada", scopes: [scope], claims: {} }, { service, endpoint }) === rule;
  assert.ok(applies(rule));
  for (const field of ["scope", "service", "endpoint"]) {
    const name = rule[field];
    for (const other of [`${name}2`, `my${name}`, name.slice(1), name.slice(0, -1)]) {
      assert.ok(!applies({ ...rule, [field]: other }), other);
    }
  }
});
