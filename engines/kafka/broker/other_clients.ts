/**
 * The wait of a member whose group is used by consumers that are not muon. They cannot share partitions with muon.
 *
 * @module
 */

import type { Cluster } from "./cluster.ts";
import { kindOf, type Node } from "./connections.ts";
import { leaveGroup, type Seat, ServerAssignsError } from "./rebalance.ts";

/** After how long the wait fails the health checks, in ms. Until then, a rolling deploy must be able to go on. */
const OVERDUE = 300_000;

/** Knows whether other clients keep a member out of its group. */
export class OtherClients {
  readonly #cluster: Cluster;
  readonly #seat: Seat;
  readonly #topic: string;
  #since: number | undefined;
  /** Whether they use `group.protocol=consumer`. Kafka admits any member then, and each join disturbs the others. */
  #serverAssigns = false;

  constructor(cluster: Cluster, seat: Seat, topic: string) {
    this.#cluster = cluster;
    this.#seat = seat;
    this.#topic = topic;
  }

  /** What an operator must do, once the wait has lasted longer than a deploy. */
  get warnings(): readonly string[] {
    if (this.#since === undefined || this.#cluster.clock.now() - this.#since < OVERDUE) return [];
    return [
      `consumers that are not muon still use the group "${this.#seat.group}", so this subscription gets no events: ` +
      "stop them, or choose another queue",
    ];
  }

  /** Calls `join` unless that would disturb other clients. Returns whether the member is in the group. */
  async tryJoin(node: Node, join: () => Promise<void>): Promise<boolean> {
    const { clock, log } = this.#cluster;
    const about = { topic: this.#topic, group: this.#seat.group };
    if (this.#serverAssigns && await this.#hasMembers(node)) return false;
    this.#serverAssigns = false;
    try {
      await join();
    } catch (error) {
      if (error instanceof ServerAssignsError) {
        await leaveGroup(this.#cluster, this.#seat, node);
        this.#serverAssigns = true;
      } else if (kindOf(error) !== "INCONSISTENT_GROUP_PROTOCOL") throw error;
      if (this.#since === undefined) {
        log.warn("consumers that are not muon use this group: muon takes it over when they have left", about);
      }
      this.#since ??= clock.now();
      return false;
    }
    if (this.#since !== undefined) {
      log.info("the other consumers have left, and muon has the group", about);
    }
    this.#since = undefined;
    return true;
  }

  /** A group that is missing, or that another member of muon has taken over, is described without members. */
  async #hasMembers(node: Node): Promise<boolean> {
    const { group, connections } = this.#seat;
    const { groups } = await connections.send(
      node,
      (to) => this.#cluster.kafka.consumerGroupDescribeV0.api.async(to, [group], false),
    );
    return groups[0]!.members.length > 0;
  }
}
