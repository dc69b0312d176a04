import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { IDENTIFY_STATEMENT } from "./connection.ts";
import { PoolShare, poolSizeOf } from "./pool_share.ts";
import { CONNECTION_USAGE_STATEMENT } from "./server_capacity.ts";

const DEFAULT = poolSizeOf({ max: 3, hasMax: false }, 1);

/** A package whose statements take as many ms as their first parameter says. `server.limit` is the role's limit. */
function world() {
  const clock = new VirtualClock();
  const server = { limit: Infinity, open: new Set(), losses: 0, used: 1, pid: 1 };
  function postgres(options) {
    const connection = { options, sent: [], channels: [] };
    const ended = Promise.withResolvers();
    const login = server.open.size < server.limit
      ? server.open.add(connection)
      : Promise.reject({ code: "53300" });
    let last = Promise.resolve(login);
    const unsafe = (sql, [ms] = []) => ({
      execute() {
        if (sql === CONNECTION_USAGE_STATEMENT.sql) {
          return last.then(() => Object.assign([{ ...server }], { state: { pid: 1 } }));
        }
        connection.sent.push(sql);
        last = last.then(() => ms && sleep(clock, ms)).then(() => ({ connection, at: clock.now() - began }));
        return Promise.race([last, ended.promise]);
      },
    });
    ended.promise.catch(() => {});
    return {
      unsafe,
      listen: (channel, _, began) =>
        last.then(() => {
          const { channels } = connection;
          channels.push(channel);
          began();
          return { unlisten: () => channels.splice(channels.indexOf(channel), 1) };
        }),
      end: () => (server.open.delete(connection), ended.reject({ code: "CONNECTION_DESTROYED" })),
    };
  }
  const began = clock.now();
  function share(max, { size = DEFAULT, settings = {}, pipelines = true, isSlow = false } = {}) {
    const own = new PoolShare({ postgres, server: "db", settings, clock }, {
      max,
      size,
      isSlow,
      onLoss: () => server.losses++,
    });
    return Object.assign(own, {
      pipelines,
      run: (ms, more?) => own.query({ sql: `${ms}`, parameters: [ms], ...more }),
    });
  }
  const after = async (ms, ...work) => (await Promise.all([Promise.all(work), clock.advance(ms)]))[0];
  return { clock, server, share, after };
}

test("busy borrowers take turns on three connections, and one with a single connection keeps its order", async () => {
  const { server, share, after } = world();
  const work = [3, 3, 1, 1, 1].flatMap((max) => {
    const borrower = share(max);
    let [sent, ended] = [0, 0];
    return Array.from({ length: 8 }, async (_, caller) => {
      for (let at = 0; at < 1_000;) {
        const [number, before] = [sent++, at];
        ({ at } = await borrower.run(1 + caller % 3));
        assert.ok(at - before < 100 && server.open.size <= 3 && borrower.held.size <= max);
        if (max === 1) assert.equal(number, ended++);
      }
    });
  });
  await after(1_200, ...work);
  assert.equal(server.open.size, 3);
});

test("a busy pool grows while the server has room, and shrinks when the server is crowded or the work ends", async () => {
  const { clock, server, share, after } = world();
  let isBusy = true;
  const work = Array.from({ length: 6 }, async () => {
    const borrower = share(1);
    while (isBusy) await borrower.run(50);
  });
  for (
    const [used, pid, size] of [[0.6, 1, 3], [0.4, 1, 7], [0.6, 1, 7], [0.8, 1, 3], [0, 1, 7]]
  ) {
    Object.assign(server, { used, pid });
    await clock.advance(7_000);
    assert.equal(server.open.size, size, `at ${used}`);
  }
  isBusy = false;
  await after(5_100, ...work);
  assert.equal(server.open.size, 3);
});

test("behind a pooler, a busy pool has a connection for all that its quick borrowers may run at once", async () => {
  const { clock, server, share, after } = world();
  server.pid = "pooled";
  let isBusy = true;
  const borrowers = [3, 1, 3, 1, 1].map((max) => share(max, { pipelines: false }));
  const work = [...borrowers, share(3, { isSlow: true, pipelines: false })].flatMap((borrower) =>
    Array.from({ length: 4 }, async () => {
      while (isBusy) await borrower.run(50);
    })
  );
  await clock.advance(7_000);
  assert.equal(server.open.size, 9);
  isBusy = false;
  await after(6_000, ...work);
  assert.equal(server.open.size, 3);
});

