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
import { text } from "../../runtime/base/util/bytes.ts";
import { until } from "./real_time.ts";
import type { KvSuite } from "./kv.ts";
import { anyValueSchema, createTestDefiner, StoreUser } from "./store_user.ts";
import { notApplicable } from "./not_applicable.ts";

const reportLock = lock("report", { ttl: 600_000 });
const totalsBucket = kv("totals", anyValueSchema<number>());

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
    const [userA, userB] = [await StoreUser.connect(harness.here), await StoreUser.connect(harness.there)];
    return {
      a: userA,
      b: userB,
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
        for (const disposable of [userA.mesh, userB.mesh, harness]) await disposable[Symbol.asyncDispose]();
      },
    };
  });

  describe(`locks in the store ${name}`, { skip }, () => {
    run(
      "a lock has one holder at a time, and each holder has a higher token",
      async ({ a: userA, b: userB }) => {
        const tokens: number[] = [];
        let holderCount = 0;
        await Promise.all([userA, userB, userA, userB].map(async ({ mesh }) => {
          for (let n = 0; n < 4; n++) {
            await using lease = await mesh.use(reportLock).acquire();
            assert.equal(++holderCount, 1);
            assert.equal((await userB.mesh.use(reportLock).holder())?.token, lease.token);
            tokens.push(lease.token);
            holderCount--;
          }
        }));
        assert.deepEqual(tokens, [...new Set(tokens)].toSorted((x, y) => x - y));
        assert.equal(await userA.mesh.use(reportLock).holder(), undefined);
      },
    );

    run(
      "try returns nothing while the lock is held, and keys are independent",
      async ({ a: userA, b: userB }) => {
        const lease = await userA.mesh.use(reportLock).for("1").try();
        assert.equal(await userB.mesh.use(reportLock).for("1").try(), undefined);
        assert.ok(await userB.mesh.use(reportLock).for("12").try());
        const pendingAcquire = userB.mesh.use(reportLock).for("1").acquire();
        await lease!.release();
        assert.ok(lease!.signal.aborted);
        await pendingAcquire;
      },
    );

    run(
      "the lock of a frozen or dead process expires, and its lease is refused",
      async ({ a: userA, b: userB, can, unit, advance }) => {
        const staleLease = await userA.mesh.use(lock("report", { ttl: unit })).acquire();
        const pendingAcquire = userB.mesh.use(reportLock).acquire();
        await advance(2 * unit);
        const lease = await pendingAcquire;
        assert.ok(lease.token > staleLease.token);
        assert.equal(staleLease.signal.aborted, false, "the frozen process has not noticed it");
        await userB.mesh.use(totalsBucket).set("sum", 2, can.steps > 1 ? { lease } : {});
        await assert.rejects(userA.mesh.use(totalsBucket).set("sum", 1, { lease: staleLease }), {
          status: can.steps > 1 ? "aborted" : "unimplemented",
        });
        assert.equal(await userA.mesh.use(totalsBucket).get("sum"), 2);
        await staleLease.release();
        assert.equal((await userA.mesh.use(reportLock).holder())?.token, lease.token);
      },
    );

    run(
      "a lease outlives its ttl through pauses that are shorter",
      async ({ a: userA, b: userB, unit, advance }) => {
        const ttl = 4 * unit;
        const lease = await userA.mesh.use(lock("report", { ttl })).acquire();
        for (let n = 0; n < 3; n++) {
          await advance(0.4 * ttl);
          await userA.advance(0.4 * ttl);
        }
        assert.equal((await userB.mesh.use(reportLock).holder())?.token, lease.token);
        assert.equal(lease.signal.aborted, false);
      },
    );

    run("a holder without its store is aborted before the lock expires", async ({ a: userA, b: userB }) => {
      const lease = await userA.mesh.use(reportLock).acquire();
      userA.disconnect();
      await userA.advance(539_000);
      assert.equal(lease.signal.aborted, false);
      await userA.advance(2_000);
      assert.match(lease.signal.reason.message, /The lock report was lost/);
      assert.equal(await userB.mesh.use(reportLock).try(), undefined);
      await assert.rejects(userA.mesh.use(reportLock).try(), { status: "unavailable" });
    });

    run(
      "a process that asks again and again lets a waiter of another process go first",
      async ({ a: userA, b: userB, can, queued }) => {
        if (can.steps === 1) notApplicable("with one step in a commit, waiters have no queue");
        const acquisitionOrder: string[] = [];
        const firstLease = await userA.mesh.use(reportLock).acquire();
        const acquireAndRecord = async (name: string, { mesh }: StoreUser) => {
          await using _lease = await mesh.use(reportLock).acquire();
          acquisitionOrder.push(name);
        };
        const pendingAcquire = acquireAndRecord("b", userB);
        await queued(1);
        const repeatedUses = [acquireAndRecord("a", userA), acquireAndRecord("a", userA)];
        await firstLease.release();
        await Promise.all([pendingAcquire, ...repeatedUses]);
        assert.deepEqual(acquisitionOrder, ["b", "a", "a"]);
        await queued(0);
      },
    );

    run(
      "a waiter that gives up leaves the queue, and a dead one is skipped",
      async ({ a: userA, b: userB, can, queued }) => {
        if (can.steps === 1) notApplicable("with one step in a commit, waiters have no queue");
        const firstLease = await userA.mesh.use(reportLock).acquire();
        const cancelWait = new AbortController();
        const canceledWait = assert.rejects(
          userB.mesh.use(reportLock).acquire({ signal: cancelWait.signal }),
        );
        await queued(1);
        cancelWait.abort();
        await Promise.all([canceledWait, queued(0)]);
        userB.mesh.use(reportLock).acquire().catch(() => {});
        await queued(1);
        userB.disconnect();
        await firstLease.release();
        let isGranted = false;
        const nextAcquire = userA.mesh.use(reportLock).acquire().then(() => isGranted = true);
        await queued(2);
        while (!isGranted) await Promise.all([userA.advance(100), sleep(2)]);
        await Promise.all([nextAcquire, queued(0)]);
      },
    );

    run("closing a mesh releases its locks, and ends its waits", async ({ a: userA, b: userB }) => {
      await userA.mesh.use(reportLock).acquire();
      const pendingAcquire = assert.rejects(userA.mesh.use(reportLock).acquire(), { status: "canceled" });
      await userA.mesh[Symbol.asyncDispose]();
      await pendingAcquire;
      assert.ok(await userB.mesh.use(reportLock).try());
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
export type { ChangeQuery, RecentWritesQuery } from "../../os/store/driver.ts";
export type { KvEntry } from "../../os/store/kv.ts";
