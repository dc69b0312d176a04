import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import assert from "node:assert/strict";
import { z } from "zod";
import { connect, createService, SILENT, system } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import { RedisLink } from "../../runtime/util/redis.ts";
import { type Server, startServer, withoutServer } from "../../tools/servers/server.ts";
import { setTimeout as sleep } from "node:timers/promises";
import { testLock } from "../../testing/conformance/lock.ts";
import { type KvSuite, testKv } from "../../testing/conformance/kv.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { KvMemory, MemoryKv } from "./memory.ts";
import { type Change, kv } from "./bucket.ts";
import { EtcdKv } from "./etcd.ts";
import { RedisKv } from "./redis.ts";
import { SCRIPTS } from "./redis_scripts.ts";
import { kvDefinition, kvService } from "./service.ts";
import { SqliteKv } from "./sqlite.ts";
import { stores } from "./stores.ts";

const machine = await system();
let redis: Server | undefined;
after(() => redis?.[Symbol.asyncDispose]());

function testStore(suite: KvSuite): void {
  testKv(suite);
  testLock(suite);
}

testStore({
  name: "memory",
  create() {
    const clock = new VirtualClock();
    const own = { ...machine, clock };
    const memory = new KvMemory(own);
    return {
      here: new MemoryKv(own, memory),
      there: new MemoryKv(own, memory),
      advance: (ms) => clock.advance(ms),
      [Symbol.asyncDispose]: () => Promise.resolve(),
    };
  },
});

testStore({
  name: "sqlite",
  async create() {
    const folder = await mkdtemp(join(tmpdir(), "muon-kv-"));
    // Timers are real, because they notify the other process. The wall clock decides what has expired.
    let wall = Date.now();
    const clock: Clock = { now: () => machine.clock.now(), after: machine.clock.after, wall: () => wall };
    const [here, there] = [0, 1].map(() => new SqliteKv(join(folder, "kv.db"), { ...machine, clock }));
    return {
      here: here!,
      there: there!,
      advance: (ms) => Promise.resolve(void (wall += ms)),
      async [Symbol.asyncDispose]() {
        await here![Symbol.asyncDispose]();
        await there![Symbol.asyncDispose]();
        await rm(folder, { recursive: true, force: true });
      },
    };
  },
});

testStore({
  name: "muon",
  async create() {
    const clock = new VirtualClock();
    const options = { ...inMemory(), log: SILENT, system: { ...machine, clock } };
    const service = createService(options).handle(kvDefinition, kvService);
    await service.start();
    const remote = { ...options, settings: { kv: "muon:" } };
    const meshes = [await connect(remote), await connect(remote)];
    const [here, there] = await Promise.all(meshes.map((mesh) => mesh.use(stores).of("").open()));
    return {
      here: here!,
      there: there!,
      advance: (ms) => clock.advance(ms),
      async [Symbol.asyncDispose]() {
        for (const mesh of meshes) await mesh[Symbol.asyncDispose]();
        await service.stop();
      },
    };
  },
});

testStore({
  name: "redis",
  skip: withoutServer("redis"),
  ttl: 500,
  async create() {
    redis ??= await startServer("redis");
    const { clock } = machine;
    const open = () =>
      RedisLink.load({ address: redis!.url, scripts: SCRIPTS, batch: true, clock, log: SILENT });
    const links = [await open(), await open()];
    await links[0]!.run((client) => client.flushall());
    const [here, there] = links.map((link) => new RedisKv(link, clock));
    return {
      here: here!,
      there: there!,
      advance: (ms) => sleep(ms),
      async [Symbol.asyncDispose]() {
        await here![Symbol.asyncDispose]();
        await there![Symbol.asyncDispose]();
      },
    };
  },
});

testStore({
  name: "etcd",
  skip: withoutServer("etcd"),
  async create() {
    // With a short election, the shortest lease is one second.
    const server = await startServer("etcd", { args: ["--heartbeat-interval=10", "--election-timeout=50"] });
    const [here, there] = [0, 1].map(() => new EtcdKv({ address: server.url, fetch, clock: machine.clock }));
    return {
      here: here!,
      there: there!,
      advance: (ms) => sleep(ms),
      async [Symbol.asyncDispose]() {
        await here![Symbol.asyncDispose]();
        await there![Symbol.asyncDispose]();
        await server[Symbol.asyncDispose]();
      },
    };
  },
});

describe("the store redis", { skip: withoutServer("redis") }, () => {
  test("goes on after the server was killed and started again, and its watches report everything", async () => {
    await using server = await startServer("redis");
    await using mesh = await connect({ ...inMemory(), log: SILENT, settings: { kv: server.url } });
    const numbers = mesh.use(kv("numbers", z.number()));
    await numbers.set("a", 1);
    const watch = numbers.watch({ prefix: "" })[Symbol.asyncIterator]();
    const next = async () => (await watch.next()).value as Change<number>;
    assert.equal((await next()).type, "sync");
    await server.kill();
    await assert.rejects(numbers.set("a", 2), { status: "unavailable", message: /127\.0\.0\.1/ });
    await server.restart();
    await numbers.set("b", 3);
    const change = await next();
    assert.deepEqual([change.type, change.type === "set" && change.entry.key], ["set", "b"]);
    assert.equal(await numbers.get("a"), 1);
    await watch.return?.();
  });

  test("reports all entries again if the server has lost its data", async () => {
    await using server = await startServer("redis");
    await using mesh = await connect({ ...inMemory(), log: SILENT, settings: { kv: server.url } });
    const numbers = mesh.use(kv("numbers", z.number()));
    const { revision } = await numbers.set("a", 1);
    const watch = numbers.watch({ prefix: "" })[Symbol.asyncIterator]();
    await watch.next();
    await using link = await RedisLink.load({ address: server.url, clock: machine.clock, log: SILENT });
    await link.run((client) => client.flushall());
    const after = await numbers.set("b", 2, { revision: 0 });
    assert.ok(after.revision > revision, "an old revision is not used again");
    const change = (await watch.next()).value as Change<number>;
    assert.deepEqual(change.type === "sync" && change.entries.map(({ key }) => key), ["b"]);
    await watch.return?.();
  });
});
