// test: slow, on deno
// test: programs
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { system as machine } from "../../../../mod.ts";
import { messageOf } from "../../../../testing/conformance/broker.ts";
import { until } from "../../../../testing/conformance/real_time.ts";
import { testBuiltInBroker } from "../../../../tests/support/broker_pins.ts";
import { hostedNats } from "../../test_support/hosted.ts";
import { jetStreamHarness, openJetStream } from "../../test_support/jetstream_brokers.ts";
import { serverOrSkip } from "../../../../tests/support/server.ts";
import { startServer } from "../../../../tools/servers/server.ts";
import { sleep } from "../../../../runtime/base/system/clock.ts";
import { lineLogger, SILENT } from "../../../../runtime/base/log/log.ts";
import { text } from "../../../../runtime/base/util/bytes.ts";
import { connectNats, type Nats } from "../../client/nats.ts";
import { type Delivery, RefusedMessage } from "../../../../runtime/broker/broker.ts";
import { uniqueIdOf } from "../../../../runtime/broker/internal/event_identity.ts";
import { createJetStreamBroker, type JetStreamBroker } from "./jetstream.ts";
import { decodeJetStreamName, encodeJetStreamName, type JetStream } from "./streams.ts";

const system = await machine();
const { skip, address } = await serverOrSkip("nats");

testBuiltInBroker({
  name: "jetstream",
  skip,
  bounded: false,
  create: (settings) => jetStreamHarness(address, settings),
});

test("topics and queues with different names have different names on the server", () => {
  const names = ["user.created", "user_created", "user=5Fcreated", "größe", "a b"].map(encodeJetStreamName);
  assert.deepEqual(names, ["user_created", "user=5Fcreated", "user=3D5Fcreated", "gr=C3=B6=C3=9Fe", "a=20b"]);
  assert.deepEqual(names.map(decodeJetStreamName), [
    "user.created",
    "user_created",
    "user=5Fcreated",
    "größe",
    "a b",
  ]);
});

test("a server without JetStream is recognized with another version of the client's core, too", async () => {
  const cause = Object.assign(new Error(), { name: "NoResponders" });
  const connection = { request: () => Promise.reject(new Error("", { cause })), options: {} };
  await assert.rejects(openJetStream({ connection, servers: "nats", open() {} }), /has no JetStream/);
});

test("the streams that hold dead letters lose the age limit of earlier releases", { skip }, async () => {
  const connect = () => connectNats({ address, clock: { ...system.clock }, log: SILENT });
  await using nats = await connect();
  const { manager: { streams }, layout: { deadLetters, redelivery } } = await openJetStream(nats);
  await streams.add({ ...deadLetters.config, name: deadLetters.name, max_age: 30 * 86_400e9 });
  await using broker = await createJetStreamBroker({ nats: await connect(), system });
  const subscription = await broker.subscribe("t", () => {}, { queue: "q" });
  await until(async () => (await streams.info(deadLetters.name)).config.max_age === 0);
  assert.deepEqual([(await streams.info(redelivery.name)).config.max_age, subscription.warnings], [0, []]);
  await subscription.drain();
  for (const name of await Array.fromAsync(streams.names())) await streams.delete(name);
});

test(
  "a queue that begins at a time gets the events since then, and its lease can be changed",
  { skip },
  async () => {
    const connect = () => connectNats({ address, clock: { ...system.clock }, log: SILENT });
    await using nats = await connect();
    const { manager: { streams, consumers } } = await openJetStream(nats);
    await using broker = await createJetStreamBroker({ nats: await connect(), system });
    for (const id of "123") await broker.publish("t", messageOf(id));
    const time = (await Array.fromAsync(broker.read("t", {}))).at(-1).time + 1;
    await until(() => Date.now() > time);
    for (const id of "45") await broker.publish("t", messageOf(id));
    const ids = [];
    const options = { queue: "q", from: { time }, concurrency: 1 };
    const subscription = await broker.subscribe("t", ({ message }) => void ids.push(message.id), options);
    await until(() => ids.includes("5"));
    await subscription.drain();
    assert.deepEqual(ids, ["4", "5"]);
    assert.equal((await consumers.update("t", "q", { ack_wait: 9e9 })).config.ack_wait, 9e9);
    for (const name of await Array.fromAsync(streams.names())) await streams.delete(name);
  },
);

