/**
 * Makes a group member wait while consumers other than muon use its group. Those consumers cannot share partitions with
 * muon.
 *
 * @module
 */

import type { KafkaCluster } from "./cluster.ts";
import { kafkaErrorNameOf, type KafkaNode } from "./connections.ts";
import { type GroupMembership, leaveGroup, ServerAssignsError } from "./rebalance.ts";

/**
 * How long a member may wait for other clients before its health checks fail, in ms. Until then the checks pass, so
 * that a rolling deploy can continue.
 */
const WAIT_WARNING_THRESHOLD = 300_000;

/** Tracks whether clients other than muon keep a member from joining its consumer group. */
export class OtherClients {
  readonly #cluster: KafkaCluster;
  readonly #membership: GroupMembership;
  readonly #topic: string;
  #waitingSince: number | undefined;
  /**
   * Whether the other clients use `group.protocol=consumer`. In that case Kafka admits any member, and each join
   * disturbs the other clients.
   */
  #usesServerSideAssignment = false;

  constructor(cluster: KafkaCluster, membership: GroupMembership, topic: string) {
    this.#cluster = cluster;
    this.#membership = membership;
    this.#topic = topic;
  }

  /** A warning that tells an operator what to do, once the member has waited longer than a deploy should take. */
  get warnings(): readonly string[] {
    if (
      this.#waitingSince === undefined ||
      this.#cluster.clock.now() - this.#waitingSince < WAIT_WARNING_THRESHOLD
    ) return [];
    return [
      `consumers that are not muon still use the group "${this.#membership.group}", so this subscription gets no events: ` +
      "stop them, or choose another queue",
    ];
  }

  /** Calls `join` unless that would disturb other clients. Returns whether the member is in the group. */
  async tryJoin(node: KafkaNode, join: () => Promise<void>): Promise<boolean> {
    const { clock, log } = this.#cluster;
    const logFields = { topic: this.#topic, group: this.#membership.group };
    if (this.#usesServerSideAssignment && await this.#hasMembers(node)) return false;
    this.#usesServerSideAssignment = false;
    try {
      await join();
    } catch (error) {
      if (error instanceof ServerAssignsError) {
        await leaveGroup(this.#cluster, this.#membership, node);
        this.#usesServerSideAssignment = true;
      } else if (kafkaErrorNameOf(error) !== "INCONSISTENT_GROUP_PROTOCOL") throw error;
      if (this.#waitingSince === undefined) {
        log.warn(
          "consumers that are not muon use this group: muon takes it over when they have left",
          logFields,
        );
      }
      this.#waitingSince ??= clock.now();
      return false;
    }
    if (this.#waitingSince !== undefined) {
      log.info("the other consumers have left, and muon has the group", logFields);
    }
    this.#waitingSince = undefined;
    return true;
  }

  /**
   * Whether the group still has members that use `group.protocol=consumer`. Kafka reports no members if the group is
   * missing, or if another muon member has taken it over.
   */
  async #hasMembers(node: KafkaNode): Promise<boolean> {
    const { group, connections } = this.#membership;
    const { groups } = await connections.send(
      node,
      (connection) => this.#cluster.kafka.consumerGroupDescribeV0.api.async(connection, [group], false),
    );
    return groups[0]!.members.length > 0;
  }
}
