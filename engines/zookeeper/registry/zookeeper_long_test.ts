import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { describe, test } from "node:test";
import { system } from "../../../mod.ts";
import { greeter } from "../../../testing/conformance/registry.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { idsOf, LONG, recordedLog, watchOf } from "../../../tests/support/registries.ts";
import { without } from "../../../tools/programs.ts";
import { tcpAnswers } from "../../../tools/servers/probes.ts";
import { freePorts, startServer } from "../../../tools/servers/server.ts";
import { configureZooKeeper } from "../../../tools/servers/zookeeper.ts";
import { createZooKeeperRegistry } from "./zookeeper.ts";

const { clock } = await system();
const open = (address, options = {}) => createZooKeeperRegistry({ address, clock, ...options });

describe("zookeeper registry under faults", { skip: without("zookeeper") }, () => {
  test("nodes and watches come back after a restart, and after the server has lost its data", async () => {
    const first = await startServer("zookeeper");
    const { log, count } = recordedLog();
    await using writer = await open(first.address);
    await using reader = await open(first.address, { log });
    await using watch = watchOf(reader, "greeter");
    try {
      await writer.register(greeter("1", "a"), LONG);
      await watch.sees("a");
      await first.kill();
      await until(() => count(/registry cannot be read/) === 1);
      await assert.rejects(writer.renew(greeter("1", "a"), LONG), { status: "unavailable" });
      await watch.sees("a");
      await first.restart();
      // While it starts, ZooKeeper accepts some connections that it never serves. The writer may have one of them.
      await writer.register(greeter("1", "b"), LONG).catch((error) => {
        assert.match(error.message, /no response within/);
        return writer.register(greeter("1", "b"), LONG);
      });
      await watch.sees("a", "b");
    } finally {
      await first[Symbol.asyncDispose]();
    }
    await using _ = await startServer("zookeeper", { ports: first.setup.ports });
    await using third = await open(first.address);
    await third.register(greeter("1", "c"), LONG);
    await until(async () => (await idsOf(third)).length === 3);
    await watch.sees("a", "b", "c");
    assert.equal(reader.away, 0);
  });

  test("a node whose session has expired behind a silent link is back without a renewal", async () => {
    await using server = await startServer("zookeeper");
    let isCut = false;
    const proxy = createServer((near) => {
      const far = connect({ host: "127.0.0.1", port: server.port });
      for (const [from, to] of [[near, far], [far, near]]) {
        from.on("data", (bytes) => isCut || to.write(bytes)).on("error", () => {}).on(
          "close",
          () => to.destroy(),
        );
      }
    }).listen(0, "127.0.0.1").unref();
    await once(proxy, "listening");
    await using writer = await open(`127.0.0.1:${proxy.address().port}`);
    await using reader = await open(server.address);
    await using watch = watchOf(reader, "greeter");
    await writer.register(greeter("1", "a"), { ttl: 2_000 });
    await watch.sees("a");
    isCut = true;
    await watch.sees();
    isCut = false;
    await watch.sees("a");
    proxy.close();
  });

  for (const fault of ["kill", "freeze"]) {
    test(`three servers: sessions and watches go on after a ${fault} of the leader`, async () => {
      const ports = await freePorts(9);
      const peers = [0, 1, 2].map((n) => `server.${n}=127.0.0.1:${ports[3 + n]}:${ports[6 + n]}`);
      const members = await Promise.all([0, 1, 2].map((n) => {
        const prepare = (setup) => {
          configureZooKeeper(setup, [...peers, "initLimit=50", "syncLimit=15"]);
          writeFileSync(join(setup.folder, "myid"), `${n}`);
        };
        return startServer("zookeeper", { ports: [ports[n]], kind: { prepare } });
      }));
      try {
        const leads = await Promise.all(members.map(({ port }) => tcpAnswers(port, "srvr", /Mode: leader/)));
        const [leader, ...others] = members.toSorted((a, b) =>
          leads[members.indexOf(b)] - leads[members.indexOf(a)]
        );
        const all = [leader, ...others].map(({ address }) => address).join();
        await using writer = await open(all);
        await using reader = await open(all);
        await using watch = watchOf(reader, "greeter");
        await writer.register(greeter("1", "a"), LONG);
        await watch.sees("a");
        using _ = await leader[fault]();
        await until(() => writer.register(greeter("1", "b"), LONG).then(() => true, () => false));
        await watch.sees("a", "b");
        assert.deepEqual(watch.events.filter(({ type }) => type === "delete"), []);
      } finally {
        for (const member of members) await member[Symbol.asyncDispose]();
      }
    });
  }
});
