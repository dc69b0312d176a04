/** The warning about a rule that matches nothing in the registry. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { elapse, soFar } from "../../tests/support/elapse.ts";
import { AuthWorld } from "../../tests/support/worlds/auth_world.ts";
import { Method, Service, Subscribe } from "../../mod.ts";
import { auth } from "../mod.ts";
import { authDefinition, serveOs } from "../services.ts";

const RULE = { id: "a", scope: "", service: "shop", endpoint: "*", access: "granted", priority: 0 };

/** Name, version, and the metadata of each endpoint. */
const SERVICES = [
  ["shop", "1", {
    "Shop.Placed": { topic: "order.placed" },
    "Shop.Paid": { topic: "payment.*.done" },
    "Shop.Old": {},
    "Shop.Purchase": { member: "buy" },
    "Shop.List": { member: "list" },
    "Shop.Sold": { member: "sold" },
    "Shop.OnSold": { topic: "sold" },
  }],
  ["shop", "2", { "Shop.Purchase": { member: "buy" }, "Shop.All": { member: "list" } }],
  ["audit", "1", { "Audit.All": { topic: ">" }, "Audit.Buy": { member: "buy" } }],
  ["legacy", "1", {}],
  ["legacy", "2", { "Legacy.Run": {} }],
];

/** `create` returns the endpoint with which a rule is stored, and the warning. */
async function start(world: AuthWorld) {
  const mesh = await world.mesh();
  await mesh.use(auth).setRule({ ...RULE, id: "admin", service: "muon.auth" });
  const os = await world.serve((service) => serveOs(service, ["auth"]));
  for (const [name, version, methods] of SERVICES) {
    const endpoints = Object.entries(methods).map(([name, metadata]) => ({
      name,
      metadata,
      request: null,
      response: null,
    }));
    const nodes = [{ id: name + version, address: "memory://none", metadata: {} }];
    await mesh.registry.register({ name, version, metadata: {}, endpoints, nodes }, { ttl: 60_000 });
  }
  let count = 0;
  const create = async (rule) => {
    const call = mesh.client(authDefinition).createRule({ ...RULE, id: `r${count++}`, ...rule });
    return [(await call).endpoint, (await call.header).get("muon-warning")?.replace(/^.*?: /, "")];
  };
  return { os, create };
}

test("a rule for a topic, a sidecar or a program that lists no methods causes no warning", async () => {
  await using world = new AuthWorld();
  const { create } = await start(world);
  for (
    const [service, endpoint] of [
      ["shop", "order.*"],
      ["shop", "payment.card.done"],
      ["audit", "anything"],
      ["order.placed", "*"],
      ["muon.sidecar", "*"],
      ["legacy", "Any.Name"],
    ]
  ) assert.deepEqual(await create({ service, endpoint }), [endpoint, undefined]);
});

test("a warning suggests a name only if one is close", async () => {
  await using world = new AuthWorld();
  const { create } = await start(world);
  for (
    const [endpoint, meant] of [
      ["something"],
      ["paying.card.done"],
      ["order.places", "order.placed"],
      ["Shop.Purchse", "Shop.Purchase"],
      ["shop.pur*", "Shop.Purchase"],
      ["B*", "Shop.Purchase"],
      ["bux", "Shop.Purchase"],
    ]
  ) {
    const advice = meant === undefined ? "" : `; did you mean ${meant}?`;
    assert.deepEqual(await create({ endpoint }), [endpoint, `shop has no endpoint ${endpoint}${advice}`]);
  }
  assert.deepEqual(await create({ service: "order.placed", endpoint: "a" }), [
    "a",
    "no service order.placed is registered",
  ]);
});

test("a name in the code is replaced only if it means one endpoint of one service", async () => {
  await using world = new AuthWorld();
  const { create } = await start(world);
  assert.deepEqual(await create({ endpoint: "buy" }), ["Shop.Purchase", undefined]);
  for (const [service, endpoint] of [["shop", "list"], ["shop", "sold"], ["sho*", "buy"]]) {
    assert.deepEqual(await create({ service, endpoint, access: "denied" }), [endpoint, undefined]);
  }
});

