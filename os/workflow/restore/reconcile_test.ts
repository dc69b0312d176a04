import assert from "node:assert/strict";
import { test } from "node:test";
import { reconcile } from "./reconcile.ts";

test("a parked run is woken unless its run record has the names and times of all open tasks of its journal", () => {
  const tasks = (times) => Object.entries(times).map(([name, until]) => ({ type: "sleep", name, until }));
  const journalEntries = [
    { kind: "start", time: 0 },
    ...tasks({ a: 50, b: 60 }).map((task) => ({ ...task, kind: "open", time: 0 })),
  ];
  const dueWith = (times) => {
    const runRecord = { state: "waiting", inbox: [], due: 50, open: tasks(times) };
    return reconcile({ runRecord, journalEntries, hasGap: false, signals: new Map() }, 7).runRecord.due;
  };
  assert.equal(dueWith({ b: 60, a: 50 }), 50);
  assert.deepEqual([{ a: 50 }, { a: 50, b: 70 }, { a: 50, c: 60 }].map(dueWith), [7, 7, 7]);
});

test("a gap in the journal blocks a run, also if its run record agrees with the rest", () => {
  const run = {
    runRecord: { state: "running", inbox: [] },
    journalEntries: [{ kind: "start", time: 0 }],
    signals: new Map(),
  };
  const { runRecord, loss } = reconcile({ ...run, hasGap: true }, 7);
  assert.equal(runRecord.state, "blocked");
  assert.match(loss, /a part of its journal/);
});
