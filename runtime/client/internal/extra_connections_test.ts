import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../base/model/errors.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import type { Connection, Transport } from "../../transport/transport.ts";
import { CONNECTION_IDLE, ConnectionPool, EXTRA_PAUSE } from "./connection_pool.ts";
import { EXTRA_CONNECTIONS } from "./extra_connections.ts";
import { countUnanswered, PROGRESS_CHECK_INTERVAL } from "./unanswered_calls.ts";

const NODE = { id: "a", address: "a:1", metadata: { muon: "muon.v1" } };
/** Calls that a connection has room for. */
const ROOM = 4;

class FakeConnection {
  inflight = 0;
  accepting = true;
  readonly #closed = Promise.withResolvers<undefined>();
  readonly closed = this.#closed.promise;

  get load() {
    return this.inflight / ROOM;
  }

  async drain() {}

  [Symbol.asyncDispose]() {
    this.accepting = false;
    this.#closed.resolve(undefined);
  }
}

function createPool() {
  const clock = new VirtualClock();
  const connections: FakeConnection[] = [];
  const node = { refuses: false, dials: 0 };
  const transport: Transport = {
    name: "fake",
    speaks: () => true,
    dial() {
      node.dials++;
      if (node.refuses) return Promise.reject(new Error("too many open files"));
      connections.push(new FakeConnection());
      return Promise.resolve(connections.at(-1) as unknown as Connection);
    },
  };
  const pool = new ConnectionPool([transport], { clock, run: (callback, ...args) => callback(...args) });
  /** Makes calls that stay open. */
  const call = async (endpoint: string, { times = 1, streams = false } = {}) => {
    const method = { service: "feed", endpoint, streams };
    for (let made = 0; made < times;) {
      const connection = pool.open(NODE, undefined, method) as unknown as FakeConnection | undefined;
      if (connection === undefined) await pool.connect(NODE, { method });
      else {
        connection.inflight++;
        made++;
      }
    }
  };
  const calls = () => connections.map(({ inflight }) => inflight);
  return { clock, pool, node, connections, call, calls };
}

test("streams leave half of the first connection to calls, and each method fills only its own extra ones", async () => {
  const { call, calls } = createPool();
  await call("Feed", { times: 7, streams: true });
  assert.deepEqual(calls(), [2, 4, 1]);
  await call("Ping", { times: 3 });
  assert.deepEqual(calls(), [4, 4, 1, 1]);
});

test("a method that has all its extra connections waits on them, and another still gets one", async () => {
  const { call, calls } = createPool();
  await call("Hang", { times: 1_000 });
  assert.equal(calls().length, 1 + EXTRA_CONNECTIONS.ofMethod);
  assert.equal(calls()[0], ROOM);
  await call("Ping");
  assert.equal(calls().at(-1), 1);
});

test("calls wait on the connection that the unanswered calls of their method have filled, until these are answered", async () => {
  const { call, calls, clock, connections } = createPool();
  const count = (endpoint: string, connection: number) =>
    countUnanswered(connections[connection], { service: "feed", endpoint }, clock);
  await call("Hang", { times: ROOM });
  const answers = [count("Hang", 0), count("Hang", 0)];
  await call("Hang", { times: 2 });
  await clock.advance(PROGRESS_CHECK_INTERVAL);
  await call("Other", { times: ROOM });
  count("Other", 1);
  await call("Other");
  assert.deepEqual(calls(), [ROOM + 2, ROOM + 1]);
  answers.pop()();
  await call("Hang", { times: 4 });
  assert.deepEqual(calls(), [9, ROOM + 1, 1], "one call in nine has not filled it");
  answers.pop()();
  await call("Hang", { streams: true });
  assert.deepEqual(calls(), [9, ROOM + 1, 2]);
});

