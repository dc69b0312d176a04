import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { system } from "../../../mod.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { readPostgresAddress } from "./address.ts";
import { PostgresClient } from "./pool.ts";
import { type Postgres, PostgresLink } from "./postgres.ts";

/** A package that connects to nothing. */
const postgres = (() => ({
  unsafe: () => ({
    execute: () => Promise.resolve(Object.assign([{ pid: 1, only: "off" }], { state: { pid: 1 } })),
  }),
  end: () => Promise.resolve(),
})) as unknown as Postgres;

test("work may wait long behind other work, and all work fails together when the server falls silent", async () => {
  const clock = new VirtualClock();
  const address = await readPostgresAddress(
    "postgres://shop:secret@db.test/shop?sslmode=disable",
    await system(),
  );
  await using link = new PostgresLink({
    postgres,
    address,
    clock,
    connections: 1,
    prepare: () => Promise.resolve(),
  });
  const outcomes: string[] = [];
  for (const seconds of [9, 18, 27, 100, 101]) {
    link.run(() => sleep(clock, seconds * 1_000), { writes: true })
      .then(() => outcomes.push("done"), (error) => outcomes.push(error.failure));
  }
  await clock.advance(36_000);
  assert.deepEqual(outcomes, ["done", "done", "done"]);
  await clock.advance(2_000);
  assert.deepEqual(outcomes.slice(3), ["unknown", "unknown"]);
});

/** A client whose package only records the options of its pools. The statement "refused" exceeds the role's limit. */
function recordingClient() {
  const clock = new VirtualClock();
  const pools = [];
  const postgres = (options) => {
    pools.push(options);
    const respond = (statement) =>
      statement === "refused" ? Promise.reject({ code: "53300" }) : Promise.resolve({ state: { pid: 1 } });
    return { unsafe: (statement) => ({ execute: () => respond(statement) }), end: () => Promise.resolve() };
  };
  const client = new PostgresClient({
    postgres,
    server: "db",
    settings: {},
    connections: 3,
    clock,
    onClose() {},
  });
  return { client, clock, pools };
}

test("a pool shrinks at the limit, and grows when its connection closes after a minute", async () => {
  const { client, clock, pools } = recordingClient();
  await assert.rejects(client.query("refused", [], false));
  pools[1].onclose();
  await clock.advance(60_000);
  pools[0].onclose();
  assert.equal(client.max, 1);
  pools[1].onclose();
  assert.deepEqual(pools.map(({ max }) => max), [3, 1, 3]);
});

test("after 1,000 prepared statements, plans are discarded once for each connection that ran any", async () => {
  let discards = 0;
  function respond(statement, [pid]) {
    if (statement !== "DISCARD PLANS") return Promise.resolve({ state: { pid } });
    discards++;
    return Promise.reject(new Error("a failure to discard concerns no caller"));
  }
  const client = new PostgresClient({
    postgres: () => ({
      unsafe: (statement, parameters) => ({ execute: () => respond(statement, parameters) }),
    }),
    server: "db",
    settings: {},
    connections: 3,
    clock: new VirtualClock(),
    onClose() {},
  });
  async function discardsDuring(statements, { connections = 1, prepare = true } = {}) {
    discards = 0;
    for (let n = 0; n < statements; n++) await client.query("SELECT", [n % connections], prepare);
    return discards;
  }
  assert.equal(await discardsDuring(1_000, { prepare: false }), 0);
  assert.equal(await discardsDuring(999, { connections: 3 }), 0);
  assert.equal(await discardsDuring(1), 3);
  assert.equal(await discardsDuring(1_000), 1);
});

/** Returns a client of two connections. A statement names its connection, and `reached` chooses that of each DISCARD. */
function discardingClient(reached) {
  let discards = 0;
  const respond = (statement, [pid]) =>
    Promise.resolve({ state: { pid: statement === "DISCARD PLANS" ? reached(discards++) : pid } });
  const client = new PostgresClient({
    postgres: () => ({
      unsafe: (statement, parameters) => ({ execute: () => respond(statement, parameters) }),
    }),
    server: "db",
    settings: {},
    connections: 2,
    clock: new VirtualClock(),
    onClose() {},
  });
  /** Runs statements on these connections by turns. Returns the number of DISCARDs so far. */
  return async (count, pids) => {
    for (let n = 0; n < count; n++) await client.query("SELECT", [pids[n % pids.length]], true);
    return discards;
  };
}

test("a busy connection that was passed over gets a further DISCARD when it has completed its statement", async () => {
  let isBusy = true;
  const run = discardingClient((n) => isBusy ? 0 : n % 2);
  await run(1_000, [0, 1]);
  assert.equal(await run(200, [0]), 2);
  isBusy = false;
  assert.equal(await run(200, [0, 1]), 4);
});

test("a connection that no DISCARD reaches causes a limited number of them", async () => {
  const run = discardingClient(() => 0);
  assert.equal(await run(1_900, [0, 1]), 40);
});

test("a connection that completes statements does not hide the silence of another", async () => {
  const { client, pools } = recordingClient();
  const echo = createServer((socket) => socket.on("error", () => {}).pipe(socket)).listen(0, "127.0.0.1");
  await once(echo, "listening");
  try {
    const socket = await pools[0].socket({ host: ["127.0.0.1"], port: [echo.address().port] });
    for (const [completes, prepare] of [[true, false], [true, true], [false]]) {
      socket.write("x");
      await once(socket, "data");
      if (completes) await client.query("SELECT", [], prepare);
      assert.deepEqual([client.hasReceived(), client.hasReceived()], [!completes, false]);
    }
  } finally {
    await client.close();
    echo.close();
  }
});
