import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../mod.ts";
import { debugAsOwner } from "../../../tests/support/owner_debug.ts";
import { WorkflowWorld } from "../../../tests/support/worlds/workflow_world.ts";
import { RUN_STATES } from "../flow.ts";
import { encode } from "../replay/journal_entries.ts";
import { decodeRunRecord, encodeRunRecord } from "./run_record.ts";
import { idOfKey, WorkflowKeys } from "./keys.ts";

const keys = new WorkflowKeys("shop", "order");
const ask = async (world, request) =>
  (await world.until(debugAsOwner(world, "Debug.Workflows", { workflow: "order", ...request })))[0];
const indexKeys = (world) => [...world.keys("state/"), ...world.keys("latest/")];

/** Writes a head as the commit of a run does: without the index of all runs. */
function write(world, id, { state, started = 1, ...more }) {
  const ended = ["done", "failed", "canceled"].includes(state) ? started : undefined;
  const value = encodeRunRecord({ state, started, ended, version: 1, inbox: [], input: "", ...more });
  world.memory.commit([{ key: keys.of("run", id), value }, {
    key: keys.of("blocked", id),
    value: state === "blocked" ? encode(1) : null,
  }, { key: keys.of("failed", id), value: state === "failed" ? encode(1) : null }]);
}

async function listed(world, filter) {
  const ids = [];
  for (let after;;) {
    const { runs, next } = await ask(world, { action: "list", ...filter, ...after && { after } });
    ids.push(...runs.map(({ id }) => id));
    if ((after = next) === undefined) return ids;
  }
}

function expected(world, { state, prefix = "", latest }) {
  return world.memory.list(keys.of("run")).map(({ key, value }) => ({
    id: idOfKey(key),
    ...decodeRunRecord(value),
  }))
    .filter((run) => run.state === (state ?? run.state) && run.id.startsWith(prefix)).sort((a, b) =>
      latest ? b.started - a.started : 0
    ).map(({ id }) => id);
}

for (const knowsWrites of [true, false]) {
  test(`lists are right after any writes of other releases, ${knowsWrites ? "with" : "without"} the index`, async () => {
    await using world = new WorkflowWorld({ knowsWrites });
    await world.node(() => {});
    let seed = 141;
    const below = (bound) => (seed = seed * 48_271 % 2_147_483_647) % bound;
    const pick = (values) => values[below(values.length)];
    for (let round = 0; round < 150; round++) {
      for (let writes = below(8); writes > 0; writes--) {
        const id = pick(["a", "a/", "b%", "5:é"]) + below(8);
        const started = below(4) > 0 ? world.runRecord(id)?.started : undefined;
        if (below(5) === 0) world.memory.commit([{ key: keys.of("run", id), value: null }]);
        else write(world, id, { state: pick(RUN_STATES), started: started ?? 1 + below(20) });
      }
      if (below(10) === 0) world.origin = `${round}`;
      const filter = {
        limit: pick([2, 5, 50]),
        ...below(3) > 0 && { state: pick(RUN_STATES) },
        ...below(2) > 0 && { latest: true },
        ...below(4) === 0 && { prefix: pick(["a", "a/", "b%"]) },
      };
      assert.deepEqual(
        await listed(world, filter),
        expected(world, filter),
        JSON.stringify({ round, filter }),
      );
    }
    world.origin = "last";
    await world.clock.advance(70_000);
    await listed(world, { latest: true });
    assert.equal(indexKeys(world).length, knowsWrites ? 2 * world.keys("run/").length : 0);
  });
}

/** Returns the number of entries that a node reads for some requests. */
async function readsFor(world, node, requests) {
  let reads = 0;
  node.around = async (perform) => {
    const result = await perform();
    reads += result?.length ?? 1;
    return result;
  };
  for (const request of requests) await ask(world, request);
  return reads;
}

test("lists, selections and the overview read the same among five times as many finished runs", async () => {
  const reads = [];
  for (const count of [1_200, 6_000]) {
    await using world = new WorkflowWorld({ knowsWrites: true });
    for (let n = 0; n < count; n++) write(world, `r${n}`, { state: "done", started: 10 + n });
    for (const state of RUN_STATES) write(world, `z-${state}`, { state });
    const node = await world.node(() => {});
    await world.clock.advance(10_000);
    assert.deepEqual(await listed(world, { state: "waiting" }), ["z-waiting"]);
    reads.push(
      await readsFor(world, node, [
        ...RUN_STATES.flatMap((state) => [false, true].map((latest) => ({ action: "list", state, latest }))),
        ...[{}, { latest: true }, { step: "ship" }].map((filter) => ({ action: "list", ...filter })),
        ...["retry", "cancel"].map((action) => ({ action: "select", for: action, prefix: "z" })),
        ...["summary", "index", "failures", "retried"].map((action) => ({ action })),
      ]),
    );
  }
  assert.equal(reads[1], reads[0]);
  assert.ok(reads[0] < 1_200, `${reads[0]} entries`);
});

