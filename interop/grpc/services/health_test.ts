/** What gRPC's health check reports for each name. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Method, Service } from "../../../mod.ts";
import { ShopService } from "../../../tests/fixtures/proto_shop.ts";
import { WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";

const HOUR = 3_600_000;

function classOf(name, options = {}) {
  @Service(name, { ...options, handler: "Things" })
  class Things {
    @Method()
    list() {}
  }
  return Things;
}

async function start(world, classes, options = {}) {
  const store = { isUp: true, checks: 0 };
  const checks = { store: () => (store.checks++, store.isUp) };
  const service = await world.serve((one) => classes.forEach((served) => one.handle(served)), {
    checks,
    ...options,
  });
  const call = (method, name) =>
    service.call("grpc.health.v1", `Health.${method}`, { service: name }, { address: service.address });
  const statuses = async (...names) =>
    await Promise.all(names.map(async (name) => (await call("Check", name)).status));
  return { store, call, statuses };
}

test("all names but liveness report readiness, and none runs the checks", async () => {
  await using world = new WorkflowWorld();
  const { store, statuses } = await start(world, [classOf("shop")]);
  const names = ["readiness", "", "shop", "shop.Things"];
  store.isUp = false;
  await world.clock.advance(2_000);
  const { checks } = store;
  assert.deepEqual(await statuses(...names), Array(4).fill("NOT_SERVING"));
  assert.deepEqual(await statuses("liveness"), ["SERVING"]);
  assert.equal(store.checks, checks);
  store.isUp = true;
  await world.clock.advance(5_000);
  assert.deepEqual(await statuses(...names), Array(4).fill("SERVING"));
});

test("a service from a .proto file that has no class reports readiness, too", async () => {
  await using world = new WorkflowWorld();
  const handlers = { getItem() {}, watch() {}, upload() {}, haggle() {} };
  const service = await world.serve((one) => one.handle(ShopService, handlers), {
    checks: { store: () => false },
  });
  for (const name of ["", "acme.shop.v1.Shop"]) {
    const options = { address: service.address };
    const { status } = await service.call("grpc.health.v1", "Health.Check", { service: name }, options);
    assert.equal(status, "NOT_SERVING");
  }
});

test("a service with the name liveness keeps its meaning", async () => {
  await using world = new WorkflowWorld();
  const { statuses } = await start(world, [classOf("liveness")], { checks: { store: () => false } });
  assert.deepEqual(await statuses("liveness"), ["NOT_SERVING"]);
});

test("a node that has been idle does not report an old result", async () => {
  await using world = new WorkflowWorld();
  const { store, statuses } = await start(world, [classOf("old")]);
  await statuses("readiness");
  await world.clock.advance(HOUR);
  store.isUp = false;
  assert.deepEqual(await statuses("readiness"), ["NOT_SERVING"]);
});

test("Watch reports each change of readiness within seconds, also without calls", async () => {
  await using world = new WorkflowWorld();
  const { store, call } = await start(world, [classOf("old")]);
  const seen = { readiness: [], liveness: [] };
  for (const [name, statuses] of Object.entries(seen)) {
    const watch = call("Watch", name)[Symbol.asyncIterator]();
    statuses.push((await watch.next()).value.status);
    Array.fromAsync({ [Symbol.asyncIterator]: () => watch }, ({ status }) => statuses.push(status))
      .catch(() => {});
  }
  await world.clock.advance(HOUR / 4);
  store.isUp = false;
  await world.clock.advance(3_000);
  assert.deepEqual(seen.readiness, ["SERVING", "NOT_SERVING"]);
  store.isUp = true;
  await world.clock.advance(5_000);
  assert.deepEqual(seen, { readiness: ["SERVING", "NOT_SERVING", "SERVING"], liveness: ["SERVING"] });
});
