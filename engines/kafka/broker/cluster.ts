/**
 * The client's view of a Kafka cluster: its nodes, its topics, and the leader of each partition.
 *
 * @module
 */

import type { Connection } from "@platformatic/kafka";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import type { KafkaAddress } from "./address.ts";
import {
  isTransientKafkaError,
  KAFKA_REQUEST_TIMEOUT,
  KafkaConnections,
  type KafkaConnectionsOptions,
  kafkaErrorNameOf,
  type KafkaNode,
} from "./connections.ts";
import type { KafkaPackage } from "./package.ts";
import { planTopic, type TopicPlan, type TopicSpec } from "./topic_plan.ts";

/** How long a failing operation is retried, in ms. A cluster takes about 10 s to replace a leader. */
export const KAFKA_RETRY_TIMEOUT = 20_000;
/** How long the metadata of a topic is cached, in ms. */
const METADATA_CACHE_TTL = 30_000;
/** Kafka's isolation level that hides the records of uncommitted transactions. */
export const READ_COMMITTED = 1;
/** The special timestamps with which a ListOffsets request asks for the first offset or the end offset of a partition. */
const BOUNDARY_TIMESTAMPS = { first: -2, end: -1 };
/** Matches the errors which mean that the cluster's policy does not allow a topic with the requested settings. */
const POLICY_ERROR_PATTERN = /^(POLICY_VIOLATION|INVALID_(CONFIG|REQUEST|PARTITIONS|REPLICATION_FACTOR))$/;
/** The minimum time between two warnings about an exceeded quota, in ms. */
const QUOTA_WARNING_INTERVAL = 60_000;

/** The metadata of a Kafka topic. */
export interface KafkaTopic {
  /** The topic's name in Kafka. */
  readonly name: string;
  /** The topic's id. A topic that is deleted and created again gets a different id. */
  readonly id: string;
  /** The leader of each partition, or `undefined` for a partition that has no leader at the moment. */
  readonly leaders: readonly (KafkaNode | undefined)[];
  /** The lowest number of replicas among the topic's partitions. */
  readonly replicas: number;
}

/** A client for one Kafka cluster. It holds the connections, and caches topic metadata. */
export class KafkaCluster {
  /** The loaded package `@platformatic/kafka`. */
  readonly kafka: KafkaPackage;
  /** The parsed address of the cluster. */
  readonly address: KafkaAddress;
  /** The clock for timeouts and retries. */
  readonly clock: Clock;
  /** The logger for warnings and errors. */
  readonly log: Logger;
  /** The connections for small requests to which the server responds immediately. */
  readonly sharedConnections: KafkaConnections;
  /**
   * The connections that write records. They carry no other requests, because an exceeded quota pauses a whole
   * connection.
   */
  readonly writeConnections: KafkaConnections;
  /**
   * The connections that read stored records and list groups. They are separate so that these requests do not delay
   * publishing.
   */
  readonly readConnections: KafkaConnections;
  /** The id of the cluster. It is empty until the first topic has been looked up. */
  id = "";
  readonly #options: KafkaConnectionsOptions;
  readonly #topicCache = new Map<string, { readonly topic: KafkaTopic; readonly at: number }>();
  readonly #closeController = new AbortController();
  readonly #loggedWarnings = new Set<string>();
  #quotaWarnedAt = -Infinity;
  #nodes: readonly KafkaNode[] = [];
  #nodeCursor = 0;

  constructor(options: Omit<KafkaConnectionsOptions, "throttled">, log: Logger) {
    this.kafka = options.kafka;
    this.address = options.address;
    this.clock = options.clock;
    this.log = log;
    this.#options = { ...options, throttled: (ms) => this.#warnOfQuota(ms) };
    this.sharedConnections = this.connect();
    this.writeConnections = this.connect();
    this.readConnections = this.connect();
  }

  /**
   * A signal that is aborted when the broker closes. It ends subscriptions that could not leave their group because the
   * server does not respond.
   */
  get closed(): AbortSignal {
    return this.#closeController.signal;
  }

