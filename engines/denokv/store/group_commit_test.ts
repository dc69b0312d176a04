import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { BilledDenoKv } from "../../../tests/support/fakes/billed_deno_kv.ts";
import type { KvStep } from "../../../os/store/kv.ts";

const HOUR = 3_600_000;
const value = utf8("1");
const times = <T>(length: number, make: (n: number) => T): T[] => Array.from({ length }, (_, n) => make(n));

async function world() {
  const database = new BilledDenoKv();
  const kv = await database.openStore();
  await database.clock.nextTurn();
  const keys = () => Array.fromAsync(kv.list("b/"), ({ key }) => key);
  /** Runs some work just before one request, after `skipped` others of its kind. */
  const once = (kind: string, work: () => unknown, skipped = 0) => {
    database.before = (request) => request === kind && skipped-- === 0 ? work() : undefined;
  };
  /** Loses the response to the next commit, and runs some work before the client repeats that commit. */
  const loseResponse = (work: () => unknown = () => {}) => {
    database.losesResponse = async () => {
      database.losesResponse = () => false;
      await work();
      return true;
    };
  };
  return { database, clock: database.clock, kv, keys, once, loseResponse };
}

test("concurrent writes share a commit, and each gets a revision of its own", async () => {
  const { database, kv } = await world();
  let revisions: unknown[] = [];
  const bill = await database.billOf(async () => {
    revisions = await Promise.all(times(100, (n) => kv.commit([{ key: `b/${100 + n}`, value }])));
  });
  assert.deepEqual(bill, { reads: 1, commits: 1 });
  assert.equal(new Set(revisions).size, 100);
  assert.deepEqual(await Array.fromAsync(kv.list("b/"), ({ revision }) => revision), revisions);
  assert.ok((await kv.commit([{ key: "b/later", value }]))! > Number(revisions.at(-1)));
});

test("a write that arrives while the head is read joins the commit, unless its condition was not read", async () => {
  const { database, clock, kv, keys, once } = await world();
  once("read", () => sleep(clock, 20));
  const bill = await database.billOf(async () => {
    const first = kv.commit([{ key: "b/a", value }]);
    await clock.advance(10);
    const conditional = kv.commit([{ key: "b/b", value, revision: 0 }]);
    await clock.advance(5);
    const plain = kv.commit([{ key: "b/c", value }]);
    await clock.advance(5);
    assert.equal(await plain, (await first)! + 1);
    assert.equal(await conditional, (await first)! + 2);
  });
  assert.deepEqual(bill, { reads: 4, commits: 2 });
  assert.deepEqual(await keys(), ["b/a", "b/b", "b/c"]);
});

for (const [name, change] of Object.entries({ written: value, deleted: null })) {
  test(`a condition on a key that is ${name} in the same commit fails only its own write`, async () => {
    const { kv, keys } = await world();
    const revision = await kv.commit([{ key: "a/fence", value }, { key: "a/other", value }]);
    const results = await Promise.all([
      kv.commit([{ key: "a/fence", revision }, { key: "b/0", value, revision: 0 }]),
      kv.commit([{ key: "a/fence", value: change, revision }, { key: "b/1", value, revision: 0 }]),
      kv.commit([{ key: "a/fence", revision }, { key: "b/2", value, revision: 0 }]),
      kv.commit([{ key: "a/other", revision }, { key: "b/3", value, revision: 0 }]),
    ]);
    assert.deepEqual(results.map(Boolean), [true, true, false, true]);
    assert.deepEqual(await keys(), ["b/0", "b/1", "b/3"]);
    assert.equal((await kv.get("a/fence"))?.revision, change ? results[1] : undefined);
  });
}

const LARGE_GROUPS: Record<string, KvStep[]> = {
  mutations: times(1_994, (n) => ({ key: `b/${n}`, value })),
  "bytes of keys": times(60, (n) => ({ key: `b/${n}`.padEnd(2_034, "k"), value })),
  "bytes of keys and values": times(
    999,
    (n) => ({ key: `b/${n}`.padEnd(59, "k"), value: new Uint8Array(680).fill(1) }),
  ),
  bytes: times(20, (n) => ({ key: `b/${n}`, value: new Uint8Array(65_528).fill(1) })),
};
for (const [limit, steps] of Object.entries(LARGE_GROUPS)) {
  test(`writes with too many ${limit} for one commit get two`, async () => {
    const { database, kv, keys } = await world();
    const { commits } = await database.billOf(() => Promise.all(steps.map((step) => kv.commit([step]))));
    assert.equal(commits, 2);
    assert.equal((await keys()).length, steps.length);
  });
}

