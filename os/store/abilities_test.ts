/** Stores that lack abilities: the suites follow them, also through the services, and muon's own parts refuse them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, type MeshOptions, type Resource, system } from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { testDb } from "../../testing/conformance/db.ts";
import { type KvSuite, testKv } from "../../testing/conformance/kv.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { harnessOf, manualWall, withStore } from "../../tests/support/stores.ts";
import { storeSource, transfer } from "../../toolkit/store/transfer.ts";
import { authenticatorWithRules } from "../auth/authenticator.ts";
import { addIndex, checkStoreSupportsQuery } from "./internal/query_abilities.ts";
import { databases } from "../db/databases.ts";
import type { Db, DbAbilities, DbQuery } from "./db.ts";
import { config, kv, lock, routed } from "../mod.ts";
import { serveOs } from "../services.ts";
import { Schedule } from "../sync/schedule.ts";
import { missingAbilityError, unsupportedIterable, withAbilityChecks } from "./abilities.ts";
import { byUtf8, type KvEntry } from "./kv.ts";
import { stores } from "../kv/stores.ts";

const machine = await system();
const CACHE = { steps: 1, evicts: true, list: false, watch: false, conditional: false } as const;
const WIDE = {
  steps: 1,
  watch: false,
  revisions: "key",
  keyOrder: false,
  order: false,
  textRanges: false,
  unindexed: false,
} as const;

/** Returns a store that has only some of the abilities of another. Its own order is the reverse of that of keys. */
function limited(db: Db, lacks: Partial<DbAbilities>): Db {
  const can = { ...db.can, ranges: false, ...lacks };
  const indexes = new Set<string>();
  const check = (query: Omit<DbQuery, "limit">) =>
    checkStoreSupportsQuery(
      { name: "limited", can },
      query,
      (field) => indexes.has(`${query.table} ${field}`),
    );
  const reversed = (entries: readonly KvEntry[], after?: string) =>
    entries.toReversed().filter(({ key }) => after === undefined || byUtf8(key, after) < 0);
  return {
    name: "limited",
    can,
    get: (key, options) => db.get(key, options),
    async commit(steps, options) {
      if (steps.length > can.steps) throw missingAbilityError("limited", "steps");
      if (can.conditional === false && steps.some((step) => "revision" in step)) {
        throw missingAbilityError("limited", "conditional");
      }
      return await db.commit(steps, options);
    },
    async *list(prefix, options) {
      if (can.list === false) yield* unsupportedIterable("limited", "list");
      yield* reversed(await Array.fromAsync(db.list(prefix)), options?.after);
    },
    watch: (prefix, options) =>
      can.watch === false ? unsupportedIterable("limited", "watch") : db.watch(prefix, options),
    async find(query) {
      check(query);
      const all = await db.find({ ...query, after: undefined, limit: Infinity });
      return reversed(all, query.after?.key).slice(0, query.limit);
    },
    async count(filter) {
      check(filter);
      return await db.count(filter);
    },
    index: (table, field) => Promise.resolve(void indexes.add(`${table} ${field}`)),
    [Symbol.asyncDispose]: () => Promise.resolve(),
  };
}

async function setUp(lacks: Partial<DbAbilities>, on = { ...machine, clock: manualWall().system.clock }) {
  const mesh = await connect(withStore({ kv: "memory:" }, on));
  const whole = await mesh.use(stores).of("").open();
  const store = limited(whole as Db, lacks);
  const plugins = [definePlugin({ kind: "kv", name: "limited", create: () => store })];
  const options = (kv = "limited:"): MeshOptions => ({ ...withStore({ kv }, on), plugins });
  return { whole, store, options, [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]() };
}

function served(part: "kv" | "db", lacks: Partial<DbAbilities>): KvSuite {
  return {
    name: `muon.${part} with ${JSON.stringify(lacks)}`,
    async create() {
      const clock = new VirtualClock();
      const time = { system: { ...machine, clock }, advance: (ms: number) => clock.advance(ms) };
      const owns = new AsyncDisposableStack();
      const { options } = owns.use(await setUp(lacks, time.system));
      await owns.use(serveOs(createService(options("limited:,muon.auth=memory:")), [part])).start();
      return await harnessOf(part === "kv" ? { kv: "muon:" } : { db: "muon:" }, { time, owns });
    },
  };
}

testKv(served("kv", CACHE));
testKv(served("db", WIDE));
testDb(served("db", WIDE));

const job: Resource<Schedule> = {
  name: "job",
  open: (context) => new Schedule(context, { when: 1_000 }),
  ready: (schedule) => schedule.ready(),
};