  /** Creates an additional set of connections. The caller must close them. */
  connect(): KafkaConnections {
    return new KafkaConnections(this.#options);
  }

  /** Runs `work`, and retries it after transient errors until the deadline passes or the broker closes. */
  async withRetries<T>(
    work: () => Promise<T>,
    deadline: number = this.clock.now() + KAFKA_RETRY_TIMEOUT,
  ): Promise<T> {
    const { signal } = this.#closeController;
    for (let failureCount = 0;; failureCount++) {
      try {
        return await work();
      } catch (error) {
        if (!isTransientKafkaError(error) || signal.aborted || this.clock.now() > deadline) {
          throw error;
        }
        await sleep(this.clock, retryDelayAfter(failureCount), { signal }).catch(() => {});
      }
    }
  }

  /** Sends a request to any node. If a node is unreachable, the next node is tried. */
  async sendToAnyNode<T>(request: (connection: Connection) => Promise<T>): Promise<T> {
    const nodes = [...this.address.servers, ...this.#nodes];
    const deadline = this.clock.now() + KAFKA_REQUEST_TIMEOUT;
    for (let nodesLeft = nodes.length;; nodesLeft--) {
      const nodeCursor = this.#nodeCursor;
      try {
        return await this.sharedConnections.send(nodes[nodeCursor % nodes.length]!, request);
      } catch (error) {
        this.#nodeCursor = nodeCursor + 1;
        if (nodesLeft === 1 || !isTransientKafkaError(error) || this.clock.now() > deadline) throw error;
      }
    }
  }

  /** Returns the nodes that are alive. */
  async nodes(): Promise<readonly KafkaNode[]> {
    return (await this.sendToAnyNode((connection) =>
      this.kafka.metadataV12.api.async(connection, [], false, false)
    ))
      .brokers;
  }

  /**
   * Returns a topic's metadata, or `undefined` if the topic does not exist. With `fresh`, it bypasses the cache and
   * queries the server.
   */
  async find(name: string, { fresh = false } = {}): Promise<KafkaTopic | undefined> {
    const cachedTopic = this.#topicCache.get(name);
    if (!fresh && cachedTopic !== undefined && this.clock.now() - cachedTopic.at < METADATA_CACHE_TTL) {
      return cachedTopic.topic;
    }
    const { brokers, topics, clusterId } = await this.sendToAnyNode((connection) =>
      this.kafka.metadataV12.api.async(connection, [name], false, false)
    );
    const { errorCode, topicId, partitions } = topics[0]!;
    if (brokers.length > 0) this.#nodes = brokers;
    this.id = clusterId ?? "";
    this.forget(name);
    try {
      this.sharedConnections.check(errorCode, `use the topic "${name}"`, {
        right: "Read (to read) or Write (to write)",
      });
    } catch (error) {
      if (kafkaErrorNameOf(error) === "UNKNOWN_TOPIC_OR_PARTITION") return undefined;
      throw error;
    }
    const leaders = partitions.toSorted((a, b) => a.partitionIndex - b.partitionIndex)
      .map(({ leaderId }) => brokers.find(({ nodeId }) => nodeId === leaderId));
    const replicaCount = Math.min(...partitions.map(({ replicaNodes }) => replicaNodes.length));
    const topic = { name, id: topicId, leaders, replicas: replicaCount };
    if (!leaders.includes(undefined)) this.#topicCache.set(name, { topic, at: this.clock.now() });
    return topic;
  }

  /**
   * Returns a topic, and creates it if it is missing. An existing topic is never changed. For an external topic,
   * `shape` is `undefined`, and a missing topic is an error.
   */
  async ensure(name: string, shape: TopicSpec | undefined): Promise<KafkaTopic> {
    let topic = await this.find(name);
    if (topic === undefined && shape === undefined) {
      throw this.sharedConnections.error(
        "refused",
        `the external topic "${name}" does not exist: ask its owner to create it`,
      );
    }
    if (topic === undefined) await this.#createTopic(name, shape!);
    topic ??= await this.find(name);
    if (topic === undefined) {
      throw this.sharedConnections.error("unreachable", `the topic "${name}" is not ready yet`);
    }
    return topic;
  }

  /** Removes a topic's metadata from the cache. Call it after a request for the topic has failed. */
  forget(name: string): void {
    this.#topicCache.delete(name);
  }

  /** @throws {KafkaError} If the partition has no leader. */
  leaderOf(topic: KafkaTopic, index: number): KafkaNode {
    const leader = topic.leaders[index];
    if (leader !== undefined) return leader;
    throw this.sharedConnections.error("unreachable", `partition ${index} of "${topic.name}" has no leader`);
  }

  /**
   * Returns one offset for each partition: that of the oldest event (`"first"`), that of the next event to be written
   * (`"end"`), or that of the first event since a time in ms. The offset is -1 if the partition has no event since that
   * time.
   */
  async offsets(requestedTopic: KafkaTopic, at: "first" | "end" | number): Promise<number[]> {
    const { name } = requestedTopic;
    const timestamp = BigInt(typeof at === "number" ? at : BOUNDARY_TIMESTAMPS[at]);
    const offsets = requestedTopic.leaders.map(() => 0);
    try {
      const topic = await this.find(name) ?? requestedTopic;
      const byLeader = Map.groupBy(offsets.keys(), (index) => this.leaderOf(topic, index));
      await Promise.all(Array.from(byLeader, async ([leader, indexes]) => {
        const partitions = indexes.map((partitionIndex) => ({
          partitionIndex,
          currentLeaderEpoch: -1,
          timestamp,
        }));
        const { topics } = await this.sharedConnections.send(
          leader,
          (connection) =>
            this.kafka.listOffsetsV7.api.async(connection, -1, READ_COMMITTED, [{ name, partitions }]),
        );
        for (const { partitionIndex, errorCode, offset } of topics[0]!.partitions) {
          this.sharedConnections.check(errorCode, `read the offsets of "${name}"`);
          offsets[partitionIndex] = Number(offset);
        }
      }));
      return offsets;
    } catch (error) {
      this.forget(name);
      throw error;
    }
  }

  /** Returns the node that coordinates a consumer group. */
  async coordinator(group: string): Promise<KafkaNode> {
    const { coordinators } = await this.sendToAnyNode((connection) =>
      this.kafka.findCoordinatorV4.api.async(connection, 0, [group])
    );
    this.sharedConnections.check(coordinators[0]!.errorCode, `use the group "${group}"`);
    return coordinators[0]!;
  }

  /** Logs a warning unless this broker has logged it before. */
  warnOnce(warning: string): void {
    if (!this.#loggedWarnings.has(warning)) this.log.warn(warning);
    this.#loggedWarnings.add(warning);
  }

  /** Closes the cluster's own connections, and stops all retries. */
  close(): void {
    this.#closeController.abort();
    for (const connections of [this.sharedConnections, this.writeConnections, this.readConnections]) {
      connections.close();
    }
  }

  #warnOfQuota(ms: number): void {
    if (this.clock.now() - this.#quotaWarnedAt < QUOTA_WARNING_INTERVAL) return;
    this.#quotaWarnedAt = this.clock.now();
    this.log.warn("Kafka slows this client down, because it is over a quota", {
      client: this.#options.clientId,
      ms,
    });
  }

  async #createTopic(name: string, shape: TopicSpec): Promise<void> {
    const { createsTopics, replicas } = this.address;
    const nodeCount = this.#nodes.length;
    if (!createsTopics) {
      const settings = Object.entries({ ...shape.preferredConfigs, ...shape.requiredConfigs }).map((pair) =>
        pair.join("=")
      );
      throw this.sharedConnections.error(
        "refused",
        `the topic "${name}" does not exist, and the address has create_topics=false: create it with ${
          settings.join(", ")
        }`,
      );
    }
    const validatePlan = (plan: TopicPlan): Promise<Omit<TopicPlan, "partitions"> | undefined> =>
      this.#sendCreateRequest(name, plan, { validateOnly: true }).catch((error): undefined => {
        if (!POLICY_ERROR_PATTERN.test(kafkaErrorNameOf(error) ?? "")) throw error;
      });
    try {
      const plan = await planTopic(shape, { replicas, nodes: nodeCount, validate: validatePlan });
      await this.#sendCreateRequest(name, plan, { validateOnly: false });
      if (plan.partitions !== shape.partitions[0]) {
        this.log.warn("the cluster allows a new topic fewer partitions than usual", {
          topic: name,
          partitions: plan.partitions,
        });
      }
    } catch (error) {
      if (kafkaErrorNameOf(error) !== "TOPIC_ALREADY_EXISTS") throw error;
    }
  }

