/** The conditions, expiry and stored form that `VersionedKv` adds to a backend. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { PlayedBackend } from "../../../tests/support/fakes/played_backend.ts";
import { SteppedClock, track } from "../../../tests/support/stepped_time.ts";
import { escapeKey, unescapeKey, VersionedKv, withRevision } from "./versioned.ts";

const TEN_MINUTES = 600_000;
const key = "a/1";

function open() {
  const clock = new SteppedClock();
  const backend = new PlayedBackend();
  const kv = new VersionedKv(backend, clock);
  return {
    clock,
    backend,
    kv,
    set: (key, value, more = {}) => kv.commit([{ key, value: utf8(value), ...more }]),
    ttls: () => Array.fromAsync(kv.dump(), ({ ttl }) => ttl),
    storedKeys: () => [...backend.entries.values()].filter(({ data }) => data).map(({ key }) => key),
    scans: () => backend.requests.filter((request) => request.startsWith("scan")),
  };
}

describe("a commit on a backend", () => {
  test("without a condition reads nothing", async () => {
    const { backend, kv, set } = open();
    await set(key, "x");
    await kv.commit([{ key, value: null }]);
    assert.deepEqual(backend.requests, ["swap a/1", "swap a/1"]);
    assert.equal(await kv.get(key), undefined);
  });

  test("performs no step unless all conditions hold, and leaves a checked entry as it is", async () => {
    const { kv, set, storedKeys, ttls } = open();
    const revision = await set(key, "x", { ttl: 50 });
    const commit = (revision) => kv.commit([{ key: "a/2", value: utf8("y") }, { key, revision }]);
    for (const wrong of [0, revision + 1]) assert.equal(await commit(wrong), undefined);
    assert.deepEqual(storedKeys(), [key]);
    assert.equal(await commit(revision), revision + 1);
    assert.deepEqual(await ttls(), [50, undefined]);
  });

  test("has no more steps than the backend allows", async () => {
    await assert.rejects(open().kv.commit([{ key: "a" }, { key: "b" }, { key: "c" }]), {
      status: "unimplemented",
      id: "muon.kv",
    });
  });

  test("fails if somebody writes between its read and its swap", async () => {
    const { backend, kv, set } = open();
    const revision = await set(key, "old");
    backend.before = (request) => request === "swap a/1" && backend.put(key, utf8("theirs"));
    assert.equal(await set(key, "mine", { revision }), undefined);
    assert.equal(text((await kv.get(key)).value), "theirs");
  });

  test("succeeds if somebody only extends the entry between its read and its swap", async () => {
    const { backend, kv, set } = open();
    const revision = await set(key, "old", { ttl: 50 });
    backend.before = async (request) => {
      if (request !== "swap a/1") return;
      backend.before = undefined;
      await kv.commit([{ key, ttl: 50 }]);
    };
    assert.ok(await set(key, "mine", { revision }));
    assert.equal(text((await kv.get(key)).value), "mine");
  });
});

describe("an entry with a ttl", () => {
  test("is absent for reads and conditions from the moment of its expiry", async () => {
    const { clock, kv, set, ttls } = open();
    const revision = await set(key, "x", { ttl: 50 });
    const entry = { key, value: utf8("x"), revision };
    const seen = async () => [await kv.get(key), await Array.fromAsync(kv.list("a/")), await ttls()];
    await clock.advance(49);
    assert.deepEqual(await seen(), [entry, [entry], [1]]);
    await clock.advance(1);
    await kv.commit([{ key, ttl: 50 }]);
    assert.deepEqual(await seen(), [undefined, [], []]);
    assert.equal(await set(key, "y", { revision }), undefined);
    assert.ok(await set(key, "y", { revision: 0 }));
  });

  test("keeps its value and revision when it is extended, but not when it is written", async () => {
    const { clock, kv, set } = open();
    const revision = await set(key, "x", { ttl: 50 });
    for (const more of [{}, { revision }, { keepTtl: true }]) {
      await clock.advance(40);
      await kv.commit([{ key, ttl: 50, ...more }]);
      assert.deepEqual(await Array.fromAsync(kv.dump()), [{ key, value: utf8("x"), revision, ttl: 50 }]);
    }
    const next = await set(key, "y", { ttl: 50, revision });
    assert.deepEqual(await kv.get(key), { key, value: utf8("y"), revision: next });
  });

  test("keeps its expiry only through a write with keepTtl", async () => {
    const { clock, set, ttls } = open();
    await set(key, "x", { ttl: 50, keepTtl: true });
    await clock.advance(10);
    const revision = await set(key, "y", { ttl: 500, keepTtl: true });
    assert.deepEqual(await ttls(), [40]);
    await set(key, "z", { revision });
    await set(key, "z", { ttl: 500, keepTtl: true });
    assert.deepEqual(await ttls(), [undefined]);
  });
});

describe("expired entries", () => {
  test("are deleted every ten minutes, as long as their bucket has entries that expire", async () => {
    const { clock, set, storedKeys, scans } = open();
    await set("a/due", "x", { ttl: TEN_MINUTES });
    await set("a/later", "x", { ttl: TEN_MINUTES + 1 });
    await set("loose", "x", { ttl: 1 });
    for (const key of ["a/lasting", "b/lasting"]) await set(key, "x");
    await clock.advance(TEN_MINUTES);
    assert.deepEqual(storedKeys(), ["a/later", "a/lasting", "b/lasting"]);
    await clock.advance(3 * TEN_MINUTES);
    assert.deepEqual(storedKeys(), ["a/lasting", "b/lasting"]);
    assert.deepEqual(scans(), ["scan a/", "scan loose", "scan a/"]);
  });

  test("are not deleted if somebody has just written them anew", async () => {
    const { clock, backend, set, storedKeys } = open();
    await set(key, "x", { ttl: 1 });
    backend.before = (request) => request === "swap a/1" && backend.put(key, utf8("new"));
    await clock.advance(TEN_MINUTES);
    assert.deepEqual(storedKeys(), [key]);
  });

  test("are looked for again after a failure", async () => {
    const { clock, backend, set, storedKeys, scans } = open();
    await set(key, "x", { ttl: 1 });
    backend.before = () => scans().length === 1 && Promise.reject(new Error("down"));
    await clock.advance(2 * TEN_MINUTES);
    assert.deepEqual(storedKeys(), []);
  });
});

describe("a store on a backend", () => {
  test("has the backend's name, abilities, format and migration", async () => {
    class Migrating extends PlayedBackend {
      format = 3;
      migrate() {
        return Promise.resolve({ from: this.entries.size, to: 3 });
      }
    }
    const backend = new Migrating();
    const kv = new VersionedKv(backend, new SteppedClock());
    assert.deepEqual([kv.name, kv.can, kv.format], ["played", { ...backend.can, keepTtl: true }, 3]);
    assert.deepEqual(await kv.migrate(), { from: 0, to: 3 });
  });

  test("lists the keys of a prefix in the order of their UTF-8, after a given one", async () => {
    const { kv, set } = open();
    for (const key of ["A/😀", "A/2", "B/A/", "A/\uffff", "A/1", "A/gone"]) await set(key, "x");
    await kv.commit([{ key: "A/gone", value: null }]);
    const keys = (options) => Array.fromAsync(kv.list("A/", options), ({ key }) => key);
    assert.deepEqual(await keys(), ["A/1", "A/2", "A/\uffff", "A/😀"]);
    assert.deepEqual(await keys({ after: "A/2" }), ["A/\uffff", "A/😀"]);
  });

  test("stops waiting for the backend at a signal, and writes nothing afterwards", async () => {
    const { clock, backend, kv, storedKeys } = open();
    const patience = new AbortController();
    const response = Promise.withResolvers();
    backend.before = () => response.promise;
    const operations = [
      kv.get(key, patience),
      kv.commit([{ key, value: utf8("x") }], patience),
      kv.commit([{ key, value: utf8("x"), revision: 0 }], patience),
      kv.list("", patience).next(),
      kv.dump(patience).next(),
    ].map(track);
    await clock.advance(0);
    patience.abort(new Error("gave up"));
    await clock.advance(0);
    for (const { error } of operations) assert.equal(error, patience.signal.reason);
    response.resolve();
    await clock.advance(0);
    assert.deepEqual(storedKeys(), []);
  });

  test("closes its backend once, and asks nothing afterwards", async () => {
    const { clock, backend, kv, set } = open();
    await set(key, "x", { ttl: 1 });
    await kv[Symbol.asyncDispose]();
    await kv[Symbol.asyncDispose]();
    await clock.advance(TEN_MINUTES);
    assert.deepEqual(backend.requests, ["swap a/1", "close"]);
  });
});

describe("the stored form", () => {
  test("of a value has a header only if it expires or begins with a zero byte", async () => {
    const { backend, kv, set } = open();
    for (
      const [value, ttl, stored] of [
        ["", undefined, ""],
        ["two\nlines", undefined, "two\nlines"],
        ["\0zero\n", undefined, "\0{}\n\0zero\n"],
        ["x", 0.5, '\0{"expires":1700000000001}\nx'],
      ]
    ) {
      await set(key, value, { ttl });
      assert.deepEqual([text(backend.entries.get(key).data), text((await kv.get(key)).value)], [
        stored,
        value,
      ]);
    }
  });

  test("of a value gets a revision unless it has one", () => {
    for (
      const [stored, expected] of [
        ["x", '\0{"revision":7}\nx'],
        ['\0{"expires":5}\nx', '\0{"revision":7,"expires":5}\nx'],
        ['\0{"revision":3}\nx', '\0{"revision":3}\nx'],
      ]
    ) assert.equal(text(withRevision(utf8(stored), 7)), expected);
  });

  test("of a key has only characters that all backends take", () => {
    const plain = "aZ9_-/.!~*'()=% é";
    const escaped = "aZ9_-=2F=2E=21=7E=2A=27=28=29=3D=25=20=C3=A9";
    assert.deepEqual([escapeKey(plain), unescapeKey(escaped)], [escaped, plain]);
  });
});

test("what the abilities of a backend rule out is refused before the backend is asked", async () => {
  const backend = new PlayedBackend();
  Object.assign(backend.can, { list: false, watch: false, conditional: false });
  const kv = new VersionedKv(backend, new SteppedClock());
  await assert.rejects(kv.list("a/").next(), { status: "unimplemented", message: /cannot list/ });
  await assert.rejects(Array.fromAsync(kv.watch("a/")), { status: "unimplemented", message: /cannot watch/ });
  const step = { key, value: utf8("x") };
  await assert.rejects(kv.commit([step, { key, revision: 0 }]), {
    status: "unimplemented",
    message: /revision/,
  });
  await kv.commit([step]);
  assert.deepEqual(backend.requests, ["swap a/1"]);
});
