/**
 * Tests that a broker preserves the headers from which `ctx.uniqueEventId` is derived, and that the broker's own id is
 * stable.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { DeliveryResult, Message } from "../../../runtime/broker/broker.ts";
import { occurrenceOf, uniqueIdOf, withOccurrence } from "../../../runtime/broker/rules.ts";
import { notApplicable } from "../not_applicable.ts";
import { collectDeliveries, messageOf, type Run, TOPIC, until } from "./harness.ts";

/** Returns a message for one occurrence of a timer. All occurrences have the same message id, but different unique ids. */
function timerMessageOf(occurrence: string): Message {
  return withOccurrence(messageOf("renewal"), occurrenceOf(1, occurrence));
}

/** Defines the tests of unique event ids and of the broker's id. */
export function testIdentity(run: Run): void {
  run("all processes get the same stored id", async ({ here, there, other }) => {
    if (here.storedId === undefined) notApplicable("the broker has no id");
    await collectDeliveries(there, TOPIC, "mail");
    const [id, ...otherIds] = await Promise.all([here, there, other].map((broker) => broker.storedId!()));
    assert.ok(id);
    assert.deepEqual([...otherIds, await here.storedId!()], [id, id, id]);
  });

  run("events that share an id are all delivered, each with its own unique id", async (harness) => {
    const { here, there, wall = Date.now } = harness;
    const receivedDeliveries = await collectDeliveries(there, TOPIC, "mail");
    const sentMessages = [timerMessageOf("first"), timerMessageOf("second")];
    for (const [index, message] of sentMessages.entries()) {
      await here.publish(TOPIC, message, here.can.schedule ? { at: wall() + 20 } : {});
      await until(harness, () => receivedDeliveries.length > index);
    }
    assert.deepEqual(
      receivedDeliveries.map(({ topic, message }) => uniqueIdOf(topic, message)),
      sentMessages.map((message) => uniqueIdOf(TOPIC, message)),
    );
  });

  run(
    "an event keeps its unique id in a retry, and as a dead letter that is delivered again",
    async (harness) => {
      const { here, there } = harness;
      const { deadLetters } = there;
      if (deadLetters === undefined) notApplicable("the broker does not list its dead letters");
      const results: DeliveryResult[] = [{ retry: 1 }, { deadLetter: "it is broken" }];
      const seenIds: (string | undefined)[] = [];
      await there.subscribe(TOPIC, ({ topic, message }): DeliveryResult => {
        seenIds.push(uniqueIdOf(topic, message));
        return results.shift();
      }, { queue: "mail" });
      await here.publish(TOPIC, timerMessageOf("first"));
      await until(harness, () => deadLetters.size === 1);
      const [deadLetter] = await Array.fromAsync(deadLetters);
      await deadLetters.redrive(deadLetter!);
      await until(harness, () => seenIds.length === 3);
      const expectedId = uniqueIdOf(TOPIC, timerMessageOf("first"));
      assert.deepEqual(seenIds, [expectedId, expectedId, expectedId]);
      assert.equal(uniqueIdOf(deadLetter!.topic, deadLetter!.message), expectedId);
    },
  );
}
