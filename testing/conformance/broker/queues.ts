/**
 * Tests that an operator can list queues with their backlogs, and delete queues.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { QueueState } from "../../../runtime/broker/broker.ts";
import { collectDeliveries, messageIdsOf, messageOf, type Run, TOPIC, until } from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

/** Defines the tests of listing and deleting queues. */
export function testQueues(run: Run): void {
  run(
    "queues are listed with their members and backlog, and one without members can be deleted",
    async (harness) => {
      const { here, there, other, wall = Date.now, backlog = "all" } = harness;
      if (!here.can.durable) notApplicable("the broker is not durable");
      if (here.queues === undefined) notApplicable("the broker does not list its queues");
      assert.deepEqual(await here.queues(), []);
      const [oldQueue, busyQueue] = ["old_queue.ö", "busy"];
      await (await there.subscribe(TOPIC, () => {}, { queue: oldQueue })).drain();
      await collectDeliveries(there, TOPIC);
      const releaseHandlers: (() => void)[] = [];
      for (const broker of [there, other]) {
        await broker.subscribe(
          TOPIC,
          () => new Promise((releaseHandler) => releaseHandlers.push(releaseHandler)),
          {
            queue: busyQueue,
            concurrency: 1,
          },
        );
      }
      const timeBefore = wall();
      await here.publish(TOPIC, messageOf("0"));
      const timeAfter = wall();
      await harness.advance(20);
      for (let i = 1; i < 7; i++) await here.publish(TOPIC, messageOf(`${i}`));
      await until(harness, () => releaseHandlers.length === 2);
      const listQueues = async (): Promise<QueueState[]> =>
        (await here.queues!()).toSorted((a, b) => a.queue < b.queue ? -1 : 1);
      const queues = await listQueues();
      assert.deepEqual(queues.map(({ oldest: _, ...rest }) => rest), [
        { topic: TOPIC, queue: busyQueue, members: 2, waiting: backlog === "ready" ? 5 : 7 },
        { topic: TOPIC, queue: oldQueue, members: 0, waiting: 7 },
      ]);
      for (const { queue, oldest } of queues) {
        if (backlog === "ready") assert.equal(oldest, undefined);
        else if (backlog === "undeliveredAge" && queue === busyQueue) {
          assert.ok(oldest! > timeAfter && oldest! <= wall() + 1, `${oldest}`);
        } else assert.ok(oldest! >= timeBefore - 1 && oldest! <= timeAfter + 1, `${oldest}`);
      }

      await assert.rejects(here.deleteQueue!(TOPIC, busyQueue), { status: "failed_precondition" });
      assert.deepEqual([await here.deleteQueue!(TOPIC, oldQueue), await here.deleteQueue!(TOPIC, oldQueue)], [
        true,
        false,
      ]);
      for (let i = 0; i < 1_000 && (await listQueues())[0]!.waiting > 0; i++) {
        for (const releaseHandler of releaseHandlers.splice(0)) releaseHandler();
        await harness.advance(10);
      }
      assert.deepEqual(await listQueues(), [{
        topic: TOPIC,
        queue: busyQueue,
        members: 2,
        waiting: 0,
        oldest: undefined,
      }]);
      const receivedDeliveries = await collectDeliveries(other, TOPIC, oldQueue);
      await here.publish(TOPIC, messageOf("new"));
      await until(harness, () => receivedDeliveries.length > 0);
      assert.deepEqual(messageIdsOf(receivedDeliveries), ["new"]);
    },
  );
}
