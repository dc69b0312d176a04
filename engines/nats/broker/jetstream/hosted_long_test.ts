// test: once
/** The broker on a server with limits, a restricted user, and streams that an operator has set up. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { system as machine } from "../../../../mod.ts";
import { lineLogger } from "../../../../runtime/base/log/log.ts";
import { bytesOfText } from "../../../../runtime/base/util/binary_text.ts";
import { messageOf } from "../../../../testing/conformance/broker.ts";
import { until } from "../../../../testing/conformance/real_time.ts";
import { without } from "../../../../tools/programs.ts";
import { currentNats } from "../../../../tools/servers/clusters.ts";
import { connectNats } from "../../client/nats.ts";
import { hostedNats } from "../../test_support/hosted.ts";
import { createJetStreamBroker } from "./jetstream.ts";

const system = await machine();
const SECOND = 1e9;
const DAY = 86_400_000;
const QUEUE = { queue: "q" };
const SIZED = { max_bytes: 2 ** 24, discard: "new" };
const TOPIC = { ...SIZED, name: "t", subjects: ["t"] };
const DEAD = { ...SIZED, name: "muon_dead_letters", subjects: ["muon.dead.*.*"] };
const REDELIVERY = {
  ...SIZED,
  name: "muon_redelivery",
  subjects: ["muon.redelivery.*.*"],
  retention: "workqueue",
};

const ids = (count) => Array.from({ length: count }, (_, n) => `${n}`);
const sized = (id, bytes) => ({ ...messageOf(id), body: new Uint8Array(bytes) });
const warned = (subscription, pattern) =>
  until(() => (assert.match(subscription.warnings.join("\n"), pattern), true), { despiteErrors: true });

/** Starts a server and a broker. The handler gives up all events but those with the id `good`. */
async function startWith(options) {
  const server = await hostedNats(options);
  const lines = [];
  const good = [];
  let skipped = 0;
  const clock = { ...system.clock, now: () => system.clock.now() + skipped };
  const log = lineLogger((line) => lines.push(line));
  const nats = await connectNats({ address: server.url, clock, log });
  const broker = await createJetStreamBroker({ nats, system: { ...system, clock }, log });
  const handle = ({ message }) => message.id === "good" ? void good.push(message) : { deadLetter: "bad" };
  return {
    ...server,
    broker,
    lines,
    good,
    subscribe: () => broker.subscribe("t", handle, QUEUE),
    /** Makes the next check of the settings due, and wakes the subscriptions. */
    async skipMinute() {
      skipped += 61_000;
      await broker.publish("t", messageOf("good"));
    },
    async [Symbol.asyncDispose]() {
      await broker[Symbol.asyncDispose]();
      await server[Symbol.asyncDispose]();
    },
  };
}

