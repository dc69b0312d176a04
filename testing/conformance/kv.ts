/**
 * The conformance suite for key-value stores. Run it against your own store.
 *
 * @module
 */

import assert from "node:assert/strict";
import { describe } from "node:test";
import { topic } from "../../mod.ts";
import { event } from "../../os/outbox/waiting_event.ts";
import { storeWeaknessOf } from "../../os/store/abilities.ts";
import { kv } from "../../os/kv/bucket.ts";
import { byUtf8, type Kv, type KvChange, type KvEntry } from "../../os/store/kv.ts";
import { lock } from "../../os/sync/lock.ts";
import { text, utf8 } from "../../runtime/base/util/bytes.ts";
import {
  anyValueSchema,
  createTestDefiner,
  type KvSuite,
  StoreUser,
  UNIMPLEMENTED_ERROR,
} from "./store_user.ts";
import { notApplicable } from "./not_applicable.ts";
import { realLimit } from "./real_time.ts";
import { testTransactions } from "./transactions.ts";
import { churnWatches } from "./watch_churn.ts";

export type { KvHarness, KvSuite } from "./store_user.ts";

/**
 * Defines the conformance tests for a key-value store.
 *
 * @example
 * ```ts
 * testKv({ name: "memory", create: () => harness });
 * ```
 */
