import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Neighbour, Neighbours } from "./neighbours.ts";

test("a stop waits for the calls of an older copy of muon, which does not report its methods", async () => {
  const neighbours = new Neighbours();
  const older = { progress: { calls: Promise.withResolvers(), events: Promise.withResolvers() } };
  neighbours.add(older);
  let isFinished = false;
  const finished = new Neighbour({ neighbours }).finished("methods", new AbortController().signal)
    .then(() => isFinished = true);
  await nextTurn();
  assert.equal(isFinished, false);
  older.progress.calls.resolve();
  await finished;
});
