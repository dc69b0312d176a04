/**
 * Rendezvous hashing: each client ranks the nodes in its own order, and that order stays the same when nodes are added
 * or removed.
 *
 * Source: Thaler and Ravishankar, "Using name-based mappings to increase hit rates", 1998. gRPC chooses its subsets in
 * a similar way: {@link https://github.com/grpc/proposal/blob/master/A68-random-subsetting.md | gRFC A68}.
 *
 * @module
 */

/**
 * Returns the rank of a node for a client, as a 32-bit integer. A client prefers the nodes with the lowest ranks.
 *
 * @param seed The client's seed: any 32-bit value.
 * @param id The node's id.
 *
 * @example
 * ```ts
 * nodes.sort((a, b) => rankOf(seed, a.id) - rankOf(seed, b.id)).slice(0, 20);
 * ```
 */
export function rankOf(seed: number, id: string): number {
  // Hash with FNV-1a, and then apply the finalizer of MurmurHash3, because FNV mixes its last bytes badly.
  let hash = seed | 0;
  for (let i = 0; i < id.length; i++) hash = Math.imul(hash ^ id.charCodeAt(i), 0x01000193);
  hash = Math.imul(hash ^ hash >>> 16, 0x85ebca6b);
  hash = Math.imul(hash ^ hash >>> 13, 0xc2b2ae35);
  return (hash ^ hash >>> 16) >>> 0;
}

/**
 * Returns the member that owns a key, or `undefined` if there are no members. The order of the members does not matter.
 * If a member leaves, only its keys move, and they spread evenly over the others. Processes of all releases must agree
 * on the result.
 */
export function ownerOf(key: string, members: readonly string[]): string | undefined {
  if (members.length < 2) return members[0];
  const seed = rankOf(0, key);
  let owner = "";
  let lowestRank = Infinity;
  for (const member of members) {
    const rank = rankOf(seed, member);
    if (rank > lowestRank || rank === lowestRank && member > owner) continue;
    owner = member;
    lowestRank = rank;
  }
  return owner;
}
