import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { after, describe, test } from "node:test";
import { connect, createService, SILENT } from "../../../mod.ts";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { publishInSequence } from "../../../testing/conformance/broker/sequences.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { emulatorOrSkip, open } from "../test_support/brokers.ts";

const { skip, url } = await emulatorOrSkip();
const { PubSub, v1 } = await import("@google-cloud/pubsub");
const client = new PubSub({ fallback: false });
after(() => client.close());
const SUBSCRIPTION = { ackDeadlineSeconds: 10, enableMessageOrdering: true };

async function collect(broker, topic: string, options = {}) {
  const got = [];
  await broker.subscribe(topic, ({ message }) => void got.push(message), options);
  return got;
}

function logged() {
  const lines: string[] = [];
  return { lines, log: lineLogger((line) => lines.push(line), { time: false }) };
}

/** The emulator has no rights. So clients that are created from now on fail the calls in `denied` as the service would. */
function deniableCalls() {
  const { prototype } = v1.SubscriberClient;
  const { initialize } = prototype;
  const denied = new Set();
  const deny = () => Promise.reject({ code: 7, details: "User not authorized to perform this action." });
  prototype.initialize = function () {
    this.innerApiCalls = new Proxy(this.innerApiCalls, {
      get: (calls, name) => denied.has(name) ? deny : calls[name],
    });
    return initialize.call(this);
  };
  return { denied, [Symbol.dispose]: () => void (prototype.initialize = initialize) };
}

/** Clients that are created from now on fail their first calls of `publish` with these codes of gRPC. */
function failPublications(codes: number[]) {
  const { prototype } = v1.PublisherClient;
  const { initialize } = prototype;
  const fail = () => Promise.reject({ code: codes.shift(), details: "The request has failed." });
  prototype.initialize = function () {
    this.innerApiCalls = new Proxy(this.innerApiCalls, {
      get: (calls, name) => name === "publish" && codes.length > 0 ? fail : calls[name],
    });
    return initialize.call(this);
  };
  return { codes, [Symbol.dispose]: () => void (prototype.initialize = initialize) };
}

