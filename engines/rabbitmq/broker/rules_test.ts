/** What the broker `rabbitmq` decides without a server. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY } from "../../../runtime/base/util/bytes.ts";
import { SteppedClock } from "../../../tests/support/stepped_time.ts";
import { retryDueTimeOf, withRetryDelay } from "./message.ts";
import { matcherOf, patternsOverlap } from "./names.ts";
import { policyWarning } from "./policies.ts";
import { RetryQueues } from "./retries.ts";
import { ExchangeSender } from "./sender.ts";

const MESSAGE = { body: EMPTY, properties: {} };

function namesOf(words, length) {
  if (length === 1) return words;
  return [...words, ...namesOf(words, length - 1).flatMap((name) => words.map((word) => `${name}.${word}`))];
}

function retriesOn(rabbit, { clock, stored }) {
  const site = {
    clock,
    rabbit,
    publishing: rabbit,
    names: { retries: () => "r" },
    writer: { store: (_message, { queue }) => stored.push(queue) },
  };
  return new RetryQueues(site, { source: "q", isExclusive: false });
}

test("two patterns overlap exactly if a topic matches both", () => {
  const topics = namesOf(["a", "b"], 4);
  const patterns = [...namesOf(["a", "b", "*", "#"], 3), ">", "a.>"];
  const matched = new Map(patterns.map((pattern) => [pattern, new Set(topics.filter(matcherOf(pattern)))]));
  for (const [first, ofFirst] of matched) {
    for (const [second, ofSecond] of matched) {
      assert.equal(
        patternsOverlap(first, second),
        !ofFirst.isDisjointFrom(ofSecond),
        `${first} and ${second}`,
      );
    }
  }
});

test("a policy is reported only for the keys that can delete messages", () => {
  const own = { "x-dead-letter-exchange": "", "x-overflow": "reject-publish" };
  const replicated = { ...own, "x-dead-letter-strategy": "at-least-once" };
  const limits = { "message-ttl": 1, "max-length": 1, "delivery-limit": 1 };
  for (
    const [holds, type, declared, definition, expected] of [
      ["events", "quorum", replicated, limits, undefined],
      ["retries", "quorum", replicated, { expires: 1 }, '"expires"'],
      ["retries", "quorum", replicated, { overflow: "drop-head" }, '"overflow"'],
      ["retries", "quorum", replicated, { overflow: "reject-publish" }, undefined],
      ["events", "quorum", {}, limits, '"message-ttl" and "max-length" and "delivery-limit"'],
      ["events", "quorum", {}, { ...limits, "dead-letter-exchange": "x" }, undefined],
      ["events", "quorum", {}, { "delivery-limit": -1 }, undefined],
      ["dead letters", "classic", own, { ...limits, overflow: "drop-head" }, '"message-ttl"'],
      ["dead letters", "classic", {}, { "max-length-bytes": 1 }, '"max-length-bytes"'],
      ["dead letters", "classic", own, { "max-length-bytes": 1 }, undefined],
      ["dead letters", "quorum", {}, { "delivery-limit": 0 }, '"delivery-limit"'],
      ["dead letters", "classic", null, null, undefined],
    ]
  ) {
    const settings = { type, arguments: declared, policy: "p", effective_policy_definition: definition };
    const warning = policyWarning({ name: "q", holds }, settings);
    assert.equal(
      warning?.replace(/.* as the policy "p" sets (.*):.*/, "$1"),
      expected,
      JSON.stringify(settings),
    );
  }
});

test("the due time that an earlier release has copied into its next retry is ignored", () => {
  const { properties } = withRetryDelay(MESSAGE, { delay: 100, now: 5_000 });
  const dues = ["100", undefined, "200"].map((expiration) =>
    retryDueTimeOf({ properties: { ...properties, expiration } })
  );
  assert.deepEqual(dues, [5_100, 5_100, undefined]);
});

test("a message waits as long as the server confirms earlier ones", async () => {
  const clock = new SteppedClock();
  const confirms = [];
  const channel = { publish: (...args) => confirms.push(args.at(-1)), on: () => channel };
  const rabbit = { confirmChannel: () => channel, error: (_doing, why) => why };
  const sender = new ExchangeSender(rabbit, { exchange: "", clock });
  const results = Promise.all([0, 1, 2, 3, 4].map(() => sender.send("q", MESSAGE).catch((why) => why)));
  for (const index of [0, 1, 3]) {
    await clock.advance(9_000);
    confirms[index]();
  }
  await clock.advance(20_000);
  assert.deepEqual(await results, [true, true, "it does not respond", true, "it does not respond"]);
});

test("nothing is sent to a retry queue that does not respond, until it does", async () => {
  const clock = new SteppedClock();
  const stored = [];
  const rabbit = { find: () => Promise.reject(new Error("silent")), error: (_doing, why) => why };
  const retries = retriesOn(rabbit, { clock, stored });
  await assert.rejects(retries.store(MESSAGE, 100), /silent/);
  assert.deepEqual([stored, retries.warnings.current.length], [[], 1]);
  rabbit.find = () => Promise.resolve();
  await clock.advance(10_000);
  await retries.store(MESSAGE, 100);
  assert.deepEqual([stored, retries.warnings.current], [["r"], []]);
});

test("a retry queue that the account may not read takes retries, and is not asked in each round", async () => {
  const stored = [];
  let requests = 0;
  const rabbit = { find: () => (requests++, Promise.reject({ code: 403 })) };
  const retries = retriesOn(rabbit, { clock: new SteppedClock(), stored });
  await retries.store(MESSAGE, 100);
  for (let round = 0; round < 3; round++) await retries.keep();
  assert.deepEqual([stored, requests], [["r"], 2]);
});