for (const [lacks, why] of [[{ evicts: true }, "is a cache"], [{ watch: false }, "cannot watch"]] as const) {
  test(`muon's own parts refuse at the start a store that ${why}`, async () => {
    await using made = await setUp(lacks);
    const refusal = (what: string) =>
      new RegExp(`limited ${why}.* cannot keep ${what}.*Choose sqlite, postgres`);
    const parts: [Resource<unknown>, string][] = [
      [lock("report"), "locks"],
      [job, "locks and jobs"],
      [authenticatorWithRules, "accounts"],
      [config("shop", z.object({})), "settings"],
    ];
    for (const [resource, what] of parts) {
      await using service = createService({ ...made.options(), name: "shop", uses: [resource] });
      await assert.rejects(service.start(), (error: Error) => {
        assert.match(error.message, refusal(what));
        return (error.cause as { status: string }).status === "unimplemented";
      });
    }
    for (const [part, what] of [["sync", "locks"], ["config", "settings"], ["router", "routes"]] as const) {
      await using service = serveOs(createService(made.options("limited:,muon.auth=memory:")), [part]);
      await assert.rejects(service.start(), refusal(what));
    }
    await using mesh = await connect({ ...made.options(), callInterceptors: [routed] });
    await assert.rejects(mesh.call("shop", "Shop.Buy", {}), refusal("(the loads of )?routes"));
  });
}

test("a cache for some buckets leaves the locks to another store", async () => {
  await using made = await setUp(CACHE);
  const [pages, report] = [kv("pages", z.string()), lock("report")];
  await using service = createService({
    ...made.options("memory:,pages=limited:"),
    name: "a",
    uses: [pages, report],
  });
  await service.start();
  await service.use(pages).set("home", "text");
  await using _lease = await service.use(report).acquire();
  await assert.rejects(service.use(pages).update("home", () => "new"), /cannot write on the condition/);
  assert.equal(await service.use(pages).get("home"), "text");
});

test("nothing is copied to a cache, and no accounts to a store that cannot keep them", async () => {
  for (
    const [lacks, error] of [[{ evicts: true }, /is a cache/], [
      WIDE,
      /cannot keep muon\.auth\. Add --except/,
    ]] as const
  ) {
    await using source = await setUp({});
    await using target = await setUp(lacks);
    for (const key of ["a/1", "muon.auth/a"]) await source.whole.commit([{ key, value: Uint8Array.of(1) }]);
    const context = { system: machine, signal: new AbortController().signal, note() {}, progress() {} };
    await assert.rejects(
      transfer(
        storeSource({ kv: source.whole, url: "a" }, { ...context, withoutExpiries: true }),
        { kv: target.store, url: "b" },
        { ...context, existing: "overwrite", allowLowerTokens: true },
      ),
      error,
    );
    assert.equal(await target.store.get("a/1"), undefined);
  }
});

test("a program's own store wins over a built-in one that is newer than the first release", async () => {
  await using made = await setUp({});
  const newer = [
    "mysql",
    "mariadb",
    "memcached",
    "ring",
    "cassandra",
    "elasticsearch",
    "opensearch",
    "registry",
  ];
  const own = (kind: "kv" | "db", name: string) =>
    definePlugin({ kind: kind as "kv", name, create: () => made.store });
  for (const name of [...newer, "memory"]) {
    const plugins = [own("kv", name), own("db", name)];
    await using mesh = await connect({ ...withStore({ kv: `${name}:`, db: `${name}:x` }), plugins });
    const builtIn = { [name]: () => import("./drivers/memory.ts") };
    const found = [
      mesh.use(stores).of(""),
      mesh.use(stores).create(`${name}:`, { kind: "kv", methods: [], builtIn }),
      ...name === "memory" ? [] : [mesh.use(databases).of("")],
    ];
    for (const store of found) assert.equal((await store.open()).name, name === "memory" ? name : "limited");
    await found[1]!.close();
  }
});

test("the checks around a store that lacks an ability keep its other abilities", async () => {
  await using made = await setUp({ evicts: true });
  const indexedFields: string[] = [];
  const abilities = {
    hasCompoundIndexes: true,
    live: { maxKey: 512 },
    index: (_table, field) => Promise.resolve(void indexedFields.push(field)),
    isCreated: () => Promise.resolve(false),
    readOrigin: () => Promise.resolve(7),
  };
  const checked = withAbilityChecks(Object.assign(made.store, abilities));
  await addIndex(checked, { table: "orders", field: "customer,at" });
  assert.deepEqual(indexedFields, ["customer,at"]);
  assert.deepEqual(
    [checked.live, await checked.isCreated(), await checked.readOrigin({ create: false })],
    [abilities.live, false, 7],
  );
  await assert.rejects(checked.get("muon.locks/a"), /is a cache/);
});
