/**
 * Tests of the limit on the number of messages that may wait for a subscriber.
 *
 * @module
 */

import assert from "node:assert/strict";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import {
  type BrokerSettings,
  collectDeliveries,
  messageOf,
  rejectionOf,
  type Run,
  TOPIC,
  until,
  whenAborted,
} from "./harness.ts";

/** Defines the tests of a subscription's capacity for waiting messages. */
export function testCapacity(run: Run, settings: BrokerSettings): void {
  run("a subscriber that is too far behind is the publisher's error", async (harness) => {
    const releaseHandlers: (() => void)[] = [];
    let handledCount = 0;
    await harness.there.subscribe(TOPIC, async () => {
      await new Promise<void>((resolve) => releaseHandlers.push(resolve));
      handledCount++;
    }, { concurrency: 1 });
    let acceptedCount = 0;
    const publishError = await rejectionOf((async () => {
      for (let i = 0; i < 50; i++) {
        await harness.here.publish(TOPIC, messageOf(`${i}`));
        acceptedCount++;
      }
    })());
    assert.ok(publishError instanceof MuonError, `not a MuonError: ${publishError}`);
    assert.equal(publishError.status, "resource_exhausted");
    assert.match(publishError.detail, /user\.created/);
    assert.ok(acceptedCount >= 4, `only ${acceptedCount} were taken`);
    await until(harness, () => {
      for (const releaseHandler of releaseHandlers.splice(0)) releaseHandler();
      return handledCount === acceptedCount;
    });
    assert.equal((await harness.here.publish(TOPIC, messageOf("again"))).accepted, 1);
    await until(harness, () => releaseHandlers.length === 1);
    releaseHandlers[0]!();
    await until(harness, () => handledCount === acceptedCount + 1);
  }, { ...settings, capacity: 4 });

  run("a member of a queue that has no room is passed over", async (harness) => {
    await harness.there.subscribe(TOPIC, ({ signal }) => whenAborted(signal), {
      queue: "mail",
      concurrency: 1,
    });
    const receivedDeliveries = await collectDeliveries(harness.other, TOPIC, "mail");
    for (let i = 0; i < 30; i++) {
      assert.equal((await harness.here.publish(TOPIC, messageOf(`${i}`))).accepted, 1);
      await harness.advance(1);
    }
    await until(harness, () => receivedDeliveries.length >= 25);
  }, { ...settings, capacity: 4 });
}
