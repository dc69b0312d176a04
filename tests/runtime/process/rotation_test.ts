/** A process that runs connects again with the passwords and certificates that its files have by then. */
// test: slow, on bun
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { system } from "../../../mod.ts";
import { ElasticClient, parseElasticAddress } from "../../../engines/elasticsearch/store/client.ts";
import { parseKafkaAddress } from "../../../engines/kafka/broker/address.ts";
import { KafkaConnections } from "../../../engines/kafka/broker/connections.ts";
import { loadKafka } from "../../../engines/kafka/broker/package.ts";
import { PubSubApi } from "../../../engines/googlepubsub/broker/api.ts";
import { ConsulClient } from "../../../engines/consul/client/consul.ts";
import { KubernetesClient } from "../../../engines/kubernetes/client/kubernetes.ts";
import { connectNats } from "../../../engines/nats/client/nats.ts";
import { loadPostgres, PostgresClient } from "../../../engines/postgres/client/postgres.ts";
import { readPostgresAddress } from "../../../engines/postgres/client/address.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { providePackages } from "../../../runtime/base/system/packages.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { enableTls, psql } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { CLIENT, filesWith, NEXT, type Pems, SERVER, tlsFront } from "../../support/rotation.ts";

const machine = await system();
const { clock } = machine;
const platformWith = (env = {}) => ({ ...machine.platform, env: (name) => env[name] });

async function jsonServer(): Promise<Disposable & { readonly port: number }> {
  const server = createServer((_, response) => response.end('{ "items": [], "metadata": {} }'));
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { port: server.address().port, [Symbol.dispose]: () => void server.close() };
}

test("PostgreSQL: the password file and the certificates", { skip: without("postgres") }, async () => {
  await using server = await startServer("postgres");
  const data = join(server.setup.folder, "data");
  await psql(server, "CREATE ROLE app LOGIN", "ALTER SYSTEM SET ssl_ca_file = 'ca.crt'");
  writeFileSync(
    join(data, "pg_hba.conf"),
    "hostssl all app 127.0.0.1/32 scram-sha-256 clientcert=verify-ca\nhost all postgres 127.0.0.1/32 trust\n",
  );
  const demand = async (password: string, pems: Pems): Promise<void> => {
    writeFileSync(join(data, "ca.crt"), pems.ca);
    enableTls(server, pems);
    await psql(
      { url: `${server.url}?sslmode=disable` },
      `ALTER ROLE app PASSWORD '${password}'`,
      "SELECT pg_reload_conf(), pg_sleep(0.2)",
      "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = 'app'",
    );
  };
  await demand("one", SERVER);
  using files = filesWith({ ...CLIENT, pgpass: "*:*:*:app:one\n" });
  const platform = platformWith({
    PGPASSFILE: files.path("pgpass"),
    PGSSLROOTCERT: files.path("ca"),
    PGSSLCERT: files.path("cert"),
    PGSSLKEY: files.path("key"),
  });
  const url = `app@${server.address}/postgres?sslmode=verify-full`;
  const address = await readPostgresAddress(url, { platform });
  const postgres = await loadPostgres();
  await using link = new PostgresClient({
    postgres,
    address,
    clock,
    connections: 1,
    prepare: async () => {},
  });
  const user = () =>
    link.run(async (session) => (await session.query("SELECT current_user AS name"))[0].name);
  assert.equal(await user(), "app");

  files.write({ pgpass: undefined, cert: NEXT.cert.slice(0, 200) });
  await demand("one", SERVER);
  assert.equal(await user(), "app", "while the files are replaced");

  files.write({ ...NEXT, pgpass: "*:*:*:app:two\n" });
  await demand("two", NEXT);
  assert.equal(await user(), "app", "afterwards");
});

