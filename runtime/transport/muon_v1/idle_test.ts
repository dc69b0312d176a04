import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { MessageSocket } from "../../base/http/host.ts";
import { TimerWheel } from "../../base/util/timer_wheel.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import type { Connection } from "../transport.ts";
import { Idle, type IdleContext } from "./idle.ts";

/** Connections on a virtual clock, and what their sockets were told. `can`: whether they can let the process end. */
function connections(can: boolean) {
  const clock = new VirtualClock();
  const context: IdleContext = { clock, wheel: new TimerWheel(clock) };
  const said: (boolean | "close")[] = [];
  const socket = {
    hold(alive: boolean) {
      said.push(alive);
      return alive || can;
    },
  } as unknown as MessageSocket;
  const open = () => {
    const connection = {
      inflight: 0,
      [Symbol.asyncDispose]() {
        said.push("close");
        return Promise.resolve();
      },
    };
    return { connection, idle: new Idle(socket, connection as unknown as Connection, context) };
  };
  return { clock, said, open };
}

describe("an idle connection", () => {
  test("lets the process end, until the next call", async () => {
    const { clock, said, open } = connections(true);
    const { connection, idle } = open();
    idle.use();
    connection.inflight = 1;
    await clock.advance(10_000);
    assert.deepEqual(said, [], "a call is under way");
    connection.inflight = 0;
    await clock.advance(100);
    assert.deepEqual(said, [false]);
    await clock.advance(60_000);
    assert.equal(clock.pending, 0);
    idle.use();
    idle.use();
    await clock.advance(100);
    assert.deepEqual(said, [false, true, false]);
    idle.closing();
    assert.deepEqual(said, [false, true, false, true], "who waits for its end does not wait in vain");
  });

  test("is closed where its socket always keeps the process alive, each time later", async () => {
    const { clock, said, open } = connections(false);
    const closedAfter = async () => {
      const { idle } = open();
      let ms = 0;
      said.length = 0;
      while (!said.includes("close")) {
        await clock.advance(100);
        ms += 100;
        // A call now and then keeps it open.
        if (ms === 500) idle.use();
      }
      return ms;
    };
    const first = await closedAfter();
    assert.ok(first >= 1_500 && first < 3_000, `${first} ms`);
    const times: number[] = [];
    for (let i = 0; i < 8; i++) times.push(await closedAfter());
    assert.ok(times[0]! > first && times[1]! > times[0]!);
    assert.equal(times.at(-1), times.at(-2), "there is a longest time");
  });
});