export function testKv({ name, create, ttl: configuredTtl, skip = false }: KvSuite): void {
  const ttlOf = ({ can }: Kv) => Math.max(can.minTtl, configuredTtl ?? 0);
  const run = createTestDefiner(create);
  // Use a long timeout, because a store that polls for changes may need more than the 5 s that Bun allows a test.
  const runLong = createTestDefiner(create, { timeout: realLimit(600_000) });

  describe(`store ${name}`, { skip }, () => {
    run("an entry that one process writes can be read by another", async ({ here, there }) => {
      assert.equal(await there.get("a"), undefined);
      const revision = await here.commit([{ key: "a", value: utf8("1") }]);
      assert.deepEqual(withTextValue(await there.get("a")), { key: "a", value: "1", revision });
    });

    run("a step with a revision applies only to an entry with that revision", async ({ here, there }) => {
      if (here.can.conditional === false) notApplicable("the store cannot check a revision");
      const firstRevision = await here.commit([{ key: "a", value: utf8("1"), revision: 0 }]);
      assert.ok(firstRevision);
      assert.equal(await there.commit([{ key: "a", value: utf8("2"), revision: 0 }]), undefined);
      const secondRevision = await there.commit([{ key: "a", value: utf8("2"), revision: firstRevision }]);
      assert.ok(secondRevision! > firstRevision);
      assert.equal(await here.commit([{ key: "a", value: null, revision: firstRevision }]), undefined);
      assert.equal(text((await here.get("a"))!.value), "2");
    });

    run(
      "an old revision neither changes an entry, nor brings back a deleted one",
      async ({ here, there }) => {
        if (here.can.conditional === false) notApplicable("the store cannot check a revision");
        const oldRevision = (await here.commit([{ key: "a", value: utf8("1") }]))!;
        const lastRevision = (await here.commit([{ key: "a", value: utf8("2") }]))!;
        const steps = [{ value: utf8("3") }, { value: utf8("3"), ttl: 600_000 }, { ttl: 600_000 }, {}];
        for (const step of steps) {
          assert.equal(await there.commit([{ key: "a", ...step, revision: oldRevision }]), undefined);
        }
        assert.deepEqual(withTextValue(await here.get("a")), {
          key: "a",
          value: "2",
          revision: lastRevision,
        });
        await here.commit([{ key: "a", value: null }]);
        for (const step of steps) {
          assert.equal(await there.commit([{ key: "a", ...step, revision: lastRevision }]), undefined);
        }
        assert.equal(await here.get("a"), undefined);
      },
    );

    run("a commit with several conditions needs each of them", async ({ here, there }) => {
      if (here.can.steps < 3) {
        notApplicable("a commit cannot have three steps");
      }
      const keys = ["a", "b", "c"];
      const revision = (await here.commit(keys.map((key) => ({ key, value: utf8("1") }))))!;
      for (const mismatchedKey of keys) {
        const steps = keys.map((key) => ({
          key,
          value: null,
          revision: key === mismatchedKey ? revision + 1 : revision,
        }));
        assert.equal(await there.commit(steps), undefined, mismatchedKey);
      }
      assert.equal(await existingKeys(here, keys), "a,b,c");
    });

    run("a step with a revision is refused by a store that cannot check it", async ({ here, there }) => {
      if (here.can.conditional !== false) notApplicable("the store can check a revision");
      const revision = await here.commit([{ key: "a", value: utf8("1") }]);
      for (
        const step of [{ value: utf8("2"), revision: 0 }, { value: null, revision: revision! }, {
          revision: 1,
        }]
      ) {
        await assert.rejects(there.commit([{ key: "a", ...step }]), UNIMPLEMENTED_ERROR);
      }
      assert.equal(text((await here.get("a"))!.value), "1");
    });

    run("a step with only a revision checks it, and changes nothing", async ({ here, there }) => {
      if (here.can.conditional === false) notApplicable("the store cannot check a revision");
      assert.notEqual(await here.commit([{ key: "a", revision: 0 }]), undefined);
      assert.equal(await here.commit([{ key: "a", revision: 1 }]), undefined);
      const revision = (await here.commit([{ key: "a", value: utf8("1") }]))!;
      for (const wrongRevision of [0, revision + 1]) {
        assert.equal(await there.commit([{ key: "a", revision: wrongRevision }]), undefined);
        assert.equal(await there.commit([{ key: "a", value: null, revision: wrongRevision }]), undefined);
      }
      assert.notEqual(await there.commit([{ key: "a", revision }]), undefined);
      assert.deepEqual(withTextValue(await here.get("a")), { key: "a", value: "1", revision });
    });

    run("revisions grow over all keys, or within each", async ({ here, there }) => {
      const lastRevisionByScope = new Map<string, number>();
      for (const [n, key] of [..."abcdabcd"].entries()) {
        const revision = (await (n % 3 ? here : there).commit([{ key, value: utf8("") }]))!;
        const scope = here.can.revisions === "key" ? key : "";
        assert.ok(Number.isSafeInteger(revision) && revision > (lastRevisionByScope.get(scope) ?? 0));
        lastRevisionByScope.set(scope, revision);
      }
    });

    run("what the abilities rule out is refused, and so are locks and outboxes", async ({ here }) => {
      if (here.can.list === false) await assert.rejects(keysOf(here.list("p/")), UNIMPLEMENTED_ERROR);
      if (here.can.watch === false) {
        await assert.rejects(here.watch("p/")[Symbol.asyncIterator]().next(), UNIMPLEMENTED_ERROR);
      }
      if (storeWeaknessOf(here.can) === undefined) notApplicable("the abilities rule out none of these");
      await using mesh = (await StoreUser.connect(here)).mesh;
      await assert.rejects(mesh.use(lock("report")).try(), UNIMPLEMENTED_ERROR);
      const eventToPublish = event(topic("noted", anyValueSchema<number>()), 1);
      await assert.rejects(
        mesh.use(kv("p", anyValueSchema<number>())).set("a", 1, { publish: eventToPublish }),
        UNIMPLEMENTED_ERROR,
      );
      assert.equal(await here.get("p/a"), undefined);
    });

    run("of several deletes with the same revision, one succeeds", async ({ here, there }) => {
      if (here.can.conditional === false) notApplicable("the store cannot check a revision");
      const revision = await here.commit([{ key: "a", value: utf8("1") }]);
      const pendingDeletes = [here, there, here, there].map((kv) =>
        kv.commit([{ key: "a", value: null, revision: revision! }])
      );
      assert.equal((await Promise.all(pendingDeletes)).filter((result) => result !== undefined).length, 1);
    });

    run("a commit performs all steps or none", async ({ here, there }) => {
      if (here.can.steps === 1) notApplicable("a commit has only one step");
      const revision = await here.commit([{ key: "lock", value: utf8("me") }, {
        key: "x",
        value: utf8("0"),
      }]);
      assert.equal(
        await here.commit([{ key: "x", value: utf8("1") }, { key: "lock", revision: 0 }]),
        undefined,
      );
      assert.equal(text((await there.get("x"))!.value), "0");
      const steps = [{ key: "x", value: null }, { key: "y", value: utf8("1") }, {
        key: "lock",
        revision: revision!,
      }];
      const next = await here.commit(steps);
      assert.equal(await there.get("x"), undefined);
      assert.equal((await there.get("y"))!.revision, next);
      assert.equal((await there.get("lock"))!.revision, revision, "a check does not change the revision");
    });

    run("a commit of several steps is refused by a store that has only one", async ({ here, there }) => {
      if (here.can.steps > 1) notApplicable("a commit can have several steps");
      await assert.rejects(here.commit(["x", "y"].map((key) => ({ key, value: utf8("") }))), {
        status: "unimplemented",
      });
      assert.equal(await there.get("x"), undefined);
    });

    run("no revision is used twice, even if the entry was deleted or has expired", async (harness) => {
      const { here, there, advance } = harness;
      const isNew = ifRevision(here, 0);
      const revisions = [await here.commit([{ key: "a", value: utf8("1") }])];
      revisions.push(await here.commit([{ key: "a", value: utf8("1") }]));
      await here.commit([{ key: "a", value: null }]);
      revisions.push(await there.commit([{ key: "a", value: utf8("1"), ...isNew, ttl: ttlOf(here) }]));
      await advance(2 * ttlOf(here));
      revisions.push(await here.commit([{ key: "a", value: utf8("1"), ...isNew }]));
      assert.ok(!revisions.includes(undefined));
      assert.deepEqual(revisions, [...new Set(revisions)].toSorted((a, b) => a! - b!));
    });

    run("an expired entry cannot be read or listed, and a step can extend its life", async (harness) => {
      const { here, there, advance } = harness;
      const ttl = 4 * ttlOf(here);
      const revision = await here.commit([{ key: "a", value: utf8("1"), ttl }]);
      const expiringRevision = await here.commit([{ key: "b", value: utf8("2"), ttl }]);
      // A step that only checks a revision must not change the entry's expiry. Otherwise a fenced write would make its
      // lock last forever.
      if (here.can.conditional !== false) await there.commit([{ key: "b", revision: expiringRevision! }]);
      await here.commit([{ key: "c", value: utf8("3"), ttl }]);
      assert.equal(await existingKeys(there, ["a", "b", "c"]), "a,b,c");
      await there.commit([{ key: "c", value: utf8("without") }]);
      await advance(0.7 * ttl);
      await there.commit([{ key: "a", ...ifRevision(here, revision!), ttl }]);
      await advance(0.7 * ttl);
      await there.commit([{ key: "b", ttl }]); // This extension comes too late: the entry has expired.
      if (here.can.conditional !== false) {
        assert.equal(
          await there.commit([{ key: "b", value: utf8("late"), revision: expiringRevision! }]),
          undefined,
        );
      }
      assert.equal(await there.get("b"), undefined);
      assert.equal((await here.get("a"))!.revision, revision, "more time does not change the revision");
      assert.equal(
        await existingKeys(there, ["a", "b", "c"]),
        "a,c",
        "a value written without ttl does not expire",
      );
    });

    run(
      "with keepTtl an entry expires when it would have, and ttl applies only to a new one",
      async (harness) => {
        const { here, there, advance } = harness;
        if (!here.can.keepTtl) notApplicable("the store has no keepTtl");
        const ttl = 2 * ttlOf(here);
        await here.commit([{ key: "old", value: utf8("1"), ttl }]);
        await here.commit([{ key: "lasting", value: utf8("1") }]);
        await there.commit([{ key: "old", value: utf8("2"), ttl: 100 * ttl, keepTtl: true }]);
        for (const key of ["lasting", "new"]) {
          await there.commit([{ key, value: utf8("2"), ttl, keepTtl: true }]);
        }
        assert.equal(text((await here.get("old"))!.value), "2");
        await advance(2 * ttl);
        assert.equal(await existingKeys(here, ["lasting", "new", "old"]), "lasting");
      },
    );

    run("get with withExpiry says whether an entry expires", async ({ here, there }) => {
      if (here.can.conditional === false) notApplicable("the store cannot check a revision, as update needs");
      const keys = ["expiring", "lasting", "made lasting", "missing"];
      for (const key of ["expiring", "made lasting"]) {
        await here.commit([{ key, value: utf8("1"), ttl: 600_000 }]);
      }
      for (const key of ["lasting", "made lasting"]) await here.commit([{ key, value: utf8("2") }]);
      const read = async (key: string) => (await there.get(key, { withExpiry: true }))?.isExpiring;
      const expected = [true, undefined, undefined, undefined];
      assert.deepEqual(await Promise.all([...keys, ...keys].map(read)), [...expected, ...expected]);
    });

    run("dump returns all entries, with the time that they have left", async ({ here, there }) => {
      if (there.dump === undefined) notApplicable("the store has no dump");
      const revision = await here.commit([{ key: "a/1", value: utf8("1") }]);
      await here.commit([{ key: "b", value: utf8("2"), ttl: 600_000 }]);
      await here.commit([{ key: "c", value: utf8("3") }]);
      await here.commit([{ key: "c", value: null }]);
      const [a, b, ...otherEntries] = (await Array.fromAsync(there.dump())).sort((x, y) =>
        x.key < y.key ? -1 : 1
      );
      assert.deepEqual([a!.key, text(a!.value), a!.revision, a!.ttl, otherEntries], [
        "a/1",
        "1",
        revision,
        undefined,
        [],
      ]);
      assert.ok(b!.ttl! > 300_000 && b!.ttl! <= 601_000, `${b!.ttl} ms`);
    });

    run(
      "list returns all entries with a prefix, and continues after a key that is deleted",
      async ({ here, there }) => {
        if (here.can.list === false) notApplicable("the store cannot list");
        const writtenKeys = await writeKeys(here);
        assert.deepEqual(await keysOf(there.list("p/~", { after: "p/~" })), []);
        const keys = await keysOf(there.list("p/"));
        assert.deepEqual(keys.toSorted(byUtf8), writtenKeys);
        await here.commit([{ key: keys[99]!, value: null }]);
        assert.deepEqual(await keysOf(there.list("p/", { after: keys[99] })), keys.slice(100));
      },
    );

    run("list returns the entries in the order of UTF-8", async ({ here, there }) => {
      if (here.can.list === false) notApplicable("the store cannot list");
      if (here.can.keyOrder === false) notApplicable("the store does not list in the order of keys");
      const writtenKeys = await writeKeys(here);
      assert.deepEqual(await keysOf(there.list("p/")), writtenKeys);
      assert.deepEqual(await keysOf(there.list("p/", { after: "p/0298" })), writtenKeys.slice(299));
      assert.deepEqual(await keysOf(there.list("p/", { after: "p/é" })), ["p/\uff5e", "p/😀"]);
    });

    run("list ends before a key, and after a number of entries", async ({ here, there }) => {
      if (here.can.ranges !== true) notApplicable("the store does not list ranges");
      const writtenKeys = await writeKeys(here);
      for (const limit of [1, 256, 257, 1_000]) {
        assert.deepEqual(await keysOf(there.list("p/", { limit })), writtenKeys.slice(0, limit));
      }
      assert.deepEqual(await keysOf(there.list("p/", { before: "p/0280" })), writtenKeys.slice(0, 280));
      assert.deepEqual(await keysOf(there.list("p/", { before: "p/😀" })), writtenKeys.slice(0, -1));
      assert.deepEqual(await keysOf(there.list("p/", { after: "a", before: "z" })), writtenKeys);
      assert.deepEqual(await keysOf(there.list("p/", { after: "p/0009", before: "p/0002" })), []);
      await here.commit([{ key: "p/0011", value: null }, { key: "p/0012a", value: utf8("") }]);
      const range = { after: "p/0009", before: "p/0020", limit: 3 };
      assert.deepEqual(await keysOf(there.list("p/", range)), ["p/0010", "p/0012", "p/0012a"]);
    });

    run("a watch reports all entries, then each change by any process, and expiry", async (harness) => {
      const { here, there, advance } = harness;
      if (here.can.watch === false) notApplicable("the store cannot watch");
      await here.commit([{ key: "w/a", value: utf8("1") }]);
      const watchController = new AbortController();
      const changeIterator = there.watch("w/", { signal: watchController.signal })[Symbol.asyncIterator]();
      const next = async () => describeChange((await changeIterator.next()).value);
      assert.equal(await next(), "sync w/a=1");
      await here.commit([{ key: "other", value: utf8("0") }]);
      await here.commit([{ key: "w/b", value: utf8("2"), ttl: 600_000 }]);
      assert.equal(await next(), "set w/b=2");
      await there.commit([{ key: "w/a", value: null }]);
      assert.equal(await next(), "delete w/a");
      await here.commit([{ key: "w/b", value: utf8("3"), ttl: ttlOf(here) }]);
      // On a busy machine, the entry may expire before the watch has read the new value.
      const change = await next();
      const expiryChange = change === "set w/b=3" ? next() : change;
      await advance(2 * ttlOf(here));
      assert.equal(await expiryChange, "delete w/b");
      const finalResult = changeIterator.next();
      watchController.abort();
      assert.equal((await finalResult).done, true);
    });

    run("a watch whose reader has paused ends up with the latest entries", async ({ here, there }) => {
      if (here.can.watch === false) notApplicable("the store cannot watch");
      await here.commit([{ key: "w/gone", value: utf8("1") }]);
      const watchedValues = new Map<string, string>();
      let isPaused = false;
      for await (const change of there.watch("w/")) {
        if (change.type === "sync") watchedValues.clear();
        if (change.type === "delete") watchedValues.delete(change.key);
        else {for (const { key, value } of change.type === "set" ? [change.entry] : change.entries) {
            watchedValues.set(key, text(value));
          }}
        if ([...watchedValues].join() === "w/n,20") return;
        if (isPaused) continue;
        isPaused = true;
        await here.commit([{ key: "w/gone", value: null }]);
        for (let n = 1; n <= 20; n++) await here.commit([{ key: "w/n", value: utf8(String(n)) }]);
      }
      assert.fail("the watch has ended");
    });

    runLong("watches that begin and end among writes end up with the stored values", async (harness) => {
      if (harness.there.can.watch === false) notApplicable("the store cannot watch");
      await churnWatches(harness, 1);
    });

    run("a watch ends when its store is closed", async ({ there }) => {
      if (there.can.watch === false) notApplicable("the store cannot watch");
      const changeIterator = there.watch("")[Symbol.asyncIterator]();
      await changeIterator.next();
      const finalResult = changeIterator.next();
      await there[Symbol.asyncDispose]();
      assert.equal((await finalResult).done, true);
    });

    run("no change is lost if several processes count at the same time", async ({ here, there }) => {
      if (here.can.conditional === false) notApplicable("the store cannot check a revision");
      const incrementCounter = async (kv: Kv) => {
        for (let n = 0; n < 20; n++) {
          for (;;) {
            const entry = await kv.get("n");
            const next = utf8(String(Number(entry === undefined ? 0 : text(entry.value)) + 1));
            if (await kv.commit([{ key: "n", value: next, revision: entry?.revision ?? 0 }]) !== undefined) {
              break;
            }
          }
        }
      };
      await Promise.all([here, there, here, there].map(incrementCounter));
      assert.equal(text((await here.get("n"))!.value), "80");
    });

    run("values of any bytes and sizes are returned unchanged", async ({ here, there }) => {
      const bytes = Uint8Array.from({ length: 256 }, (_, n) => n);
      const largeValue = new Uint8Array(Math.min(1_000_000, here.can.maxValue)).fill(7);
      for (const value of [new Uint8Array(), bytes, largeValue]) {
        await here.commit([{ key: "v", value }]);
        const foundEntry = await there.get("v");
        assert.ok(foundEntry!.value instanceof Uint8Array);
        assert.deepEqual([...foundEntry!.value.subarray(0, 300)], [...value.subarray(0, 300)]);
        assert.equal(foundEntry!.value.length, value.length);
      }
    });

    run("a loop of reads or writes lets timers fire", async ({ here }) => {
      for (const work of [() => here.get("a"), () => here.commit([{ key: "a", value: utf8("1") }])]) {
        let hasFired = false;
        setTimeout(() => hasFired = true, 1);
        for (let n = 0; !hasFired; n++) {
          assert.ok(n < 1_000_000);
          await work();
        }
      }
    });

    run("an aborted signal ends an operation, and nothing is written", async ({ here, there }) => {
      const signal = AbortSignal.abort(new Error("too late"));
      await assert.rejects(here.commit([{ key: "a", value: utf8("1") }], { signal }), /too late/);
      assert.equal(await there.get("a"), undefined);
    });
  });

  testTransactions({ name, create, ttl: configuredTtl ?? 0, skip });
}

