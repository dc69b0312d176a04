import assert from "node:assert/strict";
import { test } from "node:test";
import { PublishSequence } from "./sequence.ts";

test("a message whose publisher has given up is not sent, and no later message passes it", async () => {
  const sent = [];
  const driver = {
    publish: (topic) => Promise.resolve(sent.push(topic)),
    publishAll: (messages) => Promise.resolve(messages.map(({ topic }) => sent.push(topic))),
  };
  const sequence = new PublishSequence(driver, { endOfTurn: queueMicrotask.bind(globalThis) });
  const add = (topic, signal) =>
    sequence.add({ topic, message: { body: [] }, signal }).catch(({ message }) => message);
  const results = await Promise.all([add("a"), add("b", AbortSignal.abort(new Error("late"))), add("c")]);
  const later = await Promise.all([add("d"), add("e")]);
  assert.deepEqual([sent, results.slice(0, 2)], [["a"], [1, "late"]]);
  for (const message of [results[2], ...later]) assert.match(message, /an earlier event has failed/);
});
