// test: programs
// test: once
/** Servers whose own settings show that they can lose what they have confirmed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { Redis } from "ioredis";
import { createConnection } from "mysql2/promise";
import { z } from "zod";
import { connect, createService, Method, Service, system } from "../../../mod.ts";
import { cached, kv } from "../../../os/mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { runMuon } from "../../support/command.ts";

const orders = kv("orders", z.string());
const QUIET = { registry: "memory", transport: "memory", logLevel: "error" };

/** Starts a service with these variables, which uses the store and the broker. */
async function start(variables, whileRunning) {
  const real = await system();
  const platform = { ...real.platform, env: (name) => ({ MUON_KV: "memory", ...variables })[name] };
  await using service = createService({
    ...QUIET,
    name: "shop",
    uses: [orders],
    system: { ...real, platform },
  })
    .subscribe("placed", () => {}, { everyNode: true });
  await service.start();
  await service.use(orders).set("1", "tea");
  await service.publish("placed", "1");
  await whileRunning?.(service);
}

async function assertNeedsTheFlag(variables, setting, part) {
  const message = new RegExp(`${setting}.*MUON_ACCEPT_DATA_LOSS=${part} or --accept_data_loss=${part}`);
  await assert.rejects(start(variables), { message });
  await assert.rejects(start({ ...variables, MUON_ACCEPT_DATA_LOSS: "false" }), { message });
  await assert.rejects(start({ ...variables, MUON_ACCEPT_DATA_LOSS: "sqlite-store,kafka-broker" }), {
    message,
  });
  await start({ ...variables, MUON_ACCEPT_DATA_LOSS: "true" });
  await start({ ...variables, MUON_ACCEPT_DATA_LOSS: `kafka-broker,${part}` });
}

const UNSAFE = [
  ["redis", ["--appendonly", "no"], "--appendonly yes", "redis-store"],
  ["redis", ["--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"], "noeviction", "redis-store"],
  ["mariadb", ["--innodb-flush-log-at-trx-commit=2"], "innodb_flush_log_at_trx_commit=2", "mysql-store"],
];
for (const [name, args, setting, part] of UNSAFE) {
  test(
    `${name} with ${args.join(" ")} fails each start without the flag`,
    { skip: without(name) },
    async () => {
      await using server = await startServer(name, { args });
      await assertNeedsTheFlag({ MUON_KV: server.url }, setting, part);
      const buckets = `store buckets --registry memory --kv ${server.url}`;
      assert.match(await runMuon(buckets), /--accept_data_loss[^]*exit/);
      assert.match(await runMuon(`${buckets} --accept_data_loss`), /orders/);
      assert.match(await runMuon(`${buckets} --accept_data_loss=${part}`), /orders/);
      if (name === "mariadb") {
        await mariadbSet(server, "innodb_flush_log_at_trx_commit = 3");
        return await start({ MUON_KV: server.url });
      }
      await assertNeedsTheFlag({ MUON_BROKER: server.url }, setting, "redis-broker");
      const both = { MUON_KV: server.url, MUON_BROKER: server.url };
      await assert.rejects(start({ ...both, MUON_ACCEPT_DATA_LOSS: "redis-store" }), /=redis-broker/);
      await assert.rejects(start({ ...both, MUON_ACCEPT_DATA_LOSS: "redis-broker" }), /=redis-store/);
    },
  );
}

async function mariadbSet({ port }, assignment) {
  const connection = await createConnection({ host: "127.0.0.1", port, user: "root" });
  await connection.query(`SET GLOBAL ${assignment}`).finally(() => connection.end());
}

test("a part that is no store or broker is an error", async () => {
  await assert.rejects(start({ MUON_ACCEPT_DATA_LOSS: "redis" }), /or parts such as redis-store.*"redis"/);
  await assert.rejects(connect({ ...QUIET, acceptDataLoss: "redis-store" }), /an array of parts/);
});

test("a policy that evicts only keys that expire is refused only for a store", {
  skip: without("redis"),
}, async () => {
  const args = ["--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru"];
  await using server = await startServer("redis", { args });
  await assert.rejects(start({ MUON_KV: server.url }), /from volatile-lru to noeviction/);
  await start({ MUON_BROKER: server.url });
});

