import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { connect, type Context, createService, jsonLogger, Method, MuonError, Service } from "../../mod.ts";
import { definePlugin, type PluginContext } from "../../plugin.ts";
import type { Recent } from "../../runtime/base/model/span.ts";
import { PROOF, subjectOf, UserKey } from "../../runtime/base/system/user_key.ts";
import { VirtualClock } from "../../testing.ts";
import { createVirtualSystem } from "../../testing/virtual_platform.ts";
import { withStore } from "../../tests/support/stores.ts";
import { osCredentials } from "../auth/credentials.ts";
import { KvMemory, MemoryKv } from "../store/drivers/memory.ts";
import { kvDefinition } from "../kv/service.ts";
import { lock, type Query, table } from "../mod.ts";
import { serveOs } from "../services.ts";
import { dbDefinition } from "./service.ts";

const Order = z.object({ customer: z.string(), cents: z.number(), tags: z.array(z.string()).optional() });
const orders = table("orders", Order, { index: ["customer"] });
const nightly = lock("nightly");
const ann = { customer: "ann", cents: 1 };
const options = (kv = "memory:") => withStore({ kv }, createVirtualSystem({ clock: new VirtualClock() }));

describe("a table", () => {
  test("does not compile a query with a wrong field or type", () => {
    const query = (query: Query<z.infer<typeof Order>>) => query;
    query({ where: { customer: { in: ["ann"] }, cents: { from: 1 } }, order: "-cents" });
    // @ts-expect-error: no such field
    query({ where: { costumer: "ann" } });
    // @ts-expect-error: a number
    query({ where: { cents: { from: "1" } } });
    // @ts-expect-error: not a scalar
    query({ order: "tags" });
    // @ts-expect-error: no such field
    assert.throws(() => table("orders", Order, { index: ["a'"] }), /index of the table orders/);
  });

  test("refuses an invalid query instead of returning too many rows", async () => {
    await using mesh = await connect(options());
    await mesh.use(orders).set("1", ann);
    const [row] = await Array.fromAsync(mesh.use(orders).find({ order: "cents" }));
    const conditions = [
      undefined,
      NaN,
      "\0",
      [1],
      new Date(),
      {},
      { gt: 1 },
      { in: 1 },
      { from: 1, to: "a" },
      { from: undefined },
    ];
    const queries = [{ customer: "ann" }, { order: "a'--" }, { where: { "a'": 1 } }, { limit: -1 }, {
      after: "1",
    }, { after: row!.cursor }];
    for (const query of [...queries, ...conditions.map((cents) => ({ where: { cents } }))]) {
      await assert.rejects(Array.fromAsync(mesh.use(orders).find(query as never)), {
        status: "invalid_argument",
      });
    }
  });

  test("refuses rows that PostgreSQL could not search", async () => {
    await using mesh = await connect(options());
    for (const tag of ["\0", "a\ud800", "\udbffa", "\udc00", "\udfff\ud800"]) {
      await assert.rejects(mesh.use(orders).set("1", { ...ann, tags: [tag] }), /U\+0000/);
    }
    await mesh.use(orders).set("1", { ...ann, tags: ["\\u0000", "\\ud800", "😀"] });
    await assert.rejects(
      mesh.use(orders).update("1", () => ({ ...ann, customer: "é".repeat(513) })),
      /1024 bytes/,
    );
  });

  test("fails the start on a store that cannot search, unless --db names another", async () => {
    const unused = () => assert.fail();
    const create = () => ({
      name: "plain",
      can: {},
      get: unused,
      commit: unused,
      list: unused,
      watch: unused,
    });
    const plain = {
      ...options("plain:"),
      plugins: [definePlugin({ kind: "kv", name: "plain", create })],
      name: "shop",
      uses: [orders],
    };
    await assert.rejects(createService(plain).start(), /"table orders".*plain cannot search.*--db postgres:/);
    await using service = createService({ ...plain, settings: { kv: "plain:", db: "memory:" } });
    await service.start();
    assert.equal(await service.use(orders).count(), 0);
  });

  test("records each use in a traced call as a span, without keys", async () => {
    @Service("shop")
    class Shop {
      @Method()
      async place(_: void, ctx: Context) {
        await using lease = await ctx.use(nightly).for("secret").acquire();
        await ctx.use(orders).update("secret", () => ann, { lease });
        await ctx.use(orders).count();
      }
    }
    await using service = createService({ ...withStore({ kv: "memory:" }), id: "1", uses: [orders] }).handle(
      Shop,
    );
    await service.start();
    const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;
    await service.client<Shop>("shop").place(undefined, { metadata: { traceparent } });
    const proof = await new UserKey(service.use({ name: "system", open: ({ system }) => system })).proofFor(
      subjectOf("shop-1", service.address!),
    );
    const [recent] = await Array.fromAsync(
      service.call<Recent>("shop", "Debug.Recent", {}, { metadata: { [PROOF]: proof } }),
    );
    const handler = recent!.spans.find(({ kind }) => kind === "server");
    assert.deepEqual(
      recent!.spans.filter(({ parent }) => parent === handler!.id).map(({ service, endpoint }) =>
        `${service} ${endpoint}`
      ),
      ["memory lock nightly", "memory get orders", "memory set orders", "memory count orders"],
    );
  });
});

