/**
 * Tests of handlers that fail, and of dead letters.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Delivery, DeliveryResult } from "../../../runtime/broker/broker.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { collectDeliveries, messageOf, type Run, sorted, TOPIC, until } from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

/** Defines the tests of retries and dead letters. */
export function testRetries(run: Run): void {
  run("a handler that throws is given the message again, until it does not", async (harness) => {
    if (!harness.there.can.ack) notApplicable("the broker does not know whether a handler failed");
    const attemptNumbers: number[] = [];
    await harness.there.subscribe(TOPIC, ({ attempt }) => {
      attemptNumbers.push(attempt);
      if (attempt < 3) throw new Error("not yet");
    });
    assert.equal((await harness.here.publish(TOPIC, messageOf("1"))).accepted, 1);
    await until(harness, () => attemptNumbers.length === 3);
    await harness.advance(1_000);
    assert.deepEqual(attemptNumbers, [1, 2, 3]);
    assert.deepEqual(harness.deadLetters(), []);
  });

  run("a message that fails every time goes to the dead letters, with the reason", async (harness) => {
    if (!harness.there.can.ack) notApplicable("the broker does not know whether a handler failed");
    let deliveryCount = 0;
    await harness.there.subscribe(TOPIC, () => {
      deliveryCount++;
      return Promise.reject(new Error("no disk"));
    });
    await harness.here.publish(TOPIC, messageOf("1", "poison"));
    await until(harness, () => harness.deadLetters().length === 1);
    const [deadLetter] = harness.deadLetters();
    assert.equal(deliveryCount, 3);
    assert.equal(deadLetter!.message.id, "1");
    assert.equal(text(deadLetter!.message.body), "poison");
    assert.equal(deadLetter!.reason, "no disk");
    assert.equal(deadLetter!.attempts, 3);
  });

  run("a dead letter can be delivered again where it was given up, and to nobody else", async (harness) => {
    const { here, there, other } = harness;
    const { deadLetters } = there;
    if (deadLetters === undefined) notApplicable("the broker does not list its dead letters");
    let isRepaired = false;
    const receivedDeliveries: Delivery[] = [];
    await there.subscribe(TOPIC, (delivery): DeliveryResult => {
      receivedDeliveries.push(delivery);
      return isRepaired ? undefined : { deadLetter: "it is broken" };
    }, { queue: "q" });
    const receivedByOther = await collectDeliveries(other, TOPIC);
    for (const id of ["1", "2", "3"]) await here.publish(TOPIC, messageOf(id));
    await until(harness, () => deadLetters.size === 3);
    const allDeadLetters = await Array.fromAsync(deadLetters);
    const [firstDeadLetter, secondDeadLetter, thirdDeadLetter] = allDeadLetters.toSorted((a, b) =>
      a.message.id < b.message.id ? -1 : 1
    );
    assert.deepEqual([firstDeadLetter!.topic, firstDeadLetter!.queue, firstDeadLetter!.attempts], [
      TOPIC,
      "q",
      1,
    ]);

    assert.equal(await deadLetters.remove(secondDeadLetter!), true);
    assert.equal(await deadLetters.remove(secondDeadLetter!), false);
    await assert.rejects(deadLetters.redrive(secondDeadLetter!), { status: "not_found" });
    await deadLetters.redrive(firstDeadLetter!);
    await until(harness, () => deadLetters.total === 4);
    assert.equal(deadLetters.size, 2, "it failed again, and is a new letter");
    isRepaired = true;
    for await (const deadLetter of deadLetters) await deadLetters.redrive(deadLetter);
    await assert.rejects(deadLetters.redrive(thirdDeadLetter!), { status: "not_found" });
    await until(harness, () => receivedDeliveries.length === 6);
    assert.deepEqual([deadLetters.size, deadLetters.total], [0, 4]);
    assert.deepEqual(
      receivedDeliveries.slice(4).map(({ message, attempt }) => `${message.id} ${attempt}`).toSorted(),
      [
        "1 1",
        "3 1",
      ],
    );
    assert.equal(text(receivedDeliveries[5]!.message.body), "{}");
    assert.equal(receivedByOther.length, 3, "who could handle it does not get it again");
  });

  run("a count of dead letters sees what other processes have added and removed", async (harness) => {
    const { here, there } = harness;
    if (here.deadLetters?.refreshSize === undefined) {
      notApplicable("the broker asks no server for the number");
    }
    await there.subscribe(TOPIC, () => ({ deadLetter: "no" }), { queue: "q" });
    await here.publish(TOPIC, messageOf("1"));
    await until(harness, () => there.deadLetters!.total === 1);
    await here.deadLetters.refreshSize();
    assert.equal(here.deadLetters.size, 1);
    for await (const deadLetter of there.deadLetters!) await there.deadLetters!.remove(deadLetter);
    await here.deadLetters.refreshSize();
    assert.equal(here.deadLetters.size, 0);
  });

  run("a dead letter stays where its subscription is closed", async (harness) => {
    const { deadLetters } = harness.there;
    if (deadLetters === undefined) notApplicable("the broker does not list its dead letters");
    const subscription = await harness.there.subscribe(TOPIC, () => ({ deadLetter: "no" }));
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => deadLetters.size === 1);
    await subscription[Symbol.asyncDispose]();
    const [deadLetter] = await Array.fromAsync(deadLetters);
    await assert.rejects(deadLetters.redrive(deadLetter!), { status: "failed_precondition" });
    assert.deepEqual(await Array.fromAsync(deadLetters), [deadLetter]);
  });

  run("a handler says when it wants a message again", async (harness) => {
    if (!harness.there.can.delay) notApplicable("the broker cannot delay a retry");
    const attemptNumbers: number[] = [];
    await harness.there.subscribe(TOPIC, ({ attempt }): DeliveryResult => {
      attemptNumbers.push(attempt);
      return attempt === 1 ? { retry: 60 } : undefined;
    });
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => attemptNumbers.length === 2);
    await harness.advance(200);
    assert.deepEqual(attemptNumbers, [1, 2]);
    assert.deepEqual(harness.deadLetters(), []);
  });

  run("a handler gives a message up", async (harness) => {
    if (!harness.there.can.ack) notApplicable("the broker does not know whether a handler failed");
    let deliveryCount = 0;
    await harness.there.subscribe(TOPIC, (): DeliveryResult => {
      deliveryCount++;
      return { deadLetter: "it is for nobody" };
    });
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => harness.deadLetters().length === 1);
    await harness.advance(500);
    assert.equal(deliveryCount, 1);
    assert.equal(harness.deadLetters()[0]!.reason, "it is for nobody");
  });

  run("one message that fails does not hold up the others", async (harness) => {
    const receivedIds: string[] = [];
    await harness.there.subscribe(TOPIC, ({ message }) => {
      if (message.id === "0") throw new Error("no disk");
      receivedIds.push(message.id);
    }, { concurrency: 1 });
    for (let i = 0; i < 5; i++) await harness.here.publish(TOPIC, messageOf(`${i}`));
    await until(harness, () => receivedIds.length === 4);
    assert.deepEqual(sorted(receivedIds), ["1", "2", "3", "4"]);
    await until(harness, () => harness.deadLetters().length === 1);
  });
}
