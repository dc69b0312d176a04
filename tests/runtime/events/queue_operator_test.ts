/** An operator steers a queue on real servers, with two node processes, a kill, and a node of the last release. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { createPostgresBroker } from "../../../engines/postgres/broker/postgres.ts";
import { createRedisBroker } from "../../../engines/redis/broker/redis.ts";
import { connect, createService, SILENT, system } from "../../../mod.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { releaseIn } from "../../releases/stored/release.ts";
import { runMuon } from "../../support/command.ts";
import { spawnOn } from "../../support/processes.ts";
import { lastRelease } from "../../support/releases.ts";
import { serverOrSkip } from "../../support/server.ts";

const folder = await mkdtemp(join(tmpdir(), "muon-queue-operator-"));
after(() => rm(folder, { recursive: true, force: true }));
const [postgres, redis] = [await serverOrSkip("postgres"), await serverOrSkip("redis")];
const old = lastRelease();
const BROKERS = [
  ["sqlite", `sqlite://${join(folder, "events.db")}`, false],
  ["postgres", postgres.url, postgres.skip],
  ["redis", redis.url, redis.skip],
];

for (const [name, broker, skip] of BROKERS) {
  const code = { registry: "file", registryAddress: join(folder, name), broker };
  const muon = (line) => runMuon(`events ${line} --timeout 30s`, { code });

  // This test comes first, so that the last release creates the tables.
  test(
    `on ${name}, a node of ${old.commit} obeys a pause`,
    { skip: skip || old.skip },
    async () => {
      const handled = [];
      await using released = (await releaseIn(old.folder)).createService({
        ...code,
        name: "mailer",
        log: SILENT,
      });
      await released.subscribe("mail", (n) => void handled.push(n), { queue: "mailer" }).start();
      assert.match(await muon("--pause mailer"), /^Paused/);
      await released.publish("mail", 1);
      const { events } = await released.queue("mail", "mailer").waiting();
      assert.deepEqual([events.map(({ state }) => state), handled], [["due"], []]);
      await muon("--resume mailer");
      await until(() => handled.length === 1);
    },
  );

  test(
    `on ${name}, a pause outlasts a kill and a new node, and a purge spares later events`,
    { skip },
    async () => {
      await using nodes = new AsyncDisposableStack();
      const started = [];
      async function start(more = {}) {
        const env = { MICRO_REGISTRY_ADDRESS: code.registryAddress, MICRO_BROKER: broker, ...more };
        const node = nodes.use(spawnOn(currentRuntime(), "tests/fixtures/member.ts", { env }));
        started.push(node);
        await node.ready(/address +127/);
        return node;
      }
      const handled = () =>
        started.flatMap(({ stdout }) =>
          [...stdout.matchAll(/^handled (\d+)\.$/gm)].map(([, n]) => Number(n))
        );
      await using mesh = await connect({ ...code, log: SILENT });
      const queue = mesh.queue("work", "workers");
      const states = async () => (await queue.waiting()).events.map(({ state }) => state).join();

      const dying = await start({ HELD: "1" });
      await mesh.publish("work", { n: 0 });
      await until(async () => await states() === "running");
      await start();
      assert.match(await muon("--pause workers"), /^Paused/);
      for (const n of [1, 2]) await mesh.publish("work", { n });
      await dying.stop("SIGKILL");
      await start();
      // The reservation of the killed node takes seconds to end, in which the other nodes have taken nothing.
      await until(async () => await states() === "due,due,due");
      assert.deepEqual(handled(), []);

      assert.match(await muon("--purge workers --yes"), /^Deleted 3 events/);
      for (const n of [3, 4, 5]) await mesh.publish("work", { n }, { key: "a" });
      assert.match(await muon("--resume workers"), /^Resumed/);
      await until(async () => handled().length >= 3 && await states() === "");
      assert.deepEqual(handled().toSorted(), [3, 4, 5]);
    },
  );

  // sqlite sweeps only every few minutes.
  if (name === "sqlite") continue;
  test(`on ${name}, retention deletes no event of a paused queue`, { skip }, async () => {
    const handled = [];
    const createBroker = name === "postgres" ? createPostgresBroker : createRedisBroker;
    await using forgetful = await createBroker({ system: await system(), address: broker, retention: 200 });
    await using service = createService({ ...code, broker: forgetful, name: "short", log: SILENT });
    await service.subscribe("short", (n) => void handled.push(n), { queue: "short" }).start();
    const queue = service.queue("short", "short");
    await queue.pause();
    for (const n of [3, 4]) await service.publish("short", n);
    // Wait until a sweep has deleted a newer event, which no queue needs.
    await service.publish("unheard", 5);
    await until(async () => (await Array.fromAsync(service.read("unheard"))).length === 0, {
      despiteErrors: true,
    });
    await queue.resume();
    await until(() => handled.length === 2);
  });
}