function hostedTests(start) {
  test("a queue takes the account's max_ack_pending, which delays no event for later", async () => {
    await using at = await start({
      account: { max_ack_pending: 5 },
      limits: { max_ack_pending: 50, max_request_batch: 3 },
    });
    const subscription = await at.subscribe();
    assert.equal((await at.consumers.info("t", "q")).config.max_ack_pending, 5);
    for (const id of ids(20)) await at.broker.publish("t", messageOf(id), { at: Date.now() + DAY });
    await at.broker.publish("t", messageOf("good"), { at: Date.now() + 100 });
    await until(() => at.good.length === 1);
    assert.equal((await Array.fromAsync(at.broker.read("t", {}))).length, 1);
    assert.deepEqual(subscription.warnings, []);
  });

  test("retries that fill max_ack_pending are a warning", async () => {
    await using at = await start({ account: { max_ack_pending: 2 } });
    await at.broker.subscribe("t", ({ attempt }) => ({ retry: attempt === 1 ? 0 : DAY }), QUEUE);
    for (const id of ids(3)) await at.broker.publish("t", messageOf(id));
    await until(async () => (await at.consumers.info("t", "q")).num_redelivered === 2, {
      despiteErrors: true,
    });
    await warned(await at.subscribe(), /has reached max_ack_pending 2/);
  });

  test("a limit of consumers is named, and reading leaves no consumer behind", async () => {
    await using at = await start({ account: { max_consumers: 1 } });
    assert.deepEqual(await Array.fromAsync(at.broker.read("t", {})), []);
    await at.subscribe();
    const refusal = { status: "resource_exhausted", detail: /Raise max_consumers/ };
    await assert.rejects(at.broker.subscribe("t", () => {}, { queue: "second" }), refusal);
    await assert.rejects(Array.fromAsync(at.broker.read("t", {})), refusal);
  });

  for (
    const [what, options, advice] of [
      [
        "a missing right",
        { deny: ["muon.dead.>", "muon.redelivery.>"] },
        /"muon.dead.t.q". Allow that subject/,
      ],
      ["a limit of streams", { account: { max_streams: 2 } }, /Raise max_streams/],
    ]
  ) {
    test(`dead letters that ${what} prevents hold up no other event, and stay in their queue`, async () => {
      await using at = await start(options);
      const subscription = await at.subscribe();
      for (const id of [...ids(70), "good"]) await at.broker.publish("t", messageOf(id));
      await until(() => at.good.length === 1);
      await warned(subscription, advice);
      await subscription.drain();
      const attempts = [];
      await at.broker.subscribe("t", ({ attempt }) => void attempts.push(attempt), QUEUE);
      await until(() => attempts.length >= 70);
      assert.deepEqual(attempts, Array(70).fill(1));
    });
  }

  test("a letter that was sent again, but may not be deleted, is reported as delivered", async () => {
    await using at = await start();
    await at.streams.add({ ...DEAD, deny_delete: true });
    await at.subscribe();
    await at.broker.publish("t", messageOf("1"));
    await until(() => at.broker.deadLetters.total === 1);
    const [letter] = await Array.fromAsync(at.broker.deadLetters);
    await assert.rejects(at.broker.deadLetters.redrive(letter), /was delivered again, but its dead letter/);
    await until(() => at.broker.deadLetters.total === 2);
  });

  test("errors name the limit of an account that is full", async () => {
    await using at = await start({ account: { max_file: 2 ** 20, max_bytes_required: false } });
    await at.broker.publish("t", sized("large", 500_000));
    const limit = /Raise max_file of the account/;
    await assert.rejects(at.broker.publish("t", sized("too much", 500_000)), {
      status: "resource_exhausted",
      message: limit,
    });
    await warned(
      await at.broker.subscribe("t", () => ({ deadLetter: "bad" }), { ...QUEUE, from: "first" }),
      limit,
    );
  });

  test("a letter that a full stream has refused is stored once when there is room", async () => {
    await using at = await start();
    await at.streams.add({ ...DEAD, max_msgs: 1 });
    const subscription = await at.subscribe();
    const countNotes = async () => (await at.streams.info("muon_notes")).state.messages;
    const earlierNotes = await countNotes();
    await at.broker.publish("t", messageOf("first"));
    await until(() => at.broker.deadLetters.total === 1);
    await at.broker.publish("t", sized("in parts", 786_100));
    await warned(subscription, /"muon_dead_letters": maximum messages exceeded.*raise the limit/);
    await at.streams.update(DEAD.name, { max_msgs: -1 });
    await until(() => subscription.warnings.length === 0);
    const letters = await Array.fromAsync(at.broker.deadLetters);
    assert.deepEqual(letters.map(({ message }) => message.id), ["first", "in parts"]);
    assert.equal(await countNotes() - earlierNotes, 2);
  });

  test("a user who may neither create streams nor look at them uses the operator's", async () => {
    await using at = await start({ deny: ["$JS.API.STREAM.CREATE.*", "$JS.API.STREAM.INFO.*"] });
    for (const stream of [TOPIC, REDELIVERY, { ...DEAD, max_msg_size: 1_000 }]) await at.streams.add(stream);
    const subscription = await at.subscribe();
    await at.broker.publish("t", messageOf("1"));
    await until(() => at.broker.deadLetters.total === 1);
    assert.deepEqual(subscription.warnings, []);
    await at.broker.publish("t", sized("2", 1_000));
    await warned(subscription, /raise max_msg_size/);
  });

  for (const prefix of ["$JS.ACK.t", "$JS.API.CONSUMER.MSG.NEXT.t"]) {
    test(`a missing right to ${prefix} is a warning of that subscription only`, async () => {
      await using at = await start({ deny: [`${prefix}.>`] });
      const other = await at.broker.subscribe("other", () => {}, QUEUE);
      const subscription = await at.subscribe();
      await at.broker.publish("t", messageOf("good"));
      await until(() => subscription.warnings.join().endsWith(`to publish to "${prefix}.>"`));
      assert.deepEqual([subscription.warnings.length, other.warnings], [1, []]);
    });
  }

  test("an operator's settings that delete events are warnings while they last", async () => {
    await using at = await start();
    const subscription = await at.subscribe();
    // The retention of an existing stream cannot be changed.
    await at.streams.delete(DEAD.name);
    await at.streams.add({
      ...DEAD,
      max_age: 600 * SECOND,
      discard: "old",
      max_msgs_per_subject: 9,
      retention: "interest",
    });
    await at.consumers.update("t", "q", { inactive_threshold: 900 * SECOND });
    await at.skipMinute();
    await until(() => subscription.warnings.length > 0);
    assert.deepEqual(subscription.warnings.map((warning) => /has (.*?),/.exec(warning)[1]), [
      "inactive_threshold 900s",
      "max_age 600s",
      "discard old",
      "max_msgs_per_subject 9",
      "retention interest",
    ]);
    await at.streams.delete(DEAD.name);
    await at.consumers.update("t", "q", { inactive_threshold: 0 });
    await at.skipMinute();
    await until(() => subscription.warnings.length === 0);
  });

  test("an operator's consumer is used within its limits, unless it has other subjects", async () => {
    await using at = await start();
    await at.streams.add(TOPIC);
    await at.consumers.add("t", {
      durable_name: "q",
      ack_policy: "explicit",
      max_batch: 2,
      max_expires: SECOND,
    });
    assert.deepEqual((await at.subscribe()).warnings, []);
    await at.broker.publish("t", messageOf("good"));
    await until(() => at.good.length === 1);
    assert.deepEqual((await at.broker.queues()).map(({ topic }) => topic), ["t"]);
    await at.streams.update("t", { subjects: ["t", "other"] });
    await assert.rejects(at.subscribe(), /has other subjects than "t"/);
  });

  test("a full stream that is about to drop a queue's events is a warning", async () => {
    await using at = await start();
    await at.streams.add({ ...TOPIC, discard: "old", max_msgs: 3 });
    await at.broker.subscribe("t", () => ({ retry: DAY }), QUEUE);
    for (const id of ids(3)) await at.broker.publish("t", messageOf(id));
    await warned(await at.subscribe(), /so far behind.*raise max_msgs or max_bytes of the stream "t"/);
  });

  test("a new queue of a full stream is not behind", async () => {
    await using at = await start();
    await at.streams.add({ ...TOPIC, discard: "old", max_msgs: 10 });
    for (const id of ids(10)) await at.broker.publish("t", messageOf(id));
    await sleep(300);
    await at.broker.subscribe("t", () => ({ retry: DAY }), { ...QUEUE, from: "new" });
    await at.broker.publish("t", messageOf("new"));
    await until(async () => (await at.consumers.info("t", "q")).num_ack_pending === 1, {
      despiteErrors: true,
    });
    assert.deepEqual((await at.subscribe()).warnings, []);
  });

  test("many large events are read, handled and listed without losing the connection", async () => {
    await using at = await start({ limits: {}, account: { max_ack_pending: -1 } });
    for (const id of ids(70)) {
      await at.broker.publish("t", sized(id, 750_000));
      await at.broker.publish("t", sized(id, 750_000), { at: Date.now() + DAY });
    }
    assert.deepEqual(await Array.fromAsync(at.broker.read("t", {}), ({ message }) => message.id), ids(70));
    assert.equal((await at.broker.findScheduled({ limit: 2 })).length, 2);
    await at.broker.subscribe("t", () => ({ deadLetter: "bad" }), { ...QUEUE, from: "first" });
    await until(() => at.broker.deadLetters.total >= 70);
    assert.deepEqual(
      await Array.fromAsync(at.broker.deadLetters, ({ attempts }) => attempts),
      Array(70).fill(1),
    );
    assert.deepEqual(at.lines.filter((line) => line.includes("is lost")), []);
  });

  test("another program's key keeps bytes that are no UTF-8", async () => {
    await using at = await start();
    await at.subscribe();
    const head = "NATS/1.0\r\nMicro-Id: good\r\nMuon-Key: \xff\xfe\r\n\r\n";
    const login = JSON.stringify({ user: "app", pass: "pw", headers: true });
    const socket = connect(Number(new URL(at.url).port), "127.0.0.1").resume();
    socket.write(`CONNECT ${login}\r\nHPUB t ${head.length} ${head.length + 2}\r\n${head}{}\r\n`, "latin1");
    await until(() => at.good.length === 1).finally(() => socket.destroy());
    const [{ message }] = await Array.fromAsync(at.broker.read("t", {}));
    for (const { key } of [at.good[0], message]) assert.deepEqual([...bytesOfText(key)], [0xff, 0xfe]);
  });
}

describe("jetstream on Debian's NATS", { skip: without("nats") }, () => hostedTests(startWith));

describe("jetstream on a current NATS", { skip: without("go") }, () => {
  let program;
  const start = (options) => startWith({ ...options, program: program ??= currentNats() });
  hostedTests(start);

  test("subscriptions and readers keep to the consumer_limits of a stream", async () => {
    await using at = await start();
    await at.streams.add({
      ...TOPIC,
      consumer_limits: { inactive_threshold: 60 * SECOND, max_ack_pending: 7 },
    });
    assert.deepEqual((await at.broker.subscribe("t", () => {})).warnings, []);
    await warned(await at.subscribe(), /inactive_threshold 60s/);
    await at.broker.publish("t", messageOf("good"));
    assert.equal((await Array.fromAsync(at.broker.read("t", {}))).length, 1);
  });
});
