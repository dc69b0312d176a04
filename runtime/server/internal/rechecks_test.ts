import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing.ts";
import { MuonError } from "../../base/model/errors.ts";
import { MAX_UNCHECKED_TIME, RECHECK_INTERVAL, repeatCheck, stopCall } from "./rechecks.ts";

function start(check) {
  const clock = new VirtualClock();
  const ends = [];
  const { cancel } = repeatCheck(clock, check, ({ status }) => ends.push(status));
  const after = async (ms) => {
    for (let passed = 0; passed < ms; passed += RECHECK_INTERVAL) await clock.advance(RECHECK_INTERVAL);
    return ends;
  };
  return { after, cancel };
}

test("a call outlasts checks that fail or hang, but not for a minute", async () => {
  for (const fault of [() => Promise.reject(new Error("away")), () => new Promise(() => {})]) {
    let check = () => {};
    const { after } = start(() => check());
    assert.deepEqual(await after(2 * MAX_UNCHECKED_TIME), []);
    check = fault;
    assert.deepEqual(await after(MAX_UNCHECKED_TIME - RECHECK_INTERVAL), []);
    assert.deepEqual(await after(RECHECK_INTERVAL), ["unavailable"]);
  }
});

test("slow refusals end a call once, and not at all if it is over", async () => {
  for (const isOver of [false, true]) {
    const decision = Promise.withResolvers();
    let checks = 0;
    const { after, cancel } = start(() => (checks++, decision.promise));
    await after(2 * RECHECK_INTERVAL);
    if (isOver) cancel();
    decision.reject(new MuonError("permission_denied", "no"));
    await decision.promise.catch(() => {});
    assert.deepEqual([await after(MAX_UNCHECKED_TIME), checks], [isOver ? [] : ["unauthenticated"], 2]);
  }
});

test("a program's own transport fails the call", () => {
  const failures = [];
  for (const over of [false, true]) stopCall({ over, fail: (error) => failures.push(error) }, "ended");
  assert.deepEqual(failures, ["ended"]);
});
