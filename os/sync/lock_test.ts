import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { z } from "zod";
import {
  connect,
  type Context,
  createService,
  Method,
  MuonError,
  Service,
  SILENT,
  topic,
} from "../../mod.ts";
import { definePlugin } from "../../plugin.ts";
import { inMemory, VirtualClock } from "../../testing.ts";
import { createVirtualSystem } from "../../testing/virtual_platform.ts";
import { osCredentials } from "../auth/credentials.ts";
import { MemoryKv } from "../store/drivers/memory.ts";
import { event, kv, type KvStep, type Lease, lock } from "../mod.ts";
import { syncDefinition, syncService } from "./service.ts";

const nightly = lock("nightly");
const inner = lock("inner");
const totals = kv("totals", z.number());
const booked = topic("booked", z.number());

function world() {
  const clock = new VirtualClock();
  return { clock, options: { ...inMemory(), log: SILENT, system: createVirtualSystem({ clock }) } };
}

/** A store whose commits first wait for `before`. */
function faulty(before: () => unknown) {
  class Faulty extends MemoryKv {
    override async commit(steps: readonly KvStep[]) {
      await before();
      return await super.commit(steps);
    }
  }
  const plugin = definePlugin({ kind: "kv", name: "faulty", create: ({ system }) => new Faulty(system) });
  return { plugins: [plugin], settings: { kv: "faulty:" } };
}

@Service("ledger")
class Ledger {
  @Method({ input: z.number() })
  async book(sum: number, ctx: Context) {
    await ctx.use(totals).set("sum", sum);
  }

  @Method({ input: z.number() })
  async pass(sum: number, ctx: Context): Promise<void> {
    await ctx.client<Ledger>("ledger").book(sum);
  }

  @Method({ input: z.number() })
  async nest(sum: number, ctx: Context): Promise<void> {
    await using lease = await ctx.use(inner).acquire();
    await ctx.client<Ledger>("ledger").book(sum, { metadata: lease.metadata });
  }

  @Method({ input: z.number() })
  async announce(sum: number, ctx: Context) {
    await ctx.publish(booked, sum);
    await ctx.use(totals).set("sum", sum, { publish: event(booked, sum) });
  }
}

describe("a lock", () => {
  test("refuses invalid names, keys, times and leases", async () => {
    assert.throws(() => lock("a/b"), /The name of a lock must be/);
    assert.throws(() => lock("a", { ttl: 15 }), /must be 100 to 86400000 ms: current value is 15/);
    await using mesh = await connect(world().options);
    assert.throws(() => mesh.use(nightly).for(""), /A key must be/);
    const pending = mesh.use(nightly).acquire();
    await assert.rejects(mesh.use(totals).set("a", 1, { lease: pending as never }), /await lock\.acquire/);
    await pending;
  });

  test("serves the waiters of a process in order, without those that gave up", async () => {
    await using mesh = await connect(world().options);
    const held = await mesh.use(nightly).acquire();
    const order: number[] = [];
    const impatient = new AbortController();
    const waiting = [0, 1, 2].map(async (n) => {
      await using _lease = await mesh.use(nightly).acquire(n === 1 ? impatient : {});
      order.push(n);
    });
    impatient.abort(new Error("gave up"));
    await assert.rejects(waiting[1]!, /gave up/);
    await held.release();
    await waiting[2];
    assert.deepEqual(order, [0, 2]);
  });

  test("is waited for while the store is down, and kept through a short outage", async () => {
    const { clock, options } = world();
    let down = true;
    await using mesh = await connect({
      ...options,
      ...faulty(() => down && Promise.reject(new MuonError("unavailable", "down"))),
    });
    const waiting = mesh.use(nightly).acquire();
    for (const state of [true, false, true, false]) {
      down = state;
      await clock.advance(8_000);
    }
    assert.equal((await waiting).signal.aborted, false);
    assert.ok(await mesh.use(nightly).holder());
  });

  test("is released if the store grants it after the request has timed out", async () => {
    const { clock, options } = world();
    const slow = Promise.withResolvers<void>();
    await using mesh = await connect({ ...options, ...faulty(() => slow.promise) });
    await mesh.use(nightly).holder();
    await Promise.all([
      assert.rejects(mesh.use(nightly).try(), { status: "unavailable" }),
      clock.advance(6_000),
    ]);
    slow.resolve();
    await clock.advance(1);
    assert.equal(await mesh.use(nightly).holder(), undefined);
  });

  test("reports its holders, and those of its keys", async () => {
    await using mesh = await connect(world().options);
    const opened = mesh.use(nightly);
    assert.deepEqual(await nightly.report!(opened), [{ name: "holder", value: "nobody" }]);
    await Promise.all([opened, opened.for("42"), mesh.use(lock("nightly2"))].map((one) => one.acquire()));
    const { node } = (await opened.holder())!;
    const facts = await nightly.report!(opened);
    assert.deepEqual(facts.map(({ name, value }) => [name, value]), [["holder", node], [
      "holder of 42",
      node,
    ]]);
  });

  test("refuses to protect a bucket in another store", async () => {
    const { plugins } = faulty(() => {});
    await using mesh = await connect({
      ...world().options,
      plugins,
      settings: { kv: "memory:,muon.locks=faulty:" },
    });
    const lease = await mesh.use(nightly).acquire();
    await assert.rejects(mesh.use(totals).set("a", 1, { lease }), {
      status: "failed_precondition",
      message: /nightly is in the store faulty:, so it cannot protect totals in memory:/,
    });
  });
});