describe("googlepubsub broker", { skip }, () => {
  const [INVALID, DENIED] = [3, 7];
  for (
    const { title, topic, bytes, codes } of [
      { title: "needs two requests", topic: "split", bytes: 130_000, codes: [DENIED] },
      { title: "is halved to find an invalid event", topic: "halved", bytes: 10, codes: [INVALID, DENIED] },
    ]
  ) {
    test(`no event passes a failed event of its key in a batch that ${title}`, async () => {
      using failures = failPublications([...codes]);
      await using here = await open(url);
      const got = await collect(here, topic, { queue: "queue" });
      const ids = [..."12345678"];
      await publishInSequence(
        { here },
        ids.map((id) => [topic, { ...messageOf(id, "x".repeat(bytes)), key: "ada" }]),
      );
      await until(() => got.length >= ids.length);
      assert.deepEqual(failures.codes, []);
      assert.deepEqual(got.map(({ id }) => id), ids);
    });
  }

  test("Google's client reads what muon wrote, and the reverse", async () => {
    const [topic] = await client.createTopic("both");
    const [subscription] = await topic.createSubscription("foreign", SUBSCRIPTION);
    await using broker = await open(url);
    const got = await collect(broker, "both", { queue: "queue" });
    await broker.publish("both", { ...messageOf("1", '{"n":1}'), key: "k" });
    const [{ data, attributes, orderingKey }] = await once(subscription, "message");
    await subscription.close();
    assert.deepEqual([`${data}`, attributes.tenant, attributes["Micro-Id"], orderingKey], [
      '{"n":1}',
      "acme",
      "1",
      "k",
    ]);

    const id = await topic.publishMessage({ data: Buffer.from("2"), attributes: { from: "afar" } });
    await until(() => got.length === 2);
    const { body, header } = got.find((message) => message.id === id);
    assert.deepEqual([text(body), header.from, header["Content-Type"]], ["2", "afar", "application/json"]);
  });

  test("with ?envelope=marked, JSON that looks like an envelope arrives whole", async () => {
    const bare = '{"Header":{"Subject":"hi"},"Body":""}';
    await using broker = await open(`${url}?envelope=marked`);
    const got = await collect(broker, "mails", { queue: "queue" });
    await client.topic("mails").publishMessage({ data: Buffer.from(bare) });
    await until(() => got.length === 1);
    assert.equal(text(got[0].body), bare);
  });

  test("a letter that was sent again, but cannot be acknowledged, is reported as delivered", async () => {
    using calls = deniableCalls();
    await using broker = await open(url, { namespace: "kept" });
    const subscription = await broker.subscribe("mails", () => ({ deadLetter: "no" }), { queue: "queue" });
    await broker.publish("mails", messageOf("1"));
    await until(() => broker.deadLetters.total === 1);
    await subscription.drain();
    const [letter] = await Array.fromAsync(broker.deadLetters);
    calls.denied.add("acknowledge");
    await assert.rejects(broker.deadLetters.redrive(letter), /was delivered again, but its dead letter/);
  });

  test("a subscription that exists is used as it is, or refused with the reason", async () => {
    const [topic] = await client.createTopic("old");
    await topic.createSubscription("billing", { ackDeadlineSeconds: 10 });
    await using strict = await open(`${url}?subscriptions=plain`);
    await assert.rejects(strict.subscribe("old", () => {}, { queue: "billing" }), /\?ordered=false/);
    await assert.rejects(strict.subscribe("new", () => {}, { queue: "billing" }), /belongs to .*topics\/old/);

    const { lines, log } = logged();
    await using broker = await open(`${url}?subscriptions=plain&ordered=false`, {
      log,
      retry: { attempts: 2, backoff: 1 },
    });
    assert.equal(broker.can.ordered, false);
    const attempts = [];
    await broker.subscribe("old", ({ attempt }) => (attempts.push(attempt), { retry: 0 }), {
      queue: "billing",
    });
    await broker.publish("old", messageOf("1"));
    await until(() => broker.deadLetters.total === 1);
    assert.deepEqual(attempts, [1, 2]);
    assert.match(lines.join("\n"), /does not count attempts/);
  });

  test("a queue never expires, and a subscription without one is removed", async () => {
    await using broker = await open(url);
    await broker.subscribe("kept", () => {}, { queue: "queue" });
    const listener = await broker.subscribe("kept", () => {});
    const policies = async () => {
      const [all] = await client.topic("kept").getSubscriptions();
      const metadata = await Promise.all(all.map((one) => one.getMetadata()));
      return metadata.map(([{ expirationPolicy }]) => Number(expirationPolicy.ttl?.seconds ?? 0)).sort();
    };
    assert.deepEqual(await policies(), [0, 86_400]);
    await listener.drain();
    assert.deepEqual(await policies(), [0]);
  });

  test("a subscription that was deleted is created again, with an error in the log", async () => {
    const { lines, log } = logged();
    await using broker = await open(url, { log });
    const got = await collect(broker, "lost", { queue: "queue" });
    await client.subscription("queue.lost").delete();
    await until(() => /deleted with its events/.test(lines.join("\n")));
    await broker.publish("lost", messageOf("1"));
    await until(() => got.length === 1);
  });

  test("settings that delete dead letters are warnings, and listing uses up no delivery", async () => {
    const id = "muon.ns.operated.muon.dead-letters";
    const [topic] = await client.createTopic(id);
    const [elsewhere] = await client.createTopic("elsewhere");
    await topic.createSubscription(id, {
      ...SUBSCRIPTION,
      expirationPolicy: { ttl: { seconds: 31 * 86_400 } },
      deadLetterPolicy: { deadLetterTopic: elsewhere.name, maxDeliveryAttempts: 5 },
    });
    await using broker = await open(url, { namespace: "operated" });
    const { warnings } = await broker.subscribe("any", () => {}, { queue: "queue" });
    assert.match(warnings.join(), /has an expiration period.*has a dead letter policy/);
    await assert.rejects(Array.fromAsync(broker.deadLetters), /remove the dead letter policy/);
  });

  test("letters wait while their subscription is missing and may not be created, and other events go on", async () => {
    using rights = deniableCalls();
    await using broker = await open(url, { namespace: "denied" });
    const good = [];
    const handle = ({ message }) => message.id === "good" ? void good.push(message) : { deadLetter: "bad" };
    const subscription = await broker.subscribe("any", handle, { queue: "queue", concurrency: 2 });
    await client.subscription("muon.ns.denied.muon.dead-letters").delete();
    rights.denied.add("createSubscription");
    for (const id of ["1", "2", "3", "good"]) await broker.publish("any", messageOf(id));
    await until(() => good.length === 1);
    assert.match(subscription.warnings.join(), /grant the account pubsub.subscriptions.create/);
    rights.denied.clear();
    await until(() => broker.deadLetters.total === 3);
    assert.equal((await Array.fromAsync(broker.deadLetters)).length, 3);
  });

  test("namespaces are apart", async () => {
    await using staging = await open(url, { namespace: "staging" });
    await using plain = await open(url);
    const got = [
      await collect(staging, "apart", { queue: "q" }),
      await collect(plain, "apart", { queue: "q" }),
    ];
    await staging.publish("apart", messageOf("staging"));
    await plain.publish("apart", messageOf("plain"));
    await until(() => got.flat().length === 2);
    assert.deepEqual(got.map((messages) => messages.map(({ id }) => id)), [["staging"], ["plain"]]);
  });

  test("an event whose exact form is too large for a header arrives as it was", async () => {
    const options = { registry: "memory", transport: "memory", broker: url, log: SILENT };
    const got = [];
    await using service = createService({ ...options, name: "dates" }).subscribe(
      "dates",
      (event) => void got.push(event),
      { everyNode: true },
    );
    await service.start();
    await using mesh = await connect(options);
    const event = { at: new Date(5), text: "x".repeat(2_000) };
    await mesh.publish("dates", event);
    await until(() => got.length === 1);
    assert.deepEqual(got, [event]);
  });

  test("replay, a wrong address and a later format are refused", async () => {
    await using broker = await open(url);
    await assert.rejects(broker.subscribe("any", () => {}, { from: "first" }), { status: "unimplemented" });
    await assert.rejects(
      open("127.0.0.1:1/test"),
      /PubSub at 127.0.0.1:1\/test: .*(ECONNREFUSED|Failed to connect)/,
    );
    const [topic] = await client.createTopic("marker");
    await topic.createSubscription("muon.ns.later.muon.format.2", SUBSCRIPTION);
    await assert.rejects(open(url, { namespace: "later" }), /written by a later version/);
  });
});
