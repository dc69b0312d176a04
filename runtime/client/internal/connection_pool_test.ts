import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import type { MuonError } from "../../base/model/errors.ts";
import type { Node } from "../../base/model/record/record.ts";
import type { Connection, Transport } from "../../transport/transport.ts";
import { CONNECTION_IDLE, ConnectionPool } from "./connection_pool.ts";

function nodeAt(address: string): Node {
  return { id: address, address, metadata: { muon: "muon.v1" } };
}

function createPool() {
  const clock = new VirtualClock();
  /** Connections as they are opened, and what happens to them. */
  const opened: {
    address: string;
    inflight: number;
    drained: boolean;
    closed: boolean;
    finish: () => void;
  }[] = [];
  const transport: Transport = {
    name: "fake",
    speaks: () => true,
    dial: ({ address }) => {
      const closed = Promise.withResolvers<MuonError | undefined>();
      const finished = Promise.withResolvers<void>();
      const state = { address, inflight: 0, drained: false, closed: false, finish: finished.resolve };
      opened.push(state);
      return Promise.resolve({
        accepting: true,
        get inflight() {
          return state.inflight;
        },
        closed: closed.promise,
        drain: () => {
          state.drained = true;
          return finished.promise;
        },
        [Symbol.asyncDispose]: () => {
          state.closed = true;
          closed.resolve(undefined);
          return Promise.resolve();
        },
      } as unknown as Connection);
    },
  };
  const pool = new ConnectionPool([transport], { clock, run: (callback, ...args) => callback(...args) });
  return { clock, pool, opened };
}

test("an idle connection is closed, and opened again for the next call", async () => {
  const { clock, pool, opened } = createPool();
  const [used, idle] = [nodeAt("a:1"), nodeAt("b:1")];
  const first = await pool.connect(idle, {});
  await pool.connect(used, {});
  for (let i = 0; i < 3; i++) {
    await clock.advance(CONNECTION_IDLE);
    assert.ok(pool.open(used), "it was used since the last time");
  }
  assert.deepEqual(opened.map(({ drained }) => drained), [true, false]);
  assert.equal(pool.open(idle), undefined, "no call is made over a connection that is being closed");
  assert.equal(opened[0]!.closed, false, "calls of the node over it may end first");
  opened[0]!.finish();
  await clock.advance(0);
  assert.equal(opened[0]!.closed, true);
  assert.notEqual(await pool.connect(idle, {}), first);
  await pool[Symbol.asyncDispose]();
  assert.ok(opened.every(({ closed }) => closed));
  assert.equal(clock.pending, 0);
});

test("a connection with a call in flight is not idle", async () => {
  const { clock, pool, opened } = createPool();
  await pool.connect(nodeAt("a:1"), {});
  opened[0]!.inflight = 1;
  await clock.advance(10 * CONNECTION_IDLE);
  assert.equal(opened[0]!.drained, false);
  opened[0]!.inflight = 0;
  await clock.advance(2 * CONNECTION_IDLE);
  assert.equal(opened[0]!.drained, true);
  await pool[Symbol.asyncDispose]();
});

test("without connections the pool sets no timer", async () => {
  const { clock, pool, opened } = createPool();
  assert.equal(clock.pending, 0);
  await pool.connect(nodeAt("a:1"), {});
  opened[0]!.finish();
  await clock.advance(3 * CONNECTION_IDLE);
  assert.equal(opened[0]!.closed, true);
  assert.equal(clock.pending, 0);
  await pool[Symbol.asyncDispose]();
});

test("a transport that does not allow it is dialled only for a call, and once at a time", async () => {
  const clock = new VirtualClock();
  const signals: AbortSignal[] = [];
  const opened = {
    accepting: true,
    closed: new Promise(() => {}),
    onSilence: () => assert.fail("it is watched"),
  };
  const dial = ({ address }, { signal }) =>
    address === "a:1" ? (signals.push(signal), new Promise(() => {})) : Promise.resolve(opened);
  const options = { clock, run: (callback, ...args) => callback(...args), accept() {} };
  const pool = new ConnectionPool([{ name: "line", speaks: () => true, dial }], options);
  assert.equal(await pool.connect(nodeAt("b:1"), {}), opened);
  const waiting = new AbortController();
  const connecting = assert.rejects(pool.connect(nodeAt("a:1"), { signal: waiting.signal }));
  await clock.advance(20_000);
  assert.deepEqual([signals.length, pool.silenceOf(nodeAt("a:1"), undefined)], [1, undefined]);
  waiting.abort();
  await connecting;
  await clock.advance(1_500);
  assert.equal(signals[0].aborted, true);
});
