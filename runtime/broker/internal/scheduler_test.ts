/** When a broker asks its driver to publish the events that are due. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { recordedLog, SteppedClock } from "../../../tests/support/stepped_time.ts";
import { BROKER_ABILITIES } from "./abilities.ts";
import { createBroker } from "../create_broker.ts";

/** A broker whose driver has this `release`. `looks` are the times of its calls. */
function scheduling(release) {
  const clock = new SteppedClock();
  const { log, lines } = recordedLog();
  const began = clock.now();
  const looks = [];
  const broker = createBroker({
    name: "scripted",
    can: { ...BROKER_ABILITIES.http, schedule: true },
    listen: () => Promise.resolve({ async leave() {} }),
    schedule: {
      async add() {},
      async release(signal, refused) {
        looks.push(clock.now() - began);
        return await release({ signal, refused, count: looks.length });
      },
    },
    async [Symbol.asyncDispose]() {},
  }, { system: { clock, random: { next: () => 0 } }, log });
  const publishLater = () =>
    broker.publish("orders", { id: "1", header: {}, body: new Uint8Array() }, { at: clock.wall() + 1 });
  return { broker, clock, lines, looks, publishLater };
}

describe("a broker with events for later", () => {
  test("looks for them from its first subscription on, when the driver says, and at least each minute", async () => {
    const { broker, clock, looks } = scheduling(({ count }) => count === 1 ? 500 : Infinity);
    await clock.advance(100);
    await broker.subscribe("orders", () => {});
    await broker.subscribe("refunds", () => {});
    await clock.advance(61_000);
    assert.deepEqual(looks, [100, 600, 60_600]);
  });

  test("looks at once when it has added one", async () => {
    const { clock, looks, publishLater } = scheduling(() => Infinity);
    await publishLater();
    await clock.advance(100);
    await publishLater();
    await clock.advance(100);
    assert.deepEqual(looks, [0, 100]);
  });

  test("looks again if it has added one while it was looking", async () => {
    const answer = Promise.withResolvers();
    const { clock, looks, publishLater } = scheduling(() => answer.promise);
    await publishLater();
    await publishLater();
    await clock.advance(100);
    answer.resolve(Infinity);
    await clock.advance(100);
    assert.deepEqual(looks, [0, 100]);
  });

  test("asks a failing server every two seconds, and warns once for each outage", async () => {
    const { clock, lines, looks, publishLater } = scheduling(({ count }) =>
      count === 3 ? 100 : Promise.reject(new Error(`failure ${count}`))
    );
    await publishLater();
    await clock.advance(7_000);
    assert.deepEqual(looks, [0, 2_000, 4_000, 4_100, 6_100]);
    assert.deepEqual(lines.map(({ error }) => error.message), ["failure 1", "failure 4"]);
    assert.match(lines[0].message, /^cannot check the broker for delayed events/);
    assert.equal(clock.keepsAlive, false);
  });

  test("warns once a minute of each topic that refuses them", async () => {
    const { clock, lines, publishLater } = scheduling(({ refused }) => {
      for (const topic of ["orders", "refunds"]) refused(topic, new Error("full"));
      return 20_000;
    });
    await publishLater();
    await clock.advance(59_999);
    assert.deepEqual(lines.map(({ topic }) => topic), ["orders", "refunds"]);
    await clock.advance(1);
    assert.equal(lines.length, 4);
  });

  for (
    const [moment, release, warnings] of [
      ["between two looks", () => 1_000, 0],
      ["after a failure", () => Promise.reject(new Error("down")), 1],
      [
        "during a look",
        ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", reject)),
        0,
      ],
    ]
  ) {
    test(`stops looking if it is closed ${moment}`, async () => {
      const { broker, clock, lines, looks, publishLater } = scheduling(release);
      await publishLater();
      await clock.advance(0);
      await broker[Symbol.asyncDispose]();
      await clock.advance(0);
      assert.deepEqual([looks, lines.length, clock.pending], [[0], warnings, 0]);
    });
  }
});
