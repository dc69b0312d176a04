/** The subscriptions of a Worker, on a virtual clock and a queue that the test plays. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { Method, Service, Subscribe, system, topic } from "../../mod.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { SteppedClock, track } from "../../../tests/support/stepped_time.ts";
import { cloudflare } from "../mod.ts";
import { tryDecodeQueuedEvent } from "./queued_event.ts";

const MINUTE = 60_000;
const placed = topic("placed", z.number());

/** A Worker whose events say how many minutes their handler takes. */
function worker({ subscribe = {}, bindings = {}, options = {} } = {}) {
  const clock = new SteppedClock();
  const handled = [];
  const queue = [];
  const begun = Promise.withResolvers();

  @Service("shop")
  class Shop {
    @Method({ input: z.number() })
    async place(minutes, ctx) {
      await ctx.publish(placed, minutes);
    }

    @Subscribe(placed, { timeout: 14 * MINUTE, everyNode: subscribe?.queue === undefined, ...subscribe })
    async mail(minutes) {
      begun.resolve();
      await new Promise((resolve) => clock.after(minutes * MINUTE, resolve));
      handled.push(minutes);
    }
  }

  const environment = {
    MUON_QUEUE: { send: (body) => Promise.resolve(queue.push(body)) },
    MUON: { idFromName: String },
    ...bindings,
  };
  const context = { waitUntil() {} };
  const platform = { ...system().platform, bindings: environment, endOfTurn: (work) => queueMicrotask(work) };
  const app = cloudflare(Shop, {
    system: { ...system(), clock, platform },
    log: SILENT,
    public: "all",
    ...options,
  });

  async function place(minutes) {
    const init = { method: "POST", headers: { "content-type": "application/json" }, body: `${minutes}` };
    const response = await app.fetch(
      new Request("https://shop.example/shop.Shop/Place", init),
      environment,
      context,
    );
    assert.ok(response.ok, await response.text());
  }

  /** Delivers the whole queue. As on Cloudflare, only the first `ack` or `retry` of a message counts. */
  async function consume() {
    const results = queue.map(() => undefined);
    const messages = queue.splice(0).map((body, at) => ({
      id: `${at}`,
      body,
      attempts: 1,
      ack: () => results[at] ??= "ack",
      retry() {
        if (results[at] === undefined) queue.push(body);
        results[at] ??= "retry";
      },
    }));
    const batch = app.queue({ messages }, environment, context);
    await Promise.race([begun.promise, batch]);
    return Object.assign(track(batch), { results });
  }
  return {
    clock,
    environment,
    handled,
    queue,
    place,
    consume,
    start: () => app.scheduled({}, environment, context),
  };
}

describe("a batch of a Worker's queue", () => {
  test("acknowledges each event after its handler, and ends with the last", async () => {
    const { clock, handled, place, consume } = worker();
    for (const minutes of [2, 1]) await place(minutes);
    const batch = await consume();
    await clock.advance(MINUTE);
    assert.deepEqual([batch.state, batch.results], ["pending", [undefined, "ack"]]);
    await clock.advance(MINUTE);
    assert.deepEqual([batch.state, batch.results, handled], ["resolved", ["ack", "ack"], [1, 2]]);
  });

  test("leaves no timer behind for its time limit", async () => {
    const { clock, place, consume } = worker({ subscribe: { timeout: 2 * MINUTE } });
    await place(1);
    await consume();
    await clock.advance(13 * MINUTE);
    assert.equal(clock.pending, 0);
  });

  test("ends after 14 minutes, and leaves the events that have not begun in the queue", async () => {
    const { clock, place, consume } = worker({ subscribe: { concurrency: 1 } });
    for (const minutes of [10, 5, 1]) await place(minutes);
    const batch = await consume();
    await clock.advance(14 * MINUTE - 1);
    assert.equal(batch.state, "pending");
    await clock.advance(1);
    assert.deepEqual([batch.state, batch.results[0], batch.results[2]], ["resolved", "ack", "retry"]);
  });

  test("that runs out of time leaves one copy of the event that it interrupts", async () => {
    const { clock, queue, place, consume } = worker({ subscribe: { concurrency: 1 } });
    for (const minutes of [10, 5]) await place(minutes);
    const ids = () => queue.map((body) => tryDecodeQueuedEvent(body).message.id);
    const [, interrupted] = ids();
    await consume();
    await clock.advance(14 * MINUTE);
    assert.deepEqual(ids(), [interrupted]);
  });

  test("that runs out of time keeps an interrupted event although the queue does not respond", async () => {
    const { clock, environment, place, consume } = worker({ subscribe: { concurrency: 1 } });
    for (const minutes of [10, 5]) await place(minutes);
    const batch = await consume();
    environment.MUON_QUEUE.send = () => new Promise(() => {});
    await clock.advance(14.5 * MINUTE);
    assert.deepEqual([batch.state, batch.results], ["resolved", ["ack", "retry"]]);
  });
});

describe("a subscription of a Worker", () => {
  for (
    const [title, settings, expected] of [
      ["is named after its method", {}, { to: "shop/mail", namespace: undefined }],
      ["is named after its queue, if it has one", { subscribe: { queue: "mailers" } }, {
        to: "mailers",
        namespace: undefined,
      }],
      ["gets the events of its namespace", { options: { namespace: "eu" } }, {
        to: "shop/mail",
        namespace: "eu",
      }],
    ]
  ) {
    test(title, async () => {
      const { clock, handled, queue, place, consume } = worker(settings);
      await place(1);
      assert.deepEqual(queue.map(tryDecodeQueuedEvent).map(({ to, namespace }) => ({ to, namespace })), [
        expected,
      ]);
      await consume();
      await clock.advance(MINUTE);
      assert.deepEqual(handled, [1]);
    });
  }

  test("needs no timeout", async () => {
    await worker({ subscribe: { timeout: undefined } }).place(1);
  });

  for (
    const [reason, settings, error] of [
      [
        "a timeout above 14 minutes",
        { subscribe: { timeout: 14 * MINUTE + 1 } },
        /^RangeError: The subscription of "shop" to "placed" .* at most 840000 ms/,
      ],
      [
        "a wish for earlier events",
        { subscribe: { from: "first" } },
        /the cloudflare broker does not keep events/,
      ],
      ["no queue", { bindings: { MUON_QUEUE: undefined } }, /"placed" needs the binding MUON_QUEUE/],
      [
        "no Durable Objects",
        { bindings: { MUON: undefined } },
        /for its dead letters, needs the binding MUON\./,
      ],
    ]
  ) {
    test(`fails the start with ${reason}`, async () => {
      await assert.rejects(worker(settings).start(), error);
    });
  }
});
