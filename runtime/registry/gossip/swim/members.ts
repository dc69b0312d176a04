/**
 * One member's list of the other members of its gossip ring.
 *
 * @module
 */

import { below, type Random } from "../../../base/system/random.ts";
import { MAX_MEMBERS, type MemberInfo, type MemberState } from "../wire/messages.ts";

/** Another member of the gossip ring, as this member sees it. */
export interface RingMember extends MemberState {
  /** The latest information that the member has announced about itself. */
  info: MemberInfo;
  /** Whether the member is alive, suspect, dead or has left. */
  state: MemberState["state"];
  /** When the member died or left. */
  endedAt: number;
  /** When the member was last asked to refute the report of its death. */
  challengedAt: number;
}

/**
 * Maximum number of members that are remembered after their removal. They are remembered so that an old packet cannot
 * bring them back.
 */
const MAX_REMOVED_MEMBERS = 4_096;

/** Whether a member is alive or only suspected. */
export function isLive({ state }: MemberState): boolean {
  return state === "alive" || state === "suspect";
}

/** The other members, in the random order in which they are probed. */
export class MemberList {
  readonly #random: Random;
  readonly #byName = new Map<string, RingMember>();
  readonly #removedMembers = new Set<RingMember>();
  #ring: RingMember[] = [];
  #nextProbeIndex = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  /** The live members, and the members that have recently died or left. */
  get ring(): readonly RingMember[] {
    return this.#ring;
  }

  /** The members that were removed from the ring some time after they died or left, oldest first. */
  get removed(): ReadonlySet<RingMember> {
    return this.#removedMembers;
  }

  /** Returns a member by name, even if it was removed from the ring. */
  get(name: string): RingMember | undefined {
    return this.#byName.get(name);
  }

  /** Adds a member to the ring, unless it is already there. Returns `false` if the ring is full. */
  add(member: RingMember): boolean {
    if (this.#byName.has(member.info.name) && !this.#removedMembers.has(member)) return true;
    if (this.#ring.length + 1 >= MAX_MEMBERS) return false;
    this.#removedMembers.delete(member);
    this.#byName.set(member.info.name, member);
    this.#shuffle(this.#ring.push(member) - 1);
    return true;
  }

  /** Removes the members that died or left before a given time, and returns them. */
  removeEnded(before: number): RingMember[] {
    const endedMembers = this.#ring.filter((member) => !isLive(member) && member.endedAt < before);
    if (endedMembers.length === 0) return endedMembers;
    for (const member of endedMembers) this.#removedMembers.add(member);
    this.#nextProbeIndex =
      this.#ring.slice(0, this.#nextProbeIndex).filter((member) => !this.#removedMembers.has(member)).length;
    this.#ring = this.#ring.filter((member) => !this.#removedMembers.has(member));
    for (const oldestMember of this.#removedMembers) {
      if (this.#removedMembers.size <= MAX_REMOVED_MEMBERS) break;
      this.#removedMembers.delete(oldestMember);
      this.#byName.delete(oldestMember.info.name);
    }
    return endedMembers;
  }

  /** Returns the next live member to probe. Each round covers all live members, in a new random order. */
  nextToProbe(): RingMember | undefined {
    for (let stepsLeft = 2 * this.#ring.length; stepsLeft > 0; stepsLeft--) {
      if (this.#nextProbeIndex >= this.#ring.length) {
        this.#nextProbeIndex = 0;
        for (let at = 1; at < this.#ring.length; at++) this.#shuffle(at);
      }
      const member = this.#ring[this.#nextProbeIndex++]!;
      if (isLive(member)) return member;
    }
    return undefined;
  }

  /** Returns `count` random members that match a predicate, or all matching members if there are fewer. */
  pick(count: number, isWanted: (member: RingMember) => boolean): RingMember[] {
    const pickedMembers: RingMember[] = [];
    const { length } = this.#ring;
    // Take consecutive members from a random start. The ring is shuffled, so neighbours are a random sample.
    for (
      let offset = 0, start = below(this.#random, length);
      offset < length && pickedMembers.length < count;
      offset++
    ) {
      const member = this.#ring[(start + offset) % length]!;
      if (isWanted(member)) pickedMembers.push(member);
    }
    return pickedMembers;
  }

  /** One step of the Fisher-Yates shuffle. */
  #shuffle(at: number): void {
    const otherIndex = below(this.#random, at + 1);
    [this.#ring[at], this.#ring[otherIndex]] = [this.#ring[otherIndex]!, this.#ring[at]!];
  }
}
