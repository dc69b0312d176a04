/**
 * Apache Kafka from Maven, without ZooKeeper.
 *
 * @module
 */

import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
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
  const java = ({ folder, program }: Setup): string[] => [
    ...["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"],
    ...[
      "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
      "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info",
    ],
    ...["-cp", `${folder}:${join(program, "*")}`],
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
        // Tests should not wait long for members and nodes to expire.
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

/** The limits of a hosted plan. Kafka takes such rules only as a class. */
const POLICY = `
import org.apache.kafka.common.errors.PolicyViolationException;

public class HostedPolicy implements org.apache.kafka.server.policy.CreateTopicPolicy {
  public void configure(java.util.Map<String, ?> settings) {}
  public void close() {}
  public void validate(RequestMetadata topic) {
    if (Long.parseLong(topic.configs().getOrDefault("max.message.bytes", "0")) > 8388608) {
      throw new PolicyViolationException("max.message.bytes must be at most 8388608");
    }
    if ("-1".equals(topic.configs().get("retention.bytes"))) {
      throw new PolicyViolationException("retention.bytes must be limited");
    }
    if (topic.numPartitions() != null && topic.numPartitions() > 32) {
      throw new PolicyViolationException("a topic has at most 32 partitions");
    }
  }
}`;

/**
 * Returns how to start a node as a hosted plan runs it: with logins, ACLs, and a policy for new topics. Its first port is
 * the operator's. At its third port, the users log in with PLAIN and the password `s3cret`, and have no rights at first.
 */
export function hostedKafka(users: readonly string[]): ServerKind {
  const accounts = users.map((user) => `user_${user}="s3cret"`).join(" ");
  const kind = kafka({
    properties: ({ ports: [port, controller, login] }) => [
      `listeners=PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controller},SASL_PLAINTEXT://127.0.0.1:${login}`,
      "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
      "sasl.enabled.mechanisms=PLAIN",
      "listener.name.sasl_plaintext.plain.sasl.jaas.config=" +
      `org.apache.kafka.common.security.plain.PlainLoginModule required ${accounts};`,
      "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
      "super.users=User:ANONYMOUS",
      "auto.create.topics.enable=false",
      "create.topic.policy.class.name=HostedPolicy",
      "log.retention.hours=24",
      "log.retention.bytes=1073741824",
    ],
  });
  return {
    ...kind,
    ports: 3,
    prepare(setup) {
      const { folder, program } = setup;
      const client = readdirSync(program).find((jar) => jar.startsWith("kafka-clients-"))!;
      writeFileSync(join(folder, "HostedPolicy.java"), POLICY);
      // The compiler is called as a module, because a Java runtime has no program javac.
      const compiler = ["-m", "jdk.compiler/com.sun.tools.javac.Main"];
      execFileSync("java", [...compiler, "-cp", join(program, client), "HostedPolicy.java"], {
        cwd: folder,
        stdio: "pipe",
      });
      kind.prepare!(setup);
    },
  };
}

/** Whether a node knows of three nodes, and every partition has all its replicas in sync. */
export async function isInSync(port: number): Promise<boolean> {
  const { Connection } = await import("@platformatic/kafka");
  const { metadataV12 } = await import("@platformatic/kafka/apis");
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
