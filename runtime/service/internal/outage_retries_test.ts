import assert from "node:assert/strict";
import { test } from "node:test";
import { createService } from "../../../mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../../testing.ts";
import { SILENT } from "../../base/log/log.ts";

const HOUR = 3_600_000;
const fail = () => assert.fail("the database is down");

/** Publishes three events of one key while a handler fails for an hour, and then lets the handler succeed. */
async function outage({ onFailure = fail, isKnown = true, retry, eventRetry } = {}) {
  const clock = new VirtualClock();
  const [handled, failures] = [[], []];
  let isUp = true;
  await using service = createService({
    ...inMemory({ isolated: true }),
    name: "stock",
    system: createVirtualSystem({ clock }),
    log: SILENT,
    checks: { database: () => isUp || !isKnown },
    eventRetry,
  }).subscribe("stock", (n, { eventAttempt }) => {
    if (isUp) return void handled.push(n);
    failures.push({ time: clock.now(), eventAttempt });
    return onFailure();
  }, { queue: "stock", retry });
  await service.start();
  isUp = false;
  await clock.advance(5_000);
  for (const n of [0, 1, 2]) await service.publish("stock", n, { key: "a" });
  await clock.advance(HOUR);
  isUp = true;
  await clock.advance(120_000);
  const delays = failures.slice(1).map(({ time }, index) => time - failures[index].time);
  return { handled, failures, delays, deadLetters: service.deadLetters.size };
}

for (const [way, onFailure] of Object.entries({ throws: fail, "asks for a retry": () => ({ retry: 0 }) })) {
  test(`a handler that ${way} on a node that is not ready uses no attempt, and waits ever longer`, async () => {
    const { handled, failures, delays, deadLetters } = await outage({ onFailure });
    assert.deepEqual([handled, deadLetters], [[0, 1, 2], 0]);
    assert.ok(failures.every(({ eventAttempt }) => eventAttempt === 1));
    assert.ok(delays[0] >= 500 && delays[0] <= 1_000, `${delays}`);
    assert.ok(delays.slice(12).every((delay) => delay >= 30_000 && delay <= 60_000), `${delays}`);
  });
}

test("during an outage, a handler's own delay and the subscription's backoff apply", async () => {
  const delaysOf = async (options) => (await outage(options)).delays;
  assert.deepEqual(new Set(await delaysOf({ onFailure: () => ({ retry: 600_000 }) })), new Set([600_000]));
  const postponed = await delaysOf({ onFailure: () => ({ retry: 20_000, counted: false }) });
  assert.deepEqual(new Set(postponed), new Set([20_000]));
  assert.ok((await delaysOf({ retry: { maxBackoff: 20_000 } })).every((delay) => delay <= 20_000));
});

test("attempts count on a ready node, and if the program has chosen their number", async () => {
  for (const options of [{ isKnown: false }, { retry: { attempts: 20 } }, { eventRetry: { attempts: 2 } }]) {
    const { handled, deadLetters } = await outage(options);
    assert.deepEqual([handled, deadLetters], [[], 3]);
  }
});

test("a handler can give up an event during an outage", async () => {
  assert.equal((await outage({ onFailure: () => ({ deadLetter: "hopeless" }) })).deadLetters, 3);
});
