// test: once
/** `once` and `cached` on real stores, with two nodes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, createService, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { shopWith } from "../../tests/support/worlds/shortcuts.ts";
import { without } from "../../tools/programs.ts";
import { startServer } from "../../tools/servers/server.ts";
import { cached, once } from "../mod.ts";

const ONCE = { interceptors: [once({ compare: () => "anyone" })] };
const CACHED = {
  interceptors: [cached({ ttl: 600_000, by: () => "everyone", in: "store", invalidatedBy: ["changed"] })],
};

for (const name of ["redis", "postgres", "etcd", "nats", "memcached"]) {
  test(name, { skip: without(name), timeout: 60_000 }, async () => {
    await using server = await startServer(name);
    const start = async (stack, options) => {
      const all = {
        ...inMemory({ isolated: true }),
        log: SILENT,
        settings: { kv: server.url.replace(/^http/, name) },
      };
      let runs = 0;
      const run = () => sleep(50, ++runs);
      for (const _ of [1, 2]) await stack.use(createService(all)).handle(shopWith(options), { run }).start();
      const mesh = stack.use(await connect({ ...all, selector: "roundrobin" }));
      const call = () => mesh.call("shop", "Shop.Run", 1, { idempotencyKey: "k", timeout: 30_000 });
      return { mesh, call, many: () => Promise.all(Array.from({ length: 10 }, call)) };
    };
    await using stack = new AsyncDisposableStack();
    if (name === "memcached") await assert.rejects(start(stack, ONCE), /is a cache/);
    else assert.deepEqual(await (await start(stack, ONCE)).many(), Array(10).fill(1));

    const { mesh, call, many } = await start(stack, CACHED);
    // The first call of each node invalidates.
    assert.deepEqual([await call(), await call()], [1, 2]);
    assert.deepEqual(await many(), Array(10).fill(2));
    await mesh.publish("changed", 1);
    await until(async () => await call() > 2);
  });
}
