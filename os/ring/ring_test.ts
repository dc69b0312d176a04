/** The store `ring` and its members. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { connect, createService, type Mesh, MuonError, type Service, SILENT, system } from "../../mod.ts";
import { ownerOf } from "../../runtime/selector/strategies/rendezvous.ts";
import { below, seeded } from "../../runtime/base/system/random.ts";
import { VirtualClock, VirtualFiles } from "../../testing.ts";
import { testKv } from "../../testing/conformance/kv.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { AuthWorld, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { harnessOf, withStore } from "../../tests/support/stores.ts";
import { KEY_MOVED_ERROR_ID, ringDefinition } from "./driver.ts";
import { auth, kv, lock, osCredentials } from "../mod.ts";
import { directCallOptions } from "../shared/registered_nodes.ts";
import { serveOs, serveRing } from "../services.ts";
import { Shard } from "./shard.ts";

const machine = await system();
const pages = kv("pages", z.string());
const settings = { kv: "memory:,pages=ring:shop" };
const KEYS = Array.from({ length: 600 }, (_, n) => String(n));

testKv({
  name: "ring",
  async create() {
    const clock = new VirtualClock();
    const time = { system: { ...machine, clock }, advance: (ms: number) => clock.advance(ms) };
    const owns = new AsyncDisposableStack();
    for (let n = 0; n < 3; n++) {
      await owns.use(serveOs(createService(withStore({ kv: "memory:" }, time.system)), ["ring"])).start();
    }
    return await harnessOf({ kv: "ring:" }, { time, owns });
  },
});

function join(world: AuthWorld, memory?: number): Promise<Service> {
  return world.serve((service) => serveRing(service, { name: "shop", memory }), { settings, uses: [pages] });
}

async function write(mesh: Mesh, value: string, keys = KEYS) {
  for (const key of keys) await mesh.use(pages).set(key, value);
}

async function keysWith(mesh: Mesh, value: string | undefined) {
  const found: string[] = [];
  for (const key of KEYS) if (await mesh.use(pages).get(key) === value) found.push(key);
  return found;
}

/** Lets the virtual clock run while `work` waits. */
async function whileTimePasses<T>({ clock }: AuthWorld, work: Promise<T>): Promise<T> {
  let done = false;
  work.catch(() => {}).finally(() => done = true);
  await until(() => clock.advance(20).then(() => done));
  return await work;
}

test("owners stay the same in every release, and share the keys evenly", () => {
  const members = Array.from({ length: 10 }, (_, n) => `10.0.0.${n}:8080`);
  assert.equal([..."abcdefgh"].map((key) => members.indexOf(ownerOf(key, members)!)).join(""), "28436975");
  const keys = Array.from({ length: 20_000 }, (_, n) => `pages/${n}`);
  const shares = Map.groupBy(keys, (key) => ownerOf(key, members.toReversed()));
  for (const member of members) assert.ok(Math.abs(shares.get(member)!.length - 2_000) < 150, member);
  const heirs = Map.groupBy(shares.get(members[0])!, (key) => ownerOf(key, members.slice(1)));
  for (const member of members.slice(1)) assert.ok(Math.abs(heirs.get(member)!.length - 222) < 60, member);
});

test("when one of ten members leaves, only its tenth of the keys is gone", async () => {
  await using world = new AuthWorld();
  const members: Service[] = [];
  for (let n = 0; n < 10; n++) members.push(await join(world));
  const addresses = members.map(({ address }) => address!);
  await write(members[1]!, "one");
  assert.deepEqual(await keysWith(members[2]!, "one"), KEYS);
  await whileTimePasses(world, members[0]!.stop());
  const gone = await keysWith(members[3]!, undefined);
  assert.deepEqual(gone, KEYS.filter((key) => ownerOf(`pages/${key}`, addresses) === addresses[0]));
  assert.ok(gone.length > 0.06 * KEYS.length && gone.length < 0.14 * KEYS.length, `${gone.length}`);
});

