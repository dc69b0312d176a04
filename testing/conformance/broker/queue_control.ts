/**
 * Tests that an operator can pause a queue, and list and purge its events, while its subscribers run.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Broker, Delivery, QueueState } from "../../../runtime/broker/broker.ts";
import { PAGE_BYTES } from "../../../runtime/broker/rules.ts";
import { QueueOperator } from "../../../runtime/events/queue_operator.ts";
import { notApplicable } from "../not_applicable.ts";
import { type BrokerHarness, messageIdsOf, messageOf, type Run, sorted, TOPIC, until } from "./harness.ts";

/** The queue under test. */
export const QUEUE = "mailer";
const HOUR = 3_600_000;

/** Defines the tests of pausing, listing and purging, and of the age of events that are not due. */
export function testQueueControl(run: Run): void {
  run("a pause holds new events and retries for all members, and uses up no attempt", async (harness) => {
    const { here, there, other } = harness;
    const queue = operatorOf(here, "pause");
    const deliveries: Delivery[] = [];
    const firstAttempt = Promise.withResolvers<{ retry: number }>();
    const handle = (delivery: Delivery) => deliveries.push(delivery) === 1 ? firstAttempt.promise : undefined;
    await there.subscribe(TOPIC, handle, { queue: QUEUE, ...optionsOf(here) });
    const otherQueueDeliveries = await subscribe(there, { queue: "archive" });
    await here.publish(TOPIC, { ...messageOf("0"), key: "a" });
    await until(harness, () => deliveries.length === 1, 30_000);

    await queue.pause().catch((error) => {
      firstAttempt.resolve({ retry: 0 });
      if (error.status === "unimplemented") notApplicable("this version of the server cannot pause a queue");
      throw error;
    });
    await queue.pause();
    // A broker that lists events reads the pause with each request. Others may need up to two seconds.
    await harness.advance(here.can.list ? 0 : 2_000);
    assert.equal(deliveries[0]!.signal.aborted, false);
    firstAttempt.resolve({ retry: 10 });
    await other.subscribe(TOPIC, handle, { queue: QUEUE, ...optionsOf(here) });
    for (const id of ["1", "2", "3"]) await here.publish(TOPIC, { ...messageOf(id), key: "a" });
    await here.publish(TOPIC, messageOf("4"));
    await until(harness, () => otherQueueDeliveries.length === 5);
    await harness.advance(300);
    assert.equal(deliveries.length, 1);
    if (here.queues !== undefined) assert.equal((await stateOf(here)).paused, true);

    await queue.resume();
    await until(harness, () => deliveries.length === 6, 30_000);
    const attempts = deliveries.slice(1).map(({ message, attempt }) => `${message.id}:${attempt}`);
    assert.deepEqual(sorted(attempts), ["0:2", "1:1", "2:1", "3:1", "4:1"]);
    if (here.can.ordered) {
      assert.deepEqual(attempts.filter((id) => id !== "4:1"), ["0:2", "1:1", "2:1", "3:1"]);
    }
    if (here.queues !== undefined) assert.equal((await stateOf(here)).paused, undefined);
    await assert.rejects(new QueueOperator(here, { topic: TOPIC, name: "nobody" }).pause(), {
      status: "not_found",
    });
  });

  run("waiting events are listed in pages, with their attempts, errors and times", async (harness) => {
    const { here, wall = Date.now } = harness;
    const queue = operatorOf(here, "list");
    const timeBefore = wall();
    const { finish } = await fillQueue(harness);
    const pages = [await queue.waiting({ limit: 2 })];
    while (pages.at(-1)!.next !== undefined) {
      pages.push(await queue.waiting({ limit: 2, after: pages.at(-1)!.next }));
    }
    assert.deepEqual(pages.map(({ events }) => events.length), [2, 2, 2]);
    const events = pages.flatMap(({ events }) => events);
    assert.deepEqual(events.map(({ id, state, attempts }) => `${id} ${state} ${attempts}`), [
      "retry delayed 1",
      "behind-retry blocked 0",
      "running running 1",
      "new-1 due 0",
      "new-2 due 0",
      "new-3 due 0",
    ]);
    const [retry, blocked, running, unread] = events;
    assert.match(retry!.lastError!, /^no mail server at smtp:\/\/.*@mail$/);
    assert.doesNotMatch(JSON.stringify(events), /hunter2/);
    assert.ok(retry!.due! >= timeBefore + HOUR / 4, `${retry!.due}`);
    assert.ok(unread!.due! >= timeBefore - 1 && unread!.due! <= wall() + 1, `${unread!.due}`);
    assert.deepEqual([blocked!.due, running!.due, unread!.lastError], [undefined, undefined, undefined]);
    await assert.rejects(queue.waiting({ after: "yesterday" }), TypeError);
    await assert.rejects(queue.waiting({ limit: 0 }), RangeError);
    finish();
  });

  run(
    "a page of large events is short, and the next page has the rest",
    async ({ here, there, tooLarge = Infinity }) => {
      const queue = operatorOf(here, "list");
      await (await there.subscribe(TOPIC, () => {}, { queue: QUEUE, ...optionsOf(here) })).drain();
      const body = new Uint8Array(Math.min(900_000, Math.floor(tooLarge * 0.9))).fill(0xff);
      const pageSize = Math.ceil(PAGE_BYTES / body.length);
      if (pageSize >= 1_000) notApplicable("the broker takes only small events");
      for (let n = 0; n < pageSize + 2; n++) await here.publish(TOPIC, { ...messageOf(`${n}`), body });
      const firstPage = await queue.waiting({ limit: 1_000 });
      const { events, next } = await queue.waiting({ after: firstPage.next });
      assert.equal(firstPage.events.length, pageSize);
      assert.deepEqual([events.map(({ id }) => id), next], [[`${pageSize}`, `${pageSize + 1}`], undefined]);
      // The search for an id goes on after a short page.
      await queue.changeEvent("delete", { id: `${pageSize}` });
      assert.deepEqual((await queue.waiting({ after: firstPage.next })).events.map(({ id }) => id), [
        `${pageSize + 1}`,
      ]);
    },
  );

  run("a purge empties a queue that has a member, and later events arrive", async (harness) => {
    const { here, there } = harness;
    const queue = operatorOf(here, "purge");
    const deliveries: Delivery[] = [];
    const finished = Promise.withResolvers<void>();
    const handle = (delivery: Delivery) =>
      deliveries.push(delivery) === 1 ? { retry: HOUR / 2 } : finished.promise;
    await there.subscribe(TOPIC, handle, { queue: QUEUE, concurrency: 1, ...optionsOf(here) });
    for (const [index, id] of ["retry", "running"].entries()) {
      await here.publish(TOPIC, messageOf(id));
      await until(harness, () => deliveries.length > index);
    }
    for (const id of ["1", "2", "3"]) await here.publish(TOPIC, messageOf(id));
    await harness.advance(200);
    // Servers differ in whether they count and remove the running event.
    assert.ok([4, 5].includes((await queue.planPurge()).count!));
    assert.ok([4, 5].includes(await queue.purge()));
    finished.resolve();
    await here.publish(TOPIC, messageOf("later"));
    await until(harness, () => deliveries.length === 3);
    assert.deepEqual(messageIdsOf(deliveries), ["retry", "running", "later"]);
    for (let i = 0; i < 1_000 && (await queue.planPurge()).count! > 0; i++) await harness.advance(10);
    assert.equal((await queue.planPurge()).count, 0);
  });

  run(
    "a purge deletes retries too, and spares running events, later events and other queues",
    async (harness) => {
      const { here, there } = harness;
      const queue = operatorOf(here, "purge", "list");
      await (await there.subscribe(TOPIC, () => {}, { queue: "archive", ...optionsOf(here) })).drain();
      const { deliveries, finish } = await fillQueue(harness);
      const plan = await queue.planPurge();
      assert.equal(plan.count, 6);
      await here.publish(TOPIC, { ...messageOf("later-a"), key: "a" });
      await here.publish(TOPIC, { ...messageOf("later-b"), key: "b" });
      assert.equal(await queue.purge(plan), 5);
      assert.equal((await stateOf(here)).waiting, 3);

      // The running event still holds back its key.
      const otherDeliveries = await subscribe(harness.other, { queue: QUEUE });
      await until(harness, () => otherDeliveries.length > 0);
      await harness.advance(50);
      assert.deepEqual(messageIdsOf(otherDeliveries), ["later-a"]);
      finish();
      await until(harness, () => deliveries.length + otherDeliveries.length === 4);
      assert.deepEqual(sorted(messageIdsOf([...deliveries.slice(2), ...otherDeliveries])), [
        "later-a",
        "later-b",
      ]);
      assert.equal(await queue.purge(), 0);
      const archived = await subscribe(there, { queue: "archive" });
      await until(harness, () => archived.length === 8);
    },
  );

  run("a purge removes thousands of retries and blocked events from a paused queue", async (harness) => {
    const { here, there } = harness;
    const queue = operatorOf(here, "purge", "list");
    let deliveryCount = 0;
    await there.subscribe(TOPIC, () => ++deliveryCount > 0 ? { retry: HOUR } : undefined, {
      queue: QUEUE,
      ...optionsOf(here),
    });
    await Promise.all(
      Array.from({ length: 1_200 }, (_, n) => here.publish(TOPIC, { ...messageOf(`${n}`), key: `${n % 3}` })),
    );
    await here.publish(TOPIC, messageOf("last"));
    await until(harness, () => deliveryCount === 4);
    await queue.pause();
    let purgedCount = 0;
    for (let i = 0; i < 1_000 && purgedCount < 1_201; i++, await harness.advance(10)) {
      purgedCount += await queue.purge();
    }
    assert.deepEqual([purgedCount, await queue.waiting(), (await stateOf(here)).paused], [1_201, {
      events: [],
    }, true]);
    await queue.resume();
    await here.publish(TOPIC, { ...messageOf("new"), key: "0" });
    await until(harness, () => deliveryCount === 5);
  });

  run("an event that waits for its retry has no age, and then counts from its time", async (harness) => {
    const { here, there, wall = Date.now, backlog = "all" } = harness;
    if (here.queues === undefined || backlog === "ready") {
      notApplicable("the broker does not know the age of events");
    }
    let deliveryCount = 0;
    await there.subscribe(TOPIC, () => ++deliveryCount > 0 ? { retry: HOUR } : undefined, {
      queue: QUEUE,
      retry: { attempts: 3 },
      ...optionsOf(here),
    });
    await here.publish(TOPIC, { ...messageOf("retry"), key: "a" });
    await until(harness, () => deliveryCount === 1);
    for (let i = 0; i < 1_000 && (await stateOf(here)).oldest !== undefined; i++) await harness.advance(10);
    const { waiting, oldest } = await stateOf(here);
    assert.deepEqual([waiting, oldest], [1, undefined]);
    if (!here.can.list) return;

    const failed = Promise.withResolvers<{ retry: number }>();
    const subscription = await there.subscribe(
      "due",
      () => ++deliveryCount > 0 ? failed.promise : undefined,
      {
        queue: "late",
        ...optionsOf(here),
      },
    );
    await here.publish("due", messageOf("late"));
    await until(harness, () => deliveryCount === 2);
    const drained = subscription.drain();
    const failedAt = wall();
    failed.resolve({ retry: 100 });
    await drained;
    await harness.advance(150);
    const late = (await here.queues()).find(({ queue }) => queue === "late")!;
    assert.ok(late.oldest! >= failedAt + 99 && late.oldest! <= wall(), `${late.oldest! - failedAt}`);
  });
}

