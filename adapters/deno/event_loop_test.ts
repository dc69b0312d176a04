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
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { createEndOfTurn } from "./event_loop.ts";

/** Returns an `endOfTurn`, and a function that waits for it and then takes some ms of its clock. */
function playedLoop({ isListening = false } = {}) {
  const clock = { time: 0, now: () => clock.time };
  const endOfTurn = createEndOfTurn(clock, () => isListening);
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

/** Keeps the thread busy for some real ms. A slower machine only needs fewer turns for a pause. */
function spin(ms) {
  for (const end = performance.now() + ms; performance.now() < end;);
}

/** Asserts that each callback of a chain runs before the next `setImmediate`. `work` gets the number of the turn. */
async function assertNoPause(endOfTurn, { turns, work }) {
  let ran = 0;
  const count = () => {
    work(ran);
    if (++ran < turns) endOfTurn(count);
  };
  endOfTurn(count);
  for (let expected = 1; expected <= turns; expected++) {
    await setImmediate();
    assert.equal(ran, expected);
  }
}

test("the platform reads its sockets between the long turns of a backlog", async () => {
  const { platform } = ownSystem();
  const turns = await medianWait(async () => {
    await new Promise((resolve) => platform.endOfTurn(resolve));
    spin(1);
  });
  assert.ok(turns <= 30, `${turns} turns`);
});

test("a platform with an open port reads its sockets although the backlog calls setImmediate", async () => {
  const { platform } = ownSystem();
  await using _ = await platform.serve({});
  const turns = await medianWait(async () => {
    await new Promise((resolve) => platform.endOfTurn(resolve));
    void setImmediate();
    spin(1);
  });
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

  for (const yields of [1, 3]) {
    test(`with an open port, a socket waits no longer if the work awaits setImmediate ${yields} times`, async () => {
      const { clock, work } = playedLoop({ isListening: true });
      const turns = await medianWait(async () => {
        await work(0);
        for (let i = 0; i < yields; i++) await setImmediate();
        clock.time += 2;
      });
      assert.ok(turns <= 3, `${turns} turns`);
    });
  }

  test("with an open port, a Deno that cannot list its immediates reads its sockets, too", async () => {
    const { getActiveResourcesInfo } = process;
    using _ = { [Symbol.dispose]: () => Object.assign(process, { getActiveResourcesInfo }) };
    for (const older of [undefined, () => []]) {
      process.getActiveResourcesInfo = older;
      const { work } = playedLoop({ isListening: true });
      const turns = await medianWait(() => work(2));
      assert.ok(turns <= 3, `${turns} turns`);
    }
  });

  test("code that counts turns with setImmediate sees no pause", async () => {
    const { clock, endOfTurn } = playedLoop();
    await assertNoPause(endOfTurn, { turns: 10, work: () => clock.time += 30 });
  });

  test("code that begins to count turns after a few long ones finds no pause under way", async () => {
    const { clock, endOfTurn, work } = playedLoop();
    for (let round = 0; round < 3; round++) {
      for (let turn = 0; turn < 3; turn++) await work(30);
      // The count begins just after the decision about a pause, which reads the clock.
      const resumed = Promise.withResolvers();
      let hasRun = false;
      endOfTurn(() => hasRun = true);
      const { now } = clock;
      clock.now = () => (resumed.resolve(), now());
      await resumed.promise;
      clock.now = now;
      await setImmediate();
      assert.ok(hasRun);
      await assertNoPause(endOfTurn, { turns: 2, work: () => clock.time += 30 });
    }
  });

  test("with an open port, such code sees no pause in short turns, even if the machine stalls", async () => {
    const { clock, endOfTurn } = playedLoop({ isListening: true });
    const work = (turn) => clock.time += turn % 200 === 0 ? 5_000 : 0.25;
    await assertNoPause(endOfTurn, { turns: 1_000, work });
  });

  test("with an open port, the long turns of separate chains do not add up to a backlog", async () => {
    const { clock, endOfTurn } = playedLoop({ isListening: true });
    for (let chain = 0; chain < 5; chain++) {
      await assertNoPause(endOfTurn, { turns: 2, work: () => clock.time += 30 });
      for (let turn = 0; turn < 10; turn++) await setImmediate();
      clock.time += 30;
    }
  });

  test("a port that is closed, or that belongs to a virtual clock, causes no pause", async () => {
    const { createSystem } = await import("./mod.ts");
    const closed = await createSystem().platform.serve({});
    await closed[Symbol.asyncDispose]();
    const { platform } = createSystem({ clock: new VirtualClock() });
    await using _ = await platform.serve({});
    await assertNoPause(platform.endOfTurn, { turns: 8, work: () => spin(11) });
  });

  test("without an open port, a Deno that cannot list its immediates gets no pause", async () => {
    const { getActiveResourcesInfo } = process;
    using _ = { [Symbol.dispose]: () => Object.assign(process, { getActiveResourcesInfo }) };
    for (const older of [undefined, () => []]) {
      process.getActiveResourcesInfo = older;
      const { clock, work } = playedLoop();
      for (let turn = 0; turn < 10; turn++) await work(30);
      let looks = 0;
      clock.now = () => (looks++, clock.time);
      await work(30);
      assert.ok(looks < 10, `${looks} turns`);
    }
  });

  test("the first pause of a backlog lasts for three polls, and later pauses for one", async () => {
    const { work } = playedLoop({ isListening: true });
    let turns = 0;
    let isDone = false;
    const counting = (async () => {
      for (; !isDone; turns++) await setImmediate();
    })();
    const polls = [];
    for (let i = 0; i < 5; i++) {
      turns = 0;
      await work(30);
      polls.push(Math.floor(turns / 61));
    }
    isDone = true;
    await counting;
    assert.deepEqual(polls, [0, 0, 3, 1, 1]);
  });

  test("a pause ends early if other work fills its turns", async () => {
    let looks = 0;
    let step = 0;
    const clock = { time: 0, now: () => (looks++, clock.time += step) };
    const endOfTurn = createEndOfTurn(clock, () => true);
    // The function reads the clock in each turn.
    const turnsAfterLongWork = async () => {
      [clock.time, looks] = [clock.time + 30, 0];
      await new Promise((resolve) => endOfTurn(resolve));
      return looks;
    };
    await new Promise((resolve) => endOfTurn(resolve));
    await turnsAfterLongWork();
    assert.ok(await turnsAfterLongWork() > 60);
    step = 2;
    assert.ok(await turnsAfterLongWork() < 10);
  });
}
