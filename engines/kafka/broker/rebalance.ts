/**
 * One round of Kafka's protocol for consumer groups: all members join, and their leader divides the partitions.
 *
 * Subscriptions and assignments have Kafka's usual form, so that its tools show them. What muon adds is JSON in their
 * user data.
 *
 * @module
 */

import { text } from "../../../runtime/util/bytes.ts";
import { assign, type Candidate, type Share } from "./assign.ts";
import type { Cluster } from "./cluster.ts";
import { type Connections, type Node, TIMEOUT } from "./connections.ts";

/** Name of the assignor. Kafka admits only members that have the same one. */
const ASSIGNOR = "muon1";

/** An event that a member has handled after it had lost the partition. */
export type LateSuccess = readonly [topicId: string, index: number, offset: number];

/** What a member tells the leader. */
export interface Application extends Omit<Candidate, "id"> {
  /** Successes for the new owners of their partitions. */
  readonly late: readonly LateSuccess[];
}

/** What the leader tells a member. */
export interface Assignment {
  /** Its partitions. */
  readonly shares: readonly Share[];
  /** The late successes of all members. */
  readonly late: readonly LateSuccess[];
}

/** A member of a group. */
export interface Seat {
  /** The group. */
  readonly group: string;
  /** The member's own connections. */
  readonly connections: Connections;
  /** Its session timeout, in ms. */
  readonly lease: number;
  /** Its id, which the server chooses. `""`: it has none yet. */
  member: string;
}

/** A member has joined a group whose partitions the server divides, because others use `group.protocol=consumer`. */
export class ServerAssignsError extends Error {}

/** Takes a member out of its group. */
export async function leaveGroup(
  { kafka, shared }: Cluster,
  { group, member }: Seat,
  node: Node,
): Promise<void> {
  const { errorCode } = await shared.send(
    node,
    (to) => kafka.leaveGroupV4.api.async(to, group, [{ memberId: member }]),
  );
  shared.check(errorCode, `leave the group "${group}"`);
}

/** Takes part in a rebalance. It lasts until all members have joined, or their lease is over. */
export async function rebalance(
  { kafka }: Cluster,
  seat: Seat,
  { node, application }: { readonly node: Node; readonly application: Application },
): Promise<Assignment & { readonly generation: number }> {
  const { group, connections, lease } = seat;
  const doing = `join the group "${group}"`;
  const metadata = kafka.encodeConsumerProtocolSubscription({
    version: 0,
    topics: application.claims.map(({ topic }) => topic),
    userData: JSON.stringify(application),
  });
  const protocols = [{ name: ASSIGNOR, metadata }];
  const joined = await connections.send(
    node,
    (to) => kafka.joinGroupV7.api.async(to, group, lease, lease, seat.member, null, "consumer", protocols),
    { timeout: lease + TIMEOUT },
  );
  seat.member ||= joined.memberId;
  connections.check(joined.errorCode, doing);
  if (!joined.leader) throw new ServerAssignsError();

  // Only the leader receives the members.
  const candidates = joined.members.map(({ memberId, metadata }) => ({
    ...JSON.parse(text(kafka.decodeConsumerProtocolSubscription(metadata).userData)) as Application,
    id: memberId,
  }));
  const late = candidates.flatMap(({ late }) => late);
  const assignments = Array.from(assign(candidates), ([memberId, shares]) => ({
    memberId,
    assignment: kafka.encodeConsumerProtocolAssignment({
      version: 0,
      assignedPartitions: Array.from(
        Map.groupBy(shares, ({ topic }) => topic),
        ([topic, shares]) => ({ topic, partitions: shares.map(({ index }) => index) }),
      ),
      userData: JSON.stringify({ shares, late } satisfies Assignment),
    }),
  }));
  const { generationId: generation } = joined;
  const synced = await connections.send(
    node,
    (to) =>
      kafka.syncGroupV5.api.async(
        to,
        group,
        generation,
        seat.member,
        null,
        "consumer",
        ASSIGNOR,
        assignments,
      ),
    { timeout: lease + TIMEOUT },
  );
  connections.check(synced.errorCode, doing);
  const { userData } = kafka.decodeConsumerProtocolAssignment(synced.assignment);
  return { ...JSON.parse(text(userData)) as Assignment, generation };
}
