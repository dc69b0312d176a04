/** Which subscription gets a message that has passed other queues. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { VirtualClock } from "../../../testing.ts";
import { RabbitDelivery } from "./delivered.ts";
import { QueueDispatcher } from "./dispatcher.ts";

/** Returns a function that delivers a message to the channel of the first topic, and tells who has got it. */
function queueWith(topics) {
  const clock = new VirtualClock();
  const dispatcher = new QueueDispatcher(clock, { name: "billing", isShared: false });
  let got;
  const recipients = topics.map((topic) => ({
    topic,
    stopped: false,
    accept: (delivered) => got = { by: delivered.unreadable === undefined ? topic : "nobody", delivered },
  }));
  for (const recipient of recipients) dispatcher.add(recipient);
  const origin = { site: { envelope: "external", names: { isExternal: true } }, feed: { queue: "billing" } };
  return (routingKey, deaths, headers = {}) => {
    const passed = Object.entries(deaths).map(([queue, key]) => ({
      queue,
      exchange: key === queue ? "" : "sales",
      "routing-keys": [key],
    }));
    const message = {
      content: utf8("1"),
      fields: { exchange: "sales", routingKey },
      properties: { headers: { ...headers, "x-death": passed.reverse() } },
    };
    dispatcher.dispatch(new RabbitDelivery(message, origin), recipients[0]);
    return got;
  };
}

test("a routing key that matches wins, and otherwise the oldest former key that does", () => {
  const deliver = queueWith(["invoice", "order.*"]);
  for (
    const [key, deaths, by, topic, headers] of [
      ["order.paid", { billing: "invoice" }, "order.*", "order.paid"],
      ["back", { billing: "order.paid", delay: "wait" }, "order.*", "order.paid"],
      ["billing", { billing: "order.paid", delay: "invoice" }, "order.*", "order.paid"],
      ["back", { first: "wait", second: "invoice" }, "invoice", "invoice"],
      ["back", { billing: "billing" }, "invoice", "invoice", { "Muon-Routing-Key": "invoice" }],
      ["back", {}, "nobody", "back", { "Muon-Routing-Key": "invoice" }],
      ["back", { billing: "refund" }, "nobody", "back"],
      ["back", { billing: "refund", "order.wait": "order.wait" }, "nobody", "back"],
      ["back", { billing: "" }, "nobody", ""],
      ["back", { billing: 5, delay: null }, "nobody", "back"],
    ]
  ) {
    const got = deliver(key, deaths, headers);
    assert.deepEqual([got.by, got.delivered.topic], [by, topic], JSON.stringify([key, deaths]));
  }
});

test("the only topic of a queue gets a message back that had no topic there, and no other", () => {
  const deliver = queueWith(["invoice"]);
  assert.equal(deliver("back", { billing: "", delay: "wait" }).by, "invoice");
  assert.equal(deliver("back", { billing: "billing" }).by, "invoice");
  assert.equal(deliver("back", { billing: "refund", delay: "" }).by, "nobody");
  assert.equal(deliver("refund", { delay: "" }).by, "nobody");
});

test("a message that reaches the only topic of a queue without its former key does not get that key back", () => {
  const deliver = queueWith(["order.*"]);
  for (const key of ["billing", ""]) {
    const { by, delivered } = deliver(key, { delay: "order.paid" });
    assert.deepEqual([by, delivered.topic], ["order.*", key]);
    assert.equal(delivered.message.id, deliver(key, {}).delivered.message.id);
  }
});

test("a message that comes back keeps the id of its own topic, and no copied id", () => {
  const deliver = queueWith(["invoice"]);
  const idFor = (named) =>
    deliver("back", { billing: "invoice" }, { "Micro-Topic": named, "Micro-Id": "e1" }).delivered.message.id;
  assert.equal(idFor("invoice"), "e1");
  assert.notEqual(idFor("another"), "e1");
});

test("the letter of an unknown routing key advises no external topic that covers all topics", () => {
  const { unreadable } = queueWith(["invoice"])("refund", {}).delivered;
  assert.match(unreadable, /bound to "refund".*list that key, or a pattern for it, as an external topic/);
  assert.doesNotMatch(unreadable, />/);
});
