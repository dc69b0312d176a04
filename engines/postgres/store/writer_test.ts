/** Which statements the writer sends, and when. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { WRITE_ONE_SQL } from "./sql.ts";
import { PostgresWriter } from "./writer.ts";

const put = (key, more = {}) => [{ key, value: utf8("1"), ...more }];

/** A writer on a server that waits for `gates.connected` and `gates.responded`. */
function setUp() {
  const clock = new VirtualClock();
  const sent = [];
  const announced = [];
  const removed = [];
  const gates = { connected: undefined, responded: undefined, runs: 0 };
  const session = {
    query: (_statement, [keys]) => Promise.resolve(removed.push(JSON.parse(keys))),
    async prepared(statement, [first]) {
      if (statement.includes("pg_notify")) return void announced.push(JSON.parse(first));
      const sweeps = statement.includes("muon_kv_write");
      const keys = sweeps ? JSON.parse(first).flat().map(({ key }) => key) : [first];
      sent.push({ sweeps, keys });
      await gates.responded;
      if (keys.includes("refused")) throw new Error("refused");
      if (keys.includes("cut")) throw new MuonError("unavailable", "cut");
      return keys.map(() => ({ revision: "7" }));
    },
  };
  const run = async (work) => {
    gates.runs++;
    await gates.connected;
    return await work(session, { version: 2 });
  };
  const writer = new PostgresWriter({ run, [Symbol.asyncDispose]() {} }, clock);
  /** Sends commits behind a first write, so that they can share a transaction. Returns how each commit ended. */
  const together = async (...commits) => {
    const results = await Promise.allSettled([put("first"), ...commits].map((steps) => writer.commit(steps)));
    await clock.advance(1);
    sent.shift();
    return results.slice(1).map(({ value }) => value ?? "failed");
  };
  return { clock, sent, announced, removed, gates, session, writer, together };
}

/** Options as a bucket gives them: the signal must be read only after the abort. */
function operation() {
  return {
    aborted: false,
    get signal() {
      assert.ok(this.aborted, "the signal was created");
      return AbortSignal.abort(new Error("too late"));
    },
  };
}

test("a commit that is aborted while the writer connects, or behind another commit, is not sent", async () => {
  const { writer, sent, gates } = setUp();
  const connecting = Promise.withResolvers();
  gates.connected = connecting.promise;
  const options = operation();
  const commits = ["connecting", "behind"].map((key) =>
    assert.rejects(writer.commit(put(key), options), /too late/)
  );
  options.aborted = true;
  connecting.resolve();
  await Promise.all(commits);
  assert.equal(gates.runs, 1, "an aborted commit waits for no connection");
  assert.equal(await writer.commit(put("wanted"), operation()), 7);
  assert.deepEqual(sent.flatMap(({ keys }) => keys), ["wanted"]);
});

test("a commit that is aborted before its response does not succeed", async () => {
  const { writer, sent, gates, clock } = setUp();
  const responding = Promise.withResolvers();
  gates.responded = responding.promise;
  const options = operation();
  const commit = writer.commit(put("a"), options);
  await clock.advance(1);
  assert.equal(sent.length, 1);
  options.aborted = true;
  responding.resolve();
  await assert.rejects(commit, /too late/);
});

test("a single write between two sweeps keeps its condition", async () => {
  const { writer, session } = setUp();
  await writer.commit(put("sweeps"));
  const statements = [];
  session.prepared = (statement, values) => (statements.push([statement, values[3]]), Promise.resolve([]));
  for (const revision of [undefined, 0, 5]) {
    assert.equal(await writer.commit(put("a", { revision })), undefined);
  }
  assert.deepEqual(statements, [
    [WRITE_ONE_SQL.always, undefined],
    [WRITE_ONE_SQL.ifMissing, undefined],
    [WRITE_ONE_SQL.ifRevision, 5],
  ]);
});

test("a plain signal ends the wait for a silent server", async () => {
  const { writer, gates, clock } = setUp();
  gates.responded = new Promise(() => {});
  const ending = new AbortController();
  const commit = writer.commit(put("a"), { signal: ending.signal });
  await clock.advance(1);
  ending.abort(new Error("too late"));
  await assert.rejects(commit, /too late/);
});

test("a write sweeps once a second, and often enough to keep up with entries that expire", async () => {
  const { writer, sent, clock } = setUp();
  const sweepsIn = async (writes, more) => {
    for (let n = 0; n < writes; n++) await writer.commit(put("a", more));
    return sent.splice(0).filter(({ sweeps }) => sweeps).length;
  };
  assert.equal(await sweepsIn(600), 1);
  await clock.advance(999);
  assert.equal(await sweepsIn(1), 0);
  await clock.advance(1);
  assert.equal(await sweepsIn(2), 1);
  assert.equal(await sweepsIn(600, { ttl: 10 }), 2);
});

test("all steps of a commit are sent, and so are all commits that share a transaction", async () => {
  const { together, sent } = setUp();
  await together([...put("a"), ...put("b")]);
  assert.deepEqual(sent.splice(0).map(({ keys }) => keys), [["a", "b"]]);
  await together(put("c"), put("d"));
  assert.deepEqual(sent.map(({ keys }) => keys), [["c", "d"]]);
});

test("a transaction takes no further commit once it has 1 MiB", async () => {
  const { together, sent } = setUp();
  await together(...["a", "b", "c"].map((key) => put(key, { value: new Uint8Array(2 ** 19) })));
  assert.deepEqual(sent.map(({ keys }) => keys), [["a", "b"], ["c"]]);
});

test("a commit that the server refuses does not fail the others of its transaction", async () => {
  const { together } = setUp();
  assert.deepEqual(await together(put("a"), put("refused"), put("b")), [7, "failed", 7]);
});

test("a transaction whose result is unknown is not sent again", async () => {
  const { together, sent } = setUp();
  assert.deepEqual(await together(put("a"), put("cut")), ["failed", "failed"]);
  assert.equal(sent.length, 1);
});

test("only the rows of deleted outbox events are removed at once", async () => {
  const { together, removed } = setUp();
  await together(
    put("muon.outbox/1", { value: null }),
    put("muon.outbox/2"),
    put("orders/1", { value: null }),
  );
  assert.deepEqual(removed, [["muon.outbox/1"]]);
});

test("the first change is announced at once, and later changes at the latest when the writer closes", async () => {
  const { writer, announced } = setUp();
  await writer.commit(put("orders/1"));
  await writer.commit(put("users/1"));
  assert.deepEqual(announced, [["orders"]]);
  await writer[Symbol.asyncDispose]();
  assert.deepEqual(announced, [["orders"], ["users"]]);
});
