// test: programs
// test: once
/** Servers whose own settings show that they can lose what they have confirmed. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect as connectNats } from "@nats-io/transport-node";
import { Redis } from "ioredis";
import { z } from "zod";
import { connect, createService, system } from "../../../mod.ts";
import { kv } from "../../../os/mod.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { runMuon } from "../../support/command.ts";

const orders = kv("orders", z.string());
const QUIET = { registry: "memory", transport: "memory", logLevel: "error" };

/** Starts a service with these variables, which uses the store and the broker. */
async function start(variables) {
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
}

async function assertNeedsTheFlag(variables, setting) {
  const message = new RegExp(`${setting}.*MUON_ACCEPT_DATA_LOSS=true or --accept_data_loss`);
  await assert.rejects(start(variables), { message });
  await assert.rejects(start({ ...variables, MUON_ACCEPT_DATA_LOSS: "false" }), { message });
  await start({ ...variables, MUON_ACCEPT_DATA_LOSS: "true" });
}

const UNSAFE = [
  ["redis", ["--appendonly", "no"], "--appendonly yes"],
  ["redis", ["--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"], "noeviction"],
  ["postgres", ["-c", "fsync=off"], "fsync or synchronous_commit"],
  ["postgres", ["-c", "synchronous_commit=off"], "fsync or synchronous_commit"],
  ["mariadb", ["--innodb-flush-log-at-trx-commit=2"], "innodb_flush_log_at_trx_commit=2"],
];
for (const [name, args, setting] of UNSAFE) {
  test(
    `${name} with ${args.join(" ")} fails the start without the flag`,
    { skip: without(name) },
    async () => {
      await using server = await startServer(name, { args });
      await assertNeedsTheFlag({ MUON_KV: server.url }, setting);
      if (name !== "mariadb") await assertNeedsTheFlag({ MUON_BROKER: server.url }, setting);
      const buckets = `store buckets --registry memory --kv ${server.url}`;
      assert.match(await runMuon(buckets), /--accept_data_loss[^]*exit/);
      assert.match(await runMuon(`${buckets} --accept_data_loss`), /orders/);
    },
  );
}

test("several servers of PostgreSQL need a synchronous standby", { skip: without("postgres") }, async () => {
  await using server = await startServer("postgres");
  const url = server.url.replace(/127\.0\.0\.1:\d+/, "$&,$&");
  await assertNeedsTheFlag({ MUON_KV: url }, "synchronous_standby_names");
});

test("a NATS bucket that deletes old entries needs the flag", { skip: without("nats") }, async () => {
  await using server = await startServer("nats");
  await start({ MUON_KV: server.url });
  const connection = await connectNats({ servers: server.url });
  await (await jetstreamManager(connection)).streams.update("KV_muon", { max_age: 3_600e9 });
  await connection.close();
  await assertNeedsTheFlag({ MUON_KV: server.url }, "maximum age");
});

test("a stream of JetStream that loses dead letters needs the flag", { skip: without("nats") }, async () => {
  await using server = await startServer("nats");
  const connection = await connectNats({ servers: server.url });
  const stream = { name: "muon_dead_letters", subjects: ["muon.dead.*.*"], storage: "memory" };
  await (await jetstreamManager(connection)).streams.add(stream);
  await connection.close();
  await assertNeedsTheFlag({ MUON_BROKER: `jetstream://${server.address}` }, "storage memory");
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