describe("the services muon.db and muon.kv", () => {
  test("create, read, update, search and delete rows as JSON", async () => {
    await using service = serveOs(createService(options()), ["db"]);
    await service.start();
    const db = service.client(dbDefinition, { credentials: service.use(osCredentials) });
    const row = { table: "orders", key: "1" };
    await assert.rejects(service.client(dbDefinition).read(row), { status: "unauthenticated" });
    await assert.rejects(db.update({ ...row, value: ann }), { status: "not_found" });
    const { revision } = await db.create({ ...row, value: ann });
    await assert.rejects(db.create({ ...row, value: ann }), { status: "already_exists" });
    await db.update({ ...row, value: { ...ann, cents: 5 } });
    await assert.rejects(db.update({ ...row, value: ann, revision }), { status: "aborted" });
    await service.use(orders).set("2", ann);
    const search = { table: "orders", order: "cents", limit: 1 };
    const { rows, next } = await db.search(search);
    assert.equal(rows[0]!.key, "2");
    assert.deepEqual(await db.search({ ...search, after: next }), { rows: [await db.read(row)] });
    await db.delete(row);
    assert.deepEqual(await db.count({ table: "orders" }), { count: 1 });
    for (
      const input of [undefined, row, { ...row, value: ann, table: "muon.auth" }, {
        ...row,
        value: ann,
        ttl: "1",
      }]
    ) {
      await assert.rejects(db.create(input as never), { status: "invalid_argument" });
    }
  });

  test("refuse the writes of a caller that has lost its lock", async () => {
    await using service = serveOs(createService(options()), ["db", "kv"]);
    await service.start();
    const lease = await service.use(nightly).acquire();
    const fenced = { credentials: service.use(osCredentials), metadata: lease.metadata };
    const writes = [
      () => service.client(kvDefinition).put({ key: "orders/1", value: btoa("{}") as never }, fenced),
      () => service.client(dbDefinition).update({ table: "orders", key: "1", value: ann }, fenced),
    ];
    for (const write of writes) await write();
    await lease.release();
    for (const write of writes) await assert.rejects(write(), { status: "aborted" });
  });

  test("may start after a service that uses them", async () => {
    await using user = createService({
      ...withStore({ kv: "muon:" }),
      name: "shop",
      uses: [orders, nightly],
    });
    await user.start();
    await assert.rejects(user.use(orders).count(), { status: "unavailable", message: /muon os/ });
    const waiting = user.use(nightly).acquire();
    await using service = serveOs(createService(withStore({ kv: "memory:" })), ["db", "kv"]);
    await service.start();
    await using lease = await waiting;
    await user.use(orders).set("1", ann, { lease });
  });
});

test("pages grow while they are slow", async () => {
  const clock = new VirtualClock();
  const limits: number[] = [];
  class Slow extends MemoryKv {
    override async find(query: Parameters<MemoryKv["find"]>[0]) {
      if (query.limit > 1 && limits.push(query.limit) < 3) await clock.advance(50);
      return await super.find(query);
    }
  }
  const create = ({ system }: PluginContext) => new Slow(system, new KvMemory(system));
  await using mesh = await connect({
    ...withStore({ db: "slow:" }, createVirtualSystem({ clock })),
    plugins: [definePlugin({ kind: "db", name: "slow", create })],
  });
  for (let key = 0; key < 2_000; key++) await mesh.use(orders).set(`${key}`, ann);
  assert.equal(new Set(await Array.fromAsync(mesh.use(orders).find(), ({ key }) => key)).size, 2_000);
  assert.deepEqual(limits, [256, 512, 1_024, 1_024]);
});

