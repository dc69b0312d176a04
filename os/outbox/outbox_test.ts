// test: slow, on node
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { connect, type Context, createService, type Mesh, type MeshOptions, SILENT } from "../../mod.ts";
import type { Broker } from "../../plugin.ts";
import { inMemory } from "../../testing.ts";
import { ENGINE, mysql, mysqlEvents, transaction } from "../../tests/fixtures/mysql_orders.ts";
import { events, orderPlaced, postgresEvents, sql, sqlite } from "../../tests/fixtures/orders.ts";
import { keepAlive } from "../../tests/support/keep_alive.ts";
import { spawnOn } from "../../tests/processes.ts";
import { without } from "../../tools/programs.ts";
import { currentRuntime } from "../../tools/runtimes.ts";
import { type Server, startServer } from "../../tools/servers/server.ts";

/** Runs work in a transaction with the outbox. */
type Transact = (caller: Pick<Mesh, "use">, work: (step: Step) => unknown) => Promise<void>;
/** What a test does in a transaction. */
interface Step {
  insert(id: string): unknown;
  publish(id: string, options?: { readonly key: string }): unknown;
  first(eventId: string | undefined): boolean | Promise<boolean>;
}

const inSqlite: Transact = async (caller, work) => {
  const database = caller.use(sqlite);
  const outbox = caller.use(events);
  database.exec("BEGIN");
  try {
    await work({
      insert: (id) => database.prepare("INSERT INTO orders VALUES (?)").run(id),
      publish: (id, options) => outbox.publish(database, orderPlaced, { id }, options),
      first: (eventId) => outbox.first(database, eventId),
    });
    database.exec("COMMIT");
  } catch (error) {
    database.exec("ROLLBACK");
    throw error;
  }
};

const inPostgres: Transact = async (caller, work) => {
  const outbox = caller.use(postgresEvents);
  await caller.use(sql).begin(async (transaction) => {
    await work({
      insert: (id) => transaction`INSERT INTO orders VALUES (${id})`,
      publish: (id, options) => outbox.publish(transaction, orderPlaced, { id }, options),
      first: (eventId) => outbox.first(transaction, eventId),
    });
  });
};

const inMysql: Transact = (caller, work) => {
  const outbox = caller.use(mysqlEvents);
  return transaction(caller.use(mysql), async (open) => {
    await work({
      insert: (id) => open.query("INSERT INTO orders VALUES (?)", [id]),
      publish: (id, options) => outbox.publish(open, orderPlaced, { id }, options),
      first: (eventId) => outbox.first(open, eventId),
    });
  });
};

/** Subscribes to the orders. `until` resolves when there are as many. */
async function listener(options: MeshOptions, handle: (id: string, ctx: Context) => unknown = () => {}) {
  const heard: { readonly id: string; readonly eventId: string }[] = [];
  let wake = () => {};
  const service = createService({ ...options, name: "listener" }).subscribe(
    orderPlaced,
    async ({ id }, ctx) => {
      await handle(id, ctx);
      heard.push({ id, eventId: ctx.eventId! });
      wake();
    },
    { queue: "listener", concurrency: 1 },
  );
  await service.start();
  const until = async (count: number) => {
    while (heard.length < count) await new Promise<void>((resolve) => wake = resolve);
    return heard.map(({ id }) => id);
  };
  return { service, heard, until, [Symbol.asyncDispose]: () => service.stop() };
}