test("NATS: certificates that arrive after the connection was lost", { skip: without("nats") }, async () => {
  using own = filesWith(SERVER);
  await using server = await startServer("nats", {
    args: ["--tlsverify", "--tlscacert", own.path("ca"), "--tlscert", own.path("cert")]
      .concat("--tlskey", own.path("key")),
  });
  using files = filesWith(CLIENT);
  const env = { NATS_CA: files.path("ca"), NATS_CERT: files.path("cert"), NATS_KEY: files.path("key") };
  await using nats = await connectNats({
    address: server.url,
    clock,
    log: SILENT,
    platform: platformWith(env),
  });
  await server.kill();
  await until(() => !nats.connected);
  own.write(NEXT);
  await server.restart();
  files.write(NEXT);
  await until(() => nats.connected);
});

test("Kafka: the renewed certificates of the process", async () => {
  using server = await jsonServer();
  using front = await tlsFront(server.port);
  const tls = { ...NEXT };
  const address = parseKafkaAddress(`kafkas://127.0.0.1:${front.port}`);
  const connections = new KafkaConnections({
    kafka: await loadKafka(),
    address,
    tls,
    clock,
    clientId: "test",
  });
  using _connections = { [Symbol.dispose]: () => connections.close() };
  const connect = () => connections.send(address.servers[0], () => Promise.resolve("connected"));
  await assert.rejects(connect(), /certificate|issuer/i);
  Object.assign(tls, CLIENT);
  assert.equal(await connect(), "connected");
});

// Google's emulator takes no credentials, so this test plays the package.
test("Pub/Sub: the key of the account", async () => {
  const open = new Set();
  class Client {
    constructor({ credentials = { client_email: "first" } }) {
      this.innerApiCalls = { publish: () => Promise.resolve([credentials.client_email]) };
    }
    initialize = () => open.add(this);
    close = () => Promise.resolve(open.delete(this));
  }
  class PubSub {
    options = {};
    getClientConfig = () => ({});
  }
  providePackages({
    "@google-cloud/pubsub": { PubSub, v1: { PublisherClient: Client, SubscriberClient: Client } },
  });
  using files = filesWith({ key: '{ "client_email": "first" }' });
  const clock = new VirtualClock();
  const platform = platformWith({ GOOGLE_APPLICATION_CREDENTIALS: files.path("key") });
  const link = await PubSubApi.open({ project: "shop" }, { clock, platform });
  const accounts = [];
  for (const key of [undefined, '{ "client_em', '{ "client_email": "second" }']) {
    files.write({ key });
    await clock.advance(1_000);
    accounts.push(await link.call("publish", { topic: "placed" }));
  }
  assert.deepEqual({ accounts, open: open.size }, { accounts: ["first", "first", "second"], open: 2 });
  await link[Symbol.asyncDispose]();
  assert.equal(open.size, 0);
});

/** Each returns a function that sends one request. `path` returns the path of a file. */
const OVER_HTTP = {
  async Consul(address: string, path) {
    const env = {
      CONSUL_CACERT: path("ca"),
      CONSUL_CLIENT_CERT: path("cert"),
      CONSUL_CLIENT_KEY: path("key"),
    };
    const client = await ConsulClient.open({ address, system: { clock, platform: platformWith(env) } });
    return () => client.get("kv/a");
  },
  async Kubernetes(address: string, path) {
    const client = await KubernetesClient.open({
      address: `${address}/shop?ca_file=${path("ca")}&token_file=${path("token")}`,
      system: machine,
    });
    return () => client.list({ resource: "pods", query: {} });
  },
  async Elasticsearch(address: string, path) {
    const parsed = parseElasticAddress(`${address}/shop?ca=${path("ca")}`);
    const client = await ElasticClient.open(parsed, { system: machine, tls: undefined });
    return () => client.ask({ path: "/" });
  },
};

test("engines over HTTP: the certificates, and a token that is missing for a moment", async () => {
  using server = await jsonServer();
  await Promise.all(
    Object.entries(OVER_HTTP).map(async ([engine, open]) => {
      using front = await tlsFront(server.port, { demandsCertificate: engine === "Consul" });
      using files = filesWith({ ...NEXT, token: "one" });
      const request = await open(`https://127.0.0.1:${front.port}`, files.path);
      await assert.rejects(request(), { status: "unavailable" }, engine);
      files.write({ ...CLIENT, token: undefined });
      await until(async () => (await request(), true), { despiteErrors: true });
    }),
  );
});
