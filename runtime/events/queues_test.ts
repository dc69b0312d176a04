/** Queues as a service sees them: shared by methods and versions, deaf, behind, or weaker than they seem. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createService, jsonLogger, Method, Service, Subscribe, topic } from "../../mod.ts";
import { event, Every, kv } from "../../os/mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../testing.ts";
import { createMemoryBroker } from "../broker/memory/memory.ts";
import { mergeSubscriptionOptions } from "./internal/queue_handlers.ts";

function world() {
  const clock = new VirtualClock();
  const lines: string[] = [];
  const stack = new AsyncDisposableStack();
  const broker = createMemoryBroker({ system: createVirtualSystem({ clock }) });
  let seed = 0;
  return {
    clock,
    broker,
    logged: (pattern) => lines.filter((line) => pattern.test(line)).length,
    async start(declare, { machine, ...options } = {}) {
      const system = createVirtualSystem({ clock, seed: ++seed });
      Object.assign(system.platform, machine);
      const log = jsonLogger((line) => lines.push(line));
      const service = stack.use(
        declare(createService({ ...inMemory(), name: "shop", system, broker, log, ...options })),
      );
      await service.start();
      return service;
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

test("each method of a queue gets every event, also in two classes, and only the one that failed runs again", async () => {
  await using the = world();
  const ran = [];
  @Service("shop")
  class Mails {
    @Subscribe("placed", { queue: "shop", durable: false })
    mail(n) {
      ran.push(`mail ${n}`);
    }
  }
  @Service("shop", { handler: "Invoices" })
  class Invoices {
    @Subscribe("placed", { queue: "shop", durable: false })
    invoice(n) {
      if (ran.push(`invoice ${n}`) === 2) throw new Error("no paper");
      if (n === 2) return { deadLetter: "no address" };
    }
  }
  const service = await the.start((service) => service.handle(Mails).handle(Invoices));
  for (const n of [1, 2]) {
    await service.publish("placed", n);
    await the.clock.advance(1_000);
  }
  assert.deepEqual(ran, ["mail 1", "invoice 1", "invoice 1", "mail 2", "invoice 2"]);
  assert.deepEqual(the.broker.deadLetters.list().map(({ reason }) => reason), ["no address"]);
  assert.deepEqual((await the.broker.queues()).map(({ queue, members }) => [queue, members]), [["shop", 1]]);
  assert.equal((await service.metrics()).match(/^muon_event_redeliveries_total/gm).length, 1);
});

test("the methods of a queue get options that satisfy all of them", () => {
  const { concurrency, retry, from, durable } = mergeSubscriptionOptions([
    { concurrency: 8, retry: { attempts: 5 }, from: "new" },
    { concurrency: 1, retry: { attempts: 2, backoff: 10 }, from: "first", durable: true },
    {},
  ]);
  assert.deepEqual([concurrency, retry, from, durable], [1, { attempts: 5, backoff: 10 }, "first", true]);
});

for (const version of ["1.0.0", "1.1.0"]) {
  test(`a node of 1.0.0 leaves an event that does not fit its schema to one of ${version} with another schema`, async () => {
    await using the = world();
    let handled = 0;
    const node = (version, ways) =>
      the.start(
        (it) =>
          it.subscribe(topic("paid", z.enum(ways)), () => void handled++, {
            queue: "ledger",
            durable: false,
          }),
        { version },
      );
    const old = await node("1.0.0", ["card"]);
    await node("1.0.0", ["card"]);
    await old.publish("paid", "cash");
    await the.clock.advance(10_000);
    assert.deepEqual(the.broker.deadLetters.list().map(({ attempts }) => attempts), [1]);

    await node(version, ["card", "cash"]);
    for (let n = 0; n < 6; n++) await old.publish("paid", "cash");
    await the.clock.advance(10_000);
    assert.deepEqual([handled, the.broker.deadLetters.size], [6, 1]);
  });
}

test("a deaf subscription is in the log, the health and the metrics, and takes only a pure subscriber out of service", async () => {
  await using the = world();
  let problem;
  const subscribe = the.broker.subscribe.bind(the.broker);
  the.broker.subscribe = async (...what) =>
    Object.defineProperty(await subscribe(...what), "problem", { get: () => problem });
  @Service("shop")
  class Shop {
    @Method()
    buy() {}
  }
  const shop = await the.start((it) => it.handle(Shop).subscribe("t", () => {}, { everyNode: true }));
  const mailer = await the.start((it) => it.subscribe("t", () => {}, { everyNode: true }), {
    name: "mailer",
  });
  const gauges = async (service) =>
    (await service.metrics()).match(/(?<=^muon_(service_ready|subscription_up)\S* )\d/gm).join();
  assert.equal(await gauges(shop), "1,1");

  problem = new Error("cannot reach redis://ada:secret@db");
  await the.clock.advance(10_000);
  const deaf = { "subscription to t": "cannot reach redis://ada:[redacted]@db" };
  assert.deepEqual(await shop.call("shop", "Debug.Health"), { status: "ok", deaf });
  assert.deepEqual(await shop.call("shop", "Debug.Ready"), { failing: deaf });
  assert.deepEqual([await gauges(shop), await gauges(mailer)], ["1,0", "0,0"]);
  assert.equal(the.logged(/"error".*receives no events/), 2);

  problem = undefined;
  await the.clock.advance(10_000);
  assert.deepEqual([await gauges(mailer), the.logged(/receives events again/)], ["1,1", 2]);
});

test("metrics have the backlogs and failed jobs, and do not wait for a silent broker", async () => {
  await using the = world();
  const done = Promise.withResolvers();
  @Service("shop")
  class Shop {
    @Subscribe("t", { queue: "q", durable: false, concurrency: 1 })
    slow() {
      return done.promise;
    }
    @Every(4_000)
    sweep() {
      throw new Error("no broom");
    }
  }
  const service = await the.start((it) => it.handle(Shop), { settings: { kv: "memory:" } });
  for (const delay of [0, 0, 60_000]) await service.publish("t", 1, { delay });
  await service.use(kv("notes", z.number())).set("a", 1, {
    publish: event(topic("t", z.number()), 1, { delay: 60_000 }),
  });
  await the.clock.advance(4_000);
  const samples = (text) => text.match(/^muon_(queue|scheduled|outbox|backlog|job).*/gm);
  assert.deepEqual(samples(await service.metrics()), [
    'muon_job_runs_total{service="shop",method="sweep",status="ok"} 0',
    'muon_job_runs_total{service="shop",method="sweep",status="internal"} 1',
    'muon_job_last_success_timestamp_seconds{service="shop",method="sweep"} 0',
    'muon_queue_waiting_events{topic="t",queue="q"} 2',
    'muon_queue_oldest_event_age_seconds{topic="t",queue="q"} 4',
    'muon_queue_age_known{topic="t",queue="q"} 1',
    'muon_queue_paused{topic="t",queue="q"} 0',
    'muon_queue_members{topic="t",queue="q"} 1',
    'muon_scheduled_events{topic="t"} 1',
    'muon_outbox_waiting_events{outbox="kv"} 0',
    'muon_outbox_oldest_event_age_seconds{outbox="kv"} 0',
    'muon_outbox_scheduled_events{outbox="kv"} 1',
    'muon_outbox_refused_events{outbox="kv"} 0',
    'muon_backlog_readable{source="broker"} 1',
    'muon_backlog_readable{source="outbox"} 1',
  ]);
  done.resolve();

  let asked = 0;
  the.broker.queues = () => new Promise(() => asked++);
  const scrape = async () => (await Promise.all([service.metrics(), the.clock.advance(31_000)]))[0];
  await the.clock.advance(1_000);
  for (const _ of [1, 2]) await scrape();
  assert.equal(asked, 1);
  assert.match(await scrape(), /^muon_backlog_readable\{source="broker"\} 0/m);
});