function outboxTests(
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
        results.push(await first(ctx.eventId));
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

// The outbox alone does not keep a process alive.
let alive: Disposable;
before(() => void (alive = keepAlive()));
after(() => alive[Symbol.dispose]());

describe("an outbox in node:sqlite", () => {
  let folder: string;
  before(async () => {
    folder = await mkdtemp(join(tmpdir(), "muon-outbox-"));
  });
  after(() => rm(folder, { recursive: true, force: true }));

  outboxTests({ transact: inSqlite, settings: () => ({ file: join(folder, "shop.db") }), resource: events });

  test("refuses an event without a transaction, and one that does not fit its schema", async () => {
    await using mesh = await connect({
      ...inMemory(),
      log: SILENT,
      settings: { file: join(folder, "other.db") },
    });
    const database = mesh.use(sqlite);
    const outbox = mesh.use(events);
    assert.throws(() => outbox.publish(database, orderPlaced, { id: "1" }), /no open transaction.*BEGIN/);
    database.exec("BEGIN");
    assert.throws(
      () => outbox.publish(database, orderPlaced, { id: 1 as never }),
      /does not fit its schema: id/,
    );
    assert.throws(() => outbox.first(database, undefined), /pass ctx.eventId in a handler of events/);
    database.exec("ROLLBACK");
  });
});

describe("an outbox in PostgreSQL", { skip: without("postgres") }, () => {
  let server: Server;
  before(async () => {
    server = await startServer("postgres");
    await using mesh = await connect({ ...inMemory(), settings: { sql: server.url } });
    await mesh.use(sql)`CREATE TABLE orders (id TEXT)`;
  });
  after(() => server[Symbol.asyncDispose]());

  outboxTests({ transact: inPostgres, settings: () => ({ sql: server.url }), resource: postgresEvents });

  test("refuses a pool instead of a transaction", async () => {
    await using mesh = await connect({ ...inMemory(), log: SILENT, settings: { sql: server.url } });
    const pool = mesh.use(sql);
    await assert.rejects(
      async () => await mesh.use(postgresEvents).publish(pool as never, orderPlaced, { id: "1" }),
      /pass the argument that sql.begin passes/,
    );
  });

  test("has its tables in the first schema of the search path", async () => {
    await using production = await connect({ ...inMemory(), log: SILENT, settings: { sql: server.url } });
    const pool = production.use(sql);
    await pool`CREATE SCHEMA staging`;
    await inPostgres(production, ({ first }) => first("paid"));
    const settings = { sql: `${server.url}?search_path=staging,public` };
    await using staging = await connect({ ...inMemory(), log: SILENT, settings });
    await inPostgres(staging, async ({ first }) => assert.equal(await first("paid"), true));
    assert.equal((await pool`SELECT * FROM staging.muon_handled`).length, 1);
  });

  test("continues after the server was killed and started again", async () => {
    const memory = { ...inMemory(), log: SILENT, settings: { sql: server.url } };
    await using mesh = await connect(memory);
    await using orders = await listener(memory);
    mesh.use(postgresEvents);
    await server.kill();
    await server.restart();
    await inPostgres(mesh, ({ publish }) => publish("after the restart"));
    assert.deepEqual(await orders.until(1), ["after the restart"]);
  });
});

describe(`an outbox in ${ENGINE}`, { skip: without(ENGINE) }, () => {
  let server: Server;
  const memory = () => ({ ...inMemory(), log: SILENT, settings: { mysql: server.url } });
  before(async () => {
    server = await startServer(ENGINE);
    await using mesh = await connect(memory());
    await mesh.use(mysql).query("CREATE TABLE orders (id TEXT)");
  }, { timeout: 120_000 });
  after(() => server[Symbol.asyncDispose]());

  outboxTests({ transact: inMysql, settings: () => memory().settings, resource: mysqlEvents });

  test("refuses a pool, and a connection without a transaction", async () => {
    await using mesh = await connect(memory());
    const publish = async (on) => await mesh.use(mysqlEvents).publish(on, orderPlaced, { id: "1" });
    await assert.rejects(publish(mesh.use(mysql)), /pass what getConnection/);
    const connection = await mesh.use(mysql).getConnection();
    await assert.rejects(publish(connection), /no open transaction.*beginTransaction/);
    connection.release();
  });

  test("an open transaction delays no other event, also if both have one for later", async () => {
    await using mesh = await connect(memory());
    await using orders = await listener(memory());
    await inMysql(mesh, async ({ publish }) => {
      await publish("slow", { key: "a" });
      await publish("tomorrow", { delay: 86_400_000 });
      for (const [at, options] of [{ key: "b" }, { delay: 50 }, { key: "b" }].entries()) {
        await inMysql(mesh, ({ publish }) => publish(`${at}`, options));
        await orders.until(at + 1);
      }
    });
    assert.deepEqual(await orders.until(4), ["0", "1", "2", "slow"]);
  });
});
