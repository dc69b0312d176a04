/** Services find and call each other, and watches go on, whichever member of a cluster is dead or silent. */
import { test } from "node:test";
import { connect, createService, Method, Service, SILENT, system } from "../../../mod.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { CLUSTERS, startCluster } from "../../../tools/servers/clusters.ts";
import { mirror, openStore } from "../../support/engines.ts";

const timeout = 600_000;

@Service("shop")
class Shop {
  @Method()
  ping() {
    return "pong";
  }
}

/** Runs a check while each member is frozen, and while it is dead. */
async function underFaults(cluster, check) {
  for (const member of cluster.members) {
    {
      using _frozen = member.freeze();
      await check();
    }
    await cluster.healthy();
    await member.kill();
    await check();
    await member.restart();
    await cluster.healthy();
  }
}

for (const name of ["etcd-cluster", "nats-cluster"]) {
  test(
    `${name}: a running service finds each new node`,
    { skip: without(...CLUSTERS[name].needs), timeout },
    async () => {
      await using cluster = await startCluster(name);
      const machine = await system();
      const options = () => ({
        // With a clock of its own, it shares no connection.
        system: { ...machine, clock: { ...machine.clock } },
        registry: cluster.url,
        transport: name === "nats-cluster" ? cluster.url : "ws",
        broker: "memory",
        log: SILENT,
      });
      await using caller = createService({ ...options(), name: "caller" });
      await caller.start();
      await underFaults(cluster, async () => {
        let shop;
        // A start fails while a cluster elects its leader.
        await until(() => (shop = createService(options()).handle(Shop)).start().then(() => true), {
          despiteErrors: true,
        });
        await using _shop = shop;
        await until(async () => await caller.client("shop").ping() === "pong", { despiteErrors: true });
        await using late = await connect(options());
        await until(async () => await late.client("shop").ping() === "pong", { despiteErrors: true });
      });
    },
  );
}

for (const name of ["etcd-cluster", "consul-cluster"]) {
  test(
    `${name}: a watch reports each write`,
    { skip: without(...CLUSTERS[name].needs), timeout },
    async () => {
      await using cluster = await startCluster(name);
      await using reader = await openStore(cluster.url);
      const seen = await mirror(reader.kv, "a/");
      let count = 0;
      await underFaults(cluster, async () => {
        await using writer = await openStore(cluster.url);
        const key = `a/${count++}`;
        await until(() => writer.kv.commit([{ key, value: utf8("1") }]), { despiteErrors: true });
        await until(() => seen.size === count);
      });
    },
  );
}
