/** What every outbox in SQL does with the program's transactions. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type Context, createService, type Mesh, type MeshOptions, SILENT } from "../../../mod.ts";
import type { Broker } from "../../../plugin.ts";
import { inMemory } from "../../../testing.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import type { mysqlEvents } from "../../fixtures/mysql_orders.ts";
import { events, orderPlaced, type postgresEvents, sqlite } from "../../fixtures/orders.ts";
import { spawnOn } from "../processes.ts";

/** Runs work in a transaction with the outbox. */
export type Transact = (caller: Pick<Mesh, "use">, work: (step: Step) => unknown) => Promise<void>;
/** What a test does in a transaction. */
interface Step {
  insert(id: string): unknown;
  publish(id: string, options?: { readonly key: string }): unknown;
  publishOrder(order: { readonly id: string }, options: { readonly id: string }): unknown;
  first(key: string): boolean | Promise<boolean>;
}

/** A transaction of `node:sqlite`. */
export const inSqlite: Transact = async (caller, work) => {
  const database = caller.use(sqlite);
  const outbox = caller.use(events);
  database.exec("BEGIN");
  try {
    await work({
      insert: (id) => database.prepare("INSERT INTO orders VALUES (?)").run(id),
      publish: (id, options) => outbox.publish(database, orderPlaced, { id }, options),
      publishOrder: (order, options) => outbox.publish(database, orderPlaced, order, options),
      first: (key) => outbox.first(database, { key, scope: "tests" }),
    });
    database.exec("COMMIT");
  } catch (error) {
    database.exec("ROLLBACK");
    throw error;
  }
};

/** Subscribes to the orders. `until` resolves when there are as many. */
export async function listener(
  options: MeshOptions,
  handle: (id: string, ctx: Context) => unknown = () => {},
) {
  const heard: { readonly id: string; readonly eventId: string }[] = [];
  let wake = () => {};
  const service = createService({ ...options, name: "listener" }).subscribe(
    orderPlaced,
    async ({ id }, ctx) => {
      await handle(id, ctx);
      heard.push({ id, eventId: ctx.eventId! });
      wake();
    },
    { queue: "listener", durable: false, concurrency: 1 },
  );
  await service.start();
  const until = async (count: number) => {
    while (heard.length < count) await new Promise<void>((resolve) => wake = resolve);
    return heard.map(({ id }) => id);
  };
  return { service, heard, until, [Symbol.asyncDispose]: () => service.stop() };
}

/** Adds the tests for one database. */
export function outboxTests(
  { transact, settings, resource }: {
    readonly transact: Transact;
    readonly settings: () => Readonly<Record<string, string>>;
    readonly resource: typeof events | typeof postgresEvents | typeof mysqlEvents;
  },
): void {
  const memory = (): MeshOptions => ({ ...inMemory(), log: SILENT, settings: settings() });

  test("an event is published once its transaction is committed, and not after a rollback", async () => {
    await using mesh = await connect(memory());
    await using orders = await listener(memory());

    await assert.rejects(
      transact(mesh, async ({ insert, publish }) => {
        await insert("rolled back");
        await publish("rolled back");
        throw new Error("no money");
      }),
      /no money/,
    );
    await transact(mesh, async ({ insert, publish }) => {
      await insert("1");
      await publish("1");
      await publish("2");
    });
    assert.deepEqual(await orders.until(2), ["1", "2"]);
  });

  test("an event and its options are taken when they are passed", async () => {
    await using mesh = await connect(memory());
    await using orders = await listener(memory());
    const [order, options] = [{ id: "" }, { id: "", key: "customer" }];
    await transact(mesh, ({ publishOrder }) =>
      Promise.all(["1", "2"].map((id) => {
        order.id = options.id = id;
        return publishOrder(order, options);
      })));
    await orders.until(2);
    assert.deepEqual(orders.heard, [{ id: "1", eventId: "1" }, { id: "2", eventId: "2" }]);
  });

  test("events with the same key are published in the order of their commits", async () => {
    await using mesh = await connect(memory());
    await using orders = await listener(memory());
    const ids = Array.from({ length: 40 }, (_, n) => String(n));
    const committed: string[] = [];
    // The transactions run at the same time, as far as the database lets them.
    await (transact === inSqlite
      ? ids.reduce((before, id) => before.then(() => place(id)), Promise.resolve())
      : Promise.all(ids.map(place)));
    async function place(id: string): Promise<void> {
      await transact(mesh, async ({ publish }) => {
        await publish(id, { key: "customer" });
        committed.push(id);
      });
    }
    assert.deepEqual(await orders.until(ids.length), committed);
  });

  test("events wait while the broker is away", async () => {
    let away = true;
    const published: string[] = [];
    const broker: Broker = {
      name: "away",
      can: { durable: true, ack: true, replay: false, ordered: true, delay: true, wildcard: false },
      publish: (_, { id }) => {
        if (away) return Promise.reject(new Error("connection refused"));
        published.push(id);
        arrived.resolve();
        return Promise.resolve({ id, accepted: 1 });
      },
      subscribe: () => Promise.reject(new Error("not here")),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
    const arrived = Promise.withResolvers<void>();
    const warned = Promise.withResolvers<void>();
    const log = { ...SILENT, with: () => log, warn: () => warned.resolve() };
    await using mesh = await connect({ ...memory(), broker, log });
    let id: unknown;
    await transact(mesh, async ({ publish }) => id = await publish("waits"));
    await warned.promise;
    away = false;
    await arrived.promise;
    assert.deepEqual(published, [id]);
  });

  test("an event that is delivered again is handled once", async () => {
    const handled: string[] = [];
    const results: boolean[] = [];
    await using mesh = await connect(memory());
    await using orders = await listener(memory(), async (id, ctx) => {
      await transact(ctx, async ({ insert, first }) => {
        results.push(await first(ctx.eventId!));
        if (results.at(-1)) await insert(id);
        if (results.length === 1) throw new Error("rolled back: it counts as not handled");
      });
      handled.push(id);
    });
    const { id } = await mesh.publish(orderPlaced, { id: "once" });
    await orders.until(1);
    await mesh.publish(orderPlaced, { id: "once" }, { id });
    await orders.until(2);
    assert.deepEqual(results, [true, true, false]);
  });

  test("an event that a killed process committed is published by another one", async () => {
    const env = Object.fromEntries(
      Object.entries(settings()).map(([name, value]) => [`MUON_${name.toUpperCase()}`, value]),
    );
    await using seller = spawnOn(currentRuntime(), "tests/fixtures/seller.ts", {
      args: ["of the dead"],
      env,
    });
    await seller.ready(/committed, and not published/);
    await seller.stop("SIGKILL");
    // The broker `memory` keeps nothing, so the listener starts first.
    await using orders = await listener(memory());
    await using successor = createService({ ...memory(), name: "seller", uses: [resource] });
    await successor.start();
    assert.deepEqual(await orders.until(1), ["of the dead"]);
  });
}