test("another method waits behind calls that are answered, and leaves calls that hang or fail", async () => {
  const answer = undefined;
  const cases = [
    { endings: undefined, waits: true },
    { endings: [answer], waits: true },
    { endings: [new MuonError("not_found", "no such row")], waits: true },
    { endings: [], waits: false },
    { endings: [new MuonError("canceled", "left")], waits: false },
    { endings: [new MuonError("deadline_exceeded", "late"), answer], waits: false },
    {
      endings: [answer, new MuonError("resource_exhausted", "overloaded", { notProcessed: true })],
      waits: false,
    },
  ];
  for (const [index, { endings, waits }] of cases.entries()) {
    const { call, calls, clock, connections } = createPool();
    await call("Write", { times: ROOM });
    const ends = [1, 2, 3].map(() =>
      countUnanswered(connections[0], { service: "feed", endpoint: "Write" }, clock)
    );
    endings?.forEach((error) => ends.pop()(error));
    if (endings !== undefined) await clock.advance(PROGRESS_CHECK_INTERVAL);
    await call("Commit");
    assert.deepEqual(calls(), waits ? [ROOM + 1] : [ROOM, 1], `case ${index}`);
  }
});

test("the answers of a method with few calls do not hide that the calls of another hang", async () => {
  const { call, calls, clock, connections } = createPool();
  await call("Hang", { times: ROOM });
  const count = (endpoint: string) => countUnanswered(connections[0], { service: "feed", endpoint }, clock);
  for (let i = 0; i < 10; i++) count("Hang");
  await call("Hang", { times: 6 });
  count("Ping")();
  await clock.advance(PROGRESS_CHECK_INTERVAL);
  await call("Ping");
  assert.deepEqual(calls(), [10, 1]);
});

test("another method waits behind the method that fills a connection, though a third has few calls there", async () => {
  const { call, calls, connections, clock } = createPool();
  await call("Write", { times: ROOM });
  connections[0].inflight = 16;
  for (const endpoint of ["Write", "Write", "Ping"]) {
    countUnanswered(connections[0], { service: "feed", endpoint }, clock);
  }
  await call("Commit");
  assert.deepEqual(calls(), [17]);
});

test("the count of unanswered calls leaves no timer once they are answered", async () => {
  const clock = new VirtualClock();
  const connection = Object.assign(new FakeConnection(), { inflight: ROOM });
  const ends = [1, 2].map(() => countUnanswered(connection, { service: "feed", endpoint: "Write" }, clock));
  for (const left of [1, 0]) {
    ends.pop()();
    await clock.advance(PROGRESS_CHECK_INTERVAL);
    assert.equal(clock.pending, left);
  }
});

test("methods that connect at once keep the limit of a node, and the rest use connections with room", async () => {
  const { call, calls } = createPool();
  await call("Hang", { times: ROOM });
  await Promise.all(Array.from({ length: 100 }, (_, n) => call(`Method${n}`)));
  assert.equal(calls().length, 1 + EXTRA_CONNECTIONS.inAll);
  assert.equal(Math.max(...calls()), ROOM);
});

test("extra connections are closed when they are idle, though calls go on", async () => {
  const { clock, connections, call } = createPool();
  await call("Feed", { times: 10, streams: true });
  connections[0].inflight = connections[2].inflight = 0;
  for (let i = 0; i < 2; i++) {
    await call("Feed", { streams: true });
    await clock.advance(CONNECTION_IDLE);
  }
  assert.deepEqual(connections.map(({ accepting }) => accepting), [true, true, false]);
});

test("if an extra connection cannot be opened, calls wait on the first, and the next attempt is made later", async () => {
  const { clock, node, call, calls } = createPool();
  await call("Hang", { times: ROOM });
  node.refuses = true;
  await call("Hang", { times: 3 });
  assert.deepEqual({ calls: calls(), dials: node.dials }, { calls: [ROOM + 3], dials: 2 });
  node.refuses = false;
  await clock.advance(EXTRA_PAUSE);
  await call("Hang");
  assert.deepEqual(calls(), [ROOM + 3, 1]);
});

test("no extra connection is opened before the node has told its limits", async () => {
  const { clock, connections, call, calls } = createPool();
  await call("Hang", { times: ROOM });
  const greeting = Promise.withResolvers<void>();
  Object.assign(connections[0], { greeting: greeting.promise });
  const made = call("Hang");
  await clock.advance(0);
  Object.defineProperty(connections[0], "load", { value: 0 });
  greeting.resolve();
  await made;
  assert.deepEqual(calls(), [ROOM + 1]);
});

test("a pool that is disposed closes its extra connections", async () => {
  const { clock, pool, connections, call } = createPool();
  await call("Hang", { times: 2 * ROOM });
  await pool[Symbol.asyncDispose]();
  assert.deepEqual(connections.map(({ accepting }) => accepting), [false, false]);
  assert.equal(clock.pending, 0);
});