test("slow borrowers leave the last connection to the others, also while the pool shrinks", async () => {
  for (const limit of [2, 3, 4]) {
    const { clock, server, share, after } = world();
    server.limit = limit;
    const writes = share(1);
    for (const searches of [1, 2].map(() => share(3, { isSlow: true, pipelines: limit < 4 }))) {
      for (let n = 0; n < 4; n++) void searches.run(60_000);
    }
    await clock.advance(1_000);
    assert.equal([...server.open].filter(({ sent }) => sent.includes("60000")).length, limit - 1);
    server.limit = 0;
    await clock.advance(19_000);
    assert.equal((await after(1, writes.run(1)))[0].at, 20_001);
  }
});

test("a statement waits behind another only if its own borrower has no connection left", async () => {
  const { share, after } = world();
  const [reads, writes] = [share(2), share(1)];
  const results = await after(300, writes.run(200), reads.run(200), reads.run(1), writes.run(1));
  assert.deepEqual(results.map(({ at }) => at), [200, 200, 1, 201]);
});

test("a process that saves statements stays on one connection, unless that is stuck or another borrower needs it", async () => {
  const { clock, server, share, after } = world();
  clock.savesStatements = true;
  const [reads, writes] = [share(3), share(1)];
  await after(10, reads.run(1));
  await after(100, reads.run(20), reads.run(20));
  assert.equal(server.open.size, 1);
  const stuck = reads.run(1_000);
  await clock.advance(300);
  const others = await after(10, reads.run(1), writes.run(1));
  assert.ok(others.every(({ connection }) => connection !== [...server.open][0]));
  await after(3_000, stuck);
  assert.deepEqual([server.open.size, server.losses], [1, 0]);
});

test("a long queue is spread over the connections of its borrower", async () => {
  const { share, after } = world();
  const reads = share(2);
  await after(1, reads.run(1), reads.run(1));
  assert.deepEqual((await after(4, ...[1, 1, 1, 1].map((ms) => reads.run(ms)))).map(({ at }) => at), [
    2,
    2,
    3,
    3,
  ]);
});

test("a stalled pool opens a further connection for a while, unless the address has max", async () => {
  for (const [size, waited] of [[DEFAULT, 251], [poolSizeOf({ max: 2, hasMax: true }, 1), 1_001]]) {
    const { clock, server, share, after } = world();
    const [slow, reads] = [share(3, { size }), share(1, { size })];
    for (const start of [0, 8_000]) {
      void [1, 2, 3].map(() => slow.run(1_000));
      await clock.advance(0);
      assert.equal((await after(7_000, reads.run(1)))[0].at, start + waited);
      await after(1_000, reads.run(1));
      assert.equal(server.open.size, 3);
    }
  }
});

test("a pool keeps the further connection for as long as the others are stalled", async () => {
  const { share, after } = world();
  const [locked, reads] = [share(3), share(1)];
  void [1, 2, 3].map(() => locked.run(60_000));
  await after(0);
  await after(10_000, reads.run(1));
  assert.equal((await after(1_000, reads.run(1)))[0].at, 10_001);
});

test("a borrower with a long queue lets the others have the next free connection", async () => {
  const { share, after } = world();
  const how = { size: { usual: 1, most: 1 }, pipelines: false };
  const [first, second] = [share(1, how), share(1, how)];
  const results = await after(10, ...[first, first, first, second, second].map((one) => one.run(1)));
  assert.deepEqual(results.map(({ at }) => at), [1, 3, 5, 2, 4]);
});

test("a pool is forgotten with its last borrower, so the next one logs in with its own settings", async () => {
  const { share } = world();
  for (const pass of [() => "secret", () => "secret"]) {
    const only = share(1, { settings: { pass } });
    assert.equal((await only.run(0)).connection.options.pass, pass);
    await only.close();
  }
});

test("only equal logins share a connection", async () => {
  const { share, after } = world();
  const connectionOf = async (settings) => (await after(1, share(1, { settings }).run(1)))[0].connection;
  const login = () => ({ user: "a", pass: () => "secret", ssl: {} });
  const first = await connectionOf(login());
  assert.equal(await connectionOf(login()), first);
  for (const change of [{ user: "b" }, { pass: () => "wrong" }, { ssl: { checkServerIdentity() {} } }]) {
    assert.notEqual(await connectionOf({ ...login(), ...change }), first);
  }
});

test("at a role's limit, a pool does with what it has, makes room for others, and grows again", async () => {
  const { clock, server, share, after } = world();
  const reads = share(3);
  const connections = async () =>
    new Set((await after(30, ...[10, 10, 10].map((ms) => reads.run(ms)))).map(({ connection }) => connection))
      .size;
  server.limit = 2;
  const builder = share(1, { size: { usual: 1, most: 1 } });
  for (const need of [() => builder.run(0), () => reads.listen("a", () => {})]) {
    assert.equal(await connections(), 2);
    await assert.rejects(need(), { code: "53300" });
    await need();
    server.limit++;
    assert.equal(await connections(), 1);
    await clock.advance(60_000);
  }
});

