/** Which nodes are asked, and which answers keep them. `tests/runtime/discovery/lost_registry_test.ts` has whole nodes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { MuonError } from "../../base/model/errors.ts";
import { sleep } from "../../base/system/clock.ts";
import { SILENT } from "../../base/log/log.ts";
import { MissingNodes, RETAINED_NODE_CHECK_INTERVAL } from "./missing_nodes.ts";

const LOST = { status: "ok", unregistered: true };
const OWN_RECORD = { muon: "muon.v1", registry: "etcd" };

function missing({ metadata = OWN_RECORD, respondedAt = 0, isEmpty = true } = {}) {
  const clock = new VirtualClock();
  const closing = new AbortController();
  const state = { answer: (): unknown => LOST, isAway: false, timeouts: [] as number[] };
  const nodes = new MissingNodes({
    ask: async (_, { timeout }) => (state.timeouts.push(timeout), await state.answer()),
    clock,
    log: SILENT,
    isAway: () => state.isAway,
    isEmpty: () => isEmpty,
    changed() {},
    signal: closing.signal,
  });
  const node = { id: "a", address: "10.0.0.1:80", metadata };
  const service = { name: "shop", version: "1", metadata: {}, endpoints: [], nodes: [node] };
  const add = () => (nodes.add({ node, service, respondedAt }), clock.advance(0));
  return { clock, closing, state, nodes, service, add, isKept: () => nodes.addTo([]).length > 0 };
}

test("only a node is asked that runs muon, has written its record, and has been called", async () => {
  for (
    const how of [{ metadata: { registry: "etcd" } }, { metadata: { muon: "muon.v1" } }, {
      respondedAt: -Infinity,
    }]
  ) {
    const { add, state } = missing(how);
    await add();
    assert.deepEqual(state.timeouts, []);
  }
});

test("only a ready node that says so is kept", async () => {
  for (
    const answer of [LOST, null, { status: "ok" }, { ...LOST, status: "stopping" }, { ...LOST, unready: {} }]
  ) {
    const { add, state, isKept } = missing();
    state.answer = () => answer;
    await add();
    assert.equal(isKept(), answer === LOST);
  }
});

test("calls wait a little longer for the record of the last node if it was blocked", async () => {
  for (const [isEmpty, late, waits] of [[true, 600, true], [true, 400, false], [false, 600, false]]) {
    const { add, state, clock, nodes } = missing({ isEmpty });
    state.answer = () => sleep(clock, late).then(() => ({ status: "ok" }));
    await add();
    await clock.advance(3_000);
    assert.deepEqual([nodes.nextAnswer !== undefined, state.timeouts], [waits, [isEmpty ? 30_000 : 2_000]]);
    await clock.advance(600);
    assert.equal(nodes.nextAnswer, undefined);
  }
});

test("a kept node stays while it is busy, or while this process cannot see its record come back", async () => {
  const { add, state, clock, isKept } = missing();
  await add();
  state.answer = () => Promise.reject(new MuonError("deadline_exceeded", "no answer"));
  await clock.advance(3 * RETAINED_NODE_CHECK_INTERVAL);
  Object.assign(state, { answer: () => ({ status: "ok" }), isAway: true });
  await clock.advance(3 * RETAINED_NODE_CHECK_INTERVAL);
  assert.equal(isKept(), true);
  state.isAway = false;
  await clock.advance(2 * RETAINED_NODE_CHECK_INTERVAL);
  assert.deepEqual([isKept(), clock.pending], [false, 0]);
});

test("the questions end when the record is back, and when the selector is closed", async () => {
  for (const isBack of [true, false]) {
    const { add, state, clock, nodes, service, closing } = missing();
    await add();
    if (isBack) assert.deepEqual(nodes.addTo([service]), [service]);
    else closing.abort();
    await clock.advance(3 * RETAINED_NODE_CHECK_INTERVAL);
    assert.deepEqual([state.timeouts.length, clock.pending], [1, 0]);
  }
});
