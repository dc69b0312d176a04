/** RabbitMQ 4, outages, TLS, restricted accounts, and the server's limits. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { connect, createService, SILENT } from "../../../mod.ts";
import {
  messageOf,
  testBroker,
  testBrokerBacklog,
  testBrokerOutages,
} from "../../../testing/conformance/broker.ts";
import { collectDeliveries } from "../../../testing/conformance/broker/harness.ts";
import { testTransport } from "../../../testing/conformance/transport.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { foreignClient, open, Pinger, rabbitHarness, unique } from "../test_support/brokers.ts";
import { without } from "../../../tools/programs.ts";
import { currentRabbitMq, startCluster } from "../../../tools/servers/clusters.ts";
import { configure } from "../../../tools/servers/rabbitmq.ts";
import { freePorts, startServer } from "../../../tools/servers/server.ts";
import transport from "../transport/rabbitmq.ts";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";

/** The permissions that earlier releases have asked for. */
const MAIL = "^(muon|mail)(\\.|$)";
const WRITE = `${MAIL}|^amq\\.default$`;
const ACCOUNTS = {
  guest: { configure: ".*", write: ".*", read: ".*" },
  publisher: { configure: "", write: "^muon$", read: "" },
  mail: { configure: MAIL, write: WRITE, read: MAIL },
  modest: { configure: "", write: "^amq\\.default$", read: "^mail\\." },
};

const skip = without("micromamba");
const [tlsPort] = await freePorts();

/** Starts RabbitMQ 4, with more lines of configuration for its folder. */
function start(lines = (_folder) => []) {
  const prepare = (setup) => configure(setup, lines(setup.folder));
  return startServer("rabbitmq", { program: currentRabbitMq(), kind: { prepare } });
}

const server = skip ? undefined : await start((folder) => {
  const write = (name, content) => (writeFileSync(join(folder, name), content), join(folder, name));
  const definitions = {
    vhosts: [{ name: "/" }, { name: "shop" }],
    users: Object.keys(ACCOUNTS).map((name) => ({ name, password: name, tags: "" })),
    permissions: Object.entries(ACCOUNTS).flatMap(([user, rights]) =>
      ["/", "shop"].map((vhost) => ({ user, vhost, ...rights }))
    ),
  };
  return [
    `load_definitions = ${write("definitions.json", JSON.stringify(definitions))}`,
    `listeners.ssl.1 = 127.0.0.1:${tlsPort}`,
    `ssl_options.certfile = ${write("cert.pem", SERVER_CERT)}`,
    `ssl_options.keyfile = ${write("key.pem", SERVER_KEY)}`,
    "max_message_size = 2000000",
  ];
});
after(() => server?.[Symbol.asyncDispose]());
const as = (user) => `amqp://${user}:${user}@${server.address}/shop`;