describe("jetstream broker", () => {
  test("an account with three streams can subscribe, and stores dead letters", { skip }, async () => {
    await using server = await hostedNats({ account: { max_streams: 3 } });
    const nats = await connectNats({ address: server.url, clock: system.clock, log: SILENT });
    await using broker = await createJetStreamBroker({ nats, system, log: SILENT });
    await broker.publish("t", messageOf("1"));
    await broker.subscribe("t", () => ({ deadLetter: "bad" }), { queue: "q" });
    await until(() => broker.deadLetters.total === 1);
  });

  /** Runs a test with a broker, and with the server's own API. */
  const run = (
    title: string,
    body: (at: { broker: JetStreamBroker; jetstream: JetStream; nats: Nats }) => Promise<void>,
  ) =>
    test(title, { skip }, async () => {
      const connect = () => connectNats({ address, clock: system.clock, log: SILENT });
      await using nats = await connect();
      const jetstream = await openJetStream(nats);
      await using broker = await createJetStreamBroker({ nats: await connect(), system });
      try {
        await body({ broker, jetstream, nats });
      } finally {
        for await (const stream of jetstream.manager.streams.names()) {
          await jetstream.manager.streams.delete(stream);
        }
      }
    });

  run("delivers plain JSON that another client of NATS has published", async ({ broker, nats }) => {
    const got: Delivery[] = [];
    await broker.subscribe("plain", (delivery) => void got.push(delivery), { queue: "q" });
    nats.connection.publish("plain", '{"id":"42"}');
    await until(() => got.length === 1);
    const { id, header, body } = got[0]!.message;
    assert.deepEqual([id, header["Content-Type"], text(body)], [
      "plain:1",
      "application/json",
      '{"id":"42"}',
    ]);
  });

  run("another client's events differ in a stream that is created again", async ({ broker, jetstream }) => {
    const got: Delivery[] = [];
    for (const count of [1, 2]) {
      await jetstream.manager.streams.add({ name: "plain", subjects: ["plain"] });
      await jetstream.client.publish("plain", "{}");
      const [stored] = await Array.fromAsync(broker.read("plain", {}));
      const subscription = await broker.subscribe("plain", (delivery) => void got.push(delivery), {
        from: "first",
      });
      await until(() => got.length === count);
      assert.equal(uniqueIdOf("plain", got.at(-1).message), uniqueIdOf("plain", stored.message));
      await subscription.drain();
      await jetstream.manager.streams.delete("plain");
    }
    assert.deepEqual(got.map(({ message }) => message.id), ["plain:1", "plain:1"]);
    assert.notEqual(uniqueIdOf("plain", got[0].message), uniqueIdOf("plain", got[1].message));
  });

  run(
    "uses a stream that already stores the topic, with all its queues and dead letters",
    async ({ broker, jetstream }) => {
      const { manager } = jetstream;
      await manager.streams.add({ name: "ORDERS", subjects: ["order.>"] });
      const got: string[] = [];
      let broken = true;
      await broker.subscribe("order.sent", ({ message }) => {
        if (broken) return { deadLetter: "no printer" };
        got.push(message.id);
      }, { queue: "labels" });
      await broker.subscribe("order.placed", ({ message }) => void got.push(message.id), { queue: "labels" });
      await broker.publish("order.placed", messageOf("1"));
      await broker.publish("order.sent", messageOf("2"));
      await until(() => got.length === 1 && broker.deadLetters.size === 1);
      broken = false;
      for await (const letter of broker.deadLetters) await broker.deadLetters.redrive(letter);
      await until(() => got.length === 2);
      assert.deepEqual(got, ["1", "2"]);
      const names = await Array.fromAsync(manager.streams.names());
      assert.deepEqual(names.toSorted(), ["ORDERS", "muon_dead_letters", "muon_notes", "muon_redelivery"]);
    },
  );

  run(
    "warns when retention has deleted events of a queue, or is not the one that is set",
    async ({ broker, jetstream }) => {
      await jetstream.manager.streams.add({
        name: "t",
        subjects: ["t"],
        max_age: 200_000_000,
        duplicate_window: 100_000_000,
      });
      await (await broker.subscribe("t", () => {}, { queue: "q" })).drain();
      for (const id of ["1", "2", "3"]) await broker.publish("t", messageOf(id));
      await until(async () => (await jetstream.manager.streams.info("t")).state.messages === 0);
      const lines = [];
      const log = lineLogger((line) => lines.push(line), { time: false });
      const nats = await connectNats({ address, clock: system.clock, log: SILENT });
      await using next = await createJetStreamBroker({ nats, system, log, retention: 60_000 });
      await next.subscribe("t", () => {}, { queue: "q" });
      assert.match(lines[0], /^warn .*applies to new topics only.* stream=t ms=200/);
      assert.match(
        lines[1],
        /^warn +retention has deleted events that the queue had not handled.* queue=q events=3/,
      );
    },
  );

  run(
    "a full stream refuses events, keeps those it has, and takes more when it has room",
    async ({ broker, jetstream }) => {
      await broker.publish("t", messageOf("1"));
      await jetstream.manager.streams.update("t", { max_msgs: 1 });
      await assert.rejects(
        broker.publish("t", messageOf("2")),
        (error) => error.status === "resource_exhausted" && !(error instanceof RefusedMessage),
      );
      await jetstream.manager.streams.update("t", { max_msgs: 2 });
      await broker.publish("t", messageOf("3"));
      assert.deepEqual((await Array.fromAsync(broker.read("t", {}))).map(({ message }) => message.id), [
        "1",
        "3",
      ]);
    },
  );

  for (
    const { title, failures = 0, refusesNotes = false, expected } of [
      { title: "one attempt", expected: [2] },
      { title: "one attempt after a retry, too", failures: 2, expected: [1, 2, 4] },
      { title: "an attempt each if the server refuses notes", refusesNotes: true, expected: [6] },
    ]
  ) {
    run(`crashes before its handler begins cost an event ${title}`, async ({ broker, jetstream, nats }) => {
      const { consumers, streams } = jetstream.manager;
      if (refusesNotes) {
        await streams.add({ name: "muon_notes", subjects: ["muon.notes.>"], max_msg_size: 1 });
      }
      const options = { queue: "q", retry: { attempts: 6 } };
      const attempts: number[] = [];
      const failing = await broker.subscribe("t", ({ attempt }) => {
        if (attempts.push(attempt) === failures) void failing.drain();
        return { retry: attempt === failures ? 200 : 0 };
      }, options);
      if (failures === 0) await failing.drain();
      await broker.publish("t", messageOf("1"));
      await failing.closed;

      // Five processes get the event, and crash before they have noted that.
      const inbox = nats.createInbox();
      const deliveries = nats.connection.subscribe(inbox)[Symbol.asyncIterator]();
      for (let crashes = 0; crashes < 5; crashes++) {
        nats.connection.publish("$JS.API.CONSUMER.MSG.NEXT.t.q", "1", { reply: inbox });
        (await deliveries.next()).value.respond("-NAK");
      }
      await broker.subscribe("t", ({ attempt }) => void attempts.push(attempt), options);
      await until(async () => (await consumers.info("t", "q")).num_ack_pending === 0);
      assert.deepEqual(attempts, expected);
    });
  }

  run("refuses names that are too long for the server, and says how long they may be", async ({ broker }) => {
    await assert.rejects(
      broker.publish("_".repeat(86), messageOf("1")),
      /^TypeError: .* 255 characters, .* has 258/,
    );
    await assert.rejects(
      broker.subscribe("t", () => {}, { queue: "q".repeat(254) }),
      /^TypeError: .* has 256/,
    );
    await broker.subscribe("t", () => {}, { queue: "q".repeat(253) });
  });

  test(
    "starts although the server is silent for a while, and says if it has no JetStream",
    { skip },
    async () => {
      await using own = await startServer("nats");
      const connect = (address) => connectNats({ address, clock: { ...system.clock }, log: SILENT });
      const nats = await connect(own.address);
      const frozen = own.freeze();
      system.clock.after(5_500, () => frozen[Symbol.dispose]());
      await using broker = await createJetStreamBroker({ nats, system });
      await broker.publish("t", messageOf("1"));
      await using plain = await startServer("nats", { args: ["-js=false"] });
      await assert.rejects(
        createJetStreamBroker({ nats: await connect(plain.address), system }),
        /has no JetStream/,
      );
    },
  );

  test("keeps its queue and an event for later through a crash of the server", { skip }, async () => {
    await using own = await startServer("nats");
    const nats = await connectNats({ address: own.address, clock: system.clock, log: SILENT });
    const lines = [];
    await using broker = await createJetStreamBroker({
      nats,
      system,
      log: lineLogger((line) => lines.push(line)),
    });
    const times = [];
    await broker.subscribe("t", () => void times.push(Date.now()), { queue: "q" });
    const at = Date.now() + 1_500;
    await broker.publish("t", messageOf("1"), { at });
    await sleep(system.clock, 300);
    await own.kill();
    await own.restart();
    await until(() => times.length === 1);
    assert.ok(times[0] >= at);
    assert.doesNotMatch(lines.join(), /was gone/);
  });

  run(
    "creates a queue again that was deleted on the server, without a gap",
    async ({ broker, jetstream }) => {
      const got: string[] = [];
      await broker.subscribe("t", ({ message }) => void got.push(message.id), { queue: "q" });
      await broker.publish("t", messageOf("1"));
      await until(() => got.length === 1);
      await jetstream.manager.consumers.delete("t", "q");
      await broker.publish("t", messageOf("2"));
      await until(() => got.length === 2);
      assert.deepEqual(got, ["1", "2"]);
    },
  );
});