/** Returns the operator of the queue under test. Skips the test if the broker lacks the ability. */
export function operatorOf(broker: Broker, ...abilities: ("pause" | "list" | "purge")[]): QueueOperator {
  for (const ability of abilities) {
    if (!broker.can[ability]) notApplicable(`the broker cannot ${ability} a queue`);
  }
  return new QueueOperator(broker, { topic: TOPIC, name: QUEUE });
}

/** Returns the options with which a broker stores the events of a queue. */
export function optionsOf({ can }: Broker): { readonly durable: boolean } {
  return { durable: can.durable || can.simulatesDurable === true };
}

async function subscribe(broker: Broker, { queue }: { readonly queue: string }): Promise<Delivery[]> {
  const deliveries: Delivery[] = [];
  await broker.subscribe(TOPIC, (delivery) => void deliveries.push(delivery), {
    queue,
    ...optionsOf(broker),
  });
  return deliveries;
}

async function stateOf(broker: Broker): Promise<QueueState> {
  return (await broker.queues!()).find(({ topic, queue }) => topic === TOPIC && queue === QUEUE)!;
}

/** Gives the queue an event in each state. Its only member handles one of them until `finish` is called. */
export async function fillQueue(
  harness: BrokerHarness,
): Promise<{ deliveries: Delivery[]; finish: () => void }> {
  const { here, there } = harness;
  const deliveries: Delivery[] = [];
  const finished = Promise.withResolvers<void>();
  await there.subscribe(TOPIC, (delivery) => {
    deliveries.push(delivery);
    if (delivery.message.id === "retry") throw new Error("no mail server at smtp://shop:hunter2@mail");
    return finished.promise;
  }, { queue: QUEUE, concurrency: 1, retry: { backoff: HOUR, maxBackoff: HOUR }, ...optionsOf(here) });
  await here.publish(TOPIC, { ...messageOf("retry", '{"password":"hunter2"}'), key: "a" });
  await here.publish(TOPIC, { ...messageOf("behind-retry"), key: "a" });
  await here.publish(TOPIC, { ...messageOf("running"), key: "b" });
  await until(harness, () => deliveries.length === 2);
  await here.publish(TOPIC, messageOf("new-1"));
  await here.publish(TOPIC, messageOf("new-2"));
  await here.publish(TOPIC, { ...messageOf("new-3"), key: "c" });
  return { deliveries, finish: finished.resolve };
}