test("a borrower that leaves fails only its own statements, and the others get new connections", async () => {
  const { clock, server, share, after } = world();
  const stays = share(2);
  let missed = 0;
  await stays.listen("stays", () => missed++);
  for (const round of [2, 3]) {
    const leaves = share(1, { pipelines: false });
    await leaves.listen("leaves", () => {});
    const outcomes = [stays.run(50), leaves.run(50), leaves.run(50), stays.run(1)]
      .map((result) => result.then(() => "done", ({ code }) => code));
    await clock.advance(10);
    const old = new Set(server.open);
    assert.equal(old.size, 4);
    server.limit = 0;
    await leaves.close();
    assert.deepEqual(await after(500, ...outcomes), ["done", "CONNECTION_DESTROYED", "NOT_SENT", "done"]);
    server.limit = Infinity;
    await clock.advance(200);
    assert.ok(server.open.isDisjointFrom(old));
    assert.deepEqual([missed, [...server.open].map(({ channels }) => channels)], [round, [["stays"]]]);
  }
  await stays.close();
  assert.equal(server.open.size, 0);
});

test("a borrower that is done closes only a connection on which its statement is stuck", async () => {
  const { clock, server, share, after } = world();
  const stays = share(3);
  await stays.listen("stays", () => {});
  for (const [ms, outcome, kept] of [[50, "done", 4], [9_000, "CONNECTION_DESTROYED", 3], [50, "done", 4]]) {
    await after(10, ...[1, 1, 1].map((ms) => stays.run(ms)));
    const done = share(1, { pipelines: false });
    await done.listen("done", () => {});
    const outcomes = [done.run(ms), done.run(1)].map((result) =>
      result.then(() => "done", ({ code }) => code)
    );
    await clock.advance(10);
    const old = new Set(server.open);
    assert.deepEqual(await after(500, ...outcomes, done.release()), [outcome, "NOT_SENT", undefined]);
    assert.deepEqual([server.open.intersection(old).size, server.losses], [kept, 0]);
    assert.deepEqual([...server.open].flatMap(({ channels }) => channels), ["stays"]);
  }
  await stays.release();
  assert.equal(server.open.size, 0);
});

test("a slow borrower that is done makes room at once, and the last listener closes its connection", async () => {
  const { clock, server, share, after } = world();
  const size = { usual: 2, most: 2 };
  const [reads, searches] = [share(2, { size }), share(1, { size, isSlow: true })];
  await searches.listen("a", () => {});
  const search = assert.rejects(searches.run(9_000));
  void reads.run(9_000);
  await clock.advance(1);
  const [{ at }] = await after(1_000, reads.run(1), searches.release(), search);
  assert.deepEqual([at, server.open.size], [2, 2]);
});

test("after the loss of the last connection, a waiting statement is not sent", async () => {
  const { clock, server, share, after } = world();
  const writes = share(1, { pipelines: false });
  for (let round = 0; round < 2; round++) {
    const work = [writes.run(10), assert.rejects(writes.run(1), { code: "NOT_SENT" })];
    await clock.advance(1);
    server.losses = 0;
    [...server.open][0].options.onclose();
    assert.equal(server.losses, 1);
    await after(20, ...work);
  }
});

test("a waiting statement is not sent after its signal", async () => {
  const { clock, server, share, after } = world();
  const searches = share(1, { pipelines: false });
  const abort = new AbortController();
  const work = [searches.run(10), assert.rejects(searches.run(5, { signal: abort.signal })), searches.run(1)];
  await clock.advance(1);
  abort.abort();
  await after(20, ...work);
  assert.deepEqual([...server.open][0].sent, [IDENTIFY_STATEMENT.sql, "10", "1"]);
});

test("each connection discards its plans after 500 prepared statements", async () => {
  const { server, share } = world();
  const reads = share(1);
  for (let n = 0; n < 2_200; n++) await reads.run(0, { prepare: n % 2 === 0 });
  assert.equal([...server.open][0].sent.filter((sql) => sql === "DISCARD PLANS").length, 2);
});

test("a connection that completes statements does not hide the silence of another", async () => {
  const { clock, server, share } = world();
  const reads = share(1);
  for (const ms of [10, 1_000]) reads.run(ms).catch(() => {});
  await clock.advance(0);
  const echo = createServer((socket) => socket.on("error", () => {}).pipe(socket)).listen(0, "127.0.0.1");
  await once(echo, "listening");
  try {
    const socket = await [...server.open][0].options.socket({
      host: ["127.0.0.1"],
      port: [echo.address().port],
    });
    reads.hasReceived();
    for (const completes of [true, false]) {
      socket.write("x");
      await once(socket, "data");
      await clock.advance(10);
      assert.deepEqual([reads.hasReceived(), reads.hasReceived()], [!completes, false]);
    }
  } finally {
    await reads.close();
    echo.close();
  }
});