test("a Redis that evicts may hold the cache, and nothing else", { skip: without("redis") }, async () => {
  const args = ["--appendonly", "no", "--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"];
  await using server = await startServer("redis", { args });
  let runCount = 0;
  @Service("shop")
  class Shop {
    @Method({ interceptors: [cached({ ttl: 60_000, by: () => "everyone", in: "store" })] })
    count() {
      return ++runCount;
    }
  }
  const callTwice = async (kv, uses = []) => {
    await using service = createService({ ...QUIET, settings: { kv }, uses }).handle(Shop);
    await service.start();
    await until(async () => await service.client("shop").count() === await service.client("shop").count());
  };
  await callTwice(`memory:,muon.cache=${server.url}`, [orders]);
  await callTwice(server.url);
  await assert.rejects(callTwice(server.url, [orders]), /noeviction/);
  await assert.rejects(
    callTwice(`memory:,muon.cache=${server.url},orders=${server.url}`, [orders]),
    /noeviction/,
  );
});

test("a Redis with a replica needs wait only while muon has no data there", {
  skip: without("redis"),
}, async () => {
  await using server = await startServer("redis", { args: ["--repl-diskless-sync-delay", "0"] });
  const both = { MUON_KV: server.url, MUON_BROKER: server.url };
  await start(both);
  await using _replica = await startServer("redis", { args: ["--replicaof", "127.0.0.1", `${server.port}`] });
  const admin = new Redis(server.url);
  await until(async () => /connected_slaves:1/.test(await admin.info())).finally(() => admin.disconnect());
  await assert.rejects(start({ MUON_KV: `${server.url}/1` }), /has replicas.*add wait=1/);
  await assert.rejects(start({ MUON_BROKER: `${server.url}/1` }), /has replicas.*add wait=1/);
  await start({ MUON_KV: `${server.url}/1?wait=0` });
  await start(both, async (service) => {
    const partsAtRisk = async () => Object.keys((await service.call("shop", "Debug.Health")).risks ?? {});
    await until(async () => (await partsAtRisk()).sort().join() === "redis-broker,redis-store");
  });
});

test("a Redis without the command INFO is accepted", { skip: without("redis") }, async () => {
  await using server = await startServer("redis", { args: ["--rename-command", "INFO", ""] });
  await start({ MUON_KV: server.url, MUON_BROKER: server.url });
});

test("a stream in memory that has a topic's subject needs the flag", { skip: without("nats") }, async () => {
  await using server = await startServer("nats");
  const connection = await connectNats({ servers: server.url });
  await (await jetstreamManager(connection)).streams.add({
    name: "A",
    subjects: ["placed"],
    storage: "memory",
  });
  await connection.close();
  const broker = `jetstream://${server.address}`;
  await using publisher = await connect({ ...QUIET, broker });
  await publisher.publish("other", "1");
  await assert.rejects(publisher.publish("placed", "1"), { status: "failed_precondition" });
  await using subscriber = createService({ ...QUIET, name: "shop", broker })
    .subscribe("placed", () => {}, { queue: "mails" });
  await assert.rejects(subscriber.start(), /"A" has storage memory/);
  await assertNeedsTheFlag({ MUON_BROKER: broker }, '"A" has storage memory', "jetstream-broker");
});

test("a NATS bucket that deletes old entries needs the flag", { skip: without("nats") }, async () => {
  await using server = await startServer("nats");
  await start({ MUON_KV: server.url });
  const connection = await connectNats({ servers: server.url });
  await (await jetstreamManager(connection)).streams.update("KV_muon", { max_age: 3_600e9 });
  await connection.close();
  await assertNeedsTheFlag({ MUON_KV: server.url }, "maximum age", "nats-store");
});

test("a stream of JetStream that loses dead letters needs the flag", { skip: without("nats") }, async () => {
  await using server = await startServer("nats");
  const connection = await connectNats({ servers: server.url });
  const stream = { name: "muon_dead_letters", subjects: ["muon.dead.*.*"], storage: "memory" };
  await (await jetstreamManager(connection)).streams.add(stream);
  await connection.close();
  await assertNeedsTheFlag(
    { MUON_BROKER: `jetstream://${server.address}` },
    "storage memory",
    "jetstream-broker",
  );
});

test(
  "a Redis that hides its settings is accepted, and so is a later change",
  { skip: without("redis") },
  async (t) => {
    await using server = await startServer("redis");
    const admin = new Redis(server.url);
    t.after(() => admin.disconnect());
    await using running = await connect({ ...QUIET, settings: { kv: server.url } });
    await running.use(orders).set("1", "tea");
    await admin.config("SET", "appendonly", "no");
    await admin.client("KILL", "TYPE", "normal");
    assert.equal(await running.use(orders).get("1"), "tea");

    await admin.acl("SETUSER", "default", "-info");
    await start({ MUON_KV: server.url, MUON_BROKER: server.url });
  },
);