  /**
   * Sends a request to create a topic, or only to validate the plan. Returns the topic's number of replicas and its
   * settings, if this account may see them.
   */
  async #sendCreateRequest(
    name: string,
    plan: TopicPlan,
    { validateOnly }: { readonly validateOnly: boolean },
  ): Promise<Omit<TopicPlan, "partitions">> {
    const topic = {
      name,
      numPartitions: plan.partitions,
      replicationFactor: plan.replicas,
      assignments: [] as never[],
      configs: Object.entries(plan.configs).map(([name, value]) => ({ name, value })),
    };
    const { topics } = await this.sendToAnyNode((connection) =>
      this.kafka.createTopicsV7.api.async(connection, [topic], KAFKA_REQUEST_TIMEOUT / 2, validateOnly)
    );
    const { errorCode, errorMessage, replicationFactor, configs } = topics[0]!;
    this.sharedConnections.check(errorCode, `create the missing topic "${name}"`, {
      detail: errorMessage,
      right: "Create",
    });
    const settings = configs?.map(({ name, value }) => [name, value ?? ""]) ?? [];
    return { replicas: replicationFactor, configs: Object.fromEntries(settings) };
  }
}

/** Returns the delay before the next retry after the given number of consecutive failures, in ms. */
export function retryDelayAfter(failures: number): number {
  return backoff({ first: 20, longest: 500 }, failures);
}
