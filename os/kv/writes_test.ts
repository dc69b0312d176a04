/** What a bucket checks before it writes, and how it reports a write that is refused. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { createService, MuonError, topic } from "../../mod.ts";
import { PlayedStore } from "../../tests/support/fakes/played_store.ts";
import { event } from "../outbox/waiting_event.ts";
import { kv } from "./bucket.ts";
import { DELETE_ENTRY } from "./bucket_types.ts";
import { outsideOfRepeatedFunction } from "../../runtime/base/model/repeated_function.ts";

const CENTURY = 3_155_760_000_000;
const notes = kv("notes", z.string());
const noted = topic("noted", z.number());

async function open(can = {}) {
  const store = new PlayedStore(can);
  const process = await store.process();
  return { store, process, bucket: process.mesh.use(notes) };
}

describe("a write", () => {
  for (
    const [option, values, error] of [
      ["ttl", [0, -1, NaN, "5", null, CENTURY + 1], /^RangeError: ttl must be/],
      ["keepTtl", [1, "false", null], /^TypeError: keepTtl must be/],
      ["revision", [-1, 1.5, "1", null, 2 ** 53], /^TypeError: revision must be/],
    ]
  ) {
    test(`is not sent with an invalid ${option}`, async () => {
      const { bucket, process } = await open();
      for (const value of values) await assert.rejects(bucket.set("a", "x", { [option]: value }), error);
      assert.deepEqual(process.commits, []);
    });
  }

  test("is not sent with an invalid value or event", async () => {
    const { bucket, process } = await open();
    await assert.rejects(bucket.set("a", undefined), /^TypeError: Cannot store undefined/);
    await assert.rejects(bucket.set("a", 1), /value of notes\/a/);
    await assert.rejects(bucket.update("a", () => 1), /result of the update of notes\/a/);
    await assert.rejects(bucket.set("a", "x", { publish: event(noted, "one") }), /event for noted/);
    await assert.rejects(bucket.set("a", "x", { publish: { event: 1 } }), /^TypeError: .*topic.* must /i);
    assert.deepEqual(process.commits, []);
  });

  test("gives the store only the options that are set", async () => {
    const { bucket, process } = await open();
    const sent = [];
    process.beforeCommit = ([{ key: _key, value: _value, ...options }]) => sent.push(options);
    const all = { ttl: CENTURY, keepTtl: true, revision: 0 };
    await bucket.set("a", "x", all);
    await bucket.set("a", "x");
    await bucket.delete("a");
    await bucket.update("a", () => "x", { ttl: 1 });
    assert.deepEqual(sent, [all, {}, {}, { ttl: 1, revision: 0 }]);
  });

  test("returns the value as it was given, unless the schema has added to it", async () => {
    const { process: { mesh } } = await open();
    const orders = mesh.use(kv("orders", z.object({ cents: z.number().default(0) })));
    const order = { cents: 5 };
    assert.equal((await orders.set("a", order)).value, order);
    assert.deepEqual((await orders.set("a", {})).value, { cents: 0 });
  });

  test("may be transformed by the schema, unless it is an update", async () => {
    const { process: { mesh } } = await open();
    const prices = mesh.use(kv("prices", z.number().transform((euros) => euros * 100)));
    await prices.set("a", 1);
    await assert.rejects(prices.update("a", (cents) => cents + 1));
    assert.equal(await prices.get("a"), 100);
  });

  test("with a wrong revision changes nothing, and says why", async () => {
    const { bucket } = await open();
    const entry = await bucket.set("a", "x");
    const changed = {
      status: "aborted",
      id: "muon.kv",
      details: [{ type: "muon.kv.Changed", value: { key: "notes/a" } }],
    };
    await assert.rejects(bucket.set("a", "y", { revision: 0 }), { ...changed, message: /already exists/ });
    await assert.rejects(bucket.delete("a", { revision: 7 }), {
      ...changed,
      message: /another revision than 7/,
    });
    assert.deepEqual(await bucket.entry("a"), entry);
  });

  test("may be as large as the store allows", async () => {
    const { bucket } = await open({ maxValue: 5 });
    await bucket.set("a", "abc");
    await assert.rejects(bucket.set("a", "abé"), {
      status: "resource_exhausted",
      id: "muon.kv",
      notProcessed: true,
    });
  });

  for (
    const [title, can, options, message] of [
      ["a lease needs transactions", { steps: 1 }, { lease: { lock: "a", token: 1 } }, /no transactions/],
      ["an event needs transactions", { steps: 1 }, { publish: event(noted, 1) }, /no transactions/],
      ["keepTtl needs a store that has it", { keepTtl: false }, { keepTtl: true }, /cannot keep the ttl/],
      [
        "an event needs a store that is no cache",
        { evicts: true, steps: 1 },
        { publish: event(noted, 1) },
        /outbox/,
      ],
    ]
  ) {
    test(`with ${title}`, async () => {
      const { bucket } = await open(can);
      await bucket.set("a", "x");
      await assert.rejects(bucket.set("a", "y", options), {
        status: "unimplemented",
        id: "muon.kv",
        message,
      });
      assert.equal(await bucket.get("a"), "x");
    });
  }

  test("appears in the trace of a call without its key, which may be a secret", async () => {
    const spans = [];
    function child({ endpoint }) {
      spans.push(endpoint);
      return { end() {} };
    }
    const call = { metadata: new Map(), remaining: () => 1_000, span: { child } };
    const bucket = notes.bind((await open()).bucket, call);
    await bucket.set("ann@example.com", "x");
    await bucket.delete("ann@example.com");
    assert.deepEqual(spans, ["set notes", "delete notes"]);
  });

  test("has its event published at once", async () => {
    const store = new PlayedStore();
    const received = [];
    const service = createService({ ...store.connection().options, name: "notes" }).subscribe(
      noted,
      (event) => void received.push(event),
      { everyNode: true },
    );
    await service.start();
    for (const count of [1, 2]) {
      await service.use(notes).set("a", "x", { publish: event(noted, count) });
      await store.clock.advance(0);
      assert.equal(received.length, count);
    }
  });

  test("may have an event for later, which is canceled by its topic and id", async () => {
    const { bucket } = await open();
    await bucket.set("a", "x", { publish: event(noted, 1, { id: "reminder", delay: 60_000 }) });
    await assert.rejects(bucket.cancelEvent(undefined, "reminder"), /^TypeError: .*topic.* must /i);
    await assert.rejects(bucket.cancelEvent(noted, ""), /The id of an event/);
    assert.equal(await bucket.cancelEvent(noted, "reminder"), true);
    assert.equal(await bucket.cancelEvent("noted", "reminder"), false);
  });
});

describe("an update", () => {
  test("deletes the entry only for DELETE_ENTRY, and writes nothing if there is none", async () => {
    const { bucket, process } = await open();
    await bucket.set("a", "x", { ttl: 1_000 });
    await assert.rejects(bucket.update("a", () => {}), /^TypeError.*returned nothing.*notes.*DELETE_ENTRY/);
    assert.deepEqual([await bucket.update("b", () => {}), await bucket.get("a")], [undefined, "x"]);
    for (const key of ["a", "b"]) assert.equal(await bucket.update(key, () => DELETE_ENTRY), undefined);
    assert.deepEqual([await bucket.get("a"), process.commits.length], [undefined, 2]);
  });

  test("of an entry that expires must say what becomes of the expiry", async () => {
    const { bucket } = await open();
    for (const options of [{ ttl: 1_000 }, { keepTtl: true }, { keepTtl: false }]) {
      await bucket.set("a", "x", { ttl: 1_000 });
      await assert.rejects(bucket.update("a", () => "y"), /^TypeError.*expires.*keepTtl: true/);
      assert.equal(await bucket.update("a", (old) => `${old}!`, options), "x!");
    }
    assert.equal(await bucket.update("a", () => "y"), "y");
  });

  for (
    const [verb, old, result] of [["creates", undefined, "mine"], ["replaces", "old", "mine"], [
      "deletes",
      "old",
      DELETE_ENTRY,
    ]]
  ) {
    test(`that ${verb} an entry begins again if somebody has written meanwhile`, async () => {
      const { bucket } = await open();
      if (old !== undefined) await bucket.set("a", old);
      const updated = await bucket.update("a", async (value) => {
        if (value === "theirs") return "theirs and mine";
        await outsideOfRepeatedFunction(() => bucket.set("a", "theirs"));
        return result;
      });
      assert.deepEqual([updated, await bucket.get("a")], ["theirs and mine", "theirs and mine"]);
    });
  }

  test("is not repeated after other errors of the store", async () => {
    for (const details of [undefined, [], [{ type: "acme.Quota" }]]) {
      const { bucket, process } = await open();
      const error = new MuonError("aborted", "refused", { details });
      process.beforeCommit = () => process.commits.length === 1 && Promise.reject(error);
      await assert.rejects(bucket.update("a", () => "x"), error);
    }
  });
});