/**
 * Writes 306 keys that begin with `p/`, and some keys that do not. Returns the keys with that prefix, sorted by their
 * UTF-8 bytes.
 */
async function writeKeys(here: Kv): Promise<string[]> {
  const steps = Array.from(
    { length: 300 },
    (_, n) => ({ key: `p/${String(n).padStart(4, "0")}`, value: utf8("") }),
  );
  const size = Math.min(steps.length, here.can.steps);
  for (let offset = 0; offset < steps.length; offset += size) {
    await here.commit(steps.slice(offset, offset + size));
  }
  // These keys are in UTF-8 order. In UTF-16 order, the emoji would come before U+FF5E.
  const unusualKeys = ["p/_%*?[a]", "p/a. >=//../", "p/~", "p/é", "p/\uff5e", "p/😀"];
  for (const key of [...unusualKeys, "p", "p0", "q/1"]) await here.commit([{ key, value: utf8("") }]);
  return [...steps.map(({ key }) => key), ...unusualKeys];
}

/** Returns the `revision` condition for a step, or an empty object if the store does not support conditions. */
function ifRevision({ can }: Kv, revision: number): { readonly revision?: number } {
  return can.conditional === false ? {} : { revision };
}

/**
 * Returns the existing keys, joined with commas. These are all keys that the store lists, or, if it cannot list, those
 * of `keys` that it has.
 */
