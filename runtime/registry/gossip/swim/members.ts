/**
 * The members that one member knows.
 *
 * @module
 */

import { below, type Random } from "../../../system/random.ts";
import { MAX_MEMBERS, type MemberInfo, type MemberState } from "../wire/messages.ts";

/** Another member. */
export interface Member extends MemberState {
  /** What it has last said about itself. */
  info: MemberInfo;
  /** Its state. */
  state: MemberState["state"];
  /** When it died or left. */
  ended: number;
  /** When it was last asked to refute its death. */
  challenged: number;
}

/** Most members that are remembered after their removal. An old packet cannot bring those back. */
const MAX_REMOVED = 4_096;

/** Whether a member is alive or only suspected. */
export function isLive({ state }: MemberState): boolean {
  return state === "alive" || state === "suspect";
}

/** The other members, in the random order in which they are probed. */
export class Members {
  readonly #random: Random;
  readonly #byName = new Map<string, Member>();
  readonly #removed = new Set<Member>();
  #ring: Member[] = [];
  #next = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  /** Live members, and those that have ended recently. */
  get ring(): readonly Member[] {
    return this.#ring;
  }

  /** Members that have ended earlier, the oldest first. */
  get removed(): ReadonlySet<Member> {
    return this.#removed;
  }

  /** Returns a member, also a removed one. */
  get(name: string): Member | undefined {
    return this.#byName.get(name);
  }

  /** Adds a member to the ring, unless it is there. Returns `false` if the ring is full. */
  add(member: Member): boolean {
    if (this.#byName.has(member.info.name) && !this.#removed.has(member)) return true;
    if (this.#ring.length + 1 >= MAX_MEMBERS) return false;
    this.#removed.delete(member);
    this.#byName.set(member.info.name, member);
    this.#shuffle(this.#ring.push(member) - 1);
    return true;
  }

  /** Removes the members that have ended before a time, and returns them. */
  removeEnded(before: number): Member[] {
    const ended = this.#ring.filter((member) => !isLive(member) && member.ended < before);
    if (ended.length === 0) return ended;
    for (const member of ended) this.#removed.add(member);
    this.#next = this.#ring.slice(0, this.#next).filter((member) => !this.#removed.has(member)).length;
    this.#ring = this.#ring.filter((member) => !this.#removed.has(member));
    for (const oldest of this.#removed) {
      if (this.#removed.size <= MAX_REMOVED) break;
      this.#removed.delete(oldest);
      this.#byName.delete(oldest.info.name);
    }
    return ended;
  }

  /** Returns the next live member to probe. Each round has all of them, in a new order. */
  nextToProbe(): Member | undefined {
    for (let left = 2 * this.#ring.length; left > 0; left--) {
      if (this.#next >= this.#ring.length) {
        this.#next = 0;
        for (let at = 1; at < this.#ring.length; at++) this.#shuffle(at);
      }
      const member = this.#ring[this.#next++]!;
      if (isLive(member)) return member;
    }
    return undefined;
  }

  /** Returns `count` random members that are wanted, or all of them if there are fewer. */
  pick(count: number, wanted: (member: Member) => boolean): Member[] {
    const picked: Member[] = [];
    const { length } = this.#ring;
    // The ring is shuffled, so neighbours are as random as any others.
    for (let seen = 0, start = below(this.#random, length); seen < length && picked.length < count; seen++) {
      const member = this.#ring[(start + seen) % length]!;
      if (wanted(member)) picked.push(member);
    }
    return picked;
  }

  /** One step of the Fisher-Yates shuffle. */
  #shuffle(at: number): void {
    const other = below(this.#random, at + 1);
    [this.#ring[at], this.#ring[other]] = [this.#ring[other]!, this.#ring[at]!];
  }
}
