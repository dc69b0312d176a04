import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, describe, test } from "node:test";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { CA_CERT, CLIENT_CERT, CLIENT_KEY, SERVER_CERT, SERVER_KEY } from "../../../tests/fixtures/tls.ts";
import { without } from "../../../tools/programs.ts";
import { kafka } from "../../../tools/servers/kafka.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { administer, collect, grant, open } from "../test_support/brokers.ts";

const skip = without("kafka");
const pem = (text: string): string => text.trim().replaceAll("\n", "\\n");
const LOGIN = "org.apache.kafka.common.security";

// The first port is the operator's, the third that of the accounts. The fourth demands a client certificate.
const server = skip ? undefined : await startServer("kafka", {
  kind: {
    ...kafka({
      format: ["--add-scram", "SCRAM-SHA-512=[name=ann,password=s3cret]"],
      properties: ({ ports: [port, controller, secure, mutual] }) => [
        `listeners=PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controller},SASL_SSL://127.0.0.1:${secure},SSL://127.0.0.1:${mutual}`,
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL",
        "ssl.keystore.type=PEM",
        `ssl.keystore.key=${pem(SERVER_KEY)}`,
        `ssl.keystore.certificate.chain=${pem(SERVER_CERT)}`,
        "ssl.truststore.type=PEM",
        `ssl.truststore.certificates=${pem(CA_CERT)}`,
        "listener.name.ssl.ssl.client.auth=required",
        "listener.name.ssl.ssl.enabled.protocols=TLSv1.3",
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,OAUTHBEARER",
        "listener.name.sasl_ssl.oauthbearer.connections.max.reauth.ms=3600000",
        `listener.name.sasl_ssl.oauthbearer.sasl.jaas.config=${LOGIN}.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="node";`,
        `listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=${LOGIN}.scram.ScramLoginModule required;`,
        `listener.name.sasl_ssl.plain.sasl.jaas.config=${LOGIN}.plain.PlainLoginModule required user_bob="s3cret";`,
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
      ],
    }),
    ports: 4,
  },
});
after(() => server?.[Symbol.asyncDispose]());
const secure = `127.0.0.1:${server?.setup.ports[2]}`;
const tls = { ca: CA_CERT };

/** Returns a token without a signature, which Kafka's default validator takes. */
function tokenFor(user: string, seconds: number): string {
  const now = Date.now() / 1_000;
  const parts = [{ alg: "none" }, { sub: user, iat: now - 60, exp: now + seconds }];
  return parts.map((part) => `${Buffer.from(JSON.stringify(part)).toString("base64url")}.`).join("");
}

describe("kafka broker with TLS, SASL and ACLs", { skip }, () => {
  test("an account that may only read and write uses a topic that exists", async () => {
    await administer(
      server.address,
      (admin) => admin.createTopics({ topics: ["orders"], partitions: 2, replicas: 1 }),
    );
    await grant(server.address, "ann", [["GROUP", "mail.*", "READ"], ["TOPIC", "orders*", "READ", "WRITE"]]);
    await using broker = await open(`kafkas://ann:s3cret@${secure}`, { tls });
    await until(() => broker.publish("orders", messageOf("early")).then(() => true, () => false), {
      despiteErrors: true,
    });
    const got = [];
    await broker.subscribe("orders", ({ message }) => void got.push(message.id), { queue: "mail" });
    await broker.publish("orders", messageOf("1"));
    await until(() => got.length === 1);
    assert.deepEqual((await broker.queues()).map(({ queue }) => queue), ["mail"]);
    // Of these two members, one may not read the pause, so it would go on.
    await using operator = await open(`kafka://${server.address}`);
    await using _member = await operator.subscribe("orders", () => {}, { queue: "mail" });
    const control = await operator.controlQueue("orders", "mail");
    await assert.rejects(control.setPaused(true), { detail: /1 of its members would ignore a pause/ });
    await control.setPaused(false);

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
    await grant(server.address, "bob", [["GROUP", "muon.ns.dev.*", "READ"], [
      "TOPIC",
      "muon.ns.dev.*",
      "READ",
      "WRITE",
      "CREATE",
    ]]);
    await using broker = await open(`kafkas://bob:s3cret@${secure}?mechanism=plain`, {
      tls,
      namespace: "dev",
    });
    await until(() => broker.publish("t", messageOf("early")).then(() => true, () => false), {
      despiteErrors: true,
    });
    let deliveries = 0;
    await broker.subscribe("t", () => ++deliveries === 1 ? { deadLetter: "no" } : undefined, { queue: "q" });
    await broker.publish("t", messageOf("1"));
    await until(() => broker.deadLetters.size === 1);
    for await (const letter of broker.deadLetters) await broker.deadLetters.redrive(letter);
    await until(() => deliveries === 2);
  });

  test("with OAuth, events flow while one token after the other expires", async () => {
    await grant(server.address, "cat", [["GROUP", "q.*", "READ"], [
      "TOPIC",
      "cats",
      "READ",
      "WRITE",
      "CREATE",
    ]]);
    let tokens = 0;
    const provider = createServer((request, response) => {
      response.setHeader("connection", "close");
      if (request.headers.authorization !== `Basic ${btoa("cat:s3cret")}`) {
        return void response.writeHead(401).end('{"error":"invalid_client"}');
      }
      tokens++;
      response.end(JSON.stringify({ access_token: tokenFor("cat", 4), expires_in: 4 }));
    });
    await once(provider.listen(0, "127.0.0.1"), "listening");
    using _provider = { [Symbol.dispose]: () => void provider.close() };
    const rest =
      `${secure}?mechanism=oauthbearer&oauth_extensions=pool=a&oauth_url=http://127.0.0.1:${provider.address().port}/token`;
    await assert.rejects(
      open(`kafkas://cat:wr0ng@${rest}`, { tls }),
      /no access token: status 401 \(invalid_client\)/,
    );
    await using broker = await open(`kafkas://cat:s3cret@${rest}`, { tls, lease: 10_000 });
    const got = await collect(broker, "cats", { queue: "q" });
    let sent = 0;
    while (tokens < 5) await broker.publish("cats", messageOf(`${sent++}`));
    await until(() => got.length === sent);
  });

  test("a program may provide the tokens, and learns why one is refused", async () => {
    const address = `kafkas://${secure}?mechanism=oauthbearer`;
    await using _broker = await open(address, { tls, token: () => tokenFor("cat", 60) });
    await assert.rejects(
      open(address, { tls, token: () => tokenFor("cat", -30) }),
      /token was refused.*invalid_token/,
    );
    await assert.rejects(open(address, { tls }), /needs either/);
    await assert.rejects(open(secure, { token: () => "" }), /needs \?mechanism=oauthbearer/);
  });

  test("a handshake of TLS 1.3 that is refused for want of a client certificate is an error", async () => {
    const address = `kafkas://127.0.0.1:${server.setup.ports[3]}`;
    await assert.rejects(open(address, { tls }), /certificate/i);
    await using _broker = await open(address, { tls: { ...tls, cert: CLIENT_CERT, key: CLIENT_KEY } });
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
