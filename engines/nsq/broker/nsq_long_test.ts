/** The broker `nsq` on nsqd and nsqlookupd 1.3.0, which Go builds. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import nsqjs from "nsqjs";
import { createService, SILENT, system as machine } from "../../../mod.ts";
import { messageOf, testBrokerOutages } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { collectDeliveries, messageIdsOf, TOPIC } from "../../../testing/conformance/broker/harness.ts";
import { publishInSequence } from "../../../testing/conformance/broker/sequences.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { breakableLink } from "../../../tests/support/fakes/breakable_link.ts";
import { without } from "../../../tools/programs.ts";
import { freePorts, startServer } from "../../../tools/servers/server.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { createNsqBroker } from "./nsq.ts";

const skip = without("nsq");
const system = await machine();
const open = (address, options = {}) => createNsqBroker({ system, address, ...options });
const post = async (server, path, body = "") =>
  await (await fetch(`http://127.0.0.1:${server.setup.ports[1]}${path}`, { method: "POST", body })).text();

function writeCertificate({ folder }) {
  writeFileSync(join(folder, "cert.pem"), SERVER_CERT);
  writeFileSync(join(folder, "key.pem"), SERVER_KEY);
}

async function harness({ attempts }) {
  const server = await startServer("nsq");
  // A topic without a channel would keep its events for the first one.
  await post(server, `/topic/create?topic=${TOPIC}`);
  await post(server, `/channel/create?topic=${TOPIC}&channel=first`);
  const options = { lease: 1_500, retry: { attempts, backoff: 40, maxBackoff: 200 } };
  const [here, there, other, reader] = await Promise.all(
    [1, 2, 3, 4].map(() => open(`${server.address}?http=127.0.0.1:${server.setup.ports[1]}`, options)),
  );
  const [letters, started] = [[], []];
  await reader.subscribe("muon.dead", ({ message }) => {
    letters.push({ message, ...JSON.parse(message.header["Muon-Letter"]) });
  }, { queue: "test" });
  return {
    here,
    there,
    other,
    minute: 3_000,
    counts: false,
    lateSuccess: false,
    retriesOnServer: true,
    advance: sleep,
    deadLetters: () => letters,
    async start() {
      const link = await breakableLink(server.port);
      started.push({ ...link, broker: await open(link.address, options) });
      return started.at(-1);
    },
    async [Symbol.asyncDispose]() {
      for (const { thaw } of started) thaw();
      const brokers = [here, there, other, reader, ...started.map(({ broker }) => broker)];
      await Promise.all(brokers.map((broker) => broker[Symbol.asyncDispose]()));
      for (const { kill } of started) kill();
      await server[Symbol.asyncDispose]();
    },
  };
}

describe("nsq broker", { skip }, () => {
  test("a member that drains handles what nsqd has already sent, which has counted as an attempt", async () => {
    await using server = await startServer("nsq");
    await using broker = await open(server.address);
    await Promise.all(Array.from({ length: 600 }, (_, i) => broker.publish("a", messageOf(`${i}`))));
    const attempts = [];
    while (attempts.length < 600) {
      const goal = Math.min(600, attempts.length + 100);
      const member = await broker.subscribe("a", async ({ attempt }) => {
        await sleep(attempts.push(attempt) % 40);
      }, { queue: "q" });
      await until(() => attempts.length >= goal);
      await member.drain();
    }
    assert.deepEqual([...new Set(attempts)], [1]);
  });

  test("a dead letter that its reader gives up stays where it is", async () => {
    await using server = await startServer("nsq");
    await using broker = await open(server.address);
    let deliveries = 0;
    await broker.subscribe("muon.dead", () => (deliveries++, { deadLetter: "no JSON" }), { queue: "q" });
    await broker.subscribe("a", () => ({ deadLetter: "no JSON" }), { queue: "q" });
    await broker.publish("a", messageOf("1"));
    const stats = `http://127.0.0.1:${server.setup.ports[1]}/stats?format=json&topic=muon.dead`;
    const channel = async () => (await (await fetch(stats)).json()).topics[0].channels[0];
    await until(async () => (await channel()).deferred_count === 1, { despiteErrors: true });
    assert.deepEqual([deliveries, (await channel()).message_count], [1, 1]);
  });

  test("with ?envelope=marked, JSON that looks like an envelope arrives whole", async () => {
    const bare = '{"Header":{"Subject":"hi"},"Body":""}';
    await using server = await startServer("nsq");
    const got = [];
    await using service = createService({
      name: "s",
      registry: "memory",
      log: SILENT,
      broker: `${server.url}?envelope=marked`,
    })
      .subscribe("in", (event) => void got.push(event), { queue: "q", durable: false });
    await service.start();
    await post(server, "/pub?topic=in", bare);
    await service.publish("in", 2);
    await until(() => got.length === 2);
    assert.deepEqual(got, [JSON.parse(bare), 2]);
  });

  test("another client reads the envelope, or with ?format=raw the event, and muon reads its JSON", async () => {
    await using server = await startServer("nsq");
    const [foreign, got] = [[], []];
    const options = { name: "s", registry: "memory", log: SILENT };
    await using service = createService({ ...options, broker: server.url })
      .subscribe("in", (event) => void got.push(event), { queue: "q", durable: false });
    await using raw = createService({ ...options, broker: `${server.url}?format=raw` });
    await Promise.all([service.start(), raw.start()]);
    await post(server, "/pub?topic=in", '{"n":1}');
    await service.publish("out", { n: 2 }, { metadata: { tenant: "acme" } });
    await raw.publish("out", { n: 3 });
    await assert.rejects(raw.publish("out", { at: new Date() }), /must be plain JSON/);
    const reader = new nsqjs.Reader("out", "foreign", { nsqdTCPAddresses: [server.address] });
    reader.on("message", (message) => (foreign.push(message.json()), message.finish())).connect();
    await until(() => foreign.length === 2 && got.length === 1);
    reader.close();
    const [{ Header, Body }, plain] = foreign;
    assert.deepEqual([got, Header.tenant, atob(Body), plain], [[{ n: 1 }], "acme", '{"n":2}', { n: 3 }]);
  });

  test("subscribers find a new nsqd by nsqlookupd, and publishers turn to the next one", async () => {
    await using lookupd = await startServer("nsqlookupd");
    const args = [`--lookupd-tcp-address=127.0.0.1:${lookupd.setup.ports[1]}`];
    await using first = await startServer("nsq", { args });
    await using subscriber = await open(`${first.address}?lookupd=${lookupd.address}`);
    const got = await collectDeliveries(subscriber, "t", "q");
    await using second = await startServer("nsq", { args });
    await using publisher = await open(`${first.address},${second.address}`);
    await publisher.publish("t", messageOf("1"));
    await until(() => got.length === 1);
    await first.kill();
    await publisher.publish("t", messageOf("2"));
    await until(() => got.length === 2);
    await lookupd.kill();
    await assert.rejects(
      subscriber.subscribe("u", () => {}, { everyNode: true }),
      /nsqlookupd cannot look up "u"/,
    );
  });

  test("a subscription reports a server that is gone, and a queue's events outlive an orderly restart", async () => {
    await using server = await startServer("nsq");
    await using broker = await open(server.address);
    await (await broker.subscribe("t", () => {}, { queue: "away" })).drain();
    const got = [];
    const subscription = await broker.subscribe("t", (delivery) => void got.push(delivery), { queue: "q" });
    await broker.publish("t", messageOf("1"));
    await until(() => got.length === 1);
    await server.stop();
    await until(() => subscription.problem !== undefined);
    const published = broker.publish("t", messageOf("2"));
    await server.restart();
    await published;
    const kept = await collectDeliveries(broker, "t", "away");
    await until(() =>
      messageIdsOf(got).includes("2") && kept.length === 2 && subscription.problem === undefined
    );
  });

  test("a message at which nsqd ends the connection loses no other message of its batch", async () => {
    await using server = await startServer("nsq", { args: ["--max-msg-size=1000"] });
    await using here = await open(server.address);
    const got = await collectDeliveries(here, "t", "q");
    const messages = [messageOf("1"), messageOf("2", "x".repeat(1_000)), messageOf("3"), messageOf("4")];
    const results = await publishInSequence({ here }, messages.map((message) => ["t", message]));
    assert.deepEqual(results.map(({ value }) => value?.id), ["1", undefined, "3", "4"]);
    assert.ok(results[1].reason instanceof RefusedMessage);
    await until(() => new Set(messageIdsOf(got)).size === 3);
    assert.deepEqual([...new Set(messageIdsOf(got))].sort(), ["1", "3", "4"]);
  });

  test("namespaces are apart, and names and sizes that NSQ cannot have are refused", async () => {
    await using server = await startServer("nsq", { args: ["--max-msg-size=1000"] });
    await using plain = await open(server.address);
    await using staging = await open(server.address, { namespace: "staging" });
    const got = [await collectDeliveries(plain, "t", "q"), await collectDeliveries(staging, "t", "q")];
    await plain.publish("t", messageOf("plain"));
    await staging.publish("t", messageOf("staging"));
    for (const size of [1_000, 2_000_000]) {
      await assert.rejects(plain.publish("t", messageOf("large", "x".repeat(size))), RefusedMessage);
    }
    await plain.publish("t", messageOf("after"));
    await until(() => got.flat().length === 3);
    assert.deepEqual(got.map(messageIdsOf), [["plain", "after"], ["staging"]]);
    await assert.rejects(staging.publish("t".repeat(60), messageOf("1")), /a topic must be 1 to 64/);
    await assert.rejects(plain.subscribe("t", () => {}, { queue: "ö" }), /a queue must be 1 to 64/);
    await assert.rejects(open(server.address, { lease: 500 }), RangeError);
  });

  test("TLS checks the certificate, and a secret opens only its topics", async () => {
    const secrets = [];
    const authd = createServer((request, response) => {
      const secret = new URL(request.url, "http://authd").searchParams.get("secret");
      const rights = { topic: "^mail$", channels: [".*"], permissions: ["publish", "subscribe"] };
      secrets.push(secret);
      response.end(JSON.stringify({ ttl: 60, authorizations: secret === "s3cret" ? [rights] : [] }));
    }).listen(0, "127.0.0.1").unref();
    await once(authd, "listening");
    const auth = `--auth-http-address=127.0.0.1:${authd.address().port}`;
    await using server = await startServer("nsq", {
      args: ["--tls-cert=cert.pem", "--tls-key=key.pem", "--tls-required=tcp-https", auth],
      kind: { prepare: writeCertificate },
    });
    const tls = { ca: CA_CERT };
    const address = (secret) => `nsq://:${secret}@${server.address}?tls=true`;
    await assert.rejects(open(address("s3cret")), /certificate/);
    await assert.rejects(
      open(address("hunter2"), { tls }),
      ({ message }) => /E_UNAUTHORIZED.*Check the secret/.test(message) && !message.includes("hunter2"),
    );
    await using broker = await open(address("s3cret"), { tls });
    const got = await collectDeliveries(broker, "mail", "q");
    const results = await Promise.allSettled(
      ["other", "mail"].map((topic) => broker.publish(topic, messageOf("1"))),
    );
    assert.deepEqual(results.map(({ reason }) => reason?.status), ["failed_precondition", undefined]);
    await assert.rejects(broker.subscribe("other", () => {}), { status: "failed_precondition" });
    await until(() => got.length === 1);
    assert.equal(text(got[0].message.body), "{}");

    await using plain = await startServer("nsq", { args: [auth] });
    await assert.rejects(open(`nsq://:clear@${plain.address}?tls=true`, { tls }), /it offers no TLS/);
    await sleep(200);
    assert.ok(!secrets.includes("clear"));
    authd.close();
  });

  test("an address with only nsqlookupd publishes and subscribes, and turns to the next nsqd", async () => {
    await using lookupd = await startServer("nsqlookupd");
    const args = [`--lookupd-tcp-address=127.0.0.1:${lookupd.setup.ports[1]}`];
    const broker = `nsq://?lookupd=${lookupd.address}`;
    const got = [];
    await using service = createService({ name: "s", registry: "memory", broker, log: SILENT })
      .subscribe("t", (event) => void got.push(event), { queue: "q", durable: false });
    const started = service.start();
    await using first = await startServer("nsq", { args });
    await started;
    await service.publish("t", 1);
    await until(() => got.length === 1);
    await using _second = await startServer("nsq", { args });
    await first.kill();
    await service.publish("t", 2);
    await until(() => got.length === 2);
    await assert.rejects(open("nsq://?tls=true"), /Address of NSQ must be/);
  });

  test("refused dead letters stop no other event, and are stored when the right is granted", async () => {
    const rights = { topic: "^mail$", channels: [".*"], permissions: ["publish", "subscribe"] };
    let logins = 0;
    const authd = createServer((_request, response) => {
      logins++;
      response.end(JSON.stringify({ ttl: 600, authorizations: [rights] }));
    }).listen(0, "127.0.0.1").unref();
    await once(authd, "listening");
    await using server = await startServer("nsq", {
      args: [`--auth-http-address=127.0.0.1:${authd.address().port}`, "--max-msg-timeout=2s"],
    });
    const stats = async (topic) =>
      (await (await fetch(`http://127.0.0.1:${server.setup.ports[1]}/stats?format=json&topic=${topic}`))
        .json()).topics[0];
    await using broker = await open(`nsq://:secret@${server.address}`, { lease: 2_000 });
    const got = [];
    const subscription = await broker.subscribe("mail", ({ message: { id } }) => {
      got.push(id);
      return id === "good" ? undefined : { deadLetter: "no" };
    }, { queue: "q", concurrency: 4 });
    for (let i = 0; i < 30; i++) await broker.publish("mail", messageOf(`${i}`));
    await broker.publish("mail", messageOf("good"));
    await until(() => got.includes("good"));
    assert.match(subscription.warnings.join(), /the permission "publish" for the topic "muon.dead"/);
    assert.ok(logins < 15, `${logins} connections`);
    await until(async () => (await stats("mail")).channels[0].timeout_count >= 60, { despiteErrors: true });
    assert.equal(got.length, 31, "an event whose reservation has ended is not handled again");
    rights.topic = ".*";
    await until(() => subscription.warnings.length === 0);
    // A letter that is stored just as its reservation ends is stored twice.
    assert.ok((await stats("muon.dead")).message_count >= 30);
    authd.close();
  });

  test("a server that demands a client certificate fails the start, and not the process", async () => {
    await using server = await startServer("nsq", {
      args: [
        "--tls-cert=cert.pem",
        "--tls-key=key.pem",
        "--tls-required=tcp-https",
        "--tls-client-auth-policy=require",
      ],
      kind: { prepare: writeCertificate },
    });
    await assert.rejects(
      open(`${server.address}?tls=true`, { tls: { ca: CA_CERT } }),
      /NSQ at .*cannot connect/,
    );
  });

  test("a wrong address is named", async () => {
    const [port] = await freePorts();
    await assert.rejects(open(`127.0.0.1:${port}`), new RegExp(`NSQ at 127.0.0.1:${port}: .*Start nsqd`));
  });
});

testBuiltInBroker({ name: "nsq", skip, bounded: false, create: harness });
testBrokerOutages({ name: "nsq", skip, create: harness });
