import assert from "node:assert/strict";
import { test } from "node:test";
import { Backlog, STALL_TIMEOUT } from "./backlog.ts";

/** Its 32nd part, which a search frees beyond the need, is 100 bytes. */
const LIMIT = 3_200;

/** Fills a backlog with equal streams, each on a connection of its own, which have stalled at these times. */
function full(...times: number[]) {
  const backlog = new Backlog(LIMIT);
  const state = { ended: [] as number[], searches: 0 };
  backlog.bytes = LIMIT;
  backlog.sources.add(() => (state.searches++, []));
  for (const stalledSince of times) {
    const shed = () => {
      state.ended.push(stalledSince);
      backlog.bytes -= LIMIT / times.length;
    };
    backlog.sources.add(() => state.ended.includes(stalledSince) ? [] : [{ stalledSince, shed }]);
  }
  return { backlog, state };
}

test("bytes that fit exactly end no stream", () => {
  const { backlog, state } = full(0);
  backlog.bytes -= 10;
  assert.equal(backlog.makeRoom(10, STALL_TIMEOUT), true);
  assert.deepEqual(state.ended, []);
});

test("the streams that have stalled first are ended, and only as many as free the need and a 32nd of the limit", () => {
  for (const [needed, ended] of [[700, [10]], [701, [10, 20]]] as const) {
    const { backlog, state } = full(30, 10, 40, 20);
    assert.equal(backlog.makeRoom(needed, 40 + STALL_TIMEOUT), true);
    assert.deepEqual(state.ended, ended);
  }
});

test("a stream that was read within the last second stays, even if the bytes then do not fit", () => {
  for (const [needed, fits] of [[LIMIT / 2, true], [LIMIT / 2 + 1, false]] as const) {
    const { backlog, state } = full(0, 1);
    assert.equal(backlog.makeRoom(needed, STALL_TIMEOUT), fits);
    assert.deepEqual(state.ended, [0]);
  }
});

test("after a search that has found no stalled stream, bytes are refused without a search for 100 ms", () => {
  const { backlog, state } = full(0, 1);
  assert.equal(backlog.makeRoom(1, STALL_TIMEOUT - 1), false);
  assert.equal(backlog.makeRoom(1, STALL_TIMEOUT + 98), false);
  assert.equal(state.searches, 1);
  assert.equal(backlog.makeRoom(1, STALL_TIMEOUT + 99), true);
  assert.equal(
    backlog.makeRoom(LIMIT, STALL_TIMEOUT + 99),
    true,
    "a search that has found one causes no pause",
  );
});