describe("RabbitMQ 4", { skip }, () => {
  test("TLS carries events and calls, and checks the certificate", async () => {
    const address = `amqps://localhost:${tlsPort}`;
    await assert.rejects(open(address), /Cannot connect to RabbitMQ.*certificate/);
    await using broker = await open(address, { tls: { ca: CA_CERT } });
    const got = await collectDeliveries(broker, "secret");
    await broker.publish("secret", messageOf("1"));
    await until(() => got.length === 1);
    const options = {
      registry: "memory",
      broker: "memory",
      transport: address,
      tls: { ca: CA_CERT },
      log: SILENT,
    };
    await using service = createService({ ...options, name: "s" }).handle(new Pinger());
    await service.start();
    await using mesh = await connect(options);
    assert.equal(await mesh.client("s").ping(), "pong");
  });

  test("the permissions of earlier releases are enough, and a missing one is named", async () => {
    await assert.rejects(open(as("publisher")), {
      status: "failed_precondition",
      detail: /create the exchange "muon"/,
    });
    await using mail = await open(as("mail"), { retry: { attempts: 2, backoff: 10 } });
    await using publisher = await open(as("publisher"));
    await mail.subscribe("t", () => Promise.reject(new Error("no")), { queue: "mail" });
    await publisher.publish("t", messageOf("1"));
    await until(() => mail.deadLetters.total === 1);
    const [letter] = await Array.fromAsync(mail.deadLetters);
    assert.equal(await mail.deadLetters.remove(letter), true);
    assert.deepEqual((await mail.queues()).map(({ queue }) => queue), ["mail"]);
    await assert.rejects(mail.subscribe("t", () => {}, { queue: "audit", durable: false }), {
      status: "failed_precondition",
      detail: /access to queue 'audit.t' in vhost 'shop' refused for user 'mail'/,
    });
    await using modest = await open(as("modest"));
    await assert.rejects(modest.publish("t", messageOf("2")), {
      status: "failed_precondition",
      detail: /refused/,
    });
  });

  test("an account that may create nothing retries, and gives up", async () => {
    await using operator = await foreignClient(as("guest"));
    await operator.assertExchange("muon", "topic");
    await operator.deleteQueue("muon.dead");
    for (const queue of ["mail.modest", "muon.dead"]) await operator.assertQueue(queue);
    await operator.bindQueue("mail.modest", "muon", "modest");
    await using modest = await open(as("modest"), { retry: { attempts: 3, backoff: 10 } });
    await using publisher = await open(as("publisher"));
    const attempts = [];
    await modest.subscribe("modest", ({ attempt }) => (attempts.push(attempt), { retry: 10 }), {
      queue: "mail",
    });
    await publisher.publish("modest", messageOf("1"));
    await until(() => modest.deadLetters.total === 1);
    assert.deepEqual(attempts, [1, 2, 3]);
  });

  test("a message above the server's limit is refused, and those around it arrive", async () => {
    await using broker = await open(server.url, { namespace: unique() });
    const got = await collectDeliveries(broker, "t", "q");
    const bodies = ["{}", "x".repeat(2_000_001), "{}"];
    const results = await Promise.allSettled(
      bodies.map((body, i) => broker.publish("t", messageOf(`${i}`, body))),
    );
    assert.deepEqual(results.map(({ reason }) => reason instanceof RefusedMessage), [false, true, false]);
    assert.match(results[1].reason.detail, /at most 2000000.*max_message_size/);
    await until(() => new Set(got.map(({ message }) => message.id)).size === 2);
  });

  test("a server that is low on memory refuses events, and subscribers start and stop", async () => {
    await using full = await start(() => ["vm_memory_high_watermark.absolute = 1MB"]);
    await using broker = await open(full.url);
    await collectDeliveries(broker, "t", "q");
    await assert.rejects(broker.publish("t", messageOf("1")), {
      status: "resource_exhausted",
      detail: /low on memory/,
    });
  });

  test(
    "three nodes keep a queue's events and retries when its leader is killed",
    { timeout: 180_000 },
    async () => {
      await using cluster = await startCluster("rabbitmq-cluster");
      await using broker = await open(cluster.url);
      let failed = 0;
      const first = await broker.subscribe("t", () => (failed++, { retry: 3_000 }), { queue: "q" });
      await broker.publish("t", messageOf("retried"));
      await until(() => failed === 1);
      await first.drain();
      await broker.publish("t", messageOf("waiting"));
      // A queue's leader is the node that has created it, which is the first of the address.
      await cluster.members[0].kill();
      await until(() => broker.publish("t", messageOf("later")), { despiteErrors: true });
      const got = new Set();
      await broker.subscribe("t", ({ message }) => void got.add(message.id), { queue: "q" });
      await until(() => got.size === 3);
    },
  );

  test("a wrong address is named", async () => {
    const [port] = await freePorts();
    await assert.rejects(
      open(`127.0.0.1:${port}`),
      new RegExp(`RabbitMQ at 127.0.0.1:${port}: .*Start a server`),
    );
  });
});

const suite = {
  name: "rabbitmq 4",
  skip,
  create: (settings) => rabbitHarness(server.url, { ...settings, server }),
};
testTransport({ name: "rabbitmq 4", skip, create: () => transport({ address: server.url }) });
testBroker({ ...suite, bounded: false });
testBrokerBacklog(suite, 100_000);
testBrokerOutages(suite);
