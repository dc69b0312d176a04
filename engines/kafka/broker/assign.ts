/**
 * Divides the partitions among the members of a consumer group. No I/O.
 *
 * @module
 */

/** What a group member reports about one topic when it joins the group. */
export interface TopicClaim {
  /** Kafka's name of the topic. */
  readonly topic: string;
  /** The number of partitions of the topic. */
  readonly count: number;
  /** The partitions that the member owned before this rebalance. */
  readonly owned: readonly number[];
  /**
   * The owned partitions that have running handlers or uncommitted results. No other member may get these partitions
   * yet.
   */
  readonly busy: readonly number[];
}

/** A group member that takes part in a rebalance. */
export interface JoiningMember {
  /** The member's id in the group. */
  readonly id: string;
  /** Whether the member is shutting down, so that it only finishes its running work and gets no new partitions. */
  readonly draining: boolean;
  /** What the member reports about each topic that it reads. */
  readonly claims: readonly TopicClaim[];
}

/** A partition that is assigned to a group member. */
export interface AssignedPartition {
  /** Kafka's name of the topic. */
  readonly topic: string;
  /** The index of the partition. */
  readonly index: number;
  /**
   * Whether the member must hand the partition over: it finishes its handlers for the partition, and then rejoins the
   * group without it.
   */
  readonly yielding: boolean;
}

/**
 * Returns the assigned partitions of each member. The members get equal numbers of partitions, and keep their previous
 * partitions where possible.
 */
export function assignPartitions(candidates: readonly JoiningMember[]): Map<string, AssignedPartition[]> {
  const partitionsByMember = new Map(candidates.map(({ id }): [string, AssignedPartition[]] => [id, []]));
  const allClaims = candidates.flatMap(({ id, draining, claims }) =>
    claims.map((claim) => ({ id, draining, ...claim }))
  );
  for (const [topic, claims] of Map.groupBy(allClaims, ({ topic }) => topic)) {
    const partitionCount = Math.max(...claims.map(({ count: partitionCount }) => partitionCount));
    const unassignedPartitions = new Set(Array(partitionCount).keys());
    // Sort the members that own the most partitions first, so that they get the remainder and no partition moves
    // needlessly.
    const members = claims
      .toSorted((a, b) =>
        +a.draining - +b.draining || b.owned.length - a.owned.length || (a.id < b.id ? -1 : 1)
      )
      .map((claim) => ({ ...claim, room: 0 }));
    const activeMembers = members.filter(({ draining }) => !draining);
    for (let i = 0; i < partitionCount && activeMembers.length > 0; i++) {
      activeMembers[i % activeMembers.length]!.room++;
    }
    const assignTo = (member: typeof members[number], index: number): void => {
      if (unassignedPartitions.delete(index)) {
        partitionsByMember.get(member.id)!.push({ topic, index, yielding: member.room-- <= 0 });
      }
    };
    for (const member of members) for (const index of member.busy) assignTo(member, index);
    for (const member of activeMembers) {
      // With n active members, a member prefers to keep every n-th partition. Adjacent partitions get consecutive
      // events, so they should belong to different members.
      const ownedByPreference = member.owned.toSorted((a, b) =>
        a % activeMembers.length - b % activeMembers.length
      );
      for (const index of ownedByPreference) if (member.room > 0) assignTo(member, index);
    }
    for (const index of unassignedPartitions) {
      const [leastLoaded] = activeMembers.toSorted((a, b) => b.room - a.room);
      if (leastLoaded !== undefined) assignTo(leastLoaded, index);
    }
  }
  return partitionsByMember;
}
