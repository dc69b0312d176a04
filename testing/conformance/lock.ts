/**
 * The conformance suite for locks. It tests muon's locks on a key-value store, with the harness of the suite `kv`.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { kv } from "../../os/kv/bucket.ts";
import { lock } from "../../os/sync/lock.ts";
import { LOCK_QUEUE_SUFFIX } from "../../os/sync/lock_queue.ts";
import { text } from "../../runtime/util/bytes.ts";
import { until } from "./real_time.ts";
import type { KvSuite } from "./kv.ts";
import { anyValueSchema, createTestDefiner, StoreUser } from "./store_user.ts";
import { notApplicable } from "./not_applicable.ts";

const report = lock("report", { ttl: 600_000 });
const totals = kv("totals", anyValueSchema<number>());

/**
 * Defines the conformance tests for locks on a key-value store.
 *
 * @example
 * ```ts
 * testLock({ name: "memory", create: () => harness });
 * ```
 */
export function testLock({ name, create, ttl: configuredTtl = 0, skip = false }: KvSuite): void {
  const run = createTestDefiner(async () => {
    const harness = await create();
    const [a, b] = [await StoreUser.connect(harness.here), await StoreUser.connect(harness.there)];
    return {
      a,
      b,
      can: harness.here.can,
      unit: Math.max(100, configuredTtl, harness.here.can.minTtl),
      advance: (ms: number) => harness.advance(ms),
      /** Waits until this many processes are waiting in the queue of the lock `report`. */
      async queued(count: number) {
        await until(async () => {
          const entry = await harness.here.get(`muon.locks/report${LOCK_QUEUE_SUFFIX}`);
          return (entry === undefined ? 0 : JSON.parse(text(entry.value)).waiters.length) === count;
        }, { what: `${count} waiters` });
      },
      async [Symbol.asyncDispose]() {
        for (const disposable of [a.mesh, b.mesh, harness]) await disposable[Symbol.asyncDispose]();
      },
    };
  });

  describe(`locks in the store ${name}`, { skip }, () => {
    run("a lock has one holder at a time, and each holder has a higher token", async ({ a, b }) => {
      const tokens: number[] = [];
      let holders = 0;
      await Promise.all([a, b, a, b].map(async ({ mesh }) => {
        for (let n = 0; n < 4; n++) {
          await using lease = await mesh.use(report).acquire();
          assert.equal(++holders, 1);
          assert.equal((await b.mesh.use(report).holder())?.token, lease.token);
          tokens.push(lease.token);
          holders--;
        }
      }));
      assert.deepEqual(tokens, [...new Set(tokens)].toSorted((x, y) => x - y));
      assert.equal(await a.mesh.use(report).holder(), undefined);
    });

    run("try returns nothing while the lock is held, and keys are independent", async ({ a, b }) => {
      const lease = await a.mesh.use(report).for("1").try();
      assert.equal(await b.mesh.use(report).for("1").try(), undefined);
      assert.ok(await b.mesh.use(report).for("12").try());
      const waiting = b.mesh.use(report).for("1").acquire();
      await lease!.release();
      assert.ok(lease!.signal.aborted);
      await waiting;
    });

    run(
      "the lock of a frozen or dead process expires, and its lease is refused",
      async ({ a, b, can, unit, advance }) => {
        const stale = await a.mesh.use(lock("report", { ttl: unit })).acquire();
        const waiting = b.mesh.use(report).acquire();
        await advance(2 * unit);
        const lease = await waiting;
        assert.ok(lease.token > stale.token);
        assert.equal(stale.signal.aborted, false, "the frozen process has not noticed it");
        await b.mesh.use(totals).set("sum", 2, can.steps > 1 ? { lease } : {});
        await assert.rejects(a.mesh.use(totals).set("sum", 1, { lease: stale }), {
          status: can.steps > 1 ? "aborted" : "unimplemented",
        });
        assert.equal(await a.mesh.use(totals).get("sum"), 2);
        await stale.release();
        assert.equal((await a.mesh.use(report).holder())?.token, lease.token);
      },
    );

    run("a lease outlives its ttl through pauses that are shorter", async ({ a, b, unit, advance }) => {
      const ttl = 4 * unit;
      const lease = await a.mesh.use(lock("report", { ttl })).acquire();
      for (let n = 0; n < 3; n++) {
        await advance(0.4 * ttl);
        await a.advance(0.4 * ttl);
      }
      assert.equal((await b.mesh.use(report).holder())?.token, lease.token);
      assert.equal(lease.signal.aborted, false);
    });

    run("a holder without its store is aborted before the lock expires", async ({ a, b }) => {
      const lease = await a.mesh.use(report).acquire();
      a.disconnect();
      await a.advance(539_000);
      assert.equal(lease.signal.aborted, false);
      await a.advance(2_000);
      assert.match(lease.signal.reason.message, /The lock report was lost/);
      assert.equal(await b.mesh.use(report).try(), undefined);
      await assert.rejects(a.mesh.use(report).try(), { status: "unavailable" });
    });

    run(
      "a process that asks again and again lets a waiter of another process go first",
      async ({ a, b, can, queued }) => {
        if (can.steps === 1) notApplicable("with one step in a commit, waiters have no queue");
        const order: string[] = [];
        const first = await a.mesh.use(report).acquire();
        const use = async (name: string, { mesh }: StoreUser) => {
          await using _lease = await mesh.use(report).acquire();
          order.push(name);
        };
        const waiting = use("b", b);
        await queued(1);
        const repeatedUses = [use("a", a), use("a", a)];
        await first.release();
        await Promise.all([waiting, ...repeatedUses]);
        assert.deepEqual(order, ["b", "a", "a"]);
        await queued(0);
      },
    );

    run(
      "a waiter that gives up leaves the queue, and a dead one is skipped",
      async ({ a, b, can, queued }) => {
        if (can.steps === 1) notApplicable("with one step in a commit, waiters have no queue");
        const first = await a.mesh.use(report).acquire();
        const cancelWait = new AbortController();
        const canceledWait = assert.rejects(b.mesh.use(report).acquire({ signal: cancelWait.signal }));
        await queued(1);
        cancelWait.abort();
        await Promise.all([canceledWait, queued(0)]);
        b.mesh.use(report).acquire().catch(() => {});
        await queued(1);
        b.disconnect();
        await first.release();
        let granted = false;
        const next = a.mesh.use(report).acquire().then(() => granted = true);
        await queued(2);
        while (!granted) await Promise.all([a.advance(100), sleep(2)]);
        await Promise.all([next, queued(0)]);
      },
    );

    run("closing a mesh releases its locks, and ends its waits", async ({ a, b }) => {
      await a.mesh.use(report).acquire();
      const waiting = assert.rejects(a.mesh.use(report).acquire(), { status: "canceled" });
      await a.mesh[Symbol.asyncDispose]();
      await waiting;
      assert.ok(await b.mesh.use(report).try());
    });
  });
}

// Re-export these types, so that a user's declaration files can name them in inferred types.
export type {
  KvListOptions,
  KvMigrateOptions,
  KvOptions,
  KvStep,
  KvWatchOptions,
} from "../../os/store/kv.ts";
