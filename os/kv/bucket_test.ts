// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  type Mesh,
  type MeshOptions,
  SILENT,
  topic,
} from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { inMemory, VirtualClock } from "../../testing.ts";
import { createVirtualSystem } from "../../testing/virtual_platform.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { currentRuntime, RUNTIMES } from "../../tools/runtimes.ts";
import { keepAlive } from "../../tests/support/keep_alive.ts";
import { orderPlaced } from "../../tests/fixtures/orders.ts";
import { event } from "../outbox/waiting_event.ts";
import { table } from "../db/table.ts";
import { type InvalidEntry, kv } from "./bucket.ts";
import { stores } from "./stores.ts";
import { DELETE_ENTRY } from "./bucket_types.ts";
import { outsideOfRepeatedFunction } from "../../runtime/base/model/repeated_function.ts";

const Order = z.object({ cents: z.number(), note: z.string().default("") });
const orders = kv("orders", Order);

const clock = () => new VirtualClock();
/** A mesh with a store of its own. */
const open = (more: MeshOptions = {}): Promise<Mesh> =>
  connect({ ...inMemory(), log: SILENT, system: createVirtualSystem({ clock: clock() }), ...more });

describe("a bucket", () => {
  test("keeps values that fit its schema, with its defaults", async () => {
    await using mesh = await open();
    const bucket = mesh.use(orders);
    assert.equal(await bucket.get("1"), undefined);
    const { revision } = await bucket.set("1", { cents: 5, note: "x" });
    assert.deepEqual(await bucket.entry("1"), { key: "1", value: { cents: 5, note: "x" }, revision });
    await bucket.set("1", { cents: 6 } as never);
    assert.deepEqual(await bucket.get("1"), { cents: 6, note: "" });
    await bucket.delete("1");
    await bucket.delete("1");
    assert.equal(await bucket.get("1"), undefined);
  });

  test("refuses values that would not fit when they are read, and invalid keys", async () => {
    await using mesh = await open();
    const bucket = mesh.use(orders);
    await assert.rejects(bucket.set("1", { cents: "5" } as never), {
      status: "internal",
      message: /cents/,
    });
    const dated = mesh.use(kv("dated", z.object({ at: z.set(z.date()) })));
    await assert.rejects(
      dated.set("1", { at: new Set([new Date()]) }),
      /as it is stored, does not fit its schema: at/,
    );
    await assert.rejects(bucket.set("1", undefined as never), /use delete/);
    await assert.rejects(bucket.set("1", { cents: 1, note: "" }, { ttl: -1 }), /ttl must be above 0 ms/);
    for (const key of ["", "a\nb", "é".repeat(257), 5]) {
      await assert.rejects(bucket.get(key as string), /A key must be a text of 1 to 512 bytes/);
    }
    assert.throws(() => kv("a/b", Order), /The name of a bucket must be/);
  });

  test("writes with a revision only if nobody else has written", async () => {
    await using mesh = await open();
    const bucket = mesh.use(orders);
    const { revision } = await bucket.set("1", { cents: 1, note: "" }, { revision: 0 });
    await assert.rejects(bucket.set("1", { cents: 2, note: "" }, { revision: 0 }), {
      status: "aborted",
      message: /orders\/1 was not written: it already exists/,
    });
    await bucket.set("1", { cents: 2, note: "" }, { revision });
    await assert.rejects(bucket.delete("1", { revision }), { status: "aborted" });
  });

  test("update applies a change to the latest value, and repeats it if somebody was faster", async () => {
    await using mesh = await open();
    const bucket = mesh.use(orders);
    const add = () => bucket.update("1", (old) => ({ cents: (old?.cents ?? 0) + 1, note: "" }));
    await Promise.all(Array.from({ length: 20 }, add));
    assert.equal((await bucket.get("1"))?.cents, 20);
    assert.equal(await bucket.update("1", () => DELETE_ENTRY), undefined);
    assert.equal(await bucket.get("1"), undefined);
  });

  test("updates of one key take turns, also if their changes wait or update that key", async () => {
    await using mesh = await open();
    const stock = mesh.use(kv("stock", z.number()));
    let tries = 0;
    const add = (old = 0) => (tries++, old + 1);
    await Promise.all(Array.from({ length: 100 }, () => stock.update("tea", add)));
    assert.deepEqual([tries, await stock.get("tea")], [100, 100]);
    await Promise.all(
      Array.from({ length: 100 }, () => stock.update("tea", (old) => Promise.resolve(add(old)))),
    );
    assert.ok(tries <= 320 && await stock.get("tea") === 200, `${tries} tries`);
    const nested = async (old = 0) =>
      old > 200 ? old : await outsideOfRepeatedFunction(() => stock.update("tea", add));
    assert.equal(await stock.update("tea", nested), 201);
    const failing = stock.update("tea", () => assert.fail("refused"));
    assert.equal((await Promise.all([assert.rejects(failing, /refused/), stock.update("tea", add)]))[1], 202);
  });

  test("refuses an update that the schema would transform again", async () => {
    await using mesh = await open();
    const items = mesh.use(
      kv("items", z.object({ price: z.number().transform((euros) => euros * 100), sold: z.number() })),
    );
    await items.set("tea", { price: 2, sold: 0 });
    await assert.rejects(items.update("tea", (old) => ({ ...old!, sold: 1 })), {
      status: "internal",
      message: /items\/tea was not updated: the schema would change price again/,
    });
    assert.deepEqual(await items.get("tea"), { price: 200, sold: 0 });
    const capped = mesh.use(kv("capped", z.number().transform((n) => Math.min(10 * n, 100))));
    await capped.set("1", 2);
    await assert.rejects(capped.update("1", (old) => old), /would change the value again/);
  });

  test("a generated default stays fixed beside a transform", async () => {
    await using mesh = await open();
    let ids = 0;
    const line = z.object({
      id: z.number().default(() => ++ids),
      cents: z.number().transform((n) => n * 100),
    });
    const orders = mesh.use(kv("orders", z.array(line)));
    await orders.set("1", [{ cents: 2 }]);
    for (const _ of [1, 2]) assert.deepEqual(await orders.get("1"), [{ id: 1, cents: 200 }]);
  });

  test("stores what a read returns, if the schema leaves that as it is", async () => {
    await using mesh = await open();
    let ids = 0;
    const users = mesh.use(
      kv(
        "users",
        z.object({
          mail: z.string().trim().toLowerCase(),
          id: z.number().default(() => ++ids),
          at: z.coerce.date(),
        }),
      ),
    );
    await users.set("1", { mail: "Ann@Example.com", at: 0, password: "secret" } as never);
    const at = new Date(0);
    assert.deepEqual(await mesh.use(kv("users", z.unknown())).get("1"), {
      mail: "ann@example.com",
      id: 1,
      at: at.toJSON(),
    });
    const updated = await users.update("1", (old) => ({ ...old!, mail: " Bob@Example.com" }));
    assert.deepEqual([updated, await users.get("1")], Array(2).fill({ mail: "bob@example.com", id: 1, at }));
  });

  test("keeps the ttl of an entry if it is asked to", async () => {
    const time = clock();
    await using mesh = await open({ system: createVirtualSystem({ clock: time }) });
    const hits = mesh.use(kv("hits", z.number()));
    const counts = [];
    for (let n = 0; n < 4; n++, await time.advance(400)) {
      counts.push(await hits.update("ann", (old = 0) => old + 1, { ttl: 1_000, keepTtl: true }));
    }
    assert.deepEqual(counts, [1, 2, 3, 1]);
  });

  test("skips values that no longer fit, and lets the caller repair them", async () => {
    await using mesh = await open();
    const sales = mesh.use(table("orders", Order));
    for (const [key, cents] of Object.entries({ a: "1", b: 2, c: 3 })) {
      await mesh.use(kv("orders", z.unknown())).set(key, { cents });
    }
    await assert.rejects(Array.fromAsync(sales.list()), { status: "internal" });
    const skipped: string[] = [];
    const onInvalid = ({ key, error }: InvalidEntry) => skipped.push(`${key} ${error.status}`);
    assert.deepEqual(await Array.fromAsync(sales.find({ limit: 2 }, { onInvalid }), ({ key }) => key), [
      "b",
      "c",
    ]);
    for await (const change of sales.watch({ prefix: "" }, { onInvalid })) {
      assert.equal(change.type === "sync" && change.entries.length, 2);
      break;
    }
    assert.deepEqual(skipped, ["a internal", "a internal"]);
    await Array.fromAsync(sales.list({
      onInvalid: ({ key, value, revision }) =>
        sales.set(key, { cents: Number(Object(value).cents), note: "" }, { revision }),
    }));
    assert.equal((await sales.get("a"))?.cents, 1);
  });

  test("publishes an event with a write that succeeds, and not with one that fails", async () => {
    const system = createVirtualSystem({ clock: clock() });
    const options: MeshOptions = { ...inMemory(), log: SILENT, system };
    const placed = topic("order.placed", z.object({ id: z.string() }));
    const heard: string[] = [];
    const arrived = Promise.withResolvers<void>();
    await using service = createService({ ...options, name: "listener" }).subscribe(placed, ({ id }) => {
      heard.push(id);
      if (id === "2") arrived.resolve();
    }, { queue: "q" });
    await service.start();
    await using mesh = await connect(options);
    const bucket = mesh.use(orders);
    const set = (id: string, revision: number) =>
      bucket.set("1", { cents: 1, note: id }, { revision, publish: event(placed, { id }) });
    const { revision } = await set("1", 0);
    await assert.rejects(set("late", 0), { status: "aborted" });
    await set("2", revision);
    await arrived.promise;
    assert.deepEqual(heard, ["1", "2"]);
    await assert.rejects(bucket.delete("1", { publish: event(placed, { id: 1 as never }) }), /does not fit/);
  });

  test("publishes the event of a process that was killed", async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-kv-"));
    try {
      const kvUrl = `sqlite:${join(folder, "kv.db")}`;
      const heard = Promise.withResolvers<string>();
      using _alive = keepAlive();
      await using service = createService({
        ...{ ...inMemory(), log: SILENT, name: "listener", uses: [orders], settings: { kv: kvUrl } },
      }).subscribe(orderPlaced, ({ id }) => heard.resolve(id), { queue: "q" });
      await service.start();
      await using seller = spawnOn(currentRuntime(), "tests/fixtures/seller.ts", {
        args: ["of the dead"],
        env: { MUON_KV: kvUrl },
      });
      await Promise.race([seller.ready(/committed, and not published/), heard.promise]);
      await seller.stop("SIGKILL");
      assert.equal(await heard.promise, "of the dead");
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  });

  test("lists and watches its own entries, and a single key", async () => {
    await using mesh = await open();
    const bucket = mesh.use(orders);
    await mesh.use(kv("orders2", Order)).set("other", { cents: 0, note: "" });
    for (const key of ["a/1", "a/2", "b"]) await bucket.set(key, { cents: 1, note: "" });
    const keys: string[] = [];
    for await (const { key } of bucket.list({ prefix: "a/", after: "a/1" })) keys.push(key);
    assert.deepEqual(keys, ["a/2"]);
    const seen: string[] = [];
    const ending = new AbortController();
    for await (const change of bucket.watch("b", { signal: ending.signal })) {
      seen.push(change.type);
      if (change.type === "sync") {
        assert.deepEqual(change.entries.map(({ key }) => key), ["b"]);
        await bucket.set("bb", { cents: 2, note: "" });
        await bucket.delete("b");
      } else ending.abort();
    }
    assert.deepEqual(seen, ["sync", "delete"]);
  });

  test("ends the operations of a handler with its call", async () => {
    const slow = definePlugin({
      kind: "kv",
      name: "slow",
      create: () => {
        const hang = () => new Promise<never>(() => {});
        return { get: hang, commit: hang, list: hang, watch: hang };
      },
    });
    const options = { ...inMemory(), log: SILENT, plugins: [slow], settings: { kv: "slow://user:secret@h" } };
    const definition = {
      ...{ name: "reader", version: "1", handler: "Reader", metadata: {}, forward: [], subscriptions: [] },
      endpoints: [{ name: "Reader.Get", member: "get", idempotent: false }],
    };
    const ended = Promise.withResolvers<unknown>();
    const caller = new AbortController();
    const get = (_: unknown, ctx: Context) => {
      const reading = ctx.use(orders).get("1").catch(ended.resolve);
      caller.abort();
      return reading;
    };
    await using service = createService(options).handle(definition, { get });
    await service.start();
    await assert.rejects(service.call("reader", "Reader.Get", undefined, { signal: caller.signal }).then(), {
      status: "canceled",
    });
    assert.ok(await ended.promise instanceof Error);
  });
});

