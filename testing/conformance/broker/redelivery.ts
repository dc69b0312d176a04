/**
 * Tests of messages that go to another member of the queue.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Broker, Delivery, DeliveryResult, Subscription } from "../../../runtime/broker/broker.ts";
import { text } from "../../../runtime/util/bytes.ts";
import {
  acceptedBy,
  collect,
  ids,
  messageOf,
  retriesOnServer,
  type Run,
  sorted,
  TOPIC,
  until,
} from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

/** Defines the tests of this file. */
export function testRedelivery(runAlways: Run): void {
  const run: Run = (title, body, settings) =>
    runAlways(title, (harness) => {
      if (!harness.there.can.ack) notApplicable("the broker does not know whether a handler failed");
      return body(harness);
    }, settings);
  const queue = "mail";
  const fails = () => Promise.reject(new Error("no disk"));

  run("what one member of a queue cannot handle goes to another", async (harness) => {
    const { here, there, other } = harness;
    let failed = 0;
    const joined = Promise.withResolvers<void>();
    const first: Subscription = await there.subscribe(TOPIC, async () => {
      await joined.promise;
      // Otherwise it may get every attempt.
      if (there.can.partitioned || harness.avoidsMember === false) void first.drain();
      failed++;
      return fails();
    }, { queue });
    await here.publish(TOPIC, messageOf("1", "whole"));
    const got = await collect(other, TOPIC, queue);
    joined.resolve();
    await until(harness, () => got.length === 1);
    await harness.advance(500);
    // In-memory brokers use up the attempts of one member before they try another.
    if (!retriesOnServer(harness)) assert.equal(failed, 3);
    const [{ message, attempt, topic }] = got as [Delivery];
    assert.deepEqual([ids(got), topic, attempt], [["1"], TOPIC, failed + 1]);
    assert.equal(text(message.body), "whole");
    assert.deepEqual({ ...message.header }, { ...messageOf("1").header });
    assert.deepEqual(harness.deadLetters(), []);
  });

  run(
    "a handler that takes a minute keeps its event, and the others of its queue are not lost",
    async (harness) => {
      const { here, there, other } = harness;
      const got: string[] = [];
      const gates: (() => void)[] = [];
      await there.subscribe(TOPIC, async ({ message }) => {
        await new Promise<void>((resolve) => gates.push(resolve));
        got.push(message.id);
      }, { queue, concurrency: 1 });
      await here.publish(TOPIC, messageOf("slow"));
      await until(harness, () => gates.length === 1);
      await other.subscribe(TOPIC, ({ message }) => void got.push(message.id), { queue });
      const rest = Array.from({ length: 20 }, (_, i) => `${i}`);
      for (const id of rest) await here.publish(TOPIC, messageOf(id));
      await harness.advance(harness.minute ?? 60_000);
      assert.ok(!got.includes("slow"), "another member got an event that was being handled");
      await until(harness, () => {
        for (const open of gates.splice(0)) open();
        return got.length === 21;
      });
      await harness.advance(50);
      assert.deepEqual(sorted(got), sorted(["slow", ...rest]));
    },
  );

  run("what no member can handle goes to each of them once, and is one dead letter", async (harness) => {
    const attempts: Record<string, number[]> = { a: [], b: [], c: [], apart: [] };
    const subscribe = async (broker: Pick<Broker, "subscribe">, name: string, at?: string) => {
      await broker.subscribe(TOPIC, ({ attempt }) => {
        attempts[name]!.push(attempt);
        if (at !== undefined) throw new Error("no disk");
      }, { queue: at ?? "apart" });
    };
    await subscribe(harness.there, "a", queue);
    await subscribe(harness.other, "b", queue);
    await subscribe(harness.other, "c", queue);
    await subscribe(harness.there, "apart");
    assert.equal((await harness.here.publish(TOPIC, messageOf("1"))).accepted, acceptedBy(2, harness));
    await until(harness, () => harness.deadLetters().length === 1);
    await harness.advance(500);
    const { a = [], b = [], c = [] } = attempts;
    const shared = retriesOnServer(harness);
    if (shared) assert.deepEqual([...a, ...b, ...c].toSorted(), [1, 2, 3]);
    else assert.deepEqual([a, b, c].toSorted(([x = 0], [y = 0]) => x - y), [[1, 2, 3], [4, 5, 6], [7, 8, 9]]);
    assert.deepEqual(attempts.apart, [1], "another queue hears nothing of it");
    const [letter] = harness.deadLetters();
    assert.deepEqual([letter!.message.id, letter!.reason, letter!.attempts], [
      "1",
      "no disk",
      shared ? 3 : 9,
    ]);
    assert.equal(harness.deadLetters().length, 1);
  });

  run("what a handler gives up, or what has no queue, goes to nobody else", async (harness) => {
    const verdict = Promise.withResolvers<{ readonly deadLetter: string }>();
    let begun = false;
    await harness.there.subscribe(TOPIC, () => (begun = true, verdict.promise), { queue });
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => begun);
    await harness.there.subscribe("second", fails);
    await harness.here.publish("second", messageOf("2"));
    const got = [await collect(harness.other, TOPIC, queue), await collect(harness.other, "second")];
    verdict.resolve({ deadLetter: "it is for nobody" });
    await until(harness, () => harness.deadLetters().length === 2);
    await harness.advance(100);
    assert.deepEqual(got.flat(), []);
  });

  run("a member that drains hands over what it has not begun", async (harness) => {
    const gates: (() => void)[] = [];
    const mine: string[] = [];
    const draining = await harness.there.subscribe(TOPIC, async ({ message }) => {
      await new Promise<void>((resolve) => gates.push(resolve));
      mine.push(message.id);
    }, { queue, concurrency: 2 });
    for (let i = 0; i < 10; i++) await harness.here.publish(TOPIC, messageOf(`${i}`));
    await until(harness, () => gates.length === 2);
    const got = await collect(harness.other, TOPIC, queue);
    let drained = false;
    const end = draining.drain().then(() => drained = true);
    await until(harness, () => got.length === 8);
    assert.equal(drained, false);
    for (const open of gates) open();
    await end;
    await harness.advance(50);
    assert.deepEqual(sorted([...mine, ...ids(got)]), Array.from({ length: 10 }, (_, i) => `${i}`));
    assert.ok(got.every(({ attempt }) => attempt === 1));
    assert.deepEqual(harness.deadLetters(), []);
  });

  run("members that drain under a backlog use up no attempts", async (harness) => {
    if (!retriesOnServer(harness)) notApplicable("retries do not wait on the server");
    const { here, there } = harness;
    const options = { queue, concurrency: 16, retry: { attempts: 1 } };
    await (await there.subscribe(TOPIC, () => {}, options)).drain();
    const all = Array.from({ length: 400 }, (_, i) => `${i}`);
    await Promise.all(all.map((id) => here.publish(TOPIC, messageOf(id))));
    const got: string[] = [];
    for (const goal of [40, 80, 120, all.length]) {
      const reached = Promise.withResolvers<void>();
      const member = await there.subscribe(TOPIC, ({ message }) => {
        if (got.push(message.id) >= goal) reached.resolve();
      }, options);
      let drained = false;
      // Results are on their way to the server, which sends more events for them.
      void reached.promise.then(() => member.drain()).then(() => drained = true);
      await until(harness, () => drained || got.length === all.length || harness.deadLetters().length > 0);
      assert.deepEqual(harness.deadLetters().map(({ reason }) => reason), []);
    }
    assert.deepEqual(sorted(got), sorted(all));
  });

  run("a member that drains does not wait to try again: another does", async (harness) => {
    if (retriesOnServer(harness)) notApplicable("the server keeps a retry until it is due");
    let failed = 0;
    const draining = await harness.there.subscribe(TOPIC, (): DeliveryResult => {
      failed++;
      return { retry: 3_600_000 };
    }, { queue });
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => failed === 1);
    const got = await collect(harness.other, TOPIC, queue);
    let drained = false;
    // A member that waits for its retry would take an hour to drain.
    void draining.drain().then(() => drained = true);
    await until(harness, () => drained && got.length === 1);
    assert.deepEqual([failed, got[0]!.attempt], [1, 2]);
  });

  run("a member that is disposed hands over all it has, what is being handled too", async (harness) => {
    let running = 0;
    const disposed = await harness.there.subscribe(TOPIC, () => {
      running++;
      return new Promise<void>(() => {});
    }, { queue, concurrency: 3 });
    for (let i = 0; i < 10; i++) await harness.here.publish(TOPIC, messageOf(`${i}`));
    await until(harness, () => running === 3);
    const got = await collect(harness.other, TOPIC, queue);
    await disposed[Symbol.asyncDispose]();
    await until(harness, () => got.length === 10);
    await harness.advance(50);
    assert.deepEqual(sorted(ids(got)), Array.from({ length: 10 }, (_, i) => `${i}`));
    assert.deepEqual(got.map(({ attempt }) => attempt).toSorted(), [1, 1, 1, 1, 1, 1, 1, 2, 2, 2]);
    assert.deepEqual(harness.deadLetters(), []);
  });

  run("a broker that is disposed hands over what its subscriptions have", async (harness) => {
    const hold = () => new Promise<void>(() => {});
    await harness.there.subscribe(TOPIC, hold, { queue, concurrency: 1 });
    await harness.there.subscribe(TOPIC, hold, { queue, concurrency: 1 });
    for (let i = 0; i < 20; i++) await harness.here.publish(TOPIC, messageOf(`${i}`));
    const got = await collect(harness.other, TOPIC, queue);
    await harness.there[Symbol.asyncDispose]();
    await until(harness, () => got.length === 20);
    assert.equal(new Set(ids(got)).size, 20);
    assert.deepEqual(harness.deadLetters(), []);
  });

  run("members that leave under load, one after the other, lose nothing", async (harness) => {
    const { here, there, other } = harness;
    const got = new Set<string>();
    const gates: (() => void)[] = [];
    const member = async (broker: Pick<Broker, "subscribe">) =>
      await broker.subscribe(TOPIC, async ({ message }) => {
        await new Promise<void>((resolve) => gates.push(resolve));
        got.add(message.id);
      }, { queue, concurrency: 2 });
    let members = [await member(there), await member(other)];
    const sent: string[] = [];
    for (let round = 0; round < 6; round++) {
      for (let i = 0; i < 20; i++) {
        const id = `${round}-${i}`;
        if (i === 10) {
          const next = await member(round % 2 === 0 ? there : other);
          const [leaving, ...staying] = members;
          void (round < 3 ? leaving!.drain() : leaving![Symbol.asyncDispose]());
          members = [...staying, next];
        }
        assert.equal((await here.publish(TOPIC, messageOf(id))).accepted, 1);
        sent.push(id);
      }
      await harness.advance(1);
      for (const open of gates.splice(0)) open();
    }
    await until(harness, () => {
      for (const open of gates.splice(0)) open();
      return got.size >= sent.length;
    });
    assert.deepEqual(sorted([...got]), sorted(sent));
    assert.deepEqual(harness.deadLetters(), []);
    // Each of the three members that are disposed may use up an attempt of the same message.
  }, { attempts: 4, capacity: undefined });
}
