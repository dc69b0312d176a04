import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, Method, Service, SILENT } from "../../../mod.ts";
import { inMemory } from "../../../testing.ts";
import { testGateway } from "../../../tests/support/gateway.ts";

function classNamed(name) {
  @Service(name)
  class Served {
    @Method()
    list() {}
    @Method()
    refund() {}
  }
  return Served;
}

const RUNNING = ["shop", "shop.payments", "shopping"];

/** Returns the status of `list` at each running service. */
async function statusesWith(exclusion, expect) {
  await using mesh = createService({ ...inMemory({ isolated: true }), log: SILENT });
  for (const name of RUNNING) mesh.handle(classNamed(name));
  await mesh.start();
  await using gateway = await testGateway({ mesh, expose: `*,typo,${exclusion}`, expect });
  const statusOf = async (name) =>
    (await gateway.fetch(new Request(`http://localhost/${name}/list`, { method: "POST" }))).status;
  return (await Promise.all(RUNNING.map(statusOf))).join(" ");
}

test("a gateway does not start with an exclusion that can mean no expected service", async () => {
  for (const exclusion of ["!shop.payment", "!shop", "!shop.paymentsX", "!other.*"]) {
    await assert.rejects(
      statusesWith(exclusion, ["shop.payments"]),
      /exclusion .* matches none of the expected/,
    );
    await assert.rejects(statusesWith(exclusion, []), /exclusion .* matches none of the expected/);
  }
  assert.equal(await statusesWith("!shop.payments", ["shop.payments"]), "204 404 204");
});

test("an exclusion that matches no method refuses the services that it may mean, once they are known", async () => {
  assert.equal(await statusesWith("!shop.payments.refund", RUNNING), "204 204 204");
  assert.equal(await statusesWith("!*.refund", RUNNING), "204 204 204");
  assert.equal(await statusesWith("!shop.payments.refnd", ["shop.payments"]), "204 503 204");
  assert.equal(await statusesWith("!shop.payment", RUNNING), "503 503 204");
  assert.equal(await statusesWith("!shop*.refnd", ["shop.payments", "shopping"]), "204 503 503");
  assert.equal(await statusesWith("!*.refnd", [...RUNNING, "late"]), "204 204 204");
  assert.equal(await statusesWith("!shop.late", [...RUNNING, "shop.late"]), "204 204 204");
});