async function existingKeys(kv: Kv, keys: readonly string[]): Promise<string> {
  if (kv.can.list !== false) {
    const listedKeys = await keysOf(kv.list(""));
    return (kv.can.keyOrder === false ? listedKeys.sort() : listedKeys).join();
  }
  const entries = await Promise.all(keys.map((key) => kv.get(key)));
  return keys.filter((_, at) => entries[at] !== undefined).join();
}

function withTextValue(entry: KvEntry | undefined) {
  return entry === undefined ? undefined : { ...entry, value: text(entry.value) };
}

function keysOf(entries: AsyncIterable<KvEntry>): Promise<string[]> {
  return Array.fromAsync(entries, ({ key }) => key);
}

function describeChange(change: KvChange | undefined): string {
  if (change === undefined) return "end";
  const entry = ({ key, value }: KvEntry) => `${key}=${text(value)}`;
  if (change.type === "sync") return `sync ${change.entries.map(entry).join()}`;
  return change.type === "set" ? `set ${entry(change.entry)}` : `delete ${change.key}`;
}

// Re-export these types, so that a user's declaration files can name them in inferred types.
export type {
  Kv,
  KvAbilities,
  KvChange,
  KvDumped,
  KvEntry,
  KvListOptions,
  KvMigrateOptions,
  KvMigration,
  KvOptions,
  KvStep,
  KvWatchOptions,
} from "../../os/store/kv.ts";
export type {
  ChangeQuery,
  ChangeReport,
  LiveStore,
  RecentWrites,
  RecentWritesQuery,
  SnapshotPage,
} from "../../os/store/driver.ts";
