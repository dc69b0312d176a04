/**
 * The conformance suite for event histories. Order, retention and queues are tested by the suite for brokers instead.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { EventHistory, EventQuery } from "../../../os/mod.ts";
import { collectStream, eventually, inTrace, type PartSuite, testDefinerOf } from "./part.ts";

/** Defines the conformance tests for an event history. The broker of the harness must store events. */
export function testEventHistory(suite: PartSuite<EventHistory>): void {
  const run = testDefinerOf("event", suite);
  const newTopic = () => `history.t${crypto.randomUUID().slice(0, 8)}`;

  run("a created event reaches subscribers, and can be read by its id", async ({ part, start }) => {
    const topic = newTopic();
    const whenReceived = Promise.withResolvers<unknown>();
    await start(
      (service) =>
        service.subscribe(topic, (event, ctx) => whenReceived.resolve([event, ctx.eventId]), {
          everyNode: true,
        }),
      {
        name: "mailer",
      },
    );
    const event = { at: new Date(5), cents: 250 };
    assert.equal(
      (await part.create({ topic, event, id: "e1", metadata: { tenant: "beta" } })).id,
      "e1",
    );
    assert.deepEqual(await whenReceived.promise, [event, "e1"]);
    const record = (await part.read({ topic, id: "e1" }))!;
    assert.deepEqual([record.event, record.metadata.tenant], [event, "beta"]);
    assert.deepEqual(await part.read({ topic, id: record.uniqueId ?? record.id }), record);
    assert.equal(await part.read({ topic, id: "e2" }), undefined);
  });

  run("an event keeps its key, or is refused if the broker keeps no order", async ({ part }) => {
    const topic = newTopic();
    const refusal = await part.create({ topic, event: 1, id: "e1", key: "ann" }).then(
      () => {},
      (error) => error,
    );
    if (refusal !== undefined) assert.equal(refusal.status, "unimplemented");
    assert.equal((await part.read({ topic, id: "e1" }))?.key, refusal === undefined ? "ann" : undefined);
  });

  run("search finds events by position, time and root", async ({ part, advance }) => {
    const topic = newTopic();
    for (const [event, digit] of [..."abab"].entries()) {
      await part.create({ topic, event, ...inTrace(digit) });
      await advance(10);
    }
    const [, secondRecord, , fourthRecord] = await Array.fromAsync(part.search({ topic }));
    const searchEvents = (query: Partial<EventQuery>) =>
      Array.fromAsync(part.search({ topic, ...query }), ({ event }) => event);
    assert.deepEqual(await searchEvents({}), [0, 1, 2, 3]);
    assert.deepEqual(await searchEvents({ after: secondRecord!.position }), [2, 3]);
    assert.deepEqual(await searchEvents({ since: secondRecord!.time, until: fourthRecord!.time }), [1, 2]);
    assert.deepEqual(await searchEvents({ root: "b".repeat(32) }), [1, 3]);
    assert.deepEqual(await searchEvents({ root: "b".repeat(32), limit: 1 }), [1]);
    assert.deepEqual(await searchEvents({ topic: newTopic() }), []);
  });

  run("stream yields new events, and stored ones only if asked", async (harness) => {
    const { part } = harness;
    const topic = newTopic();
    await part.create({ topic, event: "old" });
    await using fullStream = collectStream((signal) => part.stream({ topic, since: 0 }, { signal }));
    await using newOnly = collectStream((signal) => part.stream({ topic }, { signal }));
    await eventually(
      harness,
      async () =>
        await part.create({ topic, event: "new" }) && newOnly.items.length > 0 && fullStream.items.length > 1,
    );
    assert.deepEqual(
      [fullStream.items[0], fullStream.items[1], newOnly.items[0]].map((record) => record!.event),
      [
        "old",
        "new",
        "new",
      ],
    );
  });

  run("search merges a set of topics by time, and continues after any event", async ({ part, advance }) => {
    const [topicA, topicB, emptyTopic, otherTopic] = [newTopic(), newTopic(), newTopic(), newTopic()];
    for (const [event, topic] of [topicA, topicA, topicB, otherTopic, topicA, topicB].entries()) {
      await part.create({ topic, event, ...inTrace(event < 2 ? "a" : "b") });
      await advance(10);
    }
    const topics = [topicB, emptyTopic, topicA, topicB];
    const allRecords = await Array.fromAsync(part.search({ topics }));
    assert.deepEqual(allRecords.map(({ topic, event }) => [topic, event]), [
      [topicA, 0],
      [topicA, 1],
      [topicB, 2],
      [topicA, 4],
      [topicB, 5],
    ]);
    const searchEvents = (query: Partial<EventQuery>) =>
      Array.fromAsync(part.search({ topics, ...query }), ({ event }) => event);
    for (const [index, { position }] of allRecords.entries()) {
      assert.deepEqual(await searchEvents({ after: position }), [0, 1, 2, 4, 5].slice(index + 1));
    }
    assert.deepEqual(await searchEvents({ since: allRecords[1]!.time, until: allRecords[4]!.time }), [
      1,
      2,
      4,
    ]);
    assert.deepEqual(await searchEvents({ root: "b".repeat(32), limit: 2 }), [2, 4]);
  });

  run("a stream of a set continues without a gap, also in topics that were silent", async (harness) => {
    const { part, advance } = harness;
    const [topicA, topicB] = [newTopic(), newTopic()];
    const topics = [topicA, topicB];
    await part.create({ topic: topicB, event: "old" });
    await advance(10);
    const firstStream = collectStream((signal) => part.stream({ topics }, { signal }));
    let tickCount = 0;
    await eventually(
      harness,
      async () => await part.create({ topic: topicA, event: ++tickCount }) && firstStream.items.length > 0,
    );
    await firstStream[Symbol.asyncDispose]();
    const { position: after, event: seen } = firstStream.items[0]!;
    await advance(10);
    await part.create({ topic: topicB, event: "missed" });
    await using resumedStream = collectStream((signal) => part.stream({ topics, after }, { signal }));
    const expectedEvents: unknown[] = [
      ...Array.from({ length: tickCount }, (_, index) => index + 1).slice(Number(seen)),
      "missed",
    ];
    for (const topic of [topicB, topicA, topicB]) {
      await eventually(harness, () => resumedStream.items.length >= expectedEvents.length);
      await part.create({ topic, event: topic });
      expectedEvents.push(topic);
    }
    await eventually(harness, () => resumedStream.items.length >= expectedEvents.length);
    assert.deepEqual(resumedStream.items.map(({ event }) => event), expectedEvents);
  });

  run("wrong inputs fail with invalid_argument", async ({ part }) => {
    const topic = newTopic();
    const invalidArgumentError = { status: "invalid_argument" };
    for (
      const invalidInput of [{ topic: "a.*" }, { id: "a b" }, { event: undefined }, {
        metadata: { "micro-id": "x" },
      }]
    ) {
      await assert.rejects(part.create({ topic, event: 1, ...invalidInput }), invalidArgumentError);
    }
    for (const invalidInput of [{ root: "42" }, { limit: 0 }, { after: "nowhere" }]) {
      await assert.rejects(Array.fromAsync(part.search({ topic, ...invalidInput })), invalidArgumentError);
      await assert.rejects(
        Array.fromAsync(part.search({ topics: [topic], ...invalidInput })),
        invalidArgumentError,
      );
    }
    for (const invalidInput of [{ topics: [] }, { topics: ["a.*"] }, { topic, topics: [topic] }]) {
      await assert.rejects(Array.fromAsync(part.stream(invalidInput)), invalidArgumentError);
    }
  });
}

// Re-export these types, so that a user's declaration files can name them in inferred types.
export type {
  EventFilter,
  EventKey,
  EventQuery,
  EventSetFilter,
  EventSetQuery,
  NewEvent,
} from "../../../os/event/event.ts";
