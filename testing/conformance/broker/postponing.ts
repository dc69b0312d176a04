/**
 * Tests of messages that a handler postpones.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { DeliveryResult } from "../../../runtime/broker/broker.ts";
import { notApplicable } from "../not_applicable.ts";
import { messageOf, type Run, TOPIC, until } from "./harness.ts";

const CANNOT_POSTPONE = "the broker cannot postpone a message";

/** Defines the tests of postponed messages. */
export function testPostponing(run: Run): void {
  run("postponing uses up no attempt, not even the last", async (harness) => {
    if (!harness.there.can.postpone) notApplicable(CANNOT_POSTPONE);
    const postponeResult = { retry: 0, counted: false };
    const results: DeliveryResult[] = [
      postponeResult,
      postponeResult,
      { retry: 1 },
      { retry: 1 },
      postponeResult,
    ];
    const attemptNumbers: number[] = [];
    await harness.there.subscribe(TOPIC, ({ attempt }): DeliveryResult => {
      attemptNumbers.push(attempt);
      return results.shift();
    }, { queue: "mail" });
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => attemptNumbers.length === 6 || harness.deadLetters().length > 0, 30_000);
    assert.deepEqual(attemptNumbers, [1, 1, 1, 2, 3, 3]);
    assert.deepEqual(harness.deadLetters(), []);
  });

  run("a postponed message waits for its time, and holds up only its own key", async (harness) => {
    const { here, there } = harness;
    if (!there.can.postpone) notApplicable(CANNOT_POSTPONE);
    const receivedIds: string[] = [];
    await there.subscribe(TOPIC, ({ message: { id } }): DeliveryResult => {
      receivedIds.push(id);
      if (id === "postponed") return { retry: 600_000, counted: false };
    }, { queue: "mail", concurrency: 1 });
    await here.publish(TOPIC, { ...messageOf("postponed"), key: "a" });
    await until(harness, () => receivedIds.length > 0);
    if (there.can.ordered) await here.publish(TOPIC, { ...messageOf("behind"), key: "a" });
    await here.publish(TOPIC, { ...messageOf("other"), key: "b" });
    await until(harness, () => receivedIds.includes("other"));
    await harness.advance(100);
    assert.deepEqual(receivedIds, ["postponed", "other"]);
  });

  run("a postponed message comes again, also if the broker counts that as an attempt", async (harness) => {
    if (!harness.there.can.ack) notApplicable("the broker does not know whether a handler failed");
    let deliveryCount = 0;
    await harness.there.subscribe(TOPIC, (): DeliveryResult => {
      if (++deliveryCount === 1) return { retry: 1, counted: false };
    });
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => deliveryCount === 2);
  });
}
