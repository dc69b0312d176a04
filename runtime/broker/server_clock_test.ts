/** Brokers that judge by their server's clock, with a publisher whose clock is wrong. */
// test: slow, on bun
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, SILENT, system } from "../../mod.ts";
import { messageOf } from "../../testing/conformance/broker.ts";
import { without } from "../../tools/programs.ts";
import { startServer } from "../../tools/servers/server.ts";

const HOUR = 3_600_000;

for (const name of ["postgres", "redis"] as const) {
  test(
    `${name} counts a delay on its server's clock, and keeps a time as it is`,
    { skip: without(name) },
    async () => {
      await using server = await startServer(name);
      const machine = await system();
      const clock = { ...machine.clock, wall: (): number => Date.now() - 2 * HOUR };
      await using mesh = await connect({
        registry: "memory",
        broker: server.url,
        log: SILENT,
        system: { ...machine, clock },
      });
      const at = Date.now() + HOUR;
      await mesh.publish("delayed", 1, { delay: HOUR });
      await mesh.publish("timed", 1, { at: new Date(at) });
      const [delayed, timed] = await mesh.broker.scheduled!();
      assert.equal(timed?.next, at);
      assert.ok(delayed!.next! >= at && delayed!.next! <= Date.now() + HOUR + 1);
      await assert.rejects(mesh.broker.publish("delayed", messageOf("1"), { at, delay: NaN }), RangeError);
    },
  );
}
