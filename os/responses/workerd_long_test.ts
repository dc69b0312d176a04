// test: once
/** `once` and `cached` on workerd, where requests share no promise. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { until } from "../../testing/conformance/real_time.ts";
import { OBJECTS, queues, startWorkers } from "../../tests/support/miniflare.ts";

const main = "tests/fixtures/cloudflare/shortcuts.ts";
const workers = await startWorkers([{ name: "shop", main, ...OBJECTS, ...queues("events") }]);
after(() => workers[Symbol.asyncDispose]());

async function ask(method, path, headers = {}) {
  const response = await fetch(workers.url + path, { method, headers });
  const body = await response.text();
  assert.equal(response.status, 200, body);
  return body;
}

/** Returns the one response of several concurrent requests, and of a later one. */
async function same(...request) {
  const all = new Set(await Promise.all(Array.from({ length: 8 }, () => ask(...request))));
  all.add(await ask(...request));
  assert.equal(all.size, 1);
  // The start rightly warns that an event cannot drop the responses in the memory of other isolates.
  assert.doesNotMatch(workers.output(), /warn(?! +everyNode)|error/i);
  return [...all][0];
}

test("concurrent requests with one key run once", async () => {
  const order = (key) => same("POST", "/orders", { "idempotency-key": key });
  assert.notEqual(await order("a"), await order("b"));
});

test("concurrent misses share a load, in the memory of the isolate", () => same("GET", "/terms"));

test("an event from the queue drops the responses in the store", async () => {
  const before = await same("GET", "/prices");
  await ask("POST", "/prices");
  await until(async () => await ask("GET", "/prices") !== before);
  await same("GET", "/prices");
});
