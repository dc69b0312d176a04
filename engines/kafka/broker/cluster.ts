/**
 * What a process knows of a Kafka cluster: its nodes, its topics, and who leads their partitions.
 *
 * @module
 */

import type { Connection } from "@platformatic/kafka";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { KafkaAddress } from "./address.ts";
import {
  Connections,
  type ConnectionsOptions,
  isPassing,
  type Kafka,
  kindOf,
  type Node,
  TIMEOUT,
} from "./connections.ts";
import { type Plan, planTopic, type Shape } from "./topic_plan.ts";

/** How long an operation is repeated, in ms. A cluster takes about 10 s to replace a leader. */
export const PATIENCE = 20_000;
/** How long what is known of a topic is used, in ms. */
const FRESH = 30_000;
/** Kafka's isolation level that leaves out open transactions. */
export const READ_COMMITTED = 1;
/** The "times" of the ends of a partition. */
const ENDS = { first: -2, end: -1 };
/** Errors that say that the cluster's rules do not allow such a topic. */
const AGAINST_RULES = /^(POLICY_VIOLATION|INVALID_(CONFIG|REQUEST|PARTITIONS|REPLICATION_FACTOR))$/;
/** Shortest time between two warnings of a quota, in ms. */
const QUOTA_WARNING = 60_000;

/** A topic of Kafka. */
export interface Topic {
  /** Its name there. */
  readonly name: string;
  /** A topic that is deleted and created again has another id. */
  readonly id: string;
  /** The leader of each partition. `undefined`: it has none at the moment. */
  readonly leaders: readonly (Node | undefined)[];
  /** The smallest number of replicas of its partitions. */
  readonly replicas: number;
}

/** A Kafka cluster. */
export class Cluster {
  /** The package. */
  readonly kafka: Kafka;
  /** Its address. */
  readonly address: KafkaAddress;
  /** Clock. */
  readonly clock: Clock;
  /** Log. */
  readonly log: Logger;
  /** The connections for small requests that do not wait. */
  readonly shared: Connections;
  /** The connections that write records. A quota stops a whole connection, so they carry nothing else. */
  readonly writing: Connections;
  /** The connections that read stored records and list groups, which must not delay a publisher. */
  readonly reading: Connections;
  /** The id of the cluster. It is known once a topic has been looked up. */
  id = "";
  readonly #options: ConnectionsOptions;
  readonly #topics = new Map<string, { readonly topic: Topic; readonly at: number }>();
  readonly #closed = new AbortController();
  readonly #warned = new Set<string>();
  #quotaWarnedAt = -Infinity;
  #nodes: readonly Node[] = [];
  #turn = 0;

  constructor(options: Omit<ConnectionsOptions, "throttled">, log: Logger) {
    this.kafka = options.kafka;
    this.address = options.address;
    this.clock = options.clock;
    this.log = log;
    this.#options = { ...options, throttled: (ms) => this.#warnOfQuota(ms) };
    this.shared = this.connect();
    this.writing = this.connect();
    this.reading = this.connect();
  }

