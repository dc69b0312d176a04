/** What the owner of a run may record, and for how long it may begin steps. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { KvMemory } from "../../store/drivers/memory.ts";
import { encode } from "../replay/journal_entries.ts";
import { encodeRunRecord } from "../store/run_record.ts";
import { WorkflowKeys } from "../store/keys.ts";
import { RunStore } from "../store/run_store.ts";
import { LostRun, RunOwnership } from "./ownership.ts";

const LEASE = 9_000;
const keys = new WorkflowKeys("shop", "order");
const ok = (name) => ({ kind: "ok", name, time: 1 });

/** Claims a run that has one entry. With `losesResponse`, the next commit takes effect, and seems to fail. */
async function claimedRun() {
  const clock = new VirtualClock();
  const memory = new KvMemory({ clock });
  const kv = {
    can: { steps: 100, maxValue: 1e6, ranges: true },
    get: (key) => memory.get(key),
    list: (prefix, range) => memory.list(prefix, range),
    commit(steps) {
      const revision = memory.commit(steps);
      if (!world.losesResponse) return revision;
      world.losesResponse = false;
      throw new MuonError("unavailable", "The store is away");
    },
  };
  const runs = new RunStore({ use: async (work) => await work(kv, {}) }, keys);
  const runRecord = { state: "running", version: 1, inbox: [], owner: "own", due: clock.wall() + LEASE };
  const revision = memory.commit([
    ...runs.replacing({ id: "1", revision: 0 }, runRecord),
    runs.appending("1", 0, [{ kind: "start", time: 0 }]),
  ]);
  const dependencies = { runs, system: { clock }, workflow: { settings: { lease: LEASE } } };
  const claim = { id: "1", runRecord, revision, sentAt: clock.now() };
  const world = {
    clock,
    runs,
    losesResponse: false,
    owner: new RunOwnership(
      { dependencies, isStopping: () => false, onLeaseExpired() {} },
      claim,
      await runs.journal("1"),
    ),
    changeRunRecord: (fields) =>
      memory.commit([{ key: keys.of("run", "1"), value: encodeRunRecord({ ...runRecord, ...fields }) }]),
    deleteRunRecord: () => memory.commit([{ key: keys.of("run", "1"), value: null }]),
    putEntry: (index, value) => memory.commit([{ key: keys.log("1", index), value }]),
    names: async () => (await runs.journal("1")).journalEntries.slice(1).map(({ name }) => name),
  };
  return world;
}

describe("an owner", () => {
  for (
    const [what, lose] of Object.entries({
      "claimed by another node": (world) => world.changeRunRecord({ owner: "other" }),
      parked: (world) => world.changeRunRecord({ owner: undefined }),
      deleted: (world) => world.deleteRunRecord(),
    })
  ) {
    test(`records nothing in a run that was ${what}`, async () => {
      const world = await claimedRun();
      lose(world);
      for (const runRecord of [undefined, world.owner.runRecord]) {
        await assert.rejects(world.owner.commit({ journalEntries: [ok("a")], runRecord }), LostRun);
      }
      assert.deepEqual(await world.names(), []);
    });
  }

  test("that has parked its run cannot record over a later change", async () => {
    const { owner, changeRunRecord } = await claimedRun();
    await owner.commit({ journalEntries: [], runRecord: { ...owner.runRecord, owner: undefined, due: 5 } });
    assert.equal(owner.runRecord.due, 5);
    changeRunRecord({ owner: undefined, canceled: true });
    await assert.rejects(owner.commit({ journalEntries: [], runRecord: owner.runRecord }), LostRun);
  });

  test("must decide again after a call has changed the run record, and then sees the change", async () => {
    const { owner, changeRunRecord, names } = await claimedRun();
    changeRunRecord({ canceled: true });
    assert.deepEqual([await owner.commit({ journalEntries: [ok("a")] }), owner.runRecord.canceled], [
      false,
      true,
    ]);
    assert.deepEqual([await owner.commit({ journalEntries: [ok("b")] }), await names()], [true, ["b"]]);
  });

  test("records a fact once if the response is lost, and goes on after it", async () => {
    const world = await claimedRun();
    world.losesResponse = true;
    const committing = world.owner.commit({ journalEntries: [ok("a")] });
    await world.clock.advance(1_000);
    assert.equal(await committing, true);
    assert.equal(await world.owner.commit({ journalEntries: [ok("b")] }), true);
    assert.deepEqual(await world.names(), ["a", "b"]);
  });

  for (
    const [what, index, value] of [
      ["its last entry is lost", 0, null],
      ["its last entry is replaced", 0, encode([ok("x")])],
      ["the next entry has another fact", 1, encode([ok("b")])],
      ["the next entry is only the beginning of its own", 1, encode([ok("a")]).slice(0, -1)],
      ["the next entry only begins as its own", 1, Uint8Array.of(...encode([ok("a")]), 0)],
    ]
  ) {
    test(`gives up if ${what}`, async () => {
      const { owner, putEntry } = await claimedRun();
      putEntry(index, value);
      await assert.rejects(owner.commit({ journalEntries: [ok("a")] }), { status: "data_loss" });
    });
  }
});

describe("the lease of an owner", () => {
  for (
    const [name, pass] of Object.entries({
      "steady clock, if the wall clock is set back": (clock, ms) => (clock.jump(-ms), clock.advance(ms)),
      "wall clock, if the machine has slept": (clock, ms) => clock.jump(ms),
    })
  ) {
    test(`ends by the ${name}`, async () => {
      const { owner, clock } = await claimedRun();
      const states = [];
      for (const ms of [0.9 * LEASE - 1, 1, 0.1 * LEASE - 1, 1]) {
        await pass(clock, ms);
        states.push(owner.isSure() ? "sure" : owner.hasExpired() ? "lapsed" : "unsure");
      }
      assert.deepEqual(states, ["sure", "unsure", "unsure", "lapsed"]);
    });
  }

  test("is due for renewal after a third of its time, and only a new run record renews it", async () => {
    const { owner, clock, runs } = await claimedRun();
    await clock.advance(LEASE / 3);
    await owner.commit({ journalEntries: [ok("a")] });
    assert.equal(owner.untilRenewal(), 0);
    await owner.commit({ journalEntries: [], runRecord: owner.runRecord });
    assert.equal((await runs.journal("1")).batchCount, 2, "a renewal adds no entry");
    assert.deepEqual([owner.untilRenewal(), (await runs.read("1")).runRecord.due], [
      LEASE / 3,
      clock.wall() + LEASE,
    ]);
  });
});

test("a journal is continued from memory only if it still has the very entry that the node wrote last", async () => {
  const { owner, runs, putEntry } = await claimedRun();
  await owner.commit({ journalEntries: [ok("a")] });
  const end = owner.journalEnd;
  putEntry(2, encode([ok("b")]));
  assert.deepEqual((await runs.journalAfter("1", end)).journalEntries, [ok("b")]);
  for (const value of [encode([ok("x")]), Uint8Array.of(...end.last, 0), null]) {
    putEntry(1, value);
    assert.equal(await runs.journalAfter("1", end), undefined);
  }
});
