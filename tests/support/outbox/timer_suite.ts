/** A topic and an id name one timer, whether the broker or the outbox holds it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Broker, Message } from "../../../runtime/broker/broker.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { type CreateStorage, DAY, down, numbers, start, type Storage } from "./world.ts";

const TIMER = { id: "visit", delay: 100 * DAY };

/** Two processes that share an outbox, and a broker that holds timers. */
export async function startTwo<S extends Storage>(create: CreateStorage<S>) {
  const world = await start(create);
  const inBroker = new Map<string, Message>();
  const hooks: { beforeFind?(): unknown; beforeCancel?(): unknown } = {};
  const published: string[] = [];
  const broker: Broker = {
    name: "redis",
    address: "a",
    can: {
      ordered: true,
      durable: false,
      ack: false,
      replay: false,
      delay: false,
      wildcard: false,
      schedule: true,
    },
    publish(topic, message, options) {
      if (options?.at === undefined) published.push(topic);
      else inBroker.set(`${topic} ${message.id}`, message);
      return Promise.resolve({ id: message.id, accepted: 1 });
    },
    async findScheduled({ topic, id }) {
      await hooks.beforeFind?.();
      const message = inBroker.get(`${topic} ${id}`);
      return message === undefined ? [] : [{ topic: topic!, at: 0, message }];
    },
    async cancel(topic, id, occurrence) {
      if (occurrence !== undefined) await hooks.beforeCancel?.();
      const found = inBroker.get(`${topic} ${id}`)?.header["muon-occurrence"];
      return (occurrence ?? found) === found && inBroker.delete(`${topic} ${id}`);
    },
    subscribe: () => Promise.reject(new Error("This broker has no subscribers")),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
  const processes = [
    await world.process("a", undefined, { broker }),
    await world.process("a", undefined, { broker }),
  ];
  const [shop, desk] = processes.map((process) => ({
    publish: (word: string) => process.mesh.publish("a", word, TIMER),
    write: (word: string) => process.write("a", word, TIMER),
    cancelEvent: () => process.mesh.cancelEvent("a", TIMER.id),
    cancelWithWrite: () => process.cancel("a", TIMER.id),
  }));
  /** Returns the words of all timers, once the relays are idle. */
  async function timers(): Promise<string[]> {
    let steps = 0;
    await world.until(async () =>
      ++steps > 30 && (await processes[0]!.state()).lanes.every(({ waiting }) => waiting === 0)
    );
    const inOutbox = await processes[0]!.later().findScheduled({ limit: 10 });
    return [...inBroker.values(), ...inOutbox.map(({ message }) => message)].map(({ body }) =>
      JSON.parse(text(body))
    );
  }
  /** Lets time pass until a call has ended. */
  async function finish(call: Promise<unknown>): Promise<void> {
    let hasEnded = false;
    await Promise.all([call.finally(() => hasEnded = true), world.until(() => hasEnded, 10)]);
  }
  return {
    ...world,
    storage: world,
    finish,
    shop: shop!,
    desk: desk!,
    processes,
    broker,
    hooks,
    published,
    timers,
  };
}

/** Adds the tests for one kind of storage. */
export function timerTests(create: CreateStorage): void {
  test("each way to replace or cancel a timer applies to each way to set it", async () => {
    await using world = await startTwo(create);
    const { shop, desk } = world;
    for (const waits of [false, true]) {
      for (const set of ["publish", "write"] as const) {
        for (const change of ["publish", "write", "cancelEvent", "cancelWithWrite"] as const) {
          await shop[set]("old");
          if (waits) await world.timers();
          await desk[change]("new");
          const expected = change.startsWith("cancel") ? [] : ["new"];
          assert.deepEqual(await world.timers(), expected, `${set}, then ${change}`);
        }
      }
    }
    assert.deepEqual(world.published, []);
  });

  test("a write spares the broker's timers of other ids and topics", async () => {
    await using world = await startTwo(create);
    await world.processes[0]!.mesh.publish("b", "other topic", TIMER);
    await world.processes[0]!.mesh.publish("a", "other id", { ...TIMER, id: "other" });
    await world.desk.write("new");
    assert.deepEqual(await world.timers(), ["other topic", "other id", "new"]);
  });

  test("a write replaces the timer of a broker that cannot list timers", async () => {
    await using world = await startTwo(create);
    await world.shop.publish("old");
    delete world.broker.findScheduled;
    await world.desk.write("new");
    assert.deepEqual(await world.timers(), ["new"]);
  });

  test("a write asks the broker once for a timer, which is then published, and not for other events", async () => {
    await using world = await startTwo(create);
    let lookups = 0;
    world.hooks.beforeFind = () => lookups++;
    const { write } = world.processes[0]!;
    await write("a", "timer", { id: "soon", delay: 5_000 });
    await write("a", "without an id", { delay: 5_000 });
    await write("a", "now", { id: "now" });
    await world.until(() => world.published.length === 3, 500);
    assert.equal(lookups, 1);
  });

  for (const set of ["write", "publish"] as const) {
    test(`reassigning the timer of an old broker loses none that was set later: ${set}`, async () => {
      await using world = await startTwo(create);
      const broker = { ...world.broker, address: "old", findScheduled: () => Promise.reject(down()) };
      const old = await world.process("old", undefined, { broker });
      await old.write("a", "old", TIMER);
      await old.stop();
      await world.shop[set]("new");
      await world.processes[0]!.reassign("redis://old:6379", "redis://a:6379");
      const timers = await world.timers();
      assert.equal(timers[0], "new");
      if (set === "write") assert.equal(timers.length, 1);
    });
  }

  test("a write during an outage of the broker replaces its timer afterwards", async () => {
    await using world = await startTwo(create);
    await world.shop.publish("old");
    let failures = 0;
    world.hooks.beforeFind = () => ++failures <= 3 && Promise.reject(down());
    await world.desk.write("new");
    await world.until(() => failures > 3);
    assert.deepEqual(await world.timers(), ["new"]);
  });

  test("a cancellation during an outage of the broker fails, and leaves the write's timer and withdrawal", async () => {
    await using world = await startTwo(create);
    await world.shop.publish("old");
    const { cancel } = world.broker;
    world.broker.cancel = () => Promise.reject(down());
    await world.desk.write("new");
    await assert.rejects(world.desk.cancelEvent(), { status: "unavailable" });
    world.broker.cancel = cancel!;
    await world.clock.advance(6_000);
    assert.deepEqual(await world.timers(), ["new"]);
  });

  test("publish replaces a write's timer in its outbox, and it reaches the broker as publish has made it", async () => {
    await using world = await startTwo(create);
    const sent: Message[] = [];
    await world.desk.write("old");
    world.broker.publish = (
      _,
      message,
    ) => (sent.push(message), Promise.resolve({ id: message.id, accepted: 1 }));
    const options = { id: TIMER.id, key: "ann", metadata: { tenant: "a" }, contentType: "application/cbor" };
    await world.processes[0]!.mesh.publish("a", "new", { ...options, delay: 3_000 });
    await world.until(() => sent.length > 0, 500);
    await world.processes[0]!.mesh.publish("a", "new", { ...options, delay: 3_000 });
    const [relayed, direct] = sent.map(({ id, key, body, header }) => (
      { id, key, body: [...body], names: Object.keys(header).sort(), type: header["Content-Type"] }
    ));
    assert.deepEqual(relayed, direct);
  });

  for (
    const [fault, beforeFind] of Object.entries({
      hangs: () => new Promise(() => {}),
      fails: () => Promise.reject(down()),
    })
  ) {
    test(`no event waits for a withdrawal that ${fault}, and only the first write does`, async () => {
      await using world = await startTwo(create);
      const { write } = world.processes[0]!;
      world.hooks.beforeFind = beforeFind;
      await world.finish(write("a", "timer", TIMER));
      for (const id of numbers(120)) await write("a", "timer", { ...TIMER, id });
      const writtenAt = world.clock.now();
      await write("a", "event");
      await world.until(() => world.published.length === 1, 10);
      if (world.pause === undefined) assert.ok(world.clock.now() - writtenAt < 500);
      assert.deepEqual(world.published, ["a"]);
      await world.until(() => world.logged(/may still have timers/) > 0, 500);
      delete world.hooks.beforeFind;
    });
  }

  test("a slow publish gives way to a write that has come meanwhile", async () => {
    await using world = await startTwo(create);
    const { publish } = world.broker;
    world.broker.publish = async (...args) => {
      await world.desk.write("write");
      await world.timers();
      return await publish(...args);
    };
    await world.shop.publish("publish");
    assert.deepEqual(await world.timers(), ["write"]);
  });

  for (const moment of ["beforeFind", "beforeCancel"] as const) {
    test(`a slow relay deletes no timer that was published after the write: ${moment}`, async () => {
      await using world = await startTwo(create);
      await world.shop.publish("oldest");
      const { promise, resolve } = Promise.withResolvers<void>();
      let isWaiting = false;
      world.hooks[moment] = () => (isWaiting = true, promise);
      await world.finish(world.desk.write("old"));
      await world.until(() => isWaiting, 10);
      delete world.hooks[moment];
      await world.shop.cancelEvent();
      await world.shop.publish("new");
      resolve();
      assert.deepEqual(await world.timers(), ["new"]);
    });
  }
}
