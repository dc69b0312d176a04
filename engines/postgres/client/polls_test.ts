import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { PostgresPolls } from "./polls.ts";

function setUp() {
  const clock = new VirtualClock();
  // Polls are merged only on a clock that does not say that it is virtual.
  const polls = new PostgresPolls({ after: clock.after.bind(clock) });
  const sent = [];
  const query = (statement, parameters) => {
    sent.push({ statement, parameters, ...Promise.withResolvers() });
    return sent.at(-1).promise;
  };
  return { clock, sent, ask: (sql, ...parameters) => polls.mayHold([sql, parameters], query) };
}

test("the questions of one moment share a statement, and only false is a no", async () => {
  const { clock, sent, ask } = setUp();
  const answers = Promise.all([ask("a = $1", 1), ask("b BETWEEN $1 AND $2", 2, 3), ask("c")]);
  await clock.advance(4);
  assert.deepEqual(sent.map(({ statement, parameters }) => [statement, parameters]), [
    ["SELECT (a = $1) AS holds0,\n(b BETWEEN $2 AND $3) AS holds1,\n(c) AS holds2", [1, 2, 3]],
  ]);
  sent[0].resolve([{ holds0: true, holds1: false, holds2: null }]);
  assert.deepEqual(await answers, [true, false, true]);
});

test("after a failure, each poll runs its own statement", async () => {
  const { clock, sent, ask } = setUp();
  const answers = Promise.all([ask("a"), ask("b")]);
  await clock.advance(4);
  sent[0].reject(new Error("the table of a is missing"));
  assert.deepEqual(await answers, [true, true]);
});

test("a statement that hangs holds up no poll, and gets no successor until it ends", async () => {
  const { clock, sent, ask } = setUp();
  const first = ask("a");
  await clock.advance(104);
  assert.deepEqual([await first, await ask("b"), sent.length], [true, true, 1]);
  sent[0].resolve([]);
  await clock.advance(1);
  const next = ask("c");
  await clock.advance(4);
  sent[1].resolve([{ holds0: false }]);
  assert.equal(await next, false);
});

test("only sessions of one process with the same login share their polls", () => {
  const [clock, other] = [new VirtualClock(), new VirtualClock()];
  const polls = PostgresPolls.shared(clock, "ann");
  assert.notEqual(PostgresPolls.shared(clock, "bob"), polls);
  assert.notEqual(PostgresPolls.shared(other, "ann"), polls);
  assert.equal(PostgresPolls.shared(clock, "ann"), polls);
});
