import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { AclOperations, AclPermissionTypes, ResourcePatternTypes, ResourceTypes } from "@platformatic/kafka";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { CA_CERT, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { administer, open } from "../../../tests/support/kafka_brokers.ts";
import { until } from "../../../tests/support/engines.ts";
import { without } from "../../../tools/programs.ts";
import { kafka } from "../../../tools/servers/kafka.ts";
import { startServer } from "../../../tools/servers/server.ts";

const skip = without("kafka");
const pem = (text: string): string => text.trim().replaceAll("\n", "\\n");
const LOGIN = "org.apache.kafka.common.security";

// The first port is the operator's, the third that of the accounts.
const server = skip ? undefined : await startServer("kafka", {
  kind: {
    ...kafka({
      format: ["--add-scram", "SCRAM-SHA-512=[name=ann,password=s3cret]"],
      properties: ({ ports: [port, controller, secure] }) => [
        `listeners=PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controller},SASL_SSL://127.0.0.1:${secure}`,
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
        "ssl.keystore.type=PEM",
        `ssl.keystore.key=${pem(SERVER_KEY)}`,
        `ssl.keystore.certificate.chain=${pem(SERVER_CERT)}`,
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
        `listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=${LOGIN}.scram.ScramLoginModule required;`,
        `listener.name.sasl_ssl.plain.sasl.jaas.config=${LOGIN}.plain.PlainLoginModule required user_bob="s3cret";`,
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
      ],
    }),
    ports: 3,
  },
});
after(() => server?.[Symbol.asyncDispose]());
const secure = `127.0.0.1:${server?.setup.ports[2]}`;
const tls = { ca: CA_CERT };

/** Grants operations on resources by the beginning of their names, and waits until the node knows. */
async function allow(user: string, rights): Promise<void> {
  const creations = rights.flatMap(([type, resourceName, ...operations]) =>
    operations.map((operation) => ({
      resourceType: ResourceTypes[type],
      resourceName,
      resourcePatternType: ResourcePatternTypes.PREFIXED,
      principal: `User:${user}`,
      host: "*",
      operation: AclOperations[operation],
      permissionType: AclPermissionTypes.ALLOW,
    }))
  );
  await administer(server.address, (admin) => admin.createAcls({ creations }));
}

describe("kafka broker with TLS, SASL and ACLs", { skip }, () => {
  test("an account that may only read and write uses a topic that exists", async () => {
    await administer(
      server.address,
      (admin) => admin.createTopics({ topics: ["orders"], partitions: 2, replicas: 1 }),
    );
    await allow("ann", [["GROUP", "mail.", "READ"], ["TOPIC", "orders", "READ", "WRITE"]]);
    await using broker = await open(`kafkas://ann:s3cret@${secure}`, { tls });
    await until(() => broker.publish("orders", messageOf("early")).then(() => true, () => false));
    const got = [];
    await broker.subscribe("orders", ({ message }) => void got.push(message.id), { queue: "mail" });
    await broker.publish("orders", messageOf("1"));
    await until(() => got.length === 1);
    assert.deepEqual((await broker.queues()).map(({ queue }) => queue), ["mail"]);

    const denied = (message) => ({ status: "failed_precondition", message });
    await assert.rejects(
      broker.publish("salaries", messageOf("2")),
      denied(/"salaries".*TOPIC_AUTHORIZATION_FAILED/),
    );
    await assert.rejects(
      broker.publish("orders.new", messageOf("2")),
      denied(/create the missing topic "orders.new"/),
    );
    await assert.rejects(
      broker.subscribe("orders", () => {}, { queue: "spy" }),
      denied(/"spy.orders".*GROUP_AUTH/),
    );
  });

  test("one prefix gives an account a namespace with dead letters", async () => {
    await allow("bob", [["GROUP", "muon.ns.dev.", "READ"], [
      "TOPIC",
      "muon.ns.dev.",
      "READ",
      "WRITE",
      "CREATE",
    ]]);
    await using broker = await open(`kafkas://bob:s3cret@${secure}?mechanism=plain`, {
      tls,
      namespace: "dev",
    });
    await until(() => broker.publish("t", messageOf("early")).then(() => true, () => false));
    let deliveries = 0;
    await broker.subscribe("t", () => ++deliveries === 1 ? { deadLetter: "no" } : undefined, { queue: "q" });
    await broker.publish("t", messageOf("1"));
    await until(() => broker.deadLetters.size === 1);
    for await (const letter of broker.deadLetters) await broker.deadLetters.redrive(letter);
    await until(() => deliveries === 2);
  });

  test("a wrong password, mechanism, certificate or scheme is named, and the password is not", async () => {
    for (
      const [address, options, cause] of [
        [`kafkas://ann:wr0ng@${secure}`, { tls }, /the login of "ann".*failed/],
        [`kafkas://bob:wr0ng@${secure}?mechanism=plain`, { tls }, /the login of "bob".*failed/],
        [`kafkas://ann:s3cret@${secure}?mechanism=scram-sha-256`, { tls }, /mechanism=SCRAM-SHA-256 failed/],
        [`kafkas://ann:s3cret@${secure}`, {}, /certificate|issuer/i],
        [`kafkas://${secure}`, { tls }, /a login/],
        [`kafka://ann:s3cret@${secure}`, {}, /kafkas:\/\//],
      ]
    ) {
      await assert.rejects(open(address, options), ({ message }) => {
        assert.match(message, cause);
        assert.doesNotMatch(message, /wr0ng|s3cret/);
        return true;
      });
    }
  });
});
