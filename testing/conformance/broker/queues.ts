/**
 * Tests of backlogs that an operator can see and delete.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { QueueState } from "../../../runtime/broker/broker.ts";
import { collect, ids, messageOf, type Run, TOPIC, until } from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

/** Defines the tests of this file. */
export function testQueues(run: Run): void {
  run(
    "queues are listed with their members and backlog, and one without members can be deleted",
    async (harness) => {
      const { here, there, other, wall = Date.now, backlog = "all" } = harness;
      if (!here.can.durable) notApplicable("the broker is not durable");
      if (here.queues === undefined) notApplicable("the broker does not list its queues");
      assert.deepEqual(await here.queues(), []);
      const [old, busy] = ["old_queue.ö", "busy"];
      await (await there.subscribe(TOPIC, () => {}, { queue: old })).drain();
      await collect(there, TOPIC);
      const gates: (() => void)[] = [];
      for (const broker of [there, other]) {
        await broker.subscribe(TOPIC, () => new Promise((done) => gates.push(done)), {
          queue: busy,
          concurrency: 1,
        });
      }
      const before = wall();
      await here.publish(TOPIC, messageOf("0"));
      const after = wall();
      await harness.advance(20);
      for (let i = 1; i < 7; i++) await here.publish(TOPIC, messageOf(`${i}`));
      await until(harness, () => gates.length === 2);
      const listed = async (): Promise<QueueState[]> =>
        (await here.queues!()).toSorted((a, b) => a.queue < b.queue ? -1 : 1);
      const queues = await listed();
      assert.deepEqual(queues.map(({ oldest: _, ...rest }) => rest), [
        { topic: TOPIC, queue: busy, members: 2, waiting: backlog === "all" ? 7 : 5 },
        { topic: TOPIC, queue: old, members: 0, waiting: 7 },
      ]);
      for (const { oldest } of queues) {
        if (backlog === "ready") assert.equal(oldest, undefined);
        else assert.ok(oldest! >= before - 1 && oldest! <= after + 1, `${oldest}`);
      }

      await assert.rejects(here.deleteQueue!(TOPIC, busy), { status: "failed_precondition" });
      assert.deepEqual([await here.deleteQueue!(TOPIC, old), await here.deleteQueue!(TOPIC, old)], [
        true,
        false,
      ]);
      for (let i = 0; i < 1_000 && (await listed())[0]!.waiting > 0; i++) {
        for (const done of gates.splice(0)) done();
        await harness.advance(10);
      }
      assert.deepEqual(await listed(), [{
        topic: TOPIC,
        queue: busy,
        members: 2,
        waiting: 0,
        oldest: undefined,
      }]);
      const got = await collect(other, TOPIC, old);
      await here.publish(TOPIC, messageOf("new"));
      await until(harness, () => got.length > 0);
      assert.deepEqual(ids(got), ["new"]);
    },
  );
}
