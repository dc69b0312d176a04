/**
 * Tests of which events of a queue count as running, as retries and as waiting, and that an operator can run or delete
 * one of them.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Delivery, DeliveryResult } from "../../../runtime/broker/broker.ts";
import type { QueueOperator } from "../../../runtime/events/queue_operator.ts";
import { notApplicable } from "../not_applicable.ts";
import { type BrokerHarness, messageIdsOf, messageOf, type Run, sorted, TOPIC, until } from "./harness.ts";
import { fillQueue, operatorOf, optionsOf, QUEUE } from "./queue_control.ts";

/** Defines the tests of the states of waiting events. */
export function testWaitingEvents(run: Run): void {
  run(
    "interrupted events that have not begun again obey a pause, and a purge finds them",
    async (harness) => {
      const { here, there } = harness;
      const queue = operatorOf(here, "list");
      if (harness.start === undefined) notApplicable("crashes are not tested");
      const options = { queue: QUEUE, retry: { attempts: 2 }, ...optionsOf(here) };
      const finished = Promise.withResolvers<void>();
      let deliveryCount = 0;
      const handle = (): Promise<void> => (deliveryCount++, finished.promise);
      const crashing = await harness.start();
      await crashing.broker.subscribe(TOPIC, () => (deliveryCount++, new Promise<void>(() => {})), options);
      for (const id of ["1", "2", "3"]) await here.publish(TOPIC, messageOf(id));
      await until(harness, () => deliveryCount === 3);
      crashing.kill();
      await there.subscribe(TOPIC, handle, options);
      // Each last attempt runs alone.
      await until(harness, () => deliveryCount === 4, 60_000);
      await queue.pause();
      await untilStates(harness, queue, (states) => sorted(states).join() === "due,due,running");
      assert.equal(await queue.purge(), 2);
      finished.resolve();
      await untilStates(harness, queue, (states) => states.length === 0);
      assert.equal(deliveryCount, 4);
    },
  );

  run("a postponed event does not wait for the slots of retries", async (harness) => {
    const { here, there } = harness;
    operatorOf(here, "list");
    const finished = Promise.withResolvers<void>();
    let [retryCount, postponedCount] = [0, 0];
    await there.subscribe(TOPIC, ({ message, attempt }): DeliveryResult | Promise<void> => {
      if (message.id === "limited") return ++postponedCount < 4 ? { retry: 20, counted: false } : undefined;
      if (attempt === 1) return { retry: 1 };
      retryCount++;
      return finished.promise;
    }, { queue: QUEUE, concurrency: 4, ...optionsOf(here) });
    for (let n = 0; n < 6; n++) await here.publish(TOPIC, messageOf(`failing-${n}`));
    await until(harness, () => retryCount === 2);
    await here.publish(TOPIC, messageOf("limited"));
    await until(harness, () => postponedCount === 4);
    assert.equal(retryCount, 2);
    finished.resolve();
    await until(harness, () => retryCount === 6);
  });

  run("events that are postponed again and again starve neither new events nor retries", async (harness) => {
    const { here, there } = harness;
    operatorOf(here, "list");
    let isHandled = false;
    await there.subscribe(TOPIC, ({ message, attempt }): DeliveryResult => {
      if (isHandled) return;
      if (message.id === "limited") return { retry: 1, counted: false };
      if (attempt === 1) return { retry: 1 };
      isHandled = true;
    }, { queue: QUEUE, concurrency: 1, ...optionsOf(here) });
    await Promise.all(Array.from({ length: 30 }, () => here.publish(TOPIC, messageOf("limited"))));
    await here.publish(TOPIC, messageOf("failing"));
    await until(harness, () => isHandled);
  });

  run("a purge spares the dead letters that are delivered again after its count", async (harness) => {
    const { here, there } = harness;
    const queue = operatorOf(here, "purge", "list");
    const deadLetters = there.deadLetters!;
    await there.subscribe(TOPIC, () => ({ deadLetter: "down" }), { queue: QUEUE, ...optionsOf(here) });
    for (const id of ["counted", "spared"]) await here.publish(TOPIC, { ...messageOf(id), key: "a" });
    await untilStates(harness, queue, (states) => states.length === 0);
    await queue.pause();
    await here.publish(TOPIC, messageOf("junk"));
    const [counted, spared] = await Array.fromAsync(deadLetters);
    await deadLetters.redrive(counted!);
    const plan = await queue.planPurge();
    await deadLetters.redrive(spared!);
    assert.deepEqual([plan.count, await queue.purge(plan)], [2, 2]);
    assert.deepEqual(await listOf(queue), ["spared due"]);
    assert.equal(await queue.purge(), 1);
  });

  run("one event runs now, ahead of the backlog, but never ahead of its key", async (harness) => {
    const queue = operatorOf(harness.here, "list");
    const { deliveries, finish } = await fillQueue(harness);
    await harness.here.publish(TOPIC, { ...messageOf("behind-new"), key: "c" });
    const runNow = (id: string): Promise<void> => queue.changeEvent("run", { id });
    await assert.rejects(runNow("running"), { status: "failed_precondition", message: /a handler has it/ });
    await assert.rejects(runNow("behind-retry"), /earlier event with its key/);
    await assert.rejects(runNow("unknown"), { status: "not_found" });
    await runNow("new-2");
    await assert.rejects(runNow("behind-new"), /earlier event with its key/);
    finish();
    await until(harness, () => deliveries.length === 6);
    assert.equal(deliveries[2]!.message.id, "new-2");
    assert.deepEqual(sorted(messageIdsOf(deliveries.slice(3, 5))), ["new-1", "new-3"]);

    await runNow("retry");
    await until(harness, () => deliveries.length === 7);
    assert.deepEqual([deliveries[6]!.message.id, deliveries[6]!.attempt], ["retry", 2]);
    await untilStates(harness, queue, (states) => states.join() === "delayed,blocked");
  });

  run("one event of a paused queue runs now, once, and the others keep waiting", async (harness) => {
    const { here } = harness;
    const queue = operatorOf(here, "list", "pause");
    const { deliveries, finish } = await fillQueue(harness);
    await here.publish(TOPIC, { ...messageOf("behind-new"), key: "c" });
    await here.publish(TOPIC, messageOf("unread"));
    await queue.pause();
    finish();
    const runNow = (id: string): Promise<void> => queue.changeEvent("run", { id });
    await assert.rejects(runNow("behind-retry"), /earlier event with its key/);

    // The events before this one stay, and so does the next event with its key.
    await runNow("new-3");
    await untilStates(harness, queue, (states) => states.length === 6 && !states.includes("running"));
    await runNow("retry");
    await until(harness, () => deliveries.length >= 4);
    await untilStates(harness, queue, (states) => states[0] === "delayed");
    await harness.advance(300);
    assert.deepEqual(
      deliveries.slice(2).map(({ message, attempt }) => `${message.id}:${attempt}`),
      ["new-3:1", "retry:2"],
    );

    await queue.resume();
    await untilStates(harness, queue, (states) => states.join() === "delayed,blocked");
    assert.deepEqual(sorted(messageIdsOf(deliveries.slice(4))), ["behind-new", "new-1", "new-2", "unread"]);
  });

  run(
    "a paused queue gives a later subscriber only the events to run now, and holds their retries",
    async (harness) => {
      const { here, there } = harness;
      const queue = operatorOf(here, "list", "pause");
      const options = { queue: QUEUE, ...optionsOf(here) };
      await (await there.subscribe(TOPIC, () => {}, options)).drain();
      await queue.pause();
      for (const id of ["1", "failing", "3", "postponed", "5"]) await here.publish(TOPIC, messageOf(id));
      for (const id of ["failing", "postponed"]) await queue.changeEvent("run", { id });
      const ids: string[] = [];
      await there.subscribe(TOPIC, ({ message: { id } }): DeliveryResult => {
        ids.push(id);
        return id === "failing" ? { retry: 1 } : { retry: 1, counted: false };
      }, options);
      await until(harness, () => ids.length >= 2);
      await untilStates(harness, queue, (states) => states.join() === "due,due,due,due,due");
      // The retries are due now, and must not come along with another event.
      await queue.changeEvent("run", { id: "3" });
      await until(harness, () => ids.length >= 3);
      await harness.advance(300);
      assert.deepEqual(sorted(ids), ["3", "failing", "postponed"]);
    },
  );

  run("one event is deleted from one queue, and the others keep the order of their keys", async (harness) => {
    const { here, there } = harness;
    const queue = operatorOf(here, "list", "purge");
    await (await there.subscribe(TOPIC, () => {}, { queue: "archive", ...optionsOf(here) })).drain();
    const { deliveries, finish } = await fillQueue(harness);
    for (const id of ["twin", "twin", "last"]) await here.publish(TOPIC, { ...messageOf(id), key: "a" });
    const remove = (id: string): Promise<void> => queue.changeEvent("delete", { id });
    await assert.rejects(remove("running"), /a handler has it/);
    const { message } = await remove("twin").then(() => assert.fail("an id of two events"), (error) => error);
    const { position } = (await queue.waitingWithPositions({})).events.find(({ id }) => id === "new-2")!;
    for (const id of ["new-2", /twin@\S+$/.exec(message)![0], "behind-retry"]) await remove(id);
    await assert.rejects(queue.changeEvent("delete", { id: "new-2", position }), { status: "not_found" });
    assert.deepEqual((await listOf(queue)).slice(0, -1), [
      "retry delayed",
      "running running",
      "new-1 due",
      "new-3 due",
      "twin blocked",
    ]);

    await remove("retry");
    finish();
    await untilStates(harness, queue, (states) => states.length === 0);
    const ids = messageIdsOf(deliveries.slice(2));
    assert.deepEqual(sorted(ids), ["last", "new-1", "new-3", "twin"]);
    assert.ok(ids.indexOf("twin") < ids.indexOf("last"), ids.join());
    const archived: Delivery[] = [];
    await there.subscribe(TOPIC, (delivery) => void archived.push(delivery), {
      queue: "archive",
      ...optionsOf(here),
    });
    await until(harness, () => archived.length === 9);
  });

  run(
    "deleting a blocked event does not start another beside the running event of its key",
    async (harness) => {
      const { here, there } = harness;
      const queue = operatorOf(here, "list", "purge");
      const finished = Promise.withResolvers<void>();
      let deliveryCount = 0;
      await there.subscribe(TOPIC, () => ++deliveryCount === 1 ? { deadLetter: "down" } : finished.promise, {
        queue: QUEUE,
        ...optionsOf(here),
      });
      for (const id of ["again", "running", "junk"]) {
        await here.publish(TOPIC, {
          ...messageOf(id),
          key: "a",
        });
      }
      await until(harness, () => deliveryCount === 2);
      await there.deadLetters!.redrive((await Array.fromAsync(there.deadLetters!))[0]!);
      await queue.changeEvent("delete", { id: "junk" });
      await untilStates(harness, queue, (states) => sorted(states).join() === "blocked,running");
      finished.resolve();
      await until(harness, () => deliveryCount === 3);
    },
  );

  run("an event behind more than a thousand others is deleted alone", async (harness) => {
    const { here, there } = harness;
    const queue = operatorOf(here, "list", "purge");
    await (await there.subscribe(TOPIC, () => {}, { queue: QUEUE, ...optionsOf(here) })).drain();
    await Promise.all(Array.from({ length: 1_100 }, (_, n) => here.publish(TOPIC, messageOf(`${n}`))));
    await here.publish(TOPIC, messageOf("junk"));
    await queue.changeEvent("delete", { id: "junk" });
    const ids = new Set<string>();
    await there.subscribe(TOPIC, ({ message }) => void ids.add(message.id), {
      queue: QUEUE,
      ...optionsOf(here),
    });
    await until(harness, () => ids.size >= 1_100, 30_000);
    await untilStates(harness, queue, (states) => states.length === 0);
    assert.deepEqual([ids.size, ids.has("junk")], [1_100, false]);
  });
}

async function listOf(queue: QueueOperator): Promise<string[]> {
  return (await queue.waiting()).events.map(({ id, state }) => `${id} ${state}`);
}

/** Advances the harness's time until the states of the waiting events meet a condition. */
async function untilStates(
  harness: BrokerHarness,
  queue: QueueOperator,
  condition: (states: readonly string[]) => boolean,
): Promise<void> {
  for (let i = 0; i < 1_000; i++, await harness.advance(10)) {
    if (condition((await queue.waiting()).events.map(({ state }) => state))) return;
  }
  assert.fail(`The queue has stayed at: ${await listOf(queue)}`);
}
