/**
 * The conformance suite for event histories. The suite for brokers covers order, retention and queues.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { EventHistory, EventQuery } from "../../os/mod.ts";
import { collect, eventually, inTrace, type PartSuite, testsOf } from "./part.ts";

export type { PartHarness, PartSuite } from "./part.ts";

/** Runs the suite. The broker of the harness must keep events. */
export function testEventHistory(suite: PartSuite<EventHistory>): void {
  const run = testsOf("event", suite);
  const newTopic = () => `history.t${crypto.randomUUID().slice(0, 8)}`;

  run("a created event reaches subscribers, and can be read by its id", async ({ part, start }) => {
    const topic = newTopic();
    const got = Promise.withResolvers<unknown>();
    await start((service) => service.subscribe(topic, (event, ctx) => got.resolve([event, ctx.eventId])), {
      name: "mailer",
    });
    const event = { at: new Date(5), cents: 250 };
    assert.equal(
      (await part.create({ topic, event, id: "e1", key: "ann", metadata: { tenant: "beta" } })).id,
      "e1",
    );
    assert.deepEqual(await got.promise, [event, "e1"]);
    const record = (await part.read({ topic, id: "e1" }))!;
    assert.deepEqual([record.event, record.key, record.metadata.tenant], [event, "ann", "beta"]);
    assert.equal(await part.read({ topic, id: "e2" }), undefined);
  });

  run("search finds events by position, time and root", async ({ part, advance }) => {
    const topic = newTopic();
    for (const [event, digit] of [..."abab"].entries()) {
      await part.create({ topic, event, ...inTrace(digit) });
      await advance(10);
    }
    const [, second, , fourth] = await Array.fromAsync(part.search({ topic }));
    const found = (query: Partial<EventQuery>) =>
      Array.fromAsync(part.search({ topic, ...query }), ({ event }) => event);
    assert.deepEqual(await found({}), [0, 1, 2, 3]);
    assert.deepEqual(await found({ after: second!.position }), [2, 3]);
    assert.deepEqual(await found({ since: second!.time, until: fourth!.time }), [1, 2]);
    assert.deepEqual(await found({ root: "b".repeat(32) }), [1, 3]);
    assert.deepEqual(await found({ root: "b".repeat(32), limit: 1 }), [1]);
    assert.deepEqual(await found({ topic: newTopic() }), []);
  });

  run("stream yields new events, and stored ones only if asked", async (harness) => {
    const { part } = harness;
    const topic = newTopic();
    await part.create({ topic, event: "old" });
    await using all = collect((signal) => part.stream({ topic, since: 0 }, { signal }));
    await using later = collect((signal) => part.stream({ topic }, { signal }));
    await eventually(
      harness,
      async () =>
        await part.create({ topic, event: "new" }) && later.items.length > 0 && all.items.length > 1,
    );
    assert.deepEqual([all.items[0], all.items[1], later.items[0]].map((record) => record!.event), [
      "old",
      "new",
      "new",
    ]);
  });

  run("wrong inputs fail with invalid_argument", async ({ part }) => {
    const topic = newTopic();
    const invalid = { status: "invalid_argument" };
    for (
      const wrong of [{ topic: "a.*" }, { id: "a b" }, { event: undefined }, {
        metadata: { "micro-id": "x" },
      }]
    ) {
      await assert.rejects(part.create({ topic, event: 1, ...wrong }), invalid);
    }
    for (const wrong of [{ root: "42" }, { limit: 0 }, { after: "nowhere" }]) {
      await assert.rejects(Array.fromAsync(part.search({ topic, ...wrong })), invalid);
    }
  });
}