test("while all heads are compared, lists search them", async () => {
  await using world = new WorkflowWorld({ knowsWrites: true });
  const node = await world.node(() => {});
  for (let n = 0; n < 5_100; n++) write(world, `r${n}`, { state: "done" });
  write(world, "z", { state: "waiting", started: 2 });
  // Only the first heads are indexed.
  node.around = async (perform, { key }) => {
    const result = await perform();
    if (key === keys.progress && result > 0) {
      node.around = (next, { name }) => name === "commit" ? new Promise(() => {}) : next();
    }
    return result;
  };
  assert.deepEqual(await listed(world, { state: "waiting" }), ["z"]);
  assert.equal((await ask(world, { action: "list", latest: true })).runs[0].id, "z");
  assert.equal(world.keys("state/").length, 500);
});

test("a run that changes while it is indexed gets the keys of its new state", async () => {
  await using world = new WorkflowWorld({ knowsWrites: true });
  const node = await world.node(() => {});
  for (const id of ["a", "b"]) write(world, id, { state: "running" });
  node.around = (perform, { name }) => {
    if (name === "commit" && world.runRecord("a").state === "running") write(world, "a", { state: "done" });
    return perform();
  };
  assert.deepEqual(await listed(world, { state: "done" }), ["a"]);
  assert.deepEqual(world.keys("state/"), ["state/done/a", "state/live/b"]);
});

test("a run that has just begun is left to the next round, but a list has it at once", async () => {
  for (const isListed of [false, true]) {
    await using world = new WorkflowWorld({ knowsWrites: true });
    const node = await world.node((_, flow) => flow.step("work", () => world.sleep(3_000)), {
      lease: 60_000,
    });
    await world.clock.advance(1_500);
    await node.run().start();
    await world.clock.advance(1_000);
    assert.deepEqual(world.keys().filter((key) => /^(state|indexed)/.test(key)), ["indexed/progress"]);
    if (isListed) assert.deepEqual(await listed(world, { state: "running" }), ["1"]);
    await world.clock.advance(5_000);
    assert.deepEqual(world.keys("state/"), ["state/done/1"]);
  }
});

test("a list is right if the store takes no writes", async () => {
  await using world = new WorkflowWorld({ knowsWrites: true });
  const node = await world.node(() => {});
  write(world, "a", { state: "waiting" });
  node.around = (perform, { name }) =>
    name === "commit" ? Promise.reject(new MuonError("resource_exhausted", "The disk is full")) : perform();
  assert.deepEqual(await listed(world, { state: "waiting" }), ["a"]);
});

test("after a restore that has brought only one key of a run, the run gets both", async () => {
  await using world = new WorkflowWorld({ knowsWrites: true });
  await world.node(() => {});
  write(world, "a", { state: "waiting" });
  await listed(world, { latest: true });
  world.memory.commit(
    world.memory.list("muon.flow/").map(({ key, value }) => ({
      key,
      value: key.includes("/latest/") ? null : value,
    })),
  );
  world.origin = "restored";
  assert.deepEqual(await listed(world, { latest: true }), ["a"]);
});

test("the keys of a run follow its end and its retry, and go with it; an unused store stays empty", async () => {
  await using world = new WorkflowWorld({ knowsWrites: true });
  let fails = true;
  const node = await world.node(async (_, flow) => {
    await flow.sleep("before", 10_000);
    await flow.step("ship", () => fails ? Promise.reject(new MuonError("not_found", "No")) : undefined);
    await flow.sleep("after", 10_000);
  }, { retention: 60_000 });
  await world.clock.advance(5_000);
  assert.deepEqual(world.keys(), []);
  const groupsAfter = async (
    ms,
  ) => (await world.clock.advance(ms), indexKeys(world).map((key) => key.split("/")[1]));
  await node.run().start();
  assert.deepEqual(await groupsAfter(5_000), ["live", "live"]);
  assert.deepEqual(await groupsAfter(10_000), ["failed", "failed"]);
  fails = false;
  await node.retry("1");
  assert.deepEqual(await groupsAfter(5_000), ["live", "live"]);
  assert.deepEqual(await groupsAfter(10_000), ["done", "done"]);
  await world.clock.advance(60_000);
  assert.deepEqual(world.keys(), ["indexed/progress"]);
});

test("finished runs hide neither a retry nor a run of a higher version", async () => {
  await using world = new WorkflowWorld({ knowsWrites: true });
  await world.node(() => {});
  const now = Math.floor(world.clock.wall());
  const store = (id, head) => {
    write(world, id, head);
    world.memory.commit([{ key: keys.due(head.due, id), value: encode(head.version ?? 1) }]);
  };
  for (let n = 0; n < 1_100; n++) store(`r${n}`, { state: "done", due: now + 100_000 });
  store("newer", { state: "waiting", version: 2, due: now + 200_000 });
  store("retries", {
    state: "waiting",
    due: now + 200_000,
    open: [{ type: "step", name: "ship", until: 1 }],
  });
  assert.equal((await ask(world, { action: "summary" })).newer, 1);
  assert.deepEqual((await ask(world, { action: "retried" })).runs.map(({ id }) => id), ["retries"]);
});

test("a list of the latest runs refuses to go on after a plain id", async () => {
  await using world = new WorkflowWorld();
  await world.node(() => {});
  await assert.rejects(ask(world, { action: "list", latest: true, after: "a" }), /last page has named/);
  await assert.rejects(ask(world, { action: "select", for: "retry", latest: true }), /Only list/);
});
