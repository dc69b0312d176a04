/** Buckets and locks on real stores that fail. The slow faults are in store_faults_long_test.ts. */
// test: slow, on deno
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { RedisConnection } from "../../../engines/redis/client/redis.ts";
import { connect, SILENT, system } from "../../../mod.ts";
import { without } from "../../../tools/programs.ts";
import { startServer } from "../../../tools/servers/server.ts";
import { FAULTY, faultyStore } from "../../support/faulty_store.ts";
import { keepAlive } from "../../support/keep_alive.ts";
import { withStore } from "../../support/stores.ts";
import { numbers, testFaults, watching } from "../../support/suites/store_faults.ts";

const alive = keepAlive();
after(() => alive[Symbol.dispose]());

for (const name of FAULTY) testFaults(name);

test("redis: writes follow a failover in which the old primary becomes a replica", {
  skip: without("redis"),
}, async () => {
  await using store = await faultyStore("redis");
  await using promoted = await startServer("redis");
  await using mesh = await connect(withStore({ kv: store.url }));
  const { revision } = await mesh.use(numbers).set("a", 1);
  const reports = await watching(mesh, "a");
  await using old = await RedisConnection.load({
    address: store.server!.url,
    clock: (await system()).clock,
    log: SILENT,
  });
  store.redirect!(promoted);
  await old.run((redis) => redis.replicaof("127.0.0.1", promoted.port));
  assert.ok((await mesh.use(numbers).set("b", 1)).revision > revision);
  await reports(undefined);
  await old.run((redis) => redis.replicaof("NO", "ONE"));
});
