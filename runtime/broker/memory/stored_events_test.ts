import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setTimeout as realSleep } from "node:timers/promises";
import { endOfTurn } from "../../../adapters/machine/event_loop.ts";
import { type BrokerSuite, messageOf, testBroker } from "../../../testing/conformance/broker.ts";
import { seeded, VirtualClock } from "../../../testing.ts";
import { testRetryShare } from "../../../tests/support/retry_share.ts";
import type { Broker, Delivery, ReadFrom } from "../broker.ts";
import { createMemoryBroker, type MemoryBroker, MemoryBus } from "./memory.ts";

function brokerOf(clock: VirtualClock, bus = new MemoryBus()): MemoryBroker {
  return createMemoryBroker({
    system: { clock, random: seeded(1), platform: { endOfTurn }, storesEvents: true },
    bus,
  });
}

const suite: BrokerSuite = {
  name: "memory, with durable subscriptions",
  bounded: false,
  create({ attempts }) {
    const clock = new VirtualClock();
    const bus = new MemoryBus();
    const brokers = [1, 2, 3].map(() => {
      const broker = brokerOf(clock, bus);
      const plain = broker.subscribe.bind(broker);
      const subscribe: Broker["subscribe"] = (topic, handle, options) =>
        plain(topic, handle, {
          ...options,
          durable: true,
          retry: { attempts, backoff: 10, ...options?.retry },
        });
      return Object.assign(broker, { subscribe, can: { ...broker.can, durable: true, ordered: true } });
    });
    return {
      here: brokers[0]!,
      there: brokers[1]!,
      other: brokers[2]!,
      avoidsMember: false,
      wall: () => clock.wall(),
      // Some handlers of the suite wait for real timers.
      advance: (ms) => realSleep(0).then(() => clock.advance(ms)),
      deadLetters: () => brokers.flatMap((broker) => broker.deadLetters.list()),
      async [Symbol.asyncDispose]() {
        for (const broker of brokers) await broker[Symbol.asyncDispose]();
        assert.equal(clock.pending, 0, "a timer was left");
      },
    };
  },
};
testBroker(suite);
testRetryShare(suite);

describe("the events that the memory broker keeps in a test", () => {
  test("a queue with durable and other members gets each event once", async () => {
    const clock = new VirtualClock();
    await using broker = brokerOf(clock);
    const got: string[] = [];
    const handle = ({ message }: Delivery): void => void got.push(message.id);
    await broker.subscribe("t", handle, { queue: "q" });
    const durable = await broker.subscribe("t", handle, { queue: "q", durable: true });
    assert.equal((await broker.publish("t", messageOf("1"))).accepted, 1);
    await durable.drain();
    await broker.publish("t", messageOf("2"));
    await broker.subscribe("t", handle, { queue: "q" });
    await clock.advance(0);
    assert.deepEqual(got, ["1", "2"]);
  });

  test("a reader is told when the events that it asks for have left the history", async () => {
    const clock = new VirtualClock();
    await using broker = brokerOf(clock);
    const body = new Uint8Array(7 * 2 ** 20);
    for (const id of ["1", "2", "3"]) await broker.publish("t", { ...messageOf(id), body });
    const read = (from: ReadFrom): Promise<string[]> =>
      Array.fromAsync(broker.read!("t", { from }), ({ message }) => message.id);
    assert.deepEqual(await read("first"), ["2", "3"]);
    assert.deepEqual(await read({ time: clock.wall() + 1 }), []);
    assert.deepEqual(await read({ after: "2" }), ["3"]);
    await assert.rejects(read({ after: "0" }), { status: "out_of_range", id: "muon.broker" });
    await assert.rejects(read({ time: clock.wall() }), { status: "out_of_range" });
  });
});