const OVERSIZED: Record<string, KvStep[]> = {
  "a value": [{ key: "b/x", value }, { key: "b/y", value: new Uint8Array(65_529).fill(1) }],
  "a key": [{ key: "b/x", value }, { key: "b/ä".padEnd(2_034, "k"), value }],
  "a sum of keys": LARGE_GROUPS["bytes of keys"]!,
  "a sum of values": LARGE_GROUPS.bytes!,
};
for (const [name, steps] of Object.entries(OVERSIZED)) {
  test(`${name} that is too large fails only its own write`, async () => {
    const { kv, keys } = await world();
    await Promise.all([
      kv.commit([{ key: "b/a", value }]),
      assert.rejects(kv.commit(steps), {
        status: "invalid_argument",
        message: /beyond the limits of Deno KV/,
      }),
      kv.commit([{ key: "b/b", value }]),
    ]);
    assert.deepEqual(await keys(), ["b/a", "b/b"]);
  });
}

test("after another process has committed first, a write waits, logs, and checks its condition again", async () => {
  const { database, clock, kv, keys, once } = await world();
  const other = await database.openStore();
  once("commit", () => other.commit([{ key: "b/a", value: utf8("other") }]));
  const results = Promise.all(["b/a", "b/b"].map((key) => kv.commit([{ key, value, revision: 0 }])));
  await clock.nextTurn();
  assert.deepEqual(await keys(), ["b/a"]);
  await clock.advance(5);
  assert.deepEqual((await results).map(Boolean), [false, true]);
  assert.equal(text((await kv.get("b/a"))!.value), "other");
  assert.match(database.logged.join("\n"), /^debug: another process .* tried again$/);
});

test("the writes of a commit that the client has repeated succeed, with their revisions", async () => {
  const { database, clock, kv, loseResponse } = await world();
  for (const round of ["a", "b"]) {
    loseResponse();
    const results = Promise.all(
      [0, 0, undefined].map((revision, n) =>
        kv.commit([{ key: `b/${round}${n && n - 1}`, value, revision }])
      ),
    );
    await clock.advance(100);
    const stored = await Array.fromAsync(kv.list(`b/${round}`), ({ revision }) => revision);
    assert.deepEqual(await results, [stored[0], undefined, stored[1]]);
  }
  assert.deepEqual(database.logged, []);
});

for (const release of ["this", "an earlier"]) {
  test(`a repeated commit does not undo what ${release} release has written before the repeat`, async () => {
    const { database, clock, kv, keys, loseResponse } = await world();
    const other = await database.openStore();
    const remove = async (): Promise<unknown> => {
      if (release === "this") return await other.commit([{ key: "b/a", value: null }]);
      const version = ((await database.get(["muon.kv.head"])).value as Uint8Array).slice(0, 8);
      return await database.atomic().set(["muon.kv.head"], version).delete(["muon.kv", "b", "b/a"]).commit();
    };
    for (const revision of [0, undefined, 0]) {
      loseResponse(remove);
      const result = kv.commit([{ key: "b/a", value, revision }]);
      await clock.advance(100);
      assert.ok(await result);
      assert.deepEqual(await keys(), []);
    }
  });
}

test("neither equal bytes of another process nor an earlier commit are taken for a commit", async () => {
  const { database, clock, kv, once } = await world();
  const other = await database.openStore();
  for (const key of ["b/a", "b/b"]) {
    once("commit", () => other.commit([{ key, value, revision: 0 }]));
    const result = kv.commit([{ key, value, revision: 0 }]);
    await clock.advance(100);
    assert.equal(await result, undefined);
    await kv.commit([{ key: "b/own", value }]);
  }
});

const NO_RECEIPT: Record<string, (setting: Awaited<ReturnType<typeof world>>) => unknown> = {
  "cannot be read": ({ once }) => once("read", () => Promise.reject(new Error("reset"))),
  "has expired while the machine slept": async ({ database, clock }) => {
    clock.jump(25 * HOUR);
    for await (const { key } of database.list({ prefix: ["muon.kv.receipt"] })) await database.delete(key);
  },
};
for (const [name, hide] of Object.entries(NO_RECEIPT)) {
  test(`a repeated commit whose receipt ${name} is unavailable, and is not sent again`, async () => {
    const setting = await world();
    const { clock, kv, loseResponse } = setting;
    for (const key of ["b/a", "b/b"]) {
      loseResponse(() => hide(setting));
      const failed = assert.rejects(kv.commit([{ key, value, revision: 0 }]), { status: "unavailable" });
      await clock.nextTurn();
      await clock.advance(26 * HOUR);
      await failed;
      assert.ok(await kv.get(key));
    }
  });
}

test("a commit is recognized if its last repeat finds the database locked", async () => {
  const { clock, kv, once, loseResponse } = await world();
  for (const key of ["b/a", "b/b"]) {
    loseResponse(() => once("commit", () => Promise.reject(new Error("database is locked"))));
    const result = kv.commit([{ key, value, revision: 0 }]);
    await clock.advance(100);
    assert.ok(await result);
  }
});

