/** A process that saves statements, as on Deno Deploy, is as prompt as the manual says. */
// test: once
// test: alone
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as z from "zod";
import { open } from "../../../engines/postgres/test_support/brokers.ts";
import { createService, Service, Subscribe, system, topic } from "../../../mod.ts";
import { stores } from "../../../os/kv/stores.ts";
import { event, kv, Workflow, workflows } from "../../../os/mod.ts";
import { SLOW_POLL_INTERVAL, timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { poolerOf, psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { mirror } from "../../support/engines.ts";
import { breakableLink } from "../../support/fakes/breakable_link.ts";

const skip = without("postgres", "pgbouncer");
const server = skip ? undefined! : await startServer("postgres", { args: ["-c", "log_statement=all"] });
after(() => server?.[Symbol.asyncDispose]());
const machine = await system();
/** What a test allows beyond a documented delay, in ms. It is much less than a slow beat. */
const SLACK = 1_500;

let databases = 0;
async function newDatabase() {
  await psql(server, `CREATE DATABASE test${++databases}`);
  return server.url.replace(/postgres$/, `test${databases}`);
}

const placed = topic("placed", z.string());
const orders = kv("orders", z.number());

async function startInstance(url) {
  const clock = { ...machine.clock };
  clock.savesStatements = true;
  const [done, lines] = [[], []];

  @Service("shop", { uses: [orders] })
  class Shop {
    @Subscribe(placed, { queue: "mailer", durable: true })
    mail(id) {
      done.push(id);
    }
    @Workflow({ input: z.number() })
    async remind(ms, flow) {
      await flow.sleep("wait", ms);
      await flow.step("remind", () => void done.push("reminded"));
    }
  }
  const service = createService({
    registry: "memory",
    transport: "memory",
    namespace: "shop",
    broker: url,
    settings: { kv: url },
    system: { ...machine, clock },
    log: lineLogger((line) => lines.push(line), { time: false }),
  }).handle(Shop);
  await service.start();
  /** Waits until a slow beat has just passed, so that no poll helps for several seconds. */
  const afterBeat = () => sleep(timeUntilPollTick(clock, SLOW_POLL_INTERVAL) + 300);
  return Object.assign(service, { done, lines, afterBeat, kv: await service.use(stores).of("").open() });
}

async function assertWithin(ms, what, condition) {
  const start = performance.now();
  await until(condition, { what });
  const took = Math.round(performance.now() - start);
  assert.ok(took < ms + SLACK, `${what} took ${took} ms`);
}

const statementsSince = (start) =>
  server.output.slice(start).match(/LOG: +(statement|execute)/g)?.length ?? 0;

describe("a process that saves statements", { skip }, () => {
  test("starts with few statements 80 ms from its database, and then idles on two connections", async () => {
    const url = await newDatabase();
    await (await startInstance(url)).stop();
    const link = await breakableLink(server.port, undefined, 80);
    using _link = { [Symbol.dispose]: link.kill };
    let start = server.output.length;
    await using shop = await startInstance(url.replace(server.address, link.address));
    assert.ok(statementsSince(start) <= 25, `${statementsSince(start)} statements`);
    await shop.use(orders).set("1", 1, { publish: event(placed, "1") });
    await until(() => shop.done.length === 1);
    // The relay of the outbox needs a beat to find that nothing more comes.
    for (let beat = 0; beat < 3; beat++) await shop.afterBeat();
    start = server.output.length;
    for (let beat = 0; beat < 3; beat++) await shop.afterBeat();
    assert.ok(statementsSince(start) <= 6, `${statementsSince(start)} statements in three beats`);
    assert.equal(link.open, 2);
    assert.doesNotMatch(shop.lines.join("\n"), /not ready|error/);
  });

  for (const way of ["directly", "behind PgBouncer"]) {
    test(`${way}, gets events, changes and the runs of a stopped process between two beats`, async () => {
      await using pooler = way === "directly" ? undefined : await startServer("postgres", poolerOf(server));
      const url = (await newDatabase()).replace(server.address, (pooler ?? server).address);
      await using idle = await startInstance(url);
      await using other = await startInstance(url);
      const revoked = await mirror(idle.kv, "revoked/");
      await idle.afterBeat();
      await idle.afterBeat();
      await other.kv.commit([{ key: "revoked/ada", value: utf8("1") }]);
      await assertWithin(0, "a change", () => revoked.has("revoked/ada"));
      await workflows(other, "shop").remind("one").start(500);
      await workflows(other, "shop").remind("two").start(6_000);
      await other.stop();
      await assertWithin(1_000, "a run", () => idle.done.length === 1);
      await assertWithin(5_500, "a run that is due soon after the next beat", () => idle.done.length === 2);

      await using script = await open(url, { namespace: "shop" });
      await idle.afterBeat();
      await script.publish("placed", { ...messageOf("1"), header: {}, body: utf8('"event"') });
      await assertWithin(0, "an event", () => idle.done.includes("event"));
    });
  }

  test("takes an event on time from a member that has died unannounced, and keeps timers on time", async () => {
    const url = await newDatabase();
    await using idle = await startInstance(url);
    await idle.afterBeat();
    // The lease and the timer end soon after the next beat, and long before the one after it.
    await psql(
      { url: `${url}?options=-csearch_path%3Dmuon_shop` },
      `WITH event AS (INSERT INTO muon_broker_event(topic, id, header, body) VALUES ('placed', '1', '{}', '"held"') RETURNING position),
        queue AS (UPDATE muon_broker_queue SET next = position FROM event RETURNING id, position)
      INSERT INTO muon_broker_work SELECT id, position, NULL, now() + interval '6 s', 1, 7 FROM queue`,
      `INSERT INTO muon_broker_later(topic, id, at, header, body)
        VALUES ('placed', '2', extract(epoch FROM now()) * 1000 + 6000, '{}', '"later"')`,
    );
    await assertWithin(6_000, "both events", () => idle.done.length === 2);
  });

  test("publishes the timer that a stopped process has left in the outbox, also after its own relay is quiet", async () => {
    const url = await newDatabase();
    await using idle = await startInstance(url);
    await using other = await startInstance(url);
    await idle.use(orders).set("1", 1, { publish: event(placed, "first") });
    for (let beat = 0; beat < 3; beat++) await idle.afterBeat();
    await other.use(orders).set("2", 2, { publish: event(placed, "timer", { delay: 6_000 }) });
    await other.stop();
    await assertWithin(6_000, "the timer", () => idle.done.includes("timer"));
  });
});
