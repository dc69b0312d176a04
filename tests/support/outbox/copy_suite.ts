/** A broker stores each event of an outbox once, wherever a relay stalls, and drops no event that it lacks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import type { Broker } from "../../../runtime/broker/broker.ts";
import { MemoryBus } from "../../../runtime/broker/memory/bus.ts";
import { createMemoryBroker } from "../../../runtime/broker/memory/memory.ts";
import { DURABLE_BROKER_KEY } from "../../../runtime/events/internal/other_brokers.ts";
import { createVirtualSystem } from "../../../testing.ts";
import { type CreateStorage, DAY, numbers, start } from "./world.ts";

/** Two processes that share an outbox and a broker. `hooks.step` runs before each step of a relay. */
async function startTwo(create: CreateStorage, seed = 1) {
  const world = await start(create);
  const system = createVirtualSystem({ clock: world.clock, seed });
  const stored: string[] = [];
  const hooks: { step?(longest: number): unknown } = {};
  const bus = new MemoryBus();
  bus.publish = (_, { body }) => (stored.push(JSON.parse(text(body))), 1);
  const server = createMemoryBroker({ system, bus });
  const broker: Broker = {
    name: "redis",
    address: "a",
    can: { ordered: true, durable: false, ack: false, replay: false, delay: false, wildcard: false },
    // The signal is ignored, as by a request that is already on its way.
    async publish(topic, message, options) {
      await hooks.step?.(9_000);
      const receipt = await server.publish(topic, message, { deduplicationId: options?.deduplicationId });
      await hooks.step?.(9_000);
      return receipt;
    },
    subscribe: () => Promise.reject(new Error("This broker has no subscribers")),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
  const processes = [
    await world.process("a", undefined, { broker }),
    await world.process("a", undefined, { broker }),
  ];
  if ("hooks" in world) {
    // Stay below the timeout of a store, because the stall may hit a write.
    const step = () => hooks.step?.(4_900);
    Object.assign(world.hooks as object, { get: step, list: step, commit: step });
  }
  const isEmpty = async () => (await processes[0]!.state()).lanes.every(({ waiting }) => waiting === 0);
  return { ...world, processes, broker, stored, stalls: hooks, isEmpty, random: system.random };
}

/** Adds the tests for one kind of storage. */
export function copyTests(create: CreateStorage): void {
  test("wherever a relay stalls, the broker stores the events of each key once, and in order", async () => {
    let stallCount = 0;
    for (let stalledStep = 1; stalledStep === stallCount + 1; stalledStep++) {
      await using world = await startTwo(create, stalledStep);
      const { processes, stored, random } = world;
      const words = numbers(3).map((n) => `${random.next() < 0.8 ? "parcel" : "other"} ${n}`);
      let [stepCount, isStalled] = [0, false];
      world.stalls.step = async (longest) => {
        if (++stepCount !== stalledStep) return;
        [stallCount, isStalled] = [stallCount + 1, true];
        await sleep(world.clock, Math.floor(longest * (0.8 + 0.2 * random.next())));
        isStalled = false;
      };
      for (const [index, word] of words.entries()) {
        let isWritten = false;
        const write = processes[Math.min(index, 1)]!.write("a", word, { key: word.split(" ")[0] });
        await Promise.all([write.finally(() => isWritten = true), world.until(() => isWritten)]);
      }
      await world.until(() => !isStalled && words.every((word) => stored.includes(word)), 250);
      world.stalls.step = undefined;
      await world.until(world.isEmpty, 250);
      const byKey = (all: readonly string[]) => Object.groupBy(all, (word) => word.split(" ")[0]!);
      assert.deepEqual(byKey(stored), byKey(words), `step ${stalledStep}`);
    }
    assert.ok(stallCount >= 6, `only ${stallCount} steps`);
  });

  test("a publication that arrives after its retry and a newer event is not stored", async () => {
    await using world = await startTwo(create);
    const [slow, other] = world.processes;
    const { promise: arrival, resolve: arrive } = Promise.withResolvers<void>();
    let isOnItsWay = false;
    const publish = world.broker.publish;
    world.broker.publish = async (...args) => {
      if (!isOnItsWay) await (isOnItsWay = true, arrival);
      return await publish(...args);
    };
    await slow!.write("a", "booked", { key: "parcel" });
    await world.until(() => isOnItsWay);
    await other!.write("a", "delivered", { key: "parcel" });
    await world.until(() => world.stored.includes("delivered"), 250);
    arrive();
    await world.until(world.isEmpty);
    await world.clock.advance(100);
    assert.deepEqual(world.stored, ["booked", "delivered"]);
  });

  test("events with the same id and body are all stored, also after the outbox has begun again", async () => {
    const ids: unknown[] = [];
    for (const seed of [1, 2]) {
      await using world = await start(create);
      // A process draws other random numbers after a restore.
      for (let count = 1; count < seed; count++) await (await world.process("a")).stop();
      const shop = await world.process("a");
      shop.broker.publish = (_, { id }, options) => {
        ids.push(options?.deduplicationId);
        return Promise.resolve({ id, accepted: 1 });
      };
      for (const count of [2 * seed - 1, 2 * seed]) {
        await shop.write("a", "same", { id: "same" });
        await world.until(async () => ids.length === count && (await shop.state()).lanes.length === 0);
      }
    }
    assert.equal(new Set(ids.filter(Boolean)).size, 4);
  });

  test("an event for the wrong broker is stored again when an operator reassigns it", async () => {
    await using world = await startTwo(create);
    // This broker cannot list its queues, so only its response tells that nobody gets the event.
    const { publish, can } = world.broker;
    Object.assign(can, { durable: true });
    world.broker.publish = async (...args) => ({ ...await publish(...args), accepted: 0 });
    const metadata = { subscriber: "true", topic: "a", [DURABLE_BROKER_KEY]: "redis://b:6379" };
    for (const { mesh } of world.processes) {
      await mesh.registry.register({
        name: "shipping",
        version: "1",
        metadata: {},
        endpoints: [{ name: "Shipping.Ship", request: null, response: null, metadata }],
        nodes: [{ id: "1", address: "shipping:1", metadata: {} }],
      }, { ttl: DAY });
    }
    const shop = world.processes[0]!;
    await shop.write("a", "1");
    for (const count of [1, 2, 3]) {
      await world.until(async () => (await shop.state()).refused === 1);
      assert.equal(world.stored.length, count);
      await shop.reassign("redis://a:6379", "redis://a:6379");
    }
  });
}
