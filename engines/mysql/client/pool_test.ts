import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import { system } from "../../../mod.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { readMysqlAddress } from "./address.ts";
import { Connector } from "./connection.ts";
import { MysqlPool, type Workload } from "./pool.ts";

const address = await readMysqlAddress("mysql://shop@db.test/shop?ssl-mode=DISABLED", await system());

/** A pool whose package connects to nothing, and refuses logins beyond a limit. */
function poolWith(limit: number, errno = 1226) {
  const clock = new VirtualClock();
  const server = { limit, open: new Set(), logins: 0 };
  const createConnection = ({ keepAliveInitialDelay }) => {
    assert.equal(keepAliveInitialDelay, 60_000);
    const client = Object.assign(new EventEmitter(), {
      stream: { destroy: () => server.open.delete(client) },
      end() {},
      destroy() {},
    });
    server.logins++;
    queueMicrotask(() => {
      if (server.open.size >= server.limit) {
        return client.emit("error", Object.assign(new Error("no"), { errno }));
      }
      server.open.add(client);
      client.emit("connect");
    });
    return client;
  };
  const pool = new MysqlPool(new Connector({ createConnection }, address), clock);
  const take = async (workload: Workload, waitTimeout = 28_800_000) =>
    Object.assign(await pool.acquire(workload), { waitTimeout });
  return { pool, take, clock, server };
}

test("at the limit, workloads take turns without further logins, and the pool grows later", async () => {
  const { pool, take, clock, server } = poolWith(1);
  const workloads = { r: { connections: 2 }, w: { connections: 2 } };
  const only = await take(workloads.r);
  let order = "";
  for (const name of "rrrww") {
    take(workloads[name]).then((connection) => {
      order += name;
      pool.release(connection);
    });
  }
  await clock.advance(1_000);
  pool.release(only);
  await clock.advance(1_000);
  assert.deepEqual([order, server.logins], ["rwrwr", 4]);
  server.limit = 2;
  await clock.advance(4_000);
  assert.notEqual(await take(workloads.w), only);
});

test("a workload keeps its session, and nobody borrows an exclusive connection", async () => {
  const { pool, take, clock, server } = poolWith(2);
  const reads = { connections: 4 };
  const polls = { connections: 1, session: "same" } as const;
  const polled = await take(polls);
  pool.release(polled);
  const other = await take(reads);
  assert.equal(await take(reads), polled);
  const next = take(polls);
  pool.release(other);
  pool.release(polled);
  assert.equal(await next, polled);
  pool.release(polled);

  const dumps = [1, 2].map(() => ({ connections: 1, session: "exclusive" } as const));
  for (const dump of dumps) pool.release(await take(dump));
  await clock.advance(60_000);
  await assert.rejects(take(reads), /Raise that limit/);
  pool.leave(dumps[0]);
  assert.equal(server.open.size, 1);
  assert.ok(![polled, other].includes(await take(reads)));
});

test("after a refused password, work waits for its open connection, and fails without one", async () => {
  const { pool, take, clock } = poolWith(1, 1045);
  const reads = { connections: 2 };
  const only = await take(reads);
  await assert.rejects(take({ connections: 1 }), { errno: 1045 });
  const next = take(reads);
  await clock.advance(100);
  pool.release(only);
  assert.equal(await next, only);
});

test("an unused connection closes after 30 s, or before the server would close it", async () => {
  const { pool, take, clock, server } = poolWith(3);
  const reads = { connections: 3 };
  const [usual, brief] = await Promise.all([take(reads), take(reads, 10_000), take(reads)]);
  pool.release(usual);
  pool.release(brief);
  for (const [ms, open] of [[4_500, 3], [500, 2], [24_500, 2], [500, 1]]) {
    await clock.advance(ms);
    assert.equal(server.open.size, open);
  }
});

test("a connection closes soon if the work for which it was opened has got another", async () => {
  const { pool, take, clock, server } = poolWith(2);
  const reads = { connections: 2 };
  const first = await take(reads);
  const next = take(reads);
  pool.release(first);
  assert.equal(await next, first);
  await clock.advance(1_000);
  assert.deepEqual([server.logins, server.open.size], [2, 1]);
});
