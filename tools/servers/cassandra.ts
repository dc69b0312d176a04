/**
 * Apache Cassandra from Maven, with the keyspace `muon`.
 *
 * @module
 */

import { globSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ServerKind, Setup } from "./kind.ts";

/** The parts of the JDK that Cassandra reaches into. */
const OPENED = Object.entries({
  "java.base": "java.io java.lang java.lang.module java.lang.reflect java.math java.net java.nio java.util " +
    "java.util.concurrent java.util.concurrent.atomic jdk.internal.loader jdk.internal.misc jdk.internal.ref " +
    "jdk.internal.reflect jdk.internal.math jdk.internal.module jdk.internal.util.jar sun.nio.ch",
  "java.rmi": "sun.rmi.transport sun.rmi.transport.tcp sun.rmi.registry sun.rmi.server",
  "java.management.rmi": "com.sun.jmx.remote.internal.rmi",
  "java.sql": "java.sql",
  "java.management": "sun.management",
  "jdk.management": "com.sun.management.internal",
}).flatMap(([module, names]) => names.split(" ").map((name) => `--add-opens=${module}/${name}=ALL-UNNAMED`));

/** Returns Debian's Java 17, if it is installed. Cassandra 5.0 needs the security manager, which Java 24 has removed. */
function java(): string {
  return globSync("/usr/lib/jvm/java-17-*/bin/java")[0] ?? "java";
}

const LOGGING = `<configuration><appender name="out" class="ch.qos.logback.core.ConsoleAppender">
<encoder><pattern>%level %msg%n</pattern></encoder></appender>
<root level="WARN"><appender-ref ref="out"/></root></configuration>`;

/**
 * Returns how to start one node. Its other ports are those for nodes and for JMX.
 *
 * @param settings Returns further settings of `cassandra.yaml`. With an authenticator, the login is `cassandra:cassandra`.
 */
export function cassandra(settings?: (setup: Setup) => object): ServerKind {
  return {
    program: "cassandra-jars",
    source: { maven: ["org.apache.cassandra:cassandra-all:5.0.5"] },
    ports: 3,
    url: (port) => `cassandra://127.0.0.1:${port}/muon`,
    attempt: (port) => `cqlsh 127.0.0.1 ${port} -k muon`,
    prepare(setup) {
      const { folder, ports: [port, storage] } = setup;
      const seeds = [{ seeds: `127.0.0.1:${storage}` }];
      const yaml = {
        ...{ num_tokens: 1, partitioner: "Murmur3Partitioner", endpoint_snitch: "SimpleSnitch" },
        seed_provider: [{ class_name: "org.apache.cassandra.locator.SimpleSeedProvider", parameters: seeds }],
        ...{ listen_address: "127.0.0.1", storage_port: storage },
        ...{ rpc_address: "127.0.0.1", native_transport_port: port },
        // With "periodic", a node that is killed loses the writes that it has just confirmed.
        ...{ commitlog_sync: "batch", commitlog_segment_size: "8MiB" },
        ...{ file_cache_size: "32MiB", memtable_heap_space: "64MiB", memtable_offheap_space: "32MiB" },
        auto_snapshot: false,
        ...settings?.(setup),
      };
      writeFileSync(join(folder, "cassandra.yaml"), JSON.stringify(yaml));
      writeFileSync(join(folder, "logback.xml"), LOGGING);
    },
    command: ({ program, folder, ports: [, , jmx] }) => [
      ...[java(), "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"],
      ...[`-javaagent:${join(program, "jamm-0.4.0.jar")}`, ...OPENED],
      ...["-Dcassandra-foreground=yes", "-Dlogback.configurationFile=logback.xml"],
      ...Object.entries({
        ...{ config: `file://${join(folder, "cassandra.yaml")}`, storagedir: folder, logdir: folder },
        ...{ skip_wait_for_gossip_to_settle: 0, ring_delay_ms: 1, superuser_setup_delay_ms: 0 },
        "jmx.local.port": jmx,
      }).map(([name, value]) => `-Dcassandra.${name}=${value}`),
      ...["-cp", join(program, "*"), "org.apache.cassandra.service.CassandraDaemon"],
    ],
    async ready({ ports: [port] }) {
      const { Client } = (await import("cassandra-driver")).default;
      const client = new Client({
        contactPoints: [`127.0.0.1:${port}`],
        localDataCenter: "datacenter1",
        credentials: { username: "cassandra", password: "cassandra" },
      });
      const replication = "{'class': 'SimpleStrategy', 'replication_factor': 1}";
      return await client.execute(`CREATE KEYSPACE IF NOT EXISTS muon WITH replication = ${replication}`)
        .then(() => true, () => false).finally(() => client.shutdown());
    },
  };
}