test("a program that sets a rule is not warned of a service that has yet to register", async () => {
  await using world = new AuthWorld();
  const { os } = await start(world);
  for (
    const rule of [{}, { service: "later" }, { service: "later", endpoint: "a" }, {
      service: "s*",
      endpoint: "a",
    }]
  ) {
    await os.use(auth).setRule({ ...RULE, ...rule });
  }
  assert.deepEqual(world.logged(/matches nothing/), []);
  await os.use(auth).setRule({ ...RULE, endpoint: "a" });
  assert.equal(world.logged(/matches nothing/).length, 1);
});

test("a silent registry delays a rule by two seconds, and only if its endpoint is to be checked", async () => {
  await using world = new AuthWorld();
  const { os } = await start(world);
  os.registry.getService = () => new Promise(() => {});
  const set = (rule) => os.use(auth).setRule({ ...RULE, ...rule }).then(() => "set");
  assert.equal(await soFar(set({})), "set");
  assert.equal(await soFar(set({ service: "s*", endpoint: "a" })), "set");
  const setting = set({ endpoint: "a", scope: "a,b" });
  await elapse(world.clock, 1_999);
  assert.equal(await soFar(setting), "waits");
  await elapse(world.clock, 1);
  assert.equal(await soFar(setting), "set");
  assert.equal(world.logged(/is no list/).length, 1);
});

test("a denial with a plain typo is refused by each way of setting it, and is not stored", async () => {
  await using world = new AuthWorld();
  const { os, create } = await start(world);
  const admin = (await world.mesh()).client(authDefinition);
  const denial = { ...RULE, access: "denied" };
  await os.use(auth).setRule({ ...denial, id: "old", endpoint: "Shop.Old" });
  const ways = [
    (names) => os.use(auth).setRule({ ...denial, ...names }),
    (names) => create({ ...denial, ...names }),
    (names) => admin.updateRule({ id: "old", ...names }),
  ];
  for (
    const [names, meant] of [
      [{ endpoint: "Shop.purchase" }, "Shop.Purchase"],
      [{ endpoint: "Shop.Purchse" }, "Shop.Purchase"],
      [{ endpoint: "lsit" }, "list"],
      [{ endpoint: "order.plaecd" }, "order.placed"],
      [{ service: "sh*", endpoint: "Shop.Lists" }, "Shop.List"],
      [{ service: "shpo" }, "shop"],
      [{ service: "order.placd" }, "order.placed"],
    ]
  ) {
    for (const set of ways) {
      await assert.rejects(set(names), {
        status: "invalid_argument",
        detail: RegExp(`did you mean ${meant}\\?`),
      });
    }
  }
  assert.deepEqual((await admin.searchRules({})).rules.map(({ id }) => id), ["admin", "old"]);
  assert.equal((await admin.readRule({ id: "old" })).endpoint, "Shop.Old");
  for (
    const names of [
      { endpoint: "Shop.PurchaseAll" },
      { endpoint: "Shop.Lists*" },
      { endpoint: "Shop.Add" },
      { endpoint: "Shop.List.All" },
      { service: "audit", endpoint: "Shop.Lists" },
      { service: "shops*" },
      { endpoint: "Shop.Lists", access: "granted" },
    ]
  ) {
    await ways[0](names);
  }
});

test("a denial is checked against its own process before that registers, and a stored one is not", async () => {
  await using world = new AuthWorld();
  const denial = { ...RULE, access: "denied", service: "billing", endpoint: "Billing.refund" };
  await (await world.mesh()).use(auth).setRule(denial);
  await (await world.mesh()).use(auth).setRule({ ...denial, id: "granted", access: "granted" });
  @Service("billing")
  class Billing {
    @Method()
    refund() {}
    @Subscribe("invoiced", { everyNode: true })
    invoiced() {}
  }
  const service = await world.serve((service) => service.handle(Billing));
  service.registry.listServices = () => Promise.resolve([]);
  service.registry.getService = () => Promise.resolve([]);
  await service.use(auth).setRule({ ...denial, priority: 1 });
  for (const change of [{ id: "b" }, { id: "granted" }, { endpoint: "invocied" }, { service: "biling" }]) {
    await assert.rejects(service.use(auth).setRule({ ...denial, ...change }), /would deny nothing/);
  }
});
