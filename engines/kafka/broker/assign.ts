/**
 * Divides the partitions among the members of a consumer group. No I/O.
 *
 * @module
 */

/** What a member says of one topic when it joins. */
export interface Claim {
  /** Kafka's name of the topic. */
  readonly topic: string;
  /** Number of its partitions. */
  readonly count: number;
  /** The partitions that it has had. */
  readonly owned: readonly number[];
  /** Those of them with running handlers or results that are not committed. Nobody else may get them yet. */
  readonly busy: readonly number[];
}

/** A member that joins. */
export interface Candidate {
  /** Its id in the group. */
  readonly id: string;
  /** Whether it only finishes what it has. */
  readonly draining: boolean;
  /** Its topics. */
  readonly claims: readonly Claim[];
}

/** A partition of a member. */
export interface Share {
  /** Kafka's name of the topic. */
  readonly topic: string;
  /** Number of the partition. */
  readonly index: number;
  /** Whether the member is to finish its handlers there, and then to join again without it. */
  readonly yielding: boolean;
}

/** Returns the partitions of each member: as many as the others, and as far as possible those that it has had. */
export function assign(candidates: readonly Candidate[]): Map<string, Share[]> {
  const shares = new Map(candidates.map(({ id }): [string, Share[]] => [id, []]));
  const all = candidates.flatMap(({ id, draining, claims }) =>
    claims.map((claim) => ({ id, draining, ...claim }))
  );
  for (const [topic, claims] of Map.groupBy(all, ({ topic }) => topic)) {
    const count = Math.max(...claims.map(({ count }) => count));
    const free = new Set(Array(count).keys());
    // Those that have most get the remainder, so that nothing moves without need.
    const members = claims
      .toSorted((a, b) =>
        +a.draining - +b.draining || b.owned.length - a.owned.length || (a.id < b.id ? -1 : 1)
      )
      .map((claim) => ({ ...claim, room: 0 }));
    const active = members.filter(({ draining }) => !draining);
    for (let i = 0; i < count && active.length > 0; i++) active[i % active.length]!.room++;
    const give = (member: typeof members[number], index: number): void => {
      if (free.delete(index)) shares.get(member.id)!.push({ topic, index, yielding: member.room-- <= 0 });
    };
    for (const member of members) for (const index of member.busy) give(member, index);
    for (const member of active) {
      // It keeps every n-th first: neighbours get consecutive events, and should belong to different members.
      const spread = member.owned.toSorted((a, b) => a % active.length - b % active.length);
      for (const index of spread) if (member.room > 0) give(member, index);
    }
    for (const index of free) {
      const [roomiest] = active.toSorted((a, b) => b.room - a.room);
      if (roomiest !== undefined) give(roomiest, index);
    }
  }
  return shares;
}
