/** An idle process sends PostgreSQL few statements, and still finds in time what nobody announces. */
// test: alone
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as z from "zod";
import { open, session } from "../../../engines/postgres/test_support/brokers.ts";
import { createService, Method, Service, SILENT, Subscribe, topic } from "../../../mod.ts";
import { allow, config, Workflow } from "../../../os/mod.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { poolerOf, psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { mirror, openStore } from "../../support/engines.ts";
import { withStore } from "../../support/stores.ts";

const skip = without("postgres", "pgbouncer");
/** How long statements are counted, in s. */
const COUNTED = 20;
/** What a test allows beyond a documented delay, in ms. */
const SLACK = 500;
/** `most`: statements a second. `event` and `change`: the documented delays of the broker and of watches, in ms. */
const SETUPS = [
  { name: "directly", pooled: false, most: 3.5, event: 1_000, change: 2_000 },
  { name: "behind PgBouncer", pooled: true, most: 12, event: 100, change: 200 },
];

const settings = config("shop", z.object({ open: z.boolean().default(true) }));
const placed = topic("placed", z.null());

/** Has the polls of `examples/billing`, without its SQL outbox. */
@Service("shop", { uses: [settings], interceptors: [allow("customer")] })
class Shop {
  @Method()
  get(): void {}

  @Workflow({ input: z.null() })
  async fulfil(): Promise<void> {}

  @Subscribe(placed, { queue: "mailer", durable: true })
  mail(): void {}

  @Subscribe(placed, { queue: "hooks", durable: true })
  hook(): void {}
}

async function assertWithin(ms: number, what: string, condition: () => unknown): Promise<void> {
  const start = performance.now();
  await until(condition, { despiteErrors: true });
  const took = Math.round(performance.now() - start);
  assert.ok(took < ms + SLACK, `${what} took ${took} ms`);
}

for (const { name, pooled, most, event, change } of SETUPS) {
  test(`${name}, an idle service sends at most ${most} statements a second`, { skip }, async (context) => {
    await using server = await startServer("postgres", { args: ["-c", "log_statement=all"] });
    await using pooler = pooled ? await startServer("postgres", poolerOf(server)) : undefined;
    const { url } = pooler ?? server;
    await using service = createService({ ...withStore({ kv: url }), broker: url, log: SILENT }).handle(Shop);
    await service.start();
    await sleep(3_000);
    const start = server.output.length;
    await sleep(COUNTED * 1_000);
    const log = server.output.slice(start);
    const rate = log.match(/LOG: +(statement|execute)/g)!.length / COUNTED;
    context.diagnostic(`${rate} statements a second`);
    assert.ok(rate <= most, `${rate} statements a second`);
    assert.doesNotMatch(log, /ERROR/);
    for (const poll of [/muon_broker_work/, /muon_broker_later/, /muon_kv_head/]) assert.match(log, poll);
  });

  test(`${name}, an idle process finds what nobody announces`, { skip }, async () => {
    await using server = await startServer("postgres");
    await using pooler = pooled ? await startServer("postgres", poolerOf(server)) : undefined;
    const { url } = pooler ?? server;
    await using store = await openStore(url);
    await store.kv.commit([{ key: "carts/a", value: new Uint8Array([49]) }]);
    const carts = await mirror(store.kv, "carts/");
    await using broker = await open(url);
    const got: string[] = [];
    await broker.subscribe("placed", ({ message }) => void got.push(message.id), { queue: "mailer" });
    await broker.publish("placed", messageOf("first"));
    await until(() => got.length === 1);
    const whenIdle = async (statement: string) => {
      await sleep(1_200);
      await psql(server, statement);
    };

    await whenIdle("UPDATE muon_kv SET value = '2', written = txid_current() WHERE key = 'carts/a'");
    await assertWithin(change, "a change", () => carts.get("carts/a") === "2");
    await whenIdle(
      "INSERT INTO muon_broker_event(topic, id, header, body) VALUES ('placed', 'silent', '{}', '')",
    );
    await assertWithin(event, "an event", () => got.includes("silent"));
    await whenIdle(
      "INSERT INTO muon_broker_later(topic, id, at, header, body) VALUES ('placed', 'later', 0, '{}', '')",
    );
    await assertWithin(1_000 + event, "an event for later", () => got.includes("later"));
    await whenIdle(`INSERT INTO muon_broker_work SELECT q.id, position, NULL, now(), 1, 7
      FROM muon_broker_queue q, muon_broker_event e WHERE e.id = 'silent'`);
    await assertWithin(1_000, "an event of a dead member", () => got.length === 4);
    await whenIdle("DELETE FROM muon_broker_queue");
    await assertWithin(1_000, "a lost queue", () => psql(server, "SELECT name FROM muon_broker_queue"));
  });
}

test("behind PgBouncer, a locked table of the store does not hold up events", { skip }, async () => {
  await using server = await startServer("postgres");
  await using pooler = await startServer("postgres", poolerOf(server));
  let got = 0;
  await using service = createService({ ...withStore({ kv: pooler.url }), broker: pooler.url, log: SILENT })
    .handle(Shop).subscribe("paid", () => void got++, { queue: "mailer" });
  await service.start();
  await using operator = session(server.url);
  await operator.run("BEGIN; LOCK muon_kv");
  for (const count of [1, 2, 3]) {
    await sleep(1_000);
    await psql(server, "SELECT muon_publish('paid', 'null')");
    await assertWithin(100, "an event", () => got === count);
  }
  await operator.run("COMMIT");
});
