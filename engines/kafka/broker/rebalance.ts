/**
 * One round of Kafka's protocol for consumer groups: all members join, and their leader divides the partitions.
 *
 * Subscriptions and assignments use Kafka's standard format, so that Kafka's tools can show them. muon adds its own
 * data as JSON in their user data field.
 *
 * @module
 */

import { text } from "../../../runtime/base/util/bytes.ts";
import { type AssignedPartition, assignPartitions, type JoiningMember } from "./assign.ts";
import type { KafkaCluster } from "./cluster.ts";
import { KAFKA_REQUEST_TIMEOUT, type KafkaConnections, type KafkaNode } from "./connections.ts";

/** The name of muon's partition assignor. Kafka admits to a group only members that use the same assignor. */
const ASSIGNOR_NAME = "muon1";

/** An event that a member has handled after it had lost the partition. */
export type LateSuccess = readonly [topicId: string, index: number, offset: number];

/** The data that a member sends to the group leader when it joins. */
export interface GroupJoinData extends Omit<JoiningMember, "id"> {
  /** Whether the member's account may read the pause of its queue. */
  readonly obeysPause: boolean;
  /** The events that the member handled after it had lost their partitions. The leader forwards them to the new owners. */
  readonly late: readonly LateSuccess[];
}

/** The data that the group leader sends to a member at the end of a rebalance. */
export interface Assignment {
  /** The partitions that are assigned to the member. */
  readonly shares: readonly AssignedPartition[];
  /** The events that any member handled after it had lost their partitions. */
  readonly late: readonly LateSuccess[];
}

/** The identity and the connections of one member of a consumer group. */
export interface GroupMembership {
  /** The name of the consumer group. */
  readonly group: string;
  /** The member's own connections. */
  readonly connections: KafkaConnections;
  /** The member's session timeout, in ms. */
  readonly lease: number;
  /** The member's id, which the server assigns. It is `""` until the member has an id. */
  member: string;
}

/**
 * Thrown when a member has joined a group whose partitions the server assigns, because other clients use
 * `group.protocol=consumer`.
 */
export class ServerAssignsError extends Error {}

/** Removes a member from its consumer group. */
export async function leaveGroup(
  { kafka, sharedConnections }: KafkaCluster,
  { group, member }: GroupMembership,
  node: KafkaNode,
): Promise<void> {
  const { errorCode } = await sharedConnections.send(
    node,
    (connection) => kafka.leaveGroupV4.api.async(connection, group, [{ memberId: member }]),
  );
  sharedConnections.check(errorCode, `leave the group "${group}"`);
}

/**
 * Takes part in a rebalance, and returns this member's assignment. A rebalance lasts until all members have joined or
 * their leases have expired.
 */
export async function rebalance(
  { kafka }: KafkaCluster,
  membership: GroupMembership,
  { node, application: joinRequest }: { readonly node: KafkaNode; readonly application: GroupJoinData },
): Promise<Assignment & { readonly generation: number }> {
  const { group, connections, lease } = membership;
  const actionDescription = `join the group "${group}"`;
  const metadata = kafka.encodeConsumerProtocolSubscription({
    version: 0,
    topics: joinRequest.claims.map(({ topic }) => topic),
    userData: JSON.stringify(joinRequest),
  });
  const protocols = [{ name: ASSIGNOR_NAME, metadata }];
  const joinResponse = await connections.send(
    node,
    (connection) =>
      kafka.joinGroupV7.api.async(
        connection,
        group,
        lease,
        lease,
        membership.member,
        null,
        "consumer",
        protocols,
      ),
    { timeout: lease + KAFKA_REQUEST_TIMEOUT },
  );
  membership.member ||= joinResponse.memberId;
  connections.check(joinResponse.errorCode, actionDescription);
  if (!joinResponse.leader) throw new ServerAssignsError();

  // Only the group leader receives the list of members. For all other members, this list is empty.
  const candidates = joinResponse.members.map(({ memberId, metadata }) => ({
    ...JSON.parse(text(kafka.decodeConsumerProtocolSubscription(metadata).userData)) as GroupJoinData,
    id: memberId,
  }));
  const lateSuccesses = candidates.flatMap(({ late: lateSuccesses }) => lateSuccesses);
  const assignments = Array.from(assignPartitions(candidates), ([memberId, assigned]) => ({
    memberId,
    assignment: kafka.encodeConsumerProtocolAssignment({
      version: 0,
      assignedPartitions: Array.from(
        Map.groupBy(assigned, ({ topic }) => topic),
        ([topic, assigned]) => ({ topic, partitions: assigned.map(({ index }) => index) }),
      ),
      userData: JSON.stringify({ shares: assigned, late: lateSuccesses } satisfies Assignment),
    }),
  }));
  const { generationId: generation } = joinResponse;
  const syncResponse = await connections.send(
    node,
    (connection) =>
      kafka.syncGroupV5.api.async(
        connection,
        group,
        generation,
        membership.member,
        null,
        "consumer",
        ASSIGNOR_NAME,
        assignments,
      ),
    { timeout: lease + KAFKA_REQUEST_TIMEOUT },
  );
  connections.check(syncResponse.errorCode, actionDescription);
  const { userData } = kafka.decodeConsumerProtocolAssignment(syncResponse.assignment);
  return { ...JSON.parse(text(userData)) as Assignment, generation };
}
