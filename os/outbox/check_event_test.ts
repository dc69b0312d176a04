// test: every runtime
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import * as z from "zod";
import { createService, jsonLogger, topic } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { event, kv, outbox, transaction } from "../mod.ts";
import { outsideOfRepeatedFunction } from "../../runtime/base/model/repeated_function.ts";

const sql = { name: "sql", open: () => new DatabaseSync(":memory:") };
const [events, orders] = [outbox(sql), kv("orders", z.number())];
const tenant = new AsyncLocalStorage();

const WAYS = {
  publish: (service, ...args) => service.publish(...args),
  "a write": (service, ...args) => service.use(orders).set("1", 1, { publish: event(...args) }),
  "a transaction": (service, ...args) =>
    transaction(service, (tx) => tx.use(orders).set("1", 1, { publish: event(...args) })),
  async "an outbox"(service, ...args) {
    service.use(sql).exec("BEGIN");
    try {
      return service.use(events).publish(service.use(sql), ...args);
    } finally {
      await service.use(sql).exec("COMMIT");
    }
  },
};

async function startShop(...callInterceptors) {
  const [heard, lines] = [[], []];
  const log = jsonLogger((line) => lines.push(line), { level: "error" });
  const service = createService({
    ...inMemory({ isolated: true }),
    name: "shop",
    log,
    uses: [events, orders],
    callInterceptors,
  });
  for (const name of ["placed", "a.placed"]) {
    service.subscribe(name, (value, { metadata, eventId }) => {
      heard.push({ topic: name, value, tenant: metadata.get("x-tenant"), id: eventId });
    }, { queue: "bills" });
  }
  await service.start();
  const firstHeard = () => until(() => heard.length > 0).then(() => heard[0]);
  return Object.assign(service, { heard, lines, firstHeard });
}

class Decimal {
  toJSON() {
    return "2.50";
  }
}

for (const [way, publish] of Object.entries(WAYS)) {
  test(`${way} drops undeclared keys, and leaves defaults and transforms to the subscriber`, async () => {
    await using shop = await startShop();
    const Order = z.object({ id: z.string().transform(Number), state: z.string().default("open") });
    await publish(shop, topic("placed", Order), { id: "1", password: "the hash" });
    assert.deepEqual((await shop.firstHeard()).value, { id: "1" });
  });

  test(`${way} refuses a value that its subscribers would refuse`, async () => {
    await using shop = await startShop();
    const priced = topic("placed", z.object({ price: z.instanceof(Decimal) }));
    await assert.rejects(publish(shop, priced, { price: new Decimal() }), {
      status: way === "publish" ? "invalid_argument" : "internal",
      message: /as its subscribers would read it.*expected Decimal.*declare that form, such as a text/,
    });
    assert.equal(await shop.use(orders).get("1"), undefined);
  });

  test(`${way} runs the interceptors once, in the caller's async context`, async () => {
    const receipts = [];
    await using shop = await startShop((next) => async (call) => {
      const name = tenant.getStore() ?? "nobody";
      const metadata = call.metadata.with({ "x-tenant": name });
      receipts.push(
        await next({ ...call, endpoint: `${name}.${call.endpoint}`, input: call.input + 1, metadata }),
      );
      return receipts[0];
    });
    await tenant.run("a", () => publish(shop, topic("placed", z.number()), 1));
    assert.deepEqual(await shop.firstHeard(), {
      topic: "a.placed",
      value: 2,
      tenant: "a",
      id: receipts[0].id,
    });
    assert.equal(receipts.length, 1);
  });

  test(`${way} lets an interceptor refuse or drop an event`, async () => {
    await using shop = await startShop((next) => (call) =>
      call.input === "refused"
        ? assert.fail("no tenant")
        : call.input === "dropped"
        ? { accepted: 0 }
        : next(call)
    );
    await assert.rejects(publish(shop, "placed", "refused"), /no tenant/);
    assert.equal(await shop.use(orders).get("1"), undefined);
    for (const value of ["dropped", "sent"]) await publish(shop, "placed", value);
    assert.equal((await shop.firstHeard()).value, "sent");
  });
}

const waiting = (next) => async (call) => {
  await undefined;
  if (call.input === "refused") assert.fail("no tenant");
  call.metadata = call.metadata.with({ "x-tenant": "a" });
  return call.input === "dropped" ? undefined : await next(call);
};

test("a write waits for an interceptor, and a transaction of SQLite refuses to", async () => {
  await using shop = await startShop(waiting);
  await assert.rejects(WAYS["an outbox"](shop, "placed", 1), /callInterceptors waits.*SQLite cannot wait/);
  await assert.rejects(WAYS["a write"](shop, "placed", "refused"), /no tenant/);
  await WAYS["a write"](shop, "placed", "dropped");
  const order = { id: 1 };
  const written = WAYS["a write"](shop, "placed", order);
  order.id = 2;
  await written;
  const { value, tenant } = await shop.firstHeard();
  assert.deepEqual([value, tenant], [{ id: 1 }, "a"]);
});

test("an update that is repeated runs the interceptors once", async () => {
  await using shop = await startShop((next) => (call) => next({ ...call, input: call.input + 1 }));
  let runs = 0;
  await shop.use(orders).update("1", async () => {
    if (runs++ === 0) await outsideOfRepeatedFunction(() => shop.use(orders).set("1", 5));
    return 1;
  }, { publish: event("placed", 1) });
  assert.deepEqual([runs, (await shop.firstHeard()).value], [2, 2]);
});

test("an interceptor that fails after it has passed on the event of a write is logged", async () => {
  await using shop = await startShop((next) => (call) => next(call).then(() => assert.fail("a bug")));
  await WAYS["a write"](shop, "placed", 1);
  assert.equal((await shop.firstHeard()).value, 1);
  assert.match(shop.lines.join(), /failed after it passed on.*a bug/);
});

test("an event that an earlier release has stored passes the interceptors when it is published", async () => {
  await using shop = await startShop(waiting);
  shop.use(sql).prepare("INSERT INTO muon_outbox (id, topic, header, body) VALUES ('old', 'placed', '{}', ?)")
    .run(new TextEncoder().encode("1"));
  assert.deepEqual(await shop.firstHeard(), { topic: "placed", value: 1, tenant: "a", id: "old" });
});
