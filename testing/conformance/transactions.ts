/**
 * The part of the suite `kv` that tests `transaction`, `rewrite` and the rules of buckets on a store.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe } from "node:test";
import { rewrite } from "../../os/db/rewrite.ts";
import { kv } from "../../os/kv/bucket.ts";
import { transaction } from "../../os/kv/transaction.ts";
import { storeWeaknessOf } from "../../os/store/abilities.ts";
import type { KvAbilities } from "../../os/store/kv.ts";
import { checkLoopSkipsNewEntries } from "./loops.ts";
import { notApplicable } from "./not_applicable.ts";
import {
  anyValueSchema,
  createTestDefiner,
  type KvSuite,
  StoreUser,
  UNIMPLEMENTED_ERROR,
} from "./store_user.ts";

const accountsBucket = kv("accounts", anyValueSchema<number>());

const hasTransactions = (can: KvAbilities): boolean => can.steps > 1 && storeWeaknessOf(can) === undefined;

/** Defines the tests of `transaction` and `rewrite`. */
export function testTransactions({ name, create, ttl = 0, skip = false }: KvSuite): void {
  const run = createTestDefiner(async () => {
    const harness = await create();
    const [{ mesh: a }, { mesh: b }] = [
      await StoreUser.connect(harness.here),
      await StoreUser.connect(harness.there),
    ];
    return {
      a,
      b,
      can: harness.here.can,
      advance: (ms: number) => harness.advance(ms),
      async [Symbol.asyncDispose]() {
        for (const disposable of [a, b, harness]) await disposable[Symbol.asyncDispose]();
      },
    };
  });

  describe(`transactions in the store ${name}`, { skip }, () => {
    run("concurrent transfers keep their sum, and a reader never sees another", async ({ a, b, can }) => {
      const keys = ["0", "1", "2"];
      if (!hasTransactions(can) || can.steps < keys.length) notApplicable("a commit cannot have three steps");
      await Promise.all([a, b, a, b].map(async (mesh, first) => {
        for (let n = first; n < first + 3; n++) {
          await transaction(mesh, async (tx) => {
            await tx.use(accountsBucket).update(keys[n % 3]!, (cents = 0) => cents - 10 ** (n % 3));
            await tx.use(accountsBucket).update(keys[(n + 1) % 3]!, (cents = 0) => cents + 10 ** (n % 3));
          });
          await transaction(mesh, async (tx) => {
            let sum = 0;
            for (const key of keys) sum += await tx.use(accountsBucket).get(key) ?? 0;
            assert.equal(sum, 0);
          });
        }
      }));
      assert.deepEqual(await Promise.all(keys.map((key) => a.use(accountsBucket).get(key))), [
        396,
        -36,
        -360,
      ]);
    });

    run("two transactions that each read the other's row never both commit", async ({ a, b, can }) => {
      if (!hasTransactions(can)) notApplicable("a commit cannot have several steps");
      for (let round = 0; round < 6; round++) {
        const keys = [`a${round}`, `b${round}`];
        if (round % 2 === 1) { for (const key of keys) await a.use(accountsBucket).set(key, 0); }
        const haveRead = keys.map(() => Promise.withResolvers<void>());
        await Promise.all([a, b].map((mesh, ownIndex) =>
          transaction(mesh, async (tx) => {
            const otherAccount = await tx.use(accountsBucket).get(keys[1 - ownIndex]!);
            haveRead[ownIndex]!.resolve();
            await haveRead[1 - ownIndex]!.promise;
            if (otherAccount !== 1) await tx.use(accountsBucket).set(keys[ownIndex]!, 1);
          })
        ));
        const values = await Promise.all(keys.map((key) => b.use(accountsBucket).get(key)));
        assert.equal(values.filter((value) => value === 1).length, 1);
      }
    });

    run("a transaction has as many keys as the store takes, or writes nothing", async ({ a, b, can }) => {
      const incrementKeys = (length: number): Promise<unknown> =>
        transaction(
          a,
          (tx) =>
            Promise.all(
              Array.from({ length }, (_, n) => tx.use(accountsBucket).update(`${n}`, (old = 0) => old + 1)),
            ),
        );
      if (!hasTransactions(can)) await assert.rejects(incrementKeys(2), UNIMPLEMENTED_ERROR);
      else if (can.steps <= 200) {
        await assert.rejects(incrementKeys(can.steps + 1), { status: "resource_exhausted" });
      }
      if (hasTransactions(can)) await incrementKeys(Math.min(can.steps, 200));
      assert.equal(await b.use(accountsBucket).get("0"), hasTransactions(can) ? 1 : undefined);
    });

    run("an update refuses to remove an expiry unasked", async ({ a, b, can }) => {
      if (can.conditional === false) notApplicable("the store cannot check a revision");
      await a.use(accountsBucket).set("expires", 1, { ttl: 600_000 });
      await assert.rejects(b.use(accountsBucket).update("expires", () => 2), /needs an option/);
      assert.equal(await b.use(accountsBucket).update("expires", (n = 0) => n + 2, { keepTtl: false }), 3);
      assert.equal(await b.use(accountsBucket).update("expires", () => 4), 4);
    });

    run("a set with a revision refuses to remove an expiry unasked", async ({ a, b, can }) => {
      if (can.conditional === false) notApplicable("the store cannot check a revision");
      const { revision } = await a.use(accountsBucket).set("expires", 1, { ttl: 600_000 });
      await assert.rejects(b.use(accountsBucket).set("expires", 2, { revision }), /needs an option/);
      const lasting = await b.use(accountsBucket).set("expires", 3, { revision, keepTtl: false });
      await b.use(accountsBucket).set("expires", 4, { revision: lasting.revision });
      assert.equal(await a.use(accountsBucket).get("expires"), 4);
    });

    run("a list never meets the entries that its own process has created meanwhile", async ({ a, can }) => {
      if (can.list === false) notApplicable("the store cannot list");
      const periods = a.use(kv("periods", anyValueSchema<{ cents: number }>()));
      await checkLoopSkipsNewEntries(periods, () => periods.list());
    });

    run("a rewrite keeps expiries, or refuses the store", async ({ a, b, can, advance }) => {
      const timeUnitMs = Math.max(100, ttl, can.minTtl);
      await a.use(accountsBucket).set("stays", -1);
      await a.use(accountsBucket).set("expires", -2, { ttl: timeUnitMs });
      const rewritePromise = rewrite(b.use(accountsBucket), Math.abs);
      if (!can.keepTtl || can.list === false || can.conditional === false) {
        return await assert.rejects(rewritePromise, UNIMPLEMENTED_ERROR);
      }
      await rewritePromise;
      await advance(2 * timeUnitMs);
      assert.deepEqual(
        [await a.use(accountsBucket).get("stays"), await a.use(accountsBucket).get("expires")],
        [
          1,
          undefined,
        ],
      );
    });
  });
}
