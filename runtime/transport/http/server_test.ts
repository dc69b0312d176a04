// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { PausingClock } from "../../../tests/support/stepped_time.ts";
import { utf8 } from "../../base/util/bytes.ts";
import { createHttpTransport } from "./http.ts";

/** Returns how long a drain takes after calls that have run at the same time, in ms. */
async function drainAfter(calls: number, { pause = 0 } = {}): Promise<number> {
  const clock = new PausingClock();
  const system = createVirtualSystem({ clock });
  const protocol = createHttpTransport({ system }).protocol!((call) => call.reply(utf8("{}")));
  const init = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
  await Promise.all(Array.from({ length: calls }, async () => {
    const response = await protocol.fetch!(new Request("http://node/echo.Echo/Echo", init), { address: "" });
    assert.equal(await response.text(), "{}");
  }));
  clock.pause(pause);
  const began = clock.now();
  const ended = protocol.drain(new AbortController().signal).then(() => clock.now());
  await clock.advance(pause + 1_000);
  return await ended - began;
}

test("a drain waits longer for requests that are on their way if the node has just been busy", async () => {
  assert.deepEqual(
    { none: await drainAfter(0), one: await drainAfter(1), several: await drainAfter(2) },
    { none: 0, one: 100, several: 500 },
  );
});

test("time in which the process does not run does not end a drain", async () => {
  const afterPause = await drainAfter(2, { pause: 5_000 }) - 5_000;
  assert.ok(afterPause > 450 && afterPause <= 500, `${afterPause} ms`);
});