test("a process has one receipt, which is no entry of the store, and expires", async () => {
  const { database, clock, kv } = await world();
  const receipts = async () => (await Array.fromAsync(database.list({ prefix: ["muon.kv.receipt"] }))).length;
  for (const key of ["b/a", "b/b"]) await kv.commit([{ key, value }]);
  assert.equal(await receipts(), 1);
  assert.deepEqual(await Array.fromAsync(kv.dump!(), ({ key }) => key), ["b/a", "b/b"]);
  await clock.advance(24 * HOUR);
  assert.equal(await receipts(), 0);
});

test("the receipt takes no room from the largest write, and a watch sees that write", async () => {
  const { clock, kv } = await world();
  const watch = kv.watch("b/")[Symbol.asyncIterator]();
  await watch.next();
  // Together with a head that names its keys, this write fills an atomic operation to the last byte.
  const steps = times(
    13,
    (n) => ({ key: `b/${10 + n}`, value: new Uint8Array(n ? 65_528 : 31_885).fill(1) }),
  );
  assert.ok(await kv.commit(steps));
  const seen = Array.fromAsync(steps, async () => (await watch.next()).value.entry.key);
  await clock.advance(250);
  assert.deepEqual(await seen, steps.map(({ key }) => key));
});

for (const [slow, key] of ["b/11", "b/0"].entries()) {
  test(`a change of ${key} between two reads of the conditions is noticed`, async () => {
    const { database, clock, kv, keys, once } = await world();
    const other = await database.openStore();
    once("read", () => other.commit([{ key, value }]), 12 + slow);
    const result = kv.commit(times(12, (n) => ({ key: `b/${n}`, value, revision: 0 })));
    const { commits } = await database.billOf(() => clock.advance(5));
    assert.equal(await result, undefined);
    assert.deepEqual(await keys(), [key]);
    assert.equal(commits, 2, "the other's, and one that has failed");
  });
}

test("a process that writes without a pause does not starve a conditional write", async () => {
  const { database, clock, kv } = await world();
  const other = await database.openStore();
  database.before = () => sleep(clock, 20);
  let revision: number | undefined;
  void (async () => {
    while (revision === undefined) await other.commit([{ key: "b/busy", value }]);
  })();
  void kv.commit([{ key: "b/a", value, revision: 0 }]).then((result) => revision = result);
  await clock.advance(500);
  assert.ok(revision);
});

test("a file that stays locked is tried slowly, with one warning, until the store closes", async () => {
  const { database, clock, kv } = await world();
  database.before = (request) => request === "commit" && Promise.reject(new Error("database is locked"));
  const failed = assert.rejects(kv.commit([{ key: "b/a", value }]), /the store is closed/);
  const { reads } = await database.billOf(() => clock.advance(2_000));
  const attempts = database.logged.length;
  assert.ok(attempts < 60, `${attempts} attempts`);
  // Each attempt reads the head and the receipt, and the later ones also the tickets.
  assert.ok(reads >= 2 * attempts && reads <= 3 * attempts, `${reads} reads`);
  assert.equal(database.logged.filter((line) => line.startsWith("warn")).length, 1);
  await Promise.all([kv[Symbol.asyncDispose](), clock.advance(100), failed]);
});

for (const request of ["read", "commit"]) {
  test(`a failed ${request} fails its writes, is not repeated, and harms no later write`, async () => {
    const { kv, keys, once } = await world();
    once(request, () => Promise.reject(new Error("reset")));
    await Promise.all(
      times(2, (n) => assert.rejects(kv.commit([{ key: `b/${n}`, value }]), { status: "unavailable" })),
    );
    await kv.commit([{ key: "b/later", value }]);
    assert.deepEqual(await keys(), ["b/later"]);
  });
}

test("a write that is aborted while it waits is not sent", async () => {
  const { kv, keys, once } = await world();
  const abort = new AbortController();
  once("read", () => abort.abort(new Error("too late")));
  await assert.rejects(kv.commit([{ key: "b/a", value }], abort), /too late/);
  await kv.commit([{ key: "b/b", value }], new AbortController());
  assert.deepEqual(await keys(), ["b/b"]);
});

test("closing waits for the writes that have begun", async () => {
  const { clock, kv, once } = await world();
  once("read", () => sleep(clock, 20));
  const written = kv.commit([{ key: "b/a", value }]);
  await clock.advance(10);
  await Promise.all([kv[Symbol.asyncDispose](), clock.advance(10)]);
  assert.ok(await written);
});

test("a program's own client needs neither getMany nor ranges", async () => {
  const database = new BilledDenoKv();
  const kv = await database.openStore({
    get: (key) => database.get(key),
    set: (key, value) => database.set(key, value),
    delete: (key) => database.delete(key),
    list: ({ prefix }) => database.list({ prefix }),
    atomic: () => database.atomic(),
    close() {},
  });
  const results = await Promise.all(
    ["b/a", "b/a", "b/b"].map((key) => kv.commit([{ key, value, revision: 0 }])),
  );
  assert.deepEqual(results.map(Boolean), [true, false, true]);
  assert.deepEqual(await Array.fromAsync(kv.list("b/a"), ({ key }) => key), ["b/a"]);
});
