import assert from "node:assert/strict";
import { test } from "node:test";
import { QueueOperator } from "./queue_operator.ts";

/** Returns the operator of a queue on a broker that can do everything, unless `broker` says otherwise. */
function operatorOf(control, { name = "mail", ...broker } = {}) {
  const can = { pause: true, list: true, purge: true };
  return new QueueOperator({ name: "fake", can, controlQueue: () => control, ...broker }, {
    topic: "t",
    name,
  });
}

test("a queue without a name, or that the broker lacks, is not purged", async () => {
  const control = { purge: () => assert.fail("purged") };
  for (const name of ["", null]) await assert.rejects(operatorOf(control, { name }).purge(), /needs a name/);
  await assert.rejects(operatorOf(undefined).purge(), { status: "not_found", id: "muon.broker" });
});

test("a page has 1 to 1,000 events", async () => {
  const queue = operatorOf({ list: () => [] });
  for (const limit of [1, 1_000]) assert.deepEqual(await queue.waiting({ limit }), { events: [] });
  for (const limit of [0, 1.5, 1_001]) await assert.rejects(queue.waiting({ limit }), RangeError);
});

test("a refusal names only the brokers that have the ability, or Cloudflare's own command", async () => {
  const queueOn = (name) => new QueueOperator({ name, can: {} }, { topic: "t", name: "mail" });
  await assert.rejects(queueOn("http").waiting(), { detail: /these brokers can: sqlite, redis, postgres$/ });
  await assert.rejects(queueOn("cloudflare").pause(), {
    status: "unimplemented",
    detail: /use wrangler queues pause-delivery and resume-delivery$/,
  });
  await assert.rejects(queueOn("cloudflare").purge(), { detail: /use wrangler queues purge$/ });
});