test("an old value does not come back after another member has owned its key", async () => {
  await using world = new AuthWorld();
  const first = await join(world);
  await write(first, "old");
  const second = await join(world);
  await write(first, "new");
  await whileTimePasses(world, second.stop());
  assert.deepEqual(await keysWith(first, "old"), []);
  assert.ok((await keysWith(first, "new")).length > KEYS.length / 3);
});

test("a member that was frozen drops its entries: another one may have stood in", async () => {
  let frozen = 0;
  const clock = {
    now: () => machine.clock.now() + frozen,
    wall: () => Date.now(),
    after: machine.clock.after,
  };
  await using member = serveRing(createService(withStore(settings, { ...machine, clock })), { name: "shop" });
  await member.start();
  await member.use(pages).set("a", "one");
  frozen = 60_000;
  assert.equal(await member.use(pages).get("a"), undefined);
});

test("a member drops its entries when its watch of the registry was interrupted", async () => {
  await using world = new AuthWorld();
  const member = await join(world);
  const { registry } = member;
  const watch = registry.watch.bind(registry);
  const cut = new AbortController();
  registry.watch = (options) =>
    watch(
      cut.signal.aborted ? options : { ...options, signal: AbortSignal.any([options!.signal!, cut.signal]) },
    );
  await member.use(pages).set("a", "one");
  await world.clock.advance(20_000);
  assert.equal(await member.use(pages).get("a"), "one");
  cut.abort();
  await world.clock.advance(1_000);
  assert.equal(await member.use(pages).get("a"), undefined);
});

test("a dead member's keys are unavailable until the registry drops it, and a member serves only its own", async () => {
  await using world = new AuthWorld();
  const member = await join(world);
  const [record] = await member.registry.getService("muon.ring.shop");
  const dead = { ...record!, nodes: [{ ...record!.nodes[0]!, id: "dead", address: "127.0.0.1:1" }] };
  await member.registry.register(dead, { ttl: 600_000 });
  const key = KEYS.find((key) =>
    ownerOf(`pages/${key}`, [member.address!, "127.0.0.1:1"]) !== member.address
  )!;
  await assert.rejects(whileTimePasses(world, member.use(pages).set(key, "one")), { status: "unavailable" });
  const direct = { ...directCallOptions(record!.nodes[0]!), credentials: member.use(osCredentials) };
  await assert.rejects(
    member.call("muon.ring.shop", "Ring.Get", { key: `pages/${key}` }, direct),
    /does not own/,
  );
  const writing = member.use(pages).set(key, "two");
  await member.registry.deregister(dead);
  await whileTimePasses(world, writing);
  assert.equal(await member.use(pages).get(key), "two");
});

/** Reads a key from members that fail in these ways, one way for each call. Returns the status and the number of calls. */
async function readThrough(failures: ("moved" | "fails" | "leaves")[]) {
  await using world = new AuthWorld();
  let calls = 0;
  for (let n = 0; n < 4; n++) {
    await world.serve((member) =>
      member.handle(ringDefinition("shop"), {
        async get() {
          const failure = failures[calls++];
          if (failure === undefined) return null;
          if (failure === "moved") throw new MuonError("not_found", "not mine", { id: KEY_MOVED_ERROR_ID });
          if (failure === "leaves") {
            const [record] = await member.registry.getService("muon.ring.shop");
            const nodes = record.nodes.filter(({ address }) => address === member.address);
            await member.registry.deregister({ ...record, nodes });
          }
          throw new MuonError("unavailable", "not now");
        },
        commit: assert.fail,
      })
    );
  }
  const mesh = await world.mesh({ settings });
  return [await statusOf(whileTimePasses(world, mesh.use(pages).get("a"))), calls];
}

test("an operation gives up after three failures of one member, and follows its key to others", async () => {
  assert.deepEqual(await readThrough(["fails", "fails", "fails"]), ["unavailable", 3]);
  assert.deepEqual(await readThrough(["leaves", "leaves", "leaves"]), ["ok", 4]);
  assert.deepEqual(await readThrough(["moved", "moved", "leaves"]), ["ok", 4]);
  assert.deepEqual(await readThrough(["leaves", ...Array(9).fill("moved")]), ["unavailable", 7]);
});

