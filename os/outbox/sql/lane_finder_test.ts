/** Which lanes a process searches, and how seldom it reads the whole backlog for that. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SteppedClock } from "../../../tests/support/stepped_time.ts";
import { LaneFinder } from "./lane_finder.ts";
import { COMMON_LANE } from "./rows.ts";

/** `heads`: the position of each lane's oldest event, the oldest of all first. A survey takes `surveyTime` ms. */
function startFinder({ own = [], surveyTime = 0 } = {}) {
  const clock = new SteppedClock();
  const state = { heads: new Map(), surveys: 0, searches: 0, started: new Set() };
  function read([sql, _mark, lane]) {
    if (!sql.includes("GROUP BY")) return state.searches++, state.heads.has(lane) ? [{}] : [];
    state.surveys++;
    clock.block(surveyTime);
    return Array.from(state.heads, ([lane, position]) => ({ lane, position }));
  }
  const onInterest = (lane) => state.started.add(lane);
  const finder = new LaneFinder({ read, sql: { mark: "refused" } }, { clock, own, onInterest });
  /** Looks at the table after some time, as the common lane's relay does. */
  async function look(ms, heads) {
    clock.block(ms);
    state.heads = new Map(Object.entries(heads));
    const [[lane, position] = []] = state.heads;
    await finder.found("broker", lane === undefined ? undefined : { lane, position });
  }
  return { clock, state, finder, look, has: (lane) => finder.hasEvents("broker", lane) };
}

test("while the common lane moves, a process without lanes surveys nothing", async () => {
  const { state, look } = startFinder();
  for (const position of "123456") await look(1_000, { [COMMON_LANE]: position, other: "9" });
  assert.equal(state.surveys, 0);
  await look(2_000, { [COMMON_LANE]: "6", other: "9" });
  assert.equal(state.surveys, 1);
});

test("a process finds its own lane behind a common lane that moves", async () => {
  const { state, look, has } = startFinder({ own: ["own"] });
  await look(0, { [COMMON_LANE]: "1", own: "8", other: "9" });
  assert.deepEqual([[...state.started], await has("own"), await has("other")], [["own"], true, false]);
});

test("surveys are a second apart, and take a fiftieth of the time at most", async () => {
  for (const [surveyTime, pause] of [[0, 1_000], [100, 5_000]]) {
    const { state, look } = startFinder({ surveyTime });
    await look(0, { other: "1" });
    await look(pause - surveyTime - 1, { other: "2" });
    assert.equal(state.surveys, 1);
    await look(1, { other: "3" });
    assert.equal(state.surveys, 2);
  }
});

test("the lane of another service is searched only after it has stood still for 2 s, and only for a while", async () => {
  const { clock, state, look, has } = startFinder();
  for (const position of "123") await look(3_000, { other: position });
  await look(1_999, { other: "3" });
  assert.deepEqual([await has("other"), state.searches, state.started.size], [false, 0, 0]);
  await look(1, { other: "3" });
  assert.deepEqual([await has("other"), [...state.started]], [true, ["other"]]);
  clock.block(7_000);
  assert.deepEqual([await has("other"), state.searches], [false, 1]);
});

test("an own lane is searched for as long as it has events, and then no more", async () => {
  const { clock, state, look, has } = startFinder({ own: ["own"] });
  await look(0, { own: "1", [COMMON_LANE]: "2" });
  for (const _minute of [1, 2]) {
    assert.deepEqual([await has("own"), await has(COMMON_LANE)], [true, true]);
    clock.block(60_000);
  }
  await look(0, {});
  assert.deepEqual([await has("own"), await has("own"), state.searches], [false, false, 5]);
});

test("after a page was published, the lane is read again without a search, once", async () => {
  const { state, finder, has } = startFinder();
  finder.published("other");
  assert.deepEqual([await has("other"), state.searches], [true, 0]);
  assert.deepEqual([await has("other"), state.searches], [false, 1]);
});