  /** Aborted when the broker closes. It ends subscriptions that could not leave because the server is silent. */
  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  /** Returns further connections. The caller closes them. */
  connect(): Connections {
    return new Connections(this.#options);
  }

  /** Repeats work while its errors may pass. */
  async patiently<T>(work: () => Promise<T>, until: number = this.clock.now() + PATIENCE): Promise<T> {
    const { signal } = this.#closed;
    for (let failed = 0;; failed++) {
      try {
        return await work();
      } catch (error) {
        if (!isPassing(error) || signal.aborted || this.clock.now() > until) {
          throw error;
        }
        await sleep(this.clock, pauseAfter(failed), { signal }).catch(() => {});
      }
    }
  }

  /** Sends a request to the first node that responds. */
  async any<T>(request: (connection: Connection) => Promise<T>): Promise<T> {
    const nodes = [...this.address.servers, ...this.#nodes];
    const until = this.clock.now() + TIMEOUT;
    for (let left = nodes.length;; left--) {
      const turn = this.#turn;
      try {
        return await this.shared.send(nodes[turn % nodes.length]!, request);
      } catch (error) {
        this.#turn = turn + 1;
        if (left === 1 || !isPassing(error) || this.clock.now() > until) throw error;
      }
    }
  }

  /** Returns the nodes that are alive. */
  async nodes(): Promise<readonly Node[]> {
    return (await this.any((to) => this.kafka.metadataV12.api.async(to, [], false, false))).brokers;
  }

  /** Returns a topic, or `undefined` if it does not exist. `fresh`: asks the server in any case. */
  async find(name: string, { fresh = false } = {}): Promise<Topic | undefined> {
    const known = this.#topics.get(name);
    if (!fresh && known !== undefined && this.clock.now() - known.at < FRESH) return known.topic;
    const { brokers, topics, clusterId } = await this.any((to) =>
      this.kafka.metadataV12.api.async(to, [name], false, false)
    );
    const { errorCode, topicId, partitions } = topics[0]!;
    if (brokers.length > 0) this.#nodes = brokers;
    this.id = clusterId ?? "";
    this.forget(name);
    try {
      this.shared.check(errorCode, `use the topic "${name}"`, {
        right: "Read (to read) or Write (to write)",
      });
    } catch (error) {
      if (kindOf(error) === "UNKNOWN_TOPIC_OR_PARTITION") return undefined;
      throw error;
    }
    const leaders = partitions.toSorted((a, b) => a.partitionIndex - b.partitionIndex)
      .map(({ leaderId }) => brokers.find(({ nodeId }) => nodeId === leaderId));
    const replicas = Math.min(...partitions.map(({ replicaNodes }) => replicaNodes.length));
    const topic = { name, id: topicId, leaders, replicas };
    if (!leaders.includes(undefined)) this.#topics.set(name, { topic, at: this.clock.now() });
    return topic;
  }

  /** Returns a topic, and creates it if it is missing. One that exists is never changed. An external topic has no shape. */
  async ensure(name: string, shape: Shape | undefined): Promise<Topic> {
    let topic = await this.find(name);
    if (topic === undefined && shape === undefined) {
      throw this.shared.error(
        "refused",
        `the external topic "${name}" does not exist: ask its owner to create it`,
      );
    }
    if (topic === undefined) await this.#create(name, shape!);
    topic ??= await this.find(name);
    if (topic === undefined) throw this.shared.error("unreachable", `the topic "${name}" is not ready yet`);
    return topic;
  }

  /** Drops what is known of a topic, after a request has failed. */
  forget(name: string): void {
    this.#topics.delete(name);
  }

  /** @throws {KafkaError} If the partition has no leader. */
  leaderOf(topic: Topic, index: number): Node {
    const leader = topic.leaders[index];
    if (leader !== undefined) return leader;
    throw this.shared.error("unreachable", `partition ${index} of "${topic.name}" has no leader`);
  }

  /**
   * Returns for each partition the offset of its first event, of the next one, or of the first one since a time in ms.
   * That is -1 if there is none since then.
   */
  async offsets(given: Topic, at: "first" | "end" | number): Promise<number[]> {
    const { name } = given;
    const timestamp = BigInt(typeof at === "number" ? at : ENDS[at]);
    const offsets = given.leaders.map(() => 0);
    try {
      const topic = await this.find(name) ?? given;
      const byLeader = Map.groupBy(offsets.keys(), (index) => this.leaderOf(topic, index));
      await Promise.all(Array.from(byLeader, async ([leader, indexes]) => {
        const partitions = indexes.map((partitionIndex) => ({
          partitionIndex,
          currentLeaderEpoch: -1,
          timestamp,
        }));
        const { topics } = await this.shared.send(
          leader,
          (to) => this.kafka.listOffsetsV7.api.async(to, -1, READ_COMMITTED, [{ name, partitions }]),
        );
        for (const { partitionIndex, errorCode, offset } of topics[0]!.partitions) {
          this.shared.check(errorCode, `read the offsets of "${name}"`);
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
  async coordinator(group: string): Promise<Node> {
    const { coordinators } = await this.any((to) => this.kafka.findCoordinatorV4.api.async(to, 0, [group]));
    this.shared.check(coordinators[0]!.errorCode, `use the group "${group}"`);
    return coordinators[0]!;
  }

  /** Logs a warning unless this broker has logged it before. */
  warnOnce(warning: string): void {
    if (!this.#warned.has(warning)) this.log.warn(warning);
    this.#warned.add(warning);
  }

  /** Closes the shared connections, and repeats nothing any more. */
  close(): void {
    this.#closed.abort();
    for (const connections of [this.shared, this.writing, this.reading]) connections.close();
  }

  #warnOfQuota(ms: number): void {
    if (this.clock.now() - this.#quotaWarnedAt < QUOTA_WARNING) return;
    this.#quotaWarnedAt = this.clock.now();
    this.log.warn("Kafka slows this client down, because it is over a quota", {
      client: this.#options.clientId,
      ms,
    });
  }

  async #create(name: string, shape: Shape): Promise<void> {
    const { createsTopics, replicas } = this.address;
    const nodes = this.#nodes.length;
    if (!createsTopics) {
      const settings = Object.entries({ ...shape.wanted, ...shape.required }).map((pair) => pair.join("="));
      throw this.shared.error(
        "refused",
        `the topic "${name}" does not exist, and the address has create_topics=false: create it with ${
          settings.join(", ")
        }`,
      );
    }
    const validate = (plan: Plan): Promise<Omit<Plan, "partitions"> | undefined> =>
      this.#submit(name, plan, { validateOnly: true }).catch((error): undefined => {
        if (!AGAINST_RULES.test(kindOf(error) ?? "")) throw error;
      });
    try {
      const plan = await planTopic(shape, { replicas, nodes, validate });
      const created = await this.#submit(name, plan, { validateOnly: false });
      if (plan.partitions !== shape.partitions[0]) {
        this.log.warn("the cluster allows a new topic fewer partitions than usual", {
          topic: name,
          partitions: plan.partitions,
        });
      }
      if (created.replicas === 1 && nodes > 1 && replicas === undefined) {
        this.log.warn(
          "a new topic is stored on one node only: set default.replication.factor, or ?replicas=3",
          { topic: name },
        );
      }
    } catch (error) {
      if (kindOf(error) !== "TOPIC_ALREADY_EXISTS") throw error;
    }
  }

  /** Asks the cluster to create a topic. Returns the topic's replicas and settings, if this account may see them. */
  async #submit(
    name: string,
    plan: Plan,
    { validateOnly }: { readonly validateOnly: boolean },
  ): Promise<Omit<Plan, "partitions">> {
    const topic = {
      name,
      numPartitions: plan.partitions,
      replicationFactor: plan.replicas,
      assignments: [] as never[],
      configs: Object.entries(plan.configs).map(([name, value]) => ({ name, value })),
    };
    const { topics } = await this.any((to) =>
      this.kafka.createTopicsV7.api.async(to, [topic], TIMEOUT / 2, validateOnly)
    );
    const { errorCode, errorMessage, replicationFactor, configs } = topics[0]!;
    this.shared.check(errorCode, `create the missing topic "${name}"`, {
      detail: errorMessage,
      right: "Create",
    });
    const settings = configs?.map(({ name, value }) => [name, value ?? ""]) ?? [];
    return { replicas: replicationFactor, configs: Object.fromEntries(settings) };
  }
}

/** Returns the pause after so many failures in a row, in ms. */
export function pauseAfter(failures: number): number {
  return Math.min(500, 10 * 2 ** failures);
}