test("a member stays below its limit, and keeps the entries that are in use", async () => {
  await using world = new AuthWorld();
  const member = await join(world, 50_000);
  const value = "x".repeat(1_000);
  for (const key of KEYS) {
    await member.use(pages).set(key, value);
    assert.equal(await member.use(pages).get("0"), value);
  }
  const kept = await keysWith(member, value);
  assert.ok(kept.length > 25 && kept.length < 50, `${kept.length}`);
  assert.deepEqual(kept, ["0", ...KEYS.slice(1 - kept.length)]);
  await assert.rejects(member.use(pages).set("0", "x".repeat(50_000)), { status: "resource_exhausted" });
  assert.equal(await member.use(pages).get("0"), value);
});

test("a shard counts its bytes right, and returns the last value or none", async () => {
  const [clock, random] = [new VirtualClock(), seeded(1)];
  const shard = new Shard(5_000, clock);
  const written = new Map<string, Uint8Array | null>();
  for (let n = 0; n < 5_000; n++) {
    const key = String(below(random, 30));
    const value = below(random, 8) === 0 ? null : new Uint8Array(below(random, 900)).fill(n);
    shard.write(n % 7 ? { key, value, ...(n % 2 ? { ttl: 5 } : {}) } : { key, ttl: 9 });
    if (n % 7) written.set(key, value);
    const found = shard.get(String(below(random, 30)));
    if (found !== undefined) assert.deepEqual(found.value, written.get(found.key));
    assert.ok(shard.bytes <= 5_000);
    if (n % 10 === 0) await clock.advance(2);
  }
  shard.drop();
  assert.deepEqual([shard.bytes, shard.entries], [0, 0]);
});

test("another user needs a rule, which may name a bucket", async () => {
  await using world = new AuthWorld();
  const member = await join(world);
  const files = new VirtualFiles(world.clock);
  const stranger = await world.mesh({ files, settings });
  assert.equal(await statusOf(stranger.use(pages).get("a")), "unauthenticated");
  const env = { MUON_AUTH_TOKEN: await member.use(auth).issue({ id: "eve", scopes: ["app"] }) };
  const eve = await world.mesh({ files, env, settings: { kv: "ring:shop" } });
  assert.equal(await statusOf(eve.use(pages).get("a")), "permission_denied");
  await member.use(auth).setRule({
    id: "pages",
    scope: "app",
    service: "muon.ring.shop",
    endpoint: "*",
    access: "granted",
    priority: 0,
    resource: "pages",
  });
  await world.clock.advance(100);
  await eve.use(pages).set("a", "one");
  assert.equal(await member.use(pages).get("a"), "one");
  assert.equal(await statusOf(eve.use(kv("payroll", z.string())).get("a")), "permission_denied");
});

test("a member refuses what a ring cannot do, also from other clients", async () => {
  await using world = new AuthWorld();
  const member = await join(world);
  const commit = (steps: unknown, metadata = {}) =>
    statusOf(
      member.call("muon.ring.shop", "Ring.Commit", { steps }, {
        credentials: member.use(osCredentials),
        metadata,
      }),
    );
  const step = { key: "pages/a", value: Uint8Array.of(1) };
  for (const steps of [[step, step], [{ ...step, revision: 0 }], [{ ...step, key: "muon.locks/a" }]]) {
    assert.equal(await commit(steps), "unimplemented");
  }
  assert.equal(await commit([step], { "muon-fence": "report@1" }), "unimplemented");
  for (
    const steps of [undefined, [], [null], [{ ...step, ttl: -1 }], [{
      ...step,
      value: new Uint8Array(2 ** 21),
    }]]
  ) {
    assert.equal(await commit(steps), "invalid_argument");
  }
  assert.equal(await member.use(pages).get("a"), undefined);
});

