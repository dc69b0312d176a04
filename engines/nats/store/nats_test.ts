// test: once
// test: programs
import { jetstreamManager } from "@nats-io/jetstream";
import { Kvm } from "@nats-io/kv";
import { connect } from "@nats-io/transport-node";
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { system } from "../../../mod.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import { harnessOf } from "../../../tests/support/stores.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { connectNats } from "../client/nats.ts";
import { createNatsRegistry } from "../registry/nats.ts";

const value = utf8("1");

/** Starts a server with one account, whose user `admin` has all rights. */
async function start(t, { jetstream = "enabled", permissions = {} } = {}) {
  const folder = await mkdtemp(join(tmpdir(), "muon-nats-"));
  const users = [{ user: "admin", password: "pw" }, { user: "app", password: "pw", permissions }];
  await writeFile(
    join(folder, "nats.conf"),
    JSON.stringify({ accounts: { one: { jetstream, users } } }, null, 1),
  );
  const server = await startServer("nats", { args: ["-c", join(folder, "nats.conf")] });
  const admin = await connect({ servers: server.address, user: "admin", pass: "pw" });
  t.after(() =>
    admin.close().then(() => server[Symbol.asyncDispose]()).then(() => rm(folder, { recursive: true }))
  );
  const { streams } = await jetstreamManager(admin);
  return {
    url: `nats://app:pw@${server.address}`,
    buckets: new Kvm(admin),
    info: () => streams.info("KV_muon"),
  };
}

describe("store nats", { skip: without("nats") }, () => {
  test("a new store has format 2 from its first write, also in a bucket that exists", async (t) => {
    const fresh = await start(t);
    await using first = await openStore(fresh.url);
    await Promise.all(Array.from({ length: 500 }, (_, n) => first.kv.commit([{ key: `a/${n}`, value }])));
    assert.equal(
      (await fresh.info()).state.last_seq,
      501,
      "one message for each write, and one for the format",
    );

    const { url, buckets, info } = await start(t);
    await buckets.create("muon");
    await using one = await openStore(url);
    await using two = await openStore(url);
    await one.kv.get("a/1");
    assert.equal((await info()).state.last_seq, 0);
    const revision = await one.kv.commit([{ key: "a/1", value }]);
    assert.equal((await info()).state.last_seq, 2);
    const seen = await mirror(one.kv, "a/");
    assert.deepEqual(await two.kv.migrate(), { from: 2, to: 2 });
    assert.ok(await one.kv.commit([{ key: "a/1", value: null, revision }, { key: "a/2", value }]) > revision);
    await until(() => [...seen.keys()].join() === "a/2", { despiteErrors: true });
    assert.deepEqual(await Array.fromAsync(two.kv.list(""), ({ key }) => key), ["a/2"]);
  });

  test("a process removes the markers of its deletes, and no later value", async (t) => {
    const { url, info } = await start(t);
    const machine = await system();
    const due = [];
    const after = (ms, callback, options) =>
      ms < 600_000 ? machine.clock.after(ms, callback, options) : (due.push(callback), { cancel() {} });
    await using harness = await harnessOf({ kv: url }, {
      time: { system: { ...machine, clock: { ...machine.clock, after } } },
    });
    const keys = ["a/again", "a/gone"];
    for (const one of [value, null]) for (const key of keys) await harness.here.commit([{ key, value: one }]);
    await harness.here.commit([{ key: "a/again", value }]);
    assert.equal((await info()).state.messages, 3);
    await until(async () => (due.splice(0).forEach((callback) =>
      callback()
    ),
      (await info()).state.messages === 2)
    );
    assert.ok(await harness.here.get("a/again"));
  });

  test("an account that demands a size for each stream gets one", async (t) => {
    const { url, info } = await start(t, { jetstream: { max_file: 16_000_000, max_bytes_required: true } });
    // NATS before 2.10.7 deletes old entries of a full bucket.
    await using store = await openStore(url, { MUON_ACCEPT_DATA_LOSS: "true" });
    assert.ok(await store.kv.commit([{ key: "a/1", value }]));
    assert.equal((await info()).config.max_bytes, 1_000_000);
  });

  test("a bucket that loses entries is refused", async (t) => {
    const { url, buckets } = await start(t);
    await buckets.create("muon", { storage: "memory", ttl: 60_000 });
    await using store = await openStore(url);
    await assert.rejects(store.kv.get("a"), /in memory[^]*maximum age/);
  });

  test("a missing right is an error, not an empty list", async (t) => {
    const permissions = { publish: { deny: ["$JS.API.CONSUMER.>", "micro.>"] } };
    const { url } = await start(t, { permissions });
    await using store = await openStore(url);
    await store.kv.commit([{ key: "a/1", value }]);
    await assert.rejects(Array.fromAsync(store.kv.list("a/")), { status: "failed_precondition" });
    const { clock } = await system();
    await using registry = createNatsRegistry({
      nats: await connectNats({ address: url, clock, log: SILENT }),
      clock,
    });
    await assert.rejects(registry.listServices(), { status: "failed_precondition" });
  });
});
