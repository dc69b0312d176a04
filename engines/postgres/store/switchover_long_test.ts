/** The operator makes the primary read-only, leaves it running, and promotes the standby. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { compileQuery } from "../../../os/store/internal/query.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { mirror, openStore } from "../../../tests/support/engines.ts";
import { without } from "../../../tools/programs.ts";
import { poolerOf, psql, standbyOf } from "../../../tools/servers/postgres.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { open } from "../test_support/brokers.ts";

const put = (key) => [{ key, value: utf8("{}") }];

async function setReadOnly(server, setting) {
  await psql(
    server,
    `ALTER SYSTEM SET default_transaction_read_only = ${setting}`,
    "SELECT pg_reload_conf()",
  );
  await until(async () => await psql(server, "SHOW transaction_read_only") === setting);
}

for (const pooled of [false, true]) {
  test(`reads, searches, watches and subscriptions follow the writes${pooled ? ", behind PgBouncer" : ""}`, {
    skip: without("postgres", "pgbouncer"),
    timeout: 300_000,
  }, async () => {
    await using stack = new AsyncDisposableStack();
    const start = async (options?) => stack.use(await startServer("postgres", options));
    const a = await start();
    const b = await start(standbyOf(a));
    const hosts = pooled ? [await start(poolerOf(a)), await start(poolerOf(b))] : [a, b];
    const url = `postgres://postgres@${hosts.map(({ address }) => address)}/postgres`;
    // Neither server can wait for a standby, because each is a primary without one after the promotion.
    const store = async () => stack.use(await openStore(url, { MUON_ACCEPT_DATA_LOSS: "postgres-store" })).kv;
    const broker = async (address) => stack.use(await open(address, { acceptDataLoss: true }));
    const [writer, reader] = [await store(), await store()];
    const [publisher, subscriber] = [await broker(url), await broker(`${url}?max=2`)];
    const events = [];
    await subscriber.subscribe("moved", ({ message }) => void events.push(message.id), { queue: "shop" });
    await writer.commit(put("w/first"));
    const mirrors = [await mirror(writer, "w/"), await mirror(reader, "w/")];
    const search = async (kv) =>
      (await kv.find(compileQuery("w", { order: "n", limit: 9 }))).map(({ key }) => key);
    for (const kv of [writer, reader]) assert.deepEqual(await search(kv), ["w/first"]);
    await until(() => psql(b, "SELECT key FROM muon_kv WHERE key = 'w/first'"), { despiteErrors: true });

    for (
      const [key, old, promote] of [["w/b", a, () => psql(b, "SELECT pg_promote()")], [
        "w/a",
        b,
        () => setReadOnly(a, "off"),
      ]]
    ) {
      await setReadOnly(old, "on");
      await assert.rejects(writer.commit(put(key)), { status: "unavailable" });
      assert.ok(await reader.get("w/first"), "reads go on while there is no primary");
      await promote();
      await until(() => writer.commit(put(key)), { despiteErrors: true });
      assert.ok(await writer.get(key));
      assert.deepEqual(await search(writer), [key, "w/first"]);
      await until(() => mirrors.every((values) => values.has(key)));
      assert.deepEqual(await search(reader), [key, "w/first"]);
      await until(() => publisher.publish("moved", messageOf(key)).then(() => true), { despiteErrors: true });
      await until(() => events.includes(key));
    }
  });
}