describe("--kv", () => {
  test("chooses a store for all buckets, and others for some", async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-kv-"));
    const kvOf = (url: string) => connect({ ...inMemory(), log: SILENT, settings: { kv: url } });
    try {
      const file = `sqlite:${join(folder, "a.db")}`;
      {
        await using mesh = await kvOf(`memory:,orders=${file}`);
        await mesh.use(orders).set("1", { cents: 1, note: "" });
        await mesh.use(kv("other", z.string())).set("1", "x");
      }
      await using mesh = await kvOf(file);
      assert.equal((await mesh.use(orders).get("1"))?.cents, 1);
      assert.equal(await mesh.use(kv("other", z.string())).get("1"), undefined);
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  });

  test("takes several servers in a URL, and the schemes that providers use", async () => {
    await using mesh = await open({
      settings: { kv: "etcd://a:2379,b:2379,x=rediss://r,y=postgresql://p/db" },
    });
    assert.deepEqual(["", "x", "y"].map((bucket) => mesh.use(stores).urlOf(bucket)), [
      "etcd://a:2379,b:2379",
      "redis:rediss://r",
      "postgres://p/db",
    ]);
  });

  test("keeps a comma in a password, a list of hosts and a parameter", async () => {
    const urls = [
      "postgres://u:a,b,c=d@h/db",
      "postgres://u:p@a,b,c:5433/db",
      "postgres://h/db?options=-csearch_path%3Dstaging,public&sslmode=require",
      "postgres://h/db?search_path=staging,public",
      "redis://h:6379",
    ];
    for (const url of urls) {
      for (const other of ["memory", "sqlite:a@b", "./store.ts", "@acme/kv"]) {
        await using mesh = await open({ settings: { kv: `x=${url},${other},y=${url},z=${other}` } });
        assert.deepEqual(["x", "", "y", "z"].map((name) => mesh.use(stores).urlOf(name)), [
          url,
          other,
          url,
          other,
        ]);
      }
    }
  });

  test("ends the start of a service if it names no store", async () => {
    const start = (url: string) =>
      createService({ ...inMemory(), log: SILENT, name: "x", uses: [orders], settings: { kv: url } }).start();
    await assert.rejects(start("rediss3://h"), {
      name: "StartError",
      message: /^The resource "kv orders" cannot be used: Unknown kv "rediss3" .*there is memory, sqlite/,
    });
    await assert.rejects(
      start("memory:,"),
      /--kv must be a URL, or BUCKET=URL for some buckets: "" has no URL/,
    );
  });

  test("shares a file between processes on all runtimes, and loses no update", async () => {
    const folder = await mkdtemp(join(tmpdir(), "muon-kv-"));
    try {
      const url = `sqlite:${join(folder, "kv.db")}`;
      const ended = await Promise.all(RUNTIMES.map(async (runtime) => {
        await using counter = spawnOn(runtime, "tests/fixtures/counter.ts", {
          args: ["100"],
          env: { MUON_KV: url },
        });
        return await counter.exited;
      }));
      assert.deepEqual(ended, [0, 0, 0]);
      await using mesh = await connect({ ...inMemory(), log: SILENT, settings: { kv: url } });
      assert.equal(await mesh.use(kv("numbers", z.number())).get("shared"), 300);
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  });
});
