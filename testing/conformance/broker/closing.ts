/**
 * Tests of subscriptions and brokers that drain or close.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Delivery } from "../../../runtime/broker/broker.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import {
  collectDeliveries,
  expectedAccepted,
  messageOf,
  rejectionOf,
  type Run,
  sorted,
  TOPIC,
  until,
  whenAborted,
} from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

/** Defines the tests of draining and closing subscriptions and brokers. */
export function testClosing(run: Run): void {
  run("draining takes nothing new and finishes what there is", async (harness) => {
    const releaseHandlers: (() => void)[] = [];
    const handledIds: string[] = [];
    const subscription = await harness.there.subscribe(TOPIC, async ({ message }) => {
      await new Promise<void>((resolve) => releaseHandlers.push(resolve));
      handledIds.push(message.id);
    }, { concurrency: 2 });
    for (let i = 0; i < 5; i++) await harness.here.publish(TOPIC, messageOf(`${i}`));
    await until(harness, () => releaseHandlers.length === 2);
    let isDrained = false;
    const drainPromise = subscription.drain().then(() => isDrained = true);
    await harness.advance(50);
    assert.equal(isDrained, false);
    // Publish until no event is accepted any more. A busy server learns of the drain late, and accepts events until
    // then.
    const acceptedLateIds: string[] = [];
    for (;;) {
      const lateMessage = messageOf(`late-${acceptedLateIds.length}`);
      if ((await harness.here.publish(TOPIC, lateMessage)).accepted === expectedAccepted(0, harness)) break;
      assert.ok(acceptedLateIds.push(lateMessage.id) < 20, "a subscription that drains still accepts events");
      await harness.advance(50);
    }
    await until(harness, () => {
      for (const releaseHandler of releaseHandlers.splice(0)) releaseHandler();
      return isDrained;
    });
    await drainPromise;
    assert.deepEqual(handledIds.filter((id) => !acceptedLateIds.includes(id)).sort(), [
      "0",
      "1",
      "2",
      "3",
      "4",
    ]);
    assert.equal(await subscription.closed, undefined);
  });

  run("draining ends at the signal, and tells the handlers", async (harness) => {
    let wasAborted = false;
    let hasStarted = false;
    const subscription = await harness.there.subscribe(TOPIC, async ({ signal }) => {
      hasStarted = true;
      await whenAborted(signal);
      wasAborted = true;
    });
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => hasStarted);
    const controller = new AbortController();
    const drainPromise = subscription.drain(controller.signal);
    await harness.advance(50);
    assert.equal(wasAborted, false);
    controller.abort();
    await drainPromise;
    await until(harness, () => wasAborted);
    assert.equal(await subscription.closed, undefined);
  });

  run("an event whose handler had not finished when draining ended is a dead letter", async (harness) => {
    const { deadLetters, can } = harness.there;
    if (deadLetters === undefined) notApplicable("the broker does not list its dead letters");
    if (can.durable) notApplicable("the broker keeps an event that was not finished");
    for (const queue of [undefined, "alone"]) {
      const mayFinish = Promise.withResolvers<void>();
      let hasStarted = false;
      let hasEnded = false;
      const subscription = await harness.there.subscribe(TOPIC, async () => {
        hasStarted = true;
        await mayFinish.promise;
        hasEnded = true;
        throw new Error("too late");
      }, { concurrency: 1, queue });
      await harness.here.publish(TOPIC, messageOf("running"));
      await until(harness, () => hasStarted);
      await harness.here.publish(TOPIC, messageOf("waiting"));
      await subscription.drain(AbortSignal.abort());
      const deadLetterSummaries: string[] = (await Array.fromAsync(deadLetters)).map((
        { message, attempts },
      ) => `${message.id} ${attempts}`);
      assert.deepEqual(sorted(deadLetterSummaries), ["running 1", "waiting 0"]);
      for await (const deadLetter of deadLetters) await deadLetters.remove(deadLetter);
      mayFinish.resolve();
      await until(harness, () => hasEnded);
      await harness.advance(50);
      assert.equal(deadLetters.size, 0, "what a handler does later makes no second dead letter");
    }
  });

  run("what a member that drains does not take goes to the others of its queue", async (harness) => {
    const firstSubscription = await harness.there.subscribe(TOPIC, () => {}, { queue: "mail" });
    const receivedDeliveries = await collectDeliveries(harness.other, TOPIC, "mail");
    await firstSubscription.drain();
    for (let i = 0; i < 10; i++) {
      assert.equal((await harness.here.publish(TOPIC, messageOf(`${i}`))).accepted, 1);
    }
    await until(harness, () => receivedDeliveries.length === 10);
  });

  run("a subscription that is disposed is over, and can be again", async (harness) => {
    const receivedDeliveries: Delivery[] = [];
    const subscription = await harness.there.subscribe(TOPIC, (delivery) => {
      receivedDeliveries.push(delivery);
    });
    await subscription[Symbol.asyncDispose]();
    await subscription[Symbol.asyncDispose]();
    assert.equal(await subscription.closed, undefined);
    assert.equal((await harness.here.publish(TOPIC, messageOf("1"))).accepted, expectedAccepted(0, harness));
    const receivedAgain = await collectDeliveries(harness.there, TOPIC);
    await harness.here.publish(TOPIC, messageOf("2"));
    await until(harness, () => receivedAgain.length === 1);
    assert.deepEqual(receivedDeliveries, []);
  });

  run("what an ended subscription had not handled is not dropped in silence", async (harness) => {
    if (harness.there.can.replay) notApplicable("the message is stored and can be read again");
    const mayFinish = Promise.withResolvers<void>();
    let hasStarted = false;
    const subscription = await harness.there.subscribe(TOPIC, async () => {
      hasStarted = true;
      await mayFinish.promise;
    }, { concurrency: 1 });
    await harness.here.publish(TOPIC, messageOf("1"));
    await harness.here.publish(TOPIC, messageOf("2"));
    await until(harness, () => hasStarted);
    // Let the second message reach the subscription, too.
    await harness.advance(10);
    await subscription[Symbol.asyncDispose]();
    mayFinish.resolve();
    await until(harness, () => harness.deadLetters().length === 1);
    assert.equal(harness.deadLetters()[0]!.message.id, "2");
    assert.match(harness.deadLetters()[0]!.reason, /closed/);
  });

  run("a broker that is disposed first stores what is being published", async (harness) => {
    const { here, there } = harness;
    if (!there.can.durable) notApplicable("the broker is not durable");
    const receivedDeliveries = await collectDeliveries(here, TOPIC, "mail");
    await there.publish(TOPIC, messageOf("1"));
    await Promise.all([there.publish(TOPIC, messageOf("2")), there[Symbol.asyncDispose]()]);
    await until(harness, () => receivedDeliveries.length === 2);
  });

  run("a broker that is disposed ends its subscriptions, and says that it is closed", async (harness) => {
    const subscription = await harness.there.subscribe(TOPIC, () => {});
    await harness.there[Symbol.asyncDispose]();
    await harness.there[Symbol.asyncDispose]();
    assert.equal(await subscription.closed, undefined);
    assert.equal((await harness.here.publish(TOPIC, messageOf("1"))).accepted, expectedAccepted(0, harness));
    for (
      const refusal of [
        await rejectionOf(harness.there.publish(TOPIC, messageOf("2"))),
        await rejectionOf(harness.there.subscribe(TOPIC, () => {})),
      ]
    ) {
      assert.ok(refusal instanceof MuonError);
      assert.equal(refusal.status, "failed_precondition");
      assert.match(refusal.detail, /closed/);
    }
  });
}
