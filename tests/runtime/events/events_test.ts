/** Publishing and subscribing through the public face, over each broker. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import {
  connect,
  createService,
  type Logger,
  MuonError,
  type Receipt,
  Service,
  SILENT,
  Subscribe,
  topic,
} from "../../../mod.ts";
import type { Broker, Registry } from "../../../plugin.ts";
import { createVirtualSystem, VirtualClock } from "../../../testing.ts";

const placed = topic("events.placed", z.object({ id: z.string() }));

function nobody(error: unknown): boolean {
  assert.ok(error instanceof MuonError);
  assert.equal(error.status, "unavailable");
  assert.equal(error.notProcessed, true);
  assert.match(error.detail, /Nobody took the event [0-9a-f-]{36} on events\.placed, and it was required/);
  return true;
}

for (const broker of ["memory", "http"] as const) {
  describe(`events over ${broker}`, () => {
    test("publishing with required: true fails if there is no subscriber", async () => {
      const heard = Promise.withResolvers<string>();
      @Service("events.mailer")
      class Mailer {
        @Subscribe(placed, { queue: "mailer", durable: false })
        confirm({ id }: { id: string }) {
          heard.resolve(id);
        }
      }
      const options = { registry: "memory", broker, log: SILENT } as const;
      await using mesh = await connect(options);
      const required = { required: true };
      assert.equal((await mesh.publish(placed, { id: "0" })).accepted, 0);
      assert.equal((await mesh.publish(placed, { id: "0" }, { required: false })).accepted, 0);
      await assert.rejects(mesh.publish(placed, { id: "1" }, required), nobody);
      await using service = createService(options).handle(Mailer);
      await service.start();
      assert.equal((await mesh.publish(placed, { id: "2" }, required)).accepted, 1);
      assert.equal(await heard.promise, "2");
      await service.stop();
      await assert.rejects(mesh.publish(placed, { id: "3" }, required), nobody);
    });

    test("events reach both of two services that share one node id", async () => {
      const options = { registry: "memory", broker, log: SILENT, name: "events.twin", id: "1" } as const;
      await using stack = new AsyncDisposableStack();
      const services = [1, 2].map(() =>
        stack.use(createService(options).subscribe(placed, () => {}, { everyNode: true }))
      );
      for (const service of services) await service.start();
      assert.equal((await services[0]!.publish(placed, { id: "0" })).accepted, 2);
    });
  });
}

for (const broker of ["memory", "http"] as const) {
  test(`dead letters can be listed, removed and delivered again, over ${broker}`, async () => {
    let broken = true;
    const again = Promise.withResolvers<string>();
    const given = Promise.withResolvers<void>();
    let left: string[] = [];
    const log = {
      ...SILENT,
      error: (line: string) => void (line === "event became a dead letter" && given.resolve()),
      with: () => log,
    };
    const service = createService({
      name: "events.ledger",
      registry: "memory",
      broker,
      log,
      afterStop: async ({ deadLetters }) => {
        left = (await Array.fromAsync(deadLetters)).map(({ reason }) => reason);
      },
    }).subscribe(placed, ({ id }) => {
      if (broken) return { deadLetter: "no such account" };
      again.resolve(id);
    }, { queue: "ledger", durable: false });
    assert.throws(() => service.deadLetters, { status: "failed_precondition" });
    await service.start();
    await service.publish(placed, { id: "7" });
    await given.promise;
    const [letter] = await Array.fromAsync(service.deadLetters);
    assert.deepEqual([letter!.topic, letter!.queue, letter!.attempts, letter!.reason], [
      "events.placed",
      "ledger",
      1,
      "no such account",
    ]);
    assert.deepEqual(JSON.parse(new TextDecoder().decode(letter!.message.body)), { id: "7" });
    broken = false;
    await service.deadLetters.redrive(letter!);
    assert.equal(await again.promise, "7");
    assert.deepEqual(await Array.fromAsync(service.deadLetters), []);

    broken = true;
    await service.publish(placed, { id: "8" });
    await service.stop();
    assert.deepEqual(left, ["no such account"]);
  });
}

for (const broker of ["memory", "http"] as const) {
  test(`events that a stopping service could not finish are dead letters in afterStop, over ${broker}`, async () => {
    for (const queue of [undefined, "ledger"]) {
      const began = Promise.withResolvers<void>();
      const lines: unknown[] = [];
      const log: Logger = {
        ...SILENT,
        error: (line, fields) => void (line !== "event became a dead letter" && lines.push(fields)),
        with: () => log,
      };
      let left: string[] = [];
      const service = createService({
        name: "events.slow",
        registry: "memory",
        broker,
        log,
        stopTimeout: 1,
        afterStop: async ({ deadLetters }) => {
          left = (await Array.fromAsync(deadLetters)).map(({ message }) =>
            new TextDecoder().decode(message.body)
          );
        },
      }).subscribe("events.slow", (event) => {
        if (event === "again") {
          began.resolve();
          return { retry: 3_600_000 };
        }
        return new Promise(() => {});
      }, queue === undefined ? { everyNode: true } : { queue, durable: false });
      await service.start();
      for (let i = 0; i < 1_030; i++) await service.publish("events.slow", i);
      await service.stop();
      assert.equal(left.length, 1_030, "also those beyond the number that is kept while the service runs");
      assert.deepEqual(lines, [{ topic: "events.slow", queue, events: 1_030 }]);

      left = [];
      const other = createService({
        name: "events.retry",
        registry: "memory",
        broker,
        log,
        stopTimeout: 1,
        afterStop: async ({ deadLetters }) => {
          left = (await Array.fromAsync(deadLetters)).map(({ reason }) => reason);
        },
      }).subscribe("events.retry", () => {
        began.resolve();
        return { retry: 3_600_000 };
      }, queue === undefined ? { everyNode: true } : { queue, durable: false });
      await other.start();
      await other.publish("events.retry", "again");
      await began.promise;
      await other[Symbol.asyncDispose]();
      assert.deepEqual(left, ["the handler asked for another delivery"]);
    }
  });

  test(`handlers that never end do not hold up a subscription, over ${broker}`, async () => {
    const mailed = Promise.withResolvers<void>();
    const letters = Promise.withResolvers<void>();
    const log: Logger = {
      ...SILENT,
      error: () => void (service.deadLetters.size === 64 && letters.resolve()),
      with: () => log,
    };
    @Service("events.stuck")
    class Mailer {
      @Subscribe("events.stuck", { queue: "mailer", durable: false, timeout: 5 })
      async mail(to: unknown) {
        if (to === "nobody") await new Promise(() => {});
        mailed.resolve();
      }
    }
    await using service = createService({ registry: "memory", broker, log }).handle(Mailer);
    await service.start();
    for (let i = 0; i < 64; i++) await service.publish("events.stuck", "nobody");
    await service.publish("events.stuck", "ann");
    await mailed.promise;
    await letters.promise;
    const [letter] = await Array.fromAsync(service.deadLetters);
    assert.deepEqual([letter!.attempts, letter!.reason], [
      3,
      "[deadline_exceeded] the handler did not finish within 5 ms, the subscription's timeout",
    ]);
  });

  test(`a subscription to a pattern is refused when the service starts, over ${broker}`, async () => {
    const options = { registry: "memory", broker, log: SILENT } as const;
    @Service("events.all")
    class All {
      @Subscribe("events.*", { everyNode: true })
      any(_: unknown) {}
    }
    const message = new RegExp(
      `^Cannot subscribe "events.all": "events\\.\\*" is a pattern, and the ${broker} broker has none: .*Subscribe to each`,
    );
    await assert.rejects(createService(options).handle(All).start(), { name: "TypeError", message });
    const service = createService({ ...options, name: "events.all" }).subscribe("events.*", () => {}, {
      everyNode: true,
    });
    await assert.rejects(service.start(), { name: "TypeError", message });
  });

  test(`events that came before a start failed are dead letters, over ${broker}`, async () => {
    const options = { registry: "memory", broker, log: SILENT } as const;
    await using mesh = await connect(options);
    const began = Promise.withResolvers<void>();
    const { registry } = mesh;
    let tries = 0;
    const refusing: Registry = {
      name: "refusing",
      async register(record, how) {
        if (record.name !== "events.early") return await registry.register(record, how);
        if (tries++ === 0) assert.equal((await mesh.publish("events.early", 1)).accepted, 1);
        await began.promise;
        throw new Error("no room");
      },
      deregister: (record) => registry.deregister(record),
      getService: (name) => registry.getService(name),
      listServices: () => registry.listServices(),
      watch: (options) => registry.watch(options),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
    const service = createService({ ...options, name: "events.early", registry: refusing, stopTimeout: 1 })
      .subscribe("events.early", () => {
        began.resolve();
        return new Promise(() => {});
      }, { everyNode: true });
    await assert.rejects(service.start(), /no room/);
    assert.equal(service.deadLetters.size, 1);
  });
}

test("required: true works with a custom broker that does not know the option", async () => {
  let accepted = 0;
  const broker: Broker = {
    name: "own",
    can: { durable: false, ack: false, replay: false, ordered: false, delay: false, wildcard: false },
    publish: (_topic, { id }): Promise<Receipt> => Promise.resolve({ id, accepted }),
    subscribe: () => Promise.reject(new Error("nobody subscribes")),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
  await using mesh = await connect({ registry: "memory", broker, log: SILENT });
  await using service = createService({ name: "events.own", registry: "memory", broker, log: SILENT });
  await service.start();
  assert.throws(() => service.deadLetters, {
    status: "unimplemented",
    detail: /"own" keeps no dead letters/,
  });
  await assert.rejects(mesh.publish(placed, { id: "1" }, { required: true }), nobody);
  accepted = 2;
  assert.equal((await mesh.publish(placed, { id: "1" }, { required: true })).accepted, 2);
});

for (const by of ["the service", "the subscription"]) {
  test(`a handler that fails is retried over minutes, by an option of ${by}`, async () => {
    const clock = new VirtualClock();
    const system = createVirtualSystem({ clock, seed: 1 });
    const options = {
      system,
      registry: "memory",
      transport: "memory",
      broker: "memory",
      log: SILENT,
    } as const;
    const retry = { attempts: 9, backoff: 1_000, maxBackoff: 60_000 };
    const tries: number[] = [];
    @Service("events.retrying")
    class Mailer {
      @Subscribe(placed, { queue: "mailer", durable: false, ...(by === "the service" ? {} : { retry }) })
      mail() {
        tries.push(clock.now());
        if (tries.length < 9) throw new Error("the mail server is down");
      }
    }
    const eventRetry = by === "the service" ? retry : { attempts: 1 };
    const service = createService({ ...options, eventRetry }).handle(Mailer);
    await service.start();
    await service.publish(placed, { id: "1" });
    for (let i = 0; i < 400 && tries.length < 9; i++) await clock.advance(1_000);
    const waits = tries.slice(1).map((at, i) => at - tries[i]!);
    assert.equal(waits.length, 8);
    for (const [i, wait] of waits.entries()) {
      const longest = Math.min(60_000, 1_000 * 2 ** i);
      assert.ok(wait >= longest / 2 && wait <= longest, `wait ${i + 1} was ${wait} ms`);
    }
    assert.equal(service.deadLetters.size, 0);
    await service.stop();
  });
}

test("retry options that make no sense are refused before the start", () => {
  assert.throws(
    () => createService({ eventRetry: { attempts: 0 } }),
    /"eventRetry".*retry\.attempts must be a whole number from 1/,
  );
  const service = createService({ registry: "memory", broker: "memory" });
  const retry = { tries: 3 } as object;
  assert.throws(() => service.subscribe("t", () => {}, { everyNode: true, retry }), /retry has no "tries"/);
  assert.throws(
    () => service.subscribe("t", () => {}, { everyNode: true, from: { after: "" } }),
    /from must be "first"/,
  );
});

test("subscribing to old events fails with a broker that does not keep events", async () => {
  const service = createService({ name: "events.old", registry: "memory", broker: "memory", log: SILENT })
    .subscribe("t", () => {}, { everyNode: true, from: "first" });
  await assert.rejects(
    service.start(),
    /"t" has the option from, and the memory broker does not keep events/,
  );
  await using mesh = await connect({ registry: "memory", broker: "memory", log: SILENT });
  assert.throws(() => mesh.read("t"), { status: "unimplemented" });
});
