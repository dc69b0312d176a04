import assert from "node:assert/strict";
import { test } from "node:test";
import { edge } from "../../../edge/mod.ts";
import { connect, createService, Service, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";

const CONFLICT = /"staging".*"payments".*"production".*MUON_NAMESPACE/;

function system() {
  const shared = { ...inMemory({ isolated: true }), log: SILENT };
  const optionsOf = (environment) => ({
    ...shared,
    settings: { ...shared.settings, ...environment && { environment } },
  });
  const create = (name, environment, more = {}) =>
    createService({ ...optionsOf(environment), name, ...more });
  return { optionsOf, create };
}

test("a node does not start beside another environment, and opens nothing", async () => {
  const { create, optionsOf } = system();
  await using production = create("payments", "production");
  await production.start();
  const uses = [{ name: "database", open: () => assert.fail("the resource was opened") }];
  for (const name of ["payments", "orders"]) {
    await assert.rejects(create(name, "staging", { uses }).start(), CONFLICT);
  }
  for (const environment of ["production", undefined]) {
    await using other = create("orders", environment);
    await other.start();
  }
  await using _client = await connect(optionsOf("staging"));
  await production.stop();
  await using staging = create("payments", "staging");
  await staging.start();
});

test("a node leaves the registry if another environment has arrived during its start", async () => {
  const { create } = system();
  await using production = create("payments", "production");
  await using staging = create("orders", "staging", { beforeStart: () => production.start() });
  await assert.rejects(staging.start(), CONFLICT);
  assert.deepEqual(await production.registry.getService("orders"), []);
});

test("a service on the edge neither starts beside another environment, nor lets one start", async () => {
  @Service("payments")
  class Payments {}
  const { create } = system();
  await using neutral = create("neutral");
  await neutral.start();
  const startEdge = (MUON_ENVIRONMENT) =>
    edge(Payments, { registry: neutral.registry, advertise: "https://payments.example", log: SILENT })
      .scheduled(undefined, { MUON_ENVIRONMENT }, { waitUntil() {} });
  await startEdge("production");
  await assert.rejects(create("orders", "staging").start(), CONFLICT);
  await assert.rejects(startEdge("staging"), CONFLICT);
});
