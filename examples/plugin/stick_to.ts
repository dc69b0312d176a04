/** A strategy that a single call passes: `carts.add(item, { strategy: stickTo(user), ejection: false })`. */
import type { Strategy } from "@muon/muon/selector";

/**
 * Calls with the same key go to the same node, as long as it is there; when a node goes, only its keys move.
 * Source: rendezvous hashing, Thaler and Ravishankar 1998.
 */
export function stickTo(key: string): Strategy {
  return {
    name: "stickTo",
    pick: (from) =>
      from.reduce((best, one) => hash(key + one.node.id) > hash(key + best.node.id) ? one : best),
  };
}

/** FNV-1a, 32 bits, with the bits mixed once more: what differs in its last character must not end up alike. */
function hash(text: string): number {
  let h = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) h = Math.imul(h ^ text.charCodeAt(i), 0x01000193);
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  return (h ^ (h >>> 13)) >>> 0;
}