describe("a leader", () => {
  test("keeps the lock until its work has returned, and is then replaced", async () => {
    const { clock, options } = world();
    await using a = await connect(options);
    await using b = await connect(options);
    await Promise.all([a, b].map((mesh) => mesh.use(nightly).holder()));
    const said: string[] = [];
    const stop = new AbortController();
    const cleaned = Promise.withResolvers<void>();
    const work = (name: string) => async (term: Lease) => {
      said.push(`${name} leads`);
      await once(term.signal, "abort");
      said.push(`${name} stops`);
      await cleaned.promise;
    };
    const leading = [a.use(nightly).lead(work("a"), stop), b.use(nightly).lead(work("b"))];
    await clock.advance(20_000);
    stop.abort();
    await clock.advance(20_000);
    assert.deepEqual(said, ["a leads", "a stops"]);
    cleaned.resolve();
    await clock.advance(1);
    await b[Symbol.asyncDispose]();
    await Promise.all(leading);
    assert.deepEqual(said.slice(2), ["b leads", "b stops"]);
  });

  test("is elected again after its work has thrown, or its lock was removed", async () => {
    const { clock, options } = world();
    await using mesh = await connect(options);
    await mesh.use(nightly).holder();
    let terms = 0;
    void mesh.use(nightly).lead(async (term) => {
      if (++terms === 1) throw new Error("failed");
      await once(term.signal, "abort");
    });
    await clock.advance(1_500);
    assert.equal(terms, 2);
    await mesh.use(kv("muon.locks", z.unknown())).delete("nightly");
    await clock.advance(6_500);
    assert.equal(terms, 3);
  });
});

describe("the metadata of a lease", () => {
  test("fences the writes of all services that work for the holder", async () => {
    await using service = createService(world().options).handle(Ledger);
    await service.start();
    const ledger = service.client<Ledger>("ledger");
    for (const method of ["book", "pass", "nest"] as const) {
      const lease = await service.use(nightly).for("a,b@é").acquire();
      await ledger[method](1, { metadata: lease.metadata });
      await lease.release();
      await assert.rejects(ledger[method](2, { metadata: lease.metadata }), {
        status: method === "book" ? "aborted" : "internal",
      });
      assert.equal(await service.use(totals).get("sum"), 1);
    }
    for (const fence of ["nightly", "nightly@0", "%@1", "a@1,".repeat(16) + "a@1"]) {
      await assert.rejects(ledger.book(3, { metadata: { "muon-fence": fence } }), {
        status: "invalid_argument",
      });
    }
  });

  test("is not forwarded to events, which are handled after the lock is released", async () => {
    const fences: unknown[] = [];
    const both = Promise.withResolvers<void>();
    await using service = createService(world().options).handle(Ledger).subscribe(booked, (_, ctx) => {
      if (fences.push(ctx.metadata.get("muon-fence")) === 2) both.resolve();
    }, { everyNode: true });
    await service.start();
    const { metadata } = await service.use(nightly).acquire();
    await service.client<Ledger>("ledger").announce(1, { metadata });
    await both.promise;
    assert.deepEqual(fences, [undefined, undefined]);
  });
});

test("the service muon.sync shares locks and fences with muon programs", async () => {
  const { clock, options } = world();
  await using service = createService(options).handle(syncDefinition, syncService).handle(Ledger);
  await service.start();
  await assert.rejects(service.client(syncDefinition).acquire({ lock: "a" }), { status: "unauthenticated" });
  const sync = service.client(syncDefinition, { credentials: service.use(osCredentials) });
  const held = await sync.acquire({ lock: "nightly", ttl: 1_000, node: "python" });
  await assert.rejects(sync.acquire({ lock: "nightly" }), { status: "aborted" });
  await clock.advance(700);
  assert.deepEqual(await sync.renew(held), { ttl: 1_000 });
  await clock.advance(700);
  assert.equal((await service.use(nightly).holder())?.node, "python");
  await service.client<Ledger>("ledger").book(1, { metadata: held.metadata });
  const [next] = await Promise.all([sync.acquire({ lock: "nightly", wait: true }), clock.advance(700)]);
  await assert.rejects(sync.renew(held), { status: "aborted" });
  assert.deepEqual([await sync.release(held), await sync.release(next)], [{ released: false }, {
    released: true,
  }]);
  for (
    const input of [undefined, { lock: "a b" }, { lock: "a/" }, { lock: "muon.a" }, { lock: "a", ttl: 1 }, {
      lock: "a",
      wait: "no",
    }]
  ) {
    await assert.rejects(sync.acquire(input as never), { status: "invalid_argument" });
  }
  await assert.rejects(sync.release({ lock: "nightly", token: 0 }), { status: "invalid_argument" });
});