test("wrong settings fail the start, and a ring without members says so", async () => {
  await using world = new AuthWorld();
  const serve = (service: Service) => serveRing(service, { name: "shop" });
  await assert.rejects(world.serve(serve, { settings: { kv: "ring:shop" } }), /--kv muon.auth=URL/);
  await assert.rejects(world.serve(serve, { env: { MUON_RING_MEMORY: "1GB" } }), /number of bytes/);
  const uses = [lock("report")];
  await assert.rejects(
    world.serve(() => {}, { name: "a", uses, settings: { kv: "ring:" } }),
    /ring is a cache/,
  );
  assert.throws(() => serveRing(createService(), { name: "a b" }), /name of a ring/);
  assert.throws(() => serveRing(createService(), { memroy: 5 }), /memroy.*memory/);
  const mesh = await world.mesh({ settings });
  await assert.rejects(whileTimePasses(world, mesh.use(pages).get("a")), /muon.ring.shop has no member/);
});

test("the running calls of the last member finish while it stops", async () => {
  await using world = new AuthWorld();
  const [running, left] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const definition = {
    ...{ name: "shop", version: "1", handler: "Shop", metadata: {}, forward: [], subscriptions: [] },
    endpoints: [{ name: "Shop.Page", member: "page", idempotent: false }],
  };
  const page = async (_, ctx) => {
    running.resolve();
    await left.promise;
    await ctx.use(pages).set("a", "one");
    await ctx.use(pages).delete("b");
    return await ctx.use(pages).get("a") ?? "missed";
  };
  const serve = (service: Service) => serveRing(service, { name: "shop" }).handle(definition, { page });
  const member = await world.serve(serve, { settings });
  const caller = await world.mesh({ settings });
  const call = caller.call("shop", "Shop.Page", {}, { timeout: 60_000 }).then();
  await running.promise;
  const stopping = member.stop();
  await until(async () => (await caller.registry.getService("muon.ring.shop")).length === 0);
  left.resolve();
  assert.equal(await whileTimePasses(world, call), "missed");
  await whileTimePasses(world, stopping);
});

test("a silent member is unavailable, also if the timeout of its call comes first", async () => {
  await using world = new AuthWorld();
  const hang = (_, { signal }) => new Promise<never>((_, reject) => signal.addEventListener("abort", reject));
  await world.serve((service) => service.handle(ringDefinition("shop"), { get: hang, commit: hang }));
  const mesh = await world.mesh({ settings, policy: { timeout: 1_000 } });
  await assert.rejects(whileTimePasses(world, mesh.use(pages).set("a", "one")), {
    status: "unavailable",
    message: /unknown whether/,
  });
});

test("a redirect is no warning", async () => {
  await using world = new AuthWorld();
  const member = await join(world);
  const [record] = await member.registry.getService("muon.ring.shop");
  const addresses = [member.address!, (await join(world)).address!];
  const key = KEYS.map((key) => `pages/${key}`).find((key) => ownerOf(key, addresses) !== member.address);
  const direct = { ...directCallOptions(record!.nodes[0]!), credentials: member.use(osCredentials) };
  await assert.rejects(member.call("muon.ring.shop", "Ring.Get", { key }, direct), /does not own/);
  assert.match(world.logged(/call failed/)[0]!, /"level":"info"/);
});

test("over real sockets, no operation fails while members are replaced", async () => {
  const { registry, broker, system } = withStore({}, { ...machine, clock: clockOf() });
  const options = { registry, broker, system, settings, environment: false, log: SILENT };
  await using stack = new AsyncDisposableStack();
  const start = async () => {
    const member = stack.use(
      serveRing(createService({ ...options, address: "127.0.0.1:0" }), { name: "shop" }),
    );
    await member.start();
    return member;
  };
  const members = [await start(), await start()];
  const bucket = stack.use(await connect(options)).use(pages);
  let replacing = true;
  const load = Promise.all(
    KEYS.slice(0, 8).map(async (key) => {
      for (let n = 0; replacing; n++) {
        await bucket.set(key, `${n}`);
        assert.ok([`${n}`, undefined].includes(await bucket.get(key)));
      }
    }),
  );
  const replaced = (async () => {
    for (let n = 0; n < 3; n++) {
      members.push(await start());
      await members.shift()!.stop();
    }
  })().finally(() => replacing = false);
  await Promise.all([load, replaced]);
});

/** Returns a real clock that shares no registry with other tests. */
function clockOf() {
  return { now: () => machine.clock.now(), wall: () => Date.now(), after: machine.clock.after };
}
