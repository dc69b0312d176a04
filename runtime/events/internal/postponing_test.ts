import assert from "node:assert/strict";
import { test } from "node:test";
import { createVirtualSystem } from "../../../testing.ts";
import { AuthWorld } from "../../../tests/support/worlds/auth_world.ts";
import { createMemoryBroker } from "../../broker/memory/memory.ts";

const POSTPONED = { retry: 100, counted: false };

/** Delivers one event to methods of one queue, which each return their results in turn. Returns the attempts that each saw. */
async function attemptsOf(world, methods, options = {}) {
  const attempts = methods.map(() => []);
  const service = await world.serve((service) => {
    for (const [n, results] of methods.entries()) {
      service.subscribe("hook", (_, ctx) => {
        attempts[n].push(ctx.eventAttempt);
        return results.shift();
      }, { queue: "hooks", durable: false });
    }
  }, { name: "hooks", ...options });
  await service.publish("hook", 1);
  await world.clock.advance(1_000);
  return attempts;
}

test("a handler knows its attempt, which postponing does not raise", async () => {
  await using world = new AuthWorld();
  assert.deepEqual(await attemptsOf(world, [[POSTPONED, { retry: 1 }, POSTPONED]]), [[1, 1, 2, 2]]);
  assert.deepEqual(world.logged(/"(warn|error)"/), []);
});

test("a method that is done does not run again for another that postpones, and one retry makes the delivery count", async () => {
  await using world = new AuthWorld();
  const attempts = await attemptsOf(world, [[], [POSTPONED, POSTPONED], [POSTPONED, { retry: 1 }]]);
  assert.deepEqual(attempts, [[1], [1, 1, 2], [1, 1, 2]]);
});

test("a broker that cannot postpone gets a retry, and the log says so", async () => {
  await using world = new AuthWorld();
  const broker = world.own(createMemoryBroker({ system: createVirtualSystem({ clock: world.clock }) }));
  broker.can = { ...broker.can, postpone: undefined };
  assert.deepEqual(await attemptsOf(world, [[POSTPONED]], { broker }), [[1, 2]]);
  assert.equal(world.logged(/cannot postpone/).length, 1);
});
