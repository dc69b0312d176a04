import assert from "node:assert/strict";
import { test } from "node:test";
import { AuthWorld } from "../../../tests/support/worlds/auth_world.ts";
import { shopWith } from "../../../tests/support/worlds/shortcuts.ts";

/** Starts a service with a guard at each of the places. Returns the guards that it has prepared. */
async function startWithGuardsAt(...places: string[]) {
  await using world = new AuthWorld();
  const prepared = [];
  const at = (name) => {
    const guard = Object.assign((next) => next, { checksWith: { name, open: () => prepared.push(name) } });
    return { interceptors: [(next) => next, ...places.includes(name) ? [guard] : []] };
  };
  const shop = shopWith({}, {
    ...at("service"),
    endpoints: ["buy", "sell", "list"].flatMap((member) =>
      shopWith(at(member), { members: [member] }).endpoints
    ),
    subscriptions: [{ topic: "sold", member: "sold", everyNode: true, ...at("sold") }],
  });
  await world.serve(
    (service) => service.handle(shop, { buy() {}, sell() {}, list() {}, sold() {} }),
    at("process"),
  );
  return prepared;
}

test("a service prepares the guards of its process, itself, its methods and its subscriptions at the start", async () => {
  const places = ["process", "service", "buy", "sold"];
  assert.deepEqual(await startWithGuardsAt(...places), places);
});

test("interceptors that are no list of functions fail the start with an error that names them", async () => {
  await using world = new AuthWorld();
  for (const interceptors of [[undefined], (next) => next]) {
    const starting = world.serve((service) => service.handle(shopWith({ interceptors }), { run() {} }));
    await assert.rejects(starting, /interceptor.* must /i);
  }
});
