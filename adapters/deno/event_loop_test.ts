/** The tests count turns, on a clock that only their work advances. Bun and Node read their sockets in each turn anyway. */
// test: every runtime
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import process from "node:process";
import { test } from "node:test";
import { setImmediate, setTimeout } from "node:timers/promises";
import { ownSystem, runtime } from "../../tests/support/own_adapter.ts";
import { createEndOfTurn } from "./event_loop.ts";

/** Returns an `endOfTurn`, and a function that waits for it and then takes some ms of its clock. */
function playedLoop() {
  const clock = { time: 0, now: () => clock.time };
  const endOfTurn = createEndOfTurn(clock);
  const work = async (ms) => {
    await new Promise((resolve) => endOfTurn(resolve));
    clock.time += ms;
  };
  return { clock, endOfTurn, work };
}

/** Returns how many turns a byte usually waits in a socket, while three chains of `work` run. */
async function medianWait(work) {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect({ port: server.address().port, host: "127.0.0.1", noDelay: true });
  const [[socket]] = await Promise.all([once(server, "connection"), once(client, "connect")]);
  let received = 0;
  socket.on("data", (bytes) => received += bytes.length);
  const waits = [];
  const sendAndWait = async () => {
    for (let sent = 1; sent <= 21; sent++) {
      client.write("x");
      let turns = 0;
      for (; received < sent; turns++) await work();
      waits.push(turns);
    }
  };
  const chain = async () => {
    while (waits.length < 21) await work();
  };
  await Promise.all([sendAndWait(), chain(), chain()]);
  for (const end of [client, socket]) end.destroy();
  await once(server.close(), "close");
  // The system may deliver single bytes late.
  return waits.sort((a, b) => a - b)[10];
}

test("the platform reads its sockets between the long turns of a backlog", async () => {
  const { clock, platform } = ownSystem();
  const work = async () => {
    await new Promise((resolve) => platform.endOfTurn(resolve));
    // A slower machine only needs fewer turns.
    for (const end = clock.now() + 1; clock.now() < end;);
  };
  const turns = await medianWait(work);
  assert.ok(turns <= 30, `${turns} turns`);
});

if (runtime === "deno") {
  test("a socket waits for 10 ms of work, however many chains do it", async () => {
    const { work } = playedLoop();
    const turns = await medianWait(() => work(2));
    assert.ok(turns <= 3, `${turns} turns`);
  });

  test("callbacks keep their order, arguments and async context through pauses", async () => {
    const { clock, endOfTurn } = playedLoop();
    const storage = new AsyncLocalStorage();
    const ran = [];
    let added = 0;
    const add = () => {
      const number = added++;
      storage.run(number, () => endOfTurn(note, "number", number));
    };
    const note = (...args) => {
      ran.push([...args, storage.getStore()]);
      clock.time += 7;
      if (added < 2_000) add();
    };
    // Nearly all turns belong to a pause, so most of these timers fire in one.
    do add(); while (await setTimeout(1, added < 2_000));
    await new Promise((resolve) => endOfTurn(resolve));
    assert.deepEqual(ran, Array.from({ length: added }, (_, number) => ["number", number, number]));
  });

  test("code that counts turns with setImmediate sees no pause", async () => {
    const { clock, endOfTurn } = playedLoop();
    let turns = 0;
    const count = () => {
      clock.time += 30;
      if (++turns < 10) endOfTurn(count);
    };
    endOfTurn(count);
    for (let expected = 1; expected <= 10; expected++) {
      await setImmediate();
      assert.equal(turns, expected);
    }
  });

  test("a Deno that cannot list its immediates gets no pause", async () => {
    const { getActiveResourcesInfo } = process;
    using _ = { [Symbol.dispose]: () => Object.assign(process, { getActiveResourcesInfo }) };
    for (const older of [undefined, () => []]) {
      process.getActiveResourcesInfo = older;
      const { clock, work } = playedLoop();
      await work(30);
      let looks = 0;
      clock.now = () => (looks++, clock.time);
      await work(30);
      assert.ok(looks < 10, `${looks} turns`);
    }
  });

  test("a pause ends early if other work fills its turns", async () => {
    let looks = 0;
    let step = 0;
    const clock = { time: 0, now: () => (looks++, clock.time += step) };
    const endOfTurn = createEndOfTurn(clock);
    // The function reads the clock in each turn.
    const turnsAfterLongWork = async () => {
      await new Promise((resolve) => endOfTurn(resolve));
      [clock.time, looks] = [clock.time + 30, 0];
      await new Promise((resolve) => endOfTurn(resolve));
      return looks;
    };
    assert.ok(await turnsAfterLongWork() > 60);
    step = 2;
    assert.ok(await turnsAfterLongWork() < 10);
  });
}
