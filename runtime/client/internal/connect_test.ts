import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { Connect, CONNECT_RETRY_INTERVAL, CONNECT_TICK, CONNECT_TIME_LIMIT } from "./connect.ts";

function connecting({ lingers = true, repeats = () => true } = {}) {
  const clock = new VirtualClock();
  const attempts = [];
  const connect = new Connect((signal) => {
    const { promise, resolve, reject } = Promise.withResolvers();
    const connection = {
      isClosed: false,
      [Symbol.asyncDispose]: () => Promise.resolve(void (connection.isClosed = true)),
    };
    attempts.push({ signal, connection, reject, succeed: () => resolve(connection) });
    return promise;
  }, { clock, lingers, repeats });
  const running = () => attempts.flatMap(({ signal }, index) => signal.aborted ? [] : [index]);
  return { clock, connect, attempts, running };
}

test("the first attempt stays beside the latest one, until the time limit", async () => {
  const { clock, connect, running } = connecting();
  await clock.advance(3 * CONNECT_RETRY_INTERVAL);
  assert.deepEqual(running(), [0, 3]);
  await clock.advance(CONNECT_TIME_LIMIT - 3 * CONNECT_RETRY_INTERVAL);
  await assert.rejects(connect.connection, { detail: "No connection within 120000 ms", notProcessed: true });
  assert.deepEqual([running(), clock.pending], [[], 0]);
});

for (const winner of [0, 1]) {
  test(`if attempt ${winner} succeeds, the other one is aborted, and closed if it succeeds all the same`, async () => {
    const { clock, connect, attempts, running } = connecting();
    await clock.advance(CONNECT_RETRY_INTERVAL);
    attempts[winner].succeed();
    attempts[1 - winner].succeed();
    assert.equal(await connect.connection, attempts[winner].connection);
    await clock.advance(0);
    assert.deepEqual(attempts.filter(({ connection }) => connection.isClosed), [attempts[1 - winner]]);
    assert.deepEqual([running(), clock.pending], [[winner], 0]);
  });
}

test("only the failure of the first attempt counts, because a busy node may refuse a further one", async () => {
  const { clock, connect, attempts } = connecting();
  await clock.advance(CONNECT_RETRY_INTERVAL);
  attempts[1].reject(new Error("too many connections"));
  await clock.advance(0);
  assert.equal(connect.isOver, false);
  attempts[0].reject(new Error("reset"));
  await assert.rejects(connect.connection, /reset/);
});

test("a connect that must not linger ends soon after it was last wanted", async () => {
  const { clock, connect, running } = connecting({ lingers: false });
  for (let i = 0; i < 4; i++) {
    await clock.advance(CONNECT_TICK);
    connect.want();
  }
  await clock.advance(1_000);
  assert.deepEqual(running(), [0]);
  await clock.advance(CONNECT_TICK);
  assert.deepEqual([running(), clock.pending], [[], 0]);
});