test("the second page of a list is as large as the size of its rows allows", async () => {
  const limits: number[] = [];
  class Watched extends MemoryKv {
    override find(query: Parameters<MemoryKv["find"]>[0]) {
      if (query.limit > 1) limits.push(query.limit);
      return super.find(query);
    }
  }
  const create = ({ system }: PluginContext) => new Watched(system, new KvMemory(system));
  await using mesh = await connect({
    ...withStore({ db: "watched:" }, createVirtualSystem({ clock: new VirtualClock() })),
    plugins: [definePlugin({ kind: "db", name: "watched", create })],
  });
  for (const tag of ["small", "x".repeat(4_000)]) {
    for (let key = 0; key < 300; key++) await mesh.use(orders).set(`${key}`, { ...ann, tags: [tag] });
    await Array.fromAsync(mesh.use(orders).find({ where: { customer: { in: ["ann", "bob"] } } }));
  }
  assert.deepEqual(limits, [256, 8_192, 256, 1_038]);
});

test("an index of several fields lists two or three different fields", () => {
  const wrong = [[], ["a"], ["a", "a"], ["a", "b", "c", "d"], ["a", "tags[]"], ["a", "b'"], ["a", ["b"]], [
    "a",
    "b",
    undefined,
  ]];
  for (const fields of wrong) {
    assert.throws(() => table("t", z.any(), { index: [fields] as never }), /two or three different fields/);
  }
  assert.throws(() => table("t", z.any(), { index: ["a,b"] }), /must list fields/);
  assert.throws(() => table("t", z.any(), { unique: [["a", "b"]] as never }), /must list fields/);
  const Row = z.object({ owner: z.string(), at: z.date(), tags: z.array(z.string()) });
  table("t", Row, { index: [["owner", "at"], "tags[]"], unique: ["owner"] });
  // @ts-expect-error: the rows have no such field.
  table("t", Row, { index: [["owner", "time"]] });
  // @ts-expect-error: a list has an index of its own.
  table("t", Row, { index: [["owner", "tags"]] });
});

test("a store without indexes of several fields gets an index for each field, and long texts stay allowed", async () => {
  const indexed = new Set<string>();
  class Basic extends MemoryKv {
    override index(_table?: string, field?: string): Promise<void> {
      indexed.add(field!);
      return super.index();
    }
  }
  const create = ({ system }: PluginContext) => {
    const store = new Basic(system);
    return Object.assign(store, { can: { ...store.can, unindexed: false } });
  };
  await using mesh = await connect({
    ...withStore({ db: "basic:" }),
    plugins: [definePlugin({ kind: "db", name: "basic", create })],
  });
  const resource = table("t", z.any(), { index: ["d", ["a", "b", "c"]] });
  await mesh.use(resource).set("1", { a: "x".repeat(5_000), c: 1 });
  assert.equal(await mesh.use(resource).count({ where: { c: 1 } }), 1);
  assert.deepEqual([...indexed], ["d", "a", "b", "c"]);
  await assert.rejects(mesh.use(resource).count({ where: { e: 1 } }), /has no index/);
  assert.deepEqual((await resource.report!(mesh.use(resource))).at(-1), {
    name: "indexes",
    value: "d, (a, b, c)",
  });
});

test("readiness checks look at the indexes once a minute", async () => {
  const clock = new VirtualClock();
  let looks = 0;
  class Counting extends MemoryKv {
    override index(): Promise<void> {
      looks++;
      return super.index();
    }
  }
  const create = ({ system }: PluginContext) => new Counting(system, new KvMemory(system));
  await using service = createService({
    ...withStore({ db: "counting:" }, createVirtualSystem({ clock })),
    plugins: [definePlugin({ kind: "db", name: "counting", create })],
    name: "shop",
    uses: [orders],
  });
  await service.start();
  await clock.advance(50_000);
  assert.equal(looks, 1);
  await clock.advance(20_000);
  assert.equal(looks, 2);
});

test("an index that a closing store has cut off is not reported as missing", async () => {
  const [began, building, lines] = [
    Promise.withResolvers<void>(),
    Promise.withResolvers<void>(),
    [] as string[],
  ];
  class Slow extends MemoryKv {
    override index() {
      began.resolve();
      return building.promise;
    }
  }
  const mesh = await connect({
    ...withStore({ db: "slow:" }, createVirtualSystem()),
    plugins: [
      definePlugin({
        kind: "db",
        name: "slow",
        create: ({ system }) => new Slow(system, new KvMemory(system)),
      }),
    ],
    log: jsonLogger((line) => lines.push(line)),
  });
  const counting = mesh.use(orders).count({});
  await began.promise;
  await mesh[Symbol.asyncDispose]();
  building.reject(new MuonError("failed_precondition", "The store is closed"));
  await counting;
  assert.doesNotMatch(lines.join(), /an index is missing/);
});
