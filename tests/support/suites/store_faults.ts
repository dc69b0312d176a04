/**
 * The tests of buckets and locks on a real store that fails.
 *
 * @module
 */

import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { connect, type Context, createService, type Mesh, Method, Service } from "../../../mod.ts";
import { kv, lock } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { spawnOn } from "../processes.ts";
import { type FaultyStore, faultyStore, recovered } from "../faulty_store.ts";
import { manualWall, withStore } from "../stores.ts";
import { ifApplicable, notApplicable } from "../../../testing/conformance/not_applicable.ts";

/** The bucket of these tests. */
export const numbers = kv("numbers", z.number());
const leader = lock("leader");

@Service("shop", { uses: [numbers, leader] })
class Shop {
  @Method({ input: z.string() })
  async write(key: string, ctx: Context) {
    await ctx.use(numbers).set(key, 1);
  }

  @Method()
  ping() {}
}

/** Starts to watch a key. Returns a function that waits until the watch reports a value. */
export async function watching(mesh: Pick<Mesh, "use">, key: string) {
  const changes = mesh.use(numbers).watch(key)[Symbol.asyncIterator]();
  await changes.next();
  return async (expected: number | undefined) => {
    for (;;) {
      const { value: change } = await changes.next();
      if ((change.type === "sync" ? change.entries[0] : change.entry)?.value === expected) return;
    }
  };
}

/** Runs the tests on a store. */
export function testFaults(name: Parameters<typeof faultyStore>[0]): void {
  describe(`faults of the store ${name}`, { skip: name !== "sqlite" && without(name) }, () => {
    let store: FaultyStore;
    let empty: () => Promise<void>;
    before(async () => {
      store = await faultyStore(name);
      empty = await store.backup();
    });
    after(() => store?.[Symbol.asyncDispose]());
    const open = () => connect(withStore({ kv: store.url }));
    const holder = () =>
      spawnOn(currentRuntime(), "tests/fixtures/lock_holder.ts", { env: { MUON_KV: store.url } });

    test("a cut of 1 s costs no lock and no watch, and a write that timed out is not sent later", async () => {
      await using service = createService(withStore({ kv: store.url })).handle(Shop);
      await service.start();
      const reports = await watching(service, "cut");
      await using lease = await service.use(leader).acquire();
      {
        using _cut = store.cut("reset");
        await sleep(200);
        await assert.rejects(service.client<Shop>("shop").write("late", { timeout: 300 }));
        await sleep(500);
      }
      await recovered(() => service.use(numbers).set("cut", 1, { lease }));
      await reports(1);
      assert.equal(await service.use(numbers).get("late"), undefined);
    });

    for (const fault of ["an older copy", "an empty store"]) {
      test(`after a restart with ${fault}, watches follow, tokens grow, and a forgotten lease is refused`, async () => {
        await using mesh = await open();
        await mesh.use(numbers).set("kept", 1);
        const restore = fault === "an older copy" ? await store.backup() : empty;
        await recovered(() => mesh.use(numbers).set("kept", 2));
        const reports = await watching(mesh, "kept");
        const forgotten = await mesh.use(lock("leader", { ttl: 3_000 })).acquire();
        await restore();
        await reports(restore === empty ? undefined : 1);
        await using lease = await mesh.use(leader).acquire();
        assert.ok(lease.token > forgotten.token);
        await assert.rejects(mesh.use(numbers).set("kept", 3, { lease: forgotten }), { status: "aborted" });
        if (!forgotten.signal.aborted) await once(forgotten.signal, "abort");
      });
    }

    test("a frozen holder is fenced; a killed one loses its lock and no accepted write", async () => {
      await using mesh = await open();
      await using frozen = holder();
      await frozen.ready(/wrote 2/);
      // A process that is frozen within a transaction of SQLite blocks all writers, so this one is not.
      const outside = name === "sqlite" ? store.cut("silent") : undefined;
      frozen.signal("SIGSTOP");
      await sleep(50);
      outside?.[Symbol.dispose]();
      await using killed = holder();
      await killed.ready(/wrote 20/).finally(() => frozen.signal("SIGCONT"));
      await frozen.ready(/refused: .*(the lock leader is no longer held|\[unavailable\])/);
      killed.signal("SIGKILL");
      await killed.exited;
      await using _lease = await mesh.use(leader).acquire();
      assert.ok((await mesh.use(numbers).get("count"))! >= killed.stdout.match(/wrote/g)!.length);
    });

    test("if the wall clock of the process jumps, revisions grow, and only one lease can write", async () => {
      const time = manualWall();
      await using mesh = await connect(withStore({ kv: store.url }, time.system));
      const lease = await mesh.use(leader).acquire();
      await time.advance(-3_600_000);
      assert.ok((await mesh.use(numbers).set("clock", 1, { lease })).revision > lease.token);
      await time.advance(7_200_000);
      const next = await mesh.use(leader).try();
      assert.equal(next !== undefined, name === "sqlite", "a server expires entries by its own clock");
      await time.advance(-3_600_000);
      const write = mesh.use(numbers).set("clock", 2, { lease });
      await (next === undefined ? write : assert.rejects(write, { status: "aborted" }));
    });

    test("two versions of a schema share a bucket, and a value that does not fit is an error", async () => {
      await using mesh = await open();
      const older = mesh.use(kv("orders", z.looseObject({ cents: z.number() })));
      const newer = mesh.use(
        kv("orders", z.looseObject({ cents: z.number(), currency: z.string().default("EUR") })),
      );
      await older.set("1", { cents: 1 });
      assert.deepEqual(await newer.get("1"), { cents: 1, currency: "EUR" });
      await newer.set("1", { cents: 1, currency: "CHF" });
      await older.update("1", (order) => ({ ...order, cents: 2 }));
      assert.deepEqual(await newer.get("1"), { cents: 2, currency: "CHF" });
      const breaking = mesh.use(kv("orders", z.object({ euros: z.number() })));
      await assert.rejects(breaking.update("1", () => ({ euros: 0 })), {
        status: "internal",
        message: /orders\/1.*euros/,
      });
    });

    test(
      "while the server is killed, a service starts, responds and is not ready; then it recovers",
      ifApplicable(async () => {
        if (name === "sqlite") notApplicable("the store has no server");
        await using mesh = await open();
        await mesh.use(numbers).set("killed", 1);
        const reports = await watching(mesh, "killed");
        await store.server!.kill();
        await using service = createService({ ...withStore({ kv: store.server!.url }), transport: "http" })
          .handle(Shop);
        await Promise.all([
          service.start(),
          assert.rejects(mesh.use(leader).try(), { status: "unavailable", message: /127\.0\.0\.1/ }),
        ]);
        const readiness = async () =>
          (await fetch(`http://${service.address}/readyz`, { method: "HEAD" })).status;
        await service.client<Shop>("shop").ping();
        assert.equal(await readiness(), 503);
        const waiting = mesh.use(leader).acquire();
        await store.server!.restart();
        await mesh.use(numbers).update("killed", (n) => n! + 1, { lease: await waiting });
        await reports(2);
        await until(async () => await readiness() === 200);
      }),
    );
  });
}
