/**
 * Apache Kafka from Maven, without ZooKeeper.
 *
 * @module
 */

import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ServerKind, Setup } from "./kind.ts";

/** Options of {@link kafka}. */
export interface KafkaOptions {
  /** The port of each node's controller, if there are several. @default {it is the only node} */
  readonly controllers?: readonly number[];
  /** Returns further lines of `server.properties`. They replace earlier ones. @default {none} */
  readonly properties?: (setup: Setup) => readonly string[];
  /** More arguments for formatting its storage, such as `--add-scram`. @default {none} */
  readonly format?: readonly string[];
}

/** Returns how to start a node that is both broker and controller. Its second port is the controller's. */
export function kafka({ controllers, properties, format = [] }: KafkaOptions = {}): ServerKind {
  const java = ({ program }: Setup): string[] => [
    ...["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"],
    ...[
      "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
      "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info",
    ],
    ...["-cp", join(program, "*")],
  ];
  /** The output of earlier starts is in the same file. */
  const count = ({ folder }: Setup): number =>
    readFileSync(join(folder, "output"), { encoding: "utf8", flag: "a+" }).split("Kafka Server started")
      .length;
  const before = new WeakMap<Setup, number>();
  return {
    program: "kafka-jars",
    source: { maven: ["org.apache.kafka:kafka_2.13:4.1.0", "org.slf4j:slf4j-simple:1.7.36"] },
    ports: 2,
    url: (port) => `kafka://127.0.0.1:${port}`,
    attempt: (port) => `kcat -b 127.0.0.1:${port} -L`,
    prepare(setup) {
      const { folder, ports: [port, controller] } = setup;
      const voters = controllers ?? [controller!];
      const lines = [
        "process.roles=broker,controller",
        `node.id=${voters.indexOf(controller!)}`,
        `controller.quorum.voters=${voters.map((port, id) => `${id}@127.0.0.1:${port}`)}`,
        `listeners=PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controller}`,
        "controller.listener.names=CONTROLLER",
        `log.dirs=${join(folder, "data")}`,
        ...["default", "offsets.topic", "transaction.state.log"].map((of) =>
          `${of}.replication.factor=${voters.length}`
        ),
        ...["min.insync.replicas", "transaction.state.log.min.isr"].map((of) =>
          `${of}=${Math.min(2, voters.length)}`
        ),
        "offsets.topic.num.partitions=3",
        "transaction.state.log.num.partitions=1",
        // Tests should not wait for groups to fill, and for members and nodes to expire.
        "group.initial.rebalance.delay.ms=0",
        "group.min.session.timeout.ms=500",
        "broker.heartbeat.interval.ms=500",
        "broker.session.timeout.ms=6000",
        "log.index.size.max.bytes=65536",
        "log.cleaner.dedupe.buffer.size=8388608",
        ...properties?.(setup) ?? [],
      ];
      writeFileSync(join(folder, "server.properties"), lines.join("\n"));
      const [file, ...args] = java(setup);
      const id = "MkU3OEVBNTcwNTJENDM2Qg";
      execFileSync(file!, [
        ...args,
        "kafka.tools.StorageTool",
        "format",
        "-t",
        id,
        "-c",
        "server.properties",
        ...format,
      ], {
        cwd: folder,
        stdio: "pipe",
      });
    },
    command(setup) {
      before.set(setup, count(setup));
      return [...java(setup), "kafka.Kafka", "server.properties"];
    },
    ready: (setup) => Promise.resolve(count(setup) > before.get(setup)!),
  };
}

/** Whether a node knows of three nodes, and every partition has all its replicas in sync. */
export async function isInSync(port: number): Promise<boolean> {
  const { Connection, metadataV12 } = await import("@platformatic/kafka");
  const connection = new Connection("health");
  try {
    await connection.on("error", () => {}).connect("127.0.0.1", port);
    const { brokers, topics } = await metadataV12.api.async(connection, null, false, false);
    return brokers.length === 3 &&
      topics.every(({ partitions }) =>
        partitions.every((one) => one.isrNodes.length === one.replicaNodes.length)
      );
  } catch {
    return false;
  } finally {
    await connection.close();
  }
}
