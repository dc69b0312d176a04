/**
 * Joins a gossip ring through seeds. A seed is an address at which a member may be running.
 *
 * @module
 */

import { messageOf } from "../../base/model/errors.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { HostPort } from "../../base/system/host_port.ts";
import type { Logger } from "../../base/log/log.ts";
import { formatPeer, type PeerAddress, type Peers } from "../../base/system/peers.ts";
import { below, type Random } from "../../base/system/random.ts";
import { isLive } from "./swim/members.ts";
import type { Swim } from "./swim/swim.ts";
import { isIp } from "./wire/ip.ts";
import { MAX_MEMBERS } from "./wire/messages.ts";

/** Provides the seeds of a ring. */
export interface SeedSource {
  /** Returns the current seeds for the member at `self`. */
  list(self: PeerAddress): Promise<readonly HostPort[]>;
  /** Removes a seed. Called when nothing listens at the seed's address. */
  remove?(seed: PeerAddress): Promise<void>;
}

/** Options of {@link Seeds}. */
export interface SeedsOptions {
  /** This member's instance of the membership protocol. */
  readonly swim: Swim;
  /** Provides the seeds. */
  readonly source: SeedSource;
  /** Resolves host names. */
  readonly peers: Pick<Peers, "lookup">;
  /** Times the rounds of join attempts. */
  readonly clock: Clock;
  /** Random numbers. */
  readonly random: Random;
  /** Logs when no seed responds, and when a seed responds again. */
  readonly log: Logger;
  /** Called once, when this member finds that it is a seed itself. */
  readonly onSelfIsSeed: () => void;
}

/**
 * Time between two rounds of join attempts, in ms. It is multiplied by the number of live members, so that a seed gets
 * two attempts a second from a ring of any size. A local ring has a longer interval, because a starting process finds
 * all members by itself.
 */
const JOIN_INTERVAL = { seeds: 500, local: 1_000 };
/** Maximum number of IP addresses of one DNS name that are tried in a round. */
const MAX_IPS_PER_NAME = 8;
/**
 * The reason that is shown for a seed that refuses connections. It mentions the flag, because the port in a seed's
 * address does not set the port that the seed listens on.
 */
const NO_MEMBER_REASON = "no member listens there (a seed on a custom port needs --gossip_address HOST:PORT)";

/**
 * Keeps trying to join the seeds that are not members of the ring. This finds a restarted seed, and merges rings that
 * have formed separately.
 */
export class Seeds {
  readonly #options: SeedsOptions;
  /**
   * For each seed address, the name of the member that last responded there. That member may advertise a different
   * address.
   */
  readonly #responderByAddress = new Map<string, string>();
  #aloneSince: number | undefined;
  #outageReason = "no seed has responded yet";
  #isSeed = false;
  #hasWarned = false;
  #isStopped = false;

  constructor(options: SeedsOptions) {
    this.#options = options;
    this.#aloneSince = options.clock.now();
  }

  /**
   * How long, in ms, and why this member has been unable to join a ring. `undefined` if it knows other members, or is a
   * seed itself.
   */
  get outage(): { readonly ms: number; readonly reason: string } | undefined {
    const { swim, clock } = this.#options;
    if (this.#aloneSince === undefined || this.#isSeed || swim.size > 1) return undefined;
    return { ms: clock.now() - this.#aloneSince, reason: this.#outageReason };
  }

  /** Resolves with the first seed that responds, or with `undefined` when all have failed. */
  start(): Promise<PeerAddress | undefined> {
    return new Promise((resolve) => void this.#runJoinRound(resolve).then(() => resolve(undefined)));
  }

  /** Starts no further round. */
  stop(): void {
    this.#isStopped = true;
  }

  async #runJoinRound(onJoined?: (seed: PeerAddress) => void): Promise<void> {
    if (this.#isStopped) return;
    const { swim, source, clock, random } = this.#options;
    const isLocal = source.remove !== undefined;
    const liveMembersByAddress = new Map(
      swim.members.ring.filter(isLive).map(({ info }) => [formatPeer(info), info]),
    );
    const errors: string[] = [];
    const recordError = (error: unknown): undefined => void errors.push(messageOf(error));
    const joinSeed = async (seed: PeerAddress): Promise<void> => {
      const address = formatPeer(seed);
      const responderName = this.#responderByAddress.get(address) ?? "";
      if (address === formatPeer(swim.self) || responderName === swim.self.name) return this.#foundSelf();
      const existingMember = liveMembersByAddress.get(address) ??
        swim.members.ring.find((member) => isLive(member) && member.info.name === responderName)?.info;
      // Skip a seed that is already a member, unless a new process may have replaced it. After a crash, the old process
      // counts as a member for some seconds, while the new process knows no other member.
      if (
        existingMember !== undefined && (isLocal || !await swim.mayBeReplaced({ ...existingMember, ...seed }))
      ) return;
      const reply = await swim.join(seed);
      if (reply.type === "pushPull") {
        const name = reply.members[0]?.info.name ?? "";
        if (this.#responderByAddress.size > MAX_MEMBERS) this.#responderByAddress.clear();
        this.#responderByAddress.set(address, name);
        // The seed may be this member, under another address.
        if (name === swim.self.name) this.#foundSelf();
        else onJoined?.(seed);
      } else if (reply.type === "refused" && source.remove !== undefined) await source.remove(seed);
      else errors.push(`${address}: ${reply.type === "error" ? reply.error : NO_MEMBER_REASON}`);
    };
    const seeds = await source.list(swim.self).catch(recordError) ?? [];
    await Promise.all(
      seeds.map((seed) =>
        this.#resolveSeed(seed).then((addresses) => Promise.all(addresses.map(joinSeed))).catch(recordError)
      ),
    );
    if (this.#isStopped) return;
    this.#updateOutage(errors);
    const interval = isLocal ? JOIN_INTERVAL.local : JOIN_INTERVAL.seeds;
    clock.after(interval * swim.size * (0.5 + random.next()), () => void this.#runJoinRound());
  }

  #foundSelf(): void {
    if (!this.#isSeed) this.#options.onSelfIsSeed();
    this.#isSeed = true;
  }

  async #resolveSeed({ hostname, port }: HostPort): Promise<PeerAddress[]> {
    const { peers, random } = this.#options;
    const ips = isIp(hostname) ? [hostname] : [...await peers.lookup(hostname)];
    while (ips.length > MAX_IPS_PER_NAME) ips.splice(below(random, ips.length), 1);
    return ips.map((ip) => ({ ip, port }));
  }

  #updateOutage(errors: readonly string[]): void {
    const { swim, clock, log } = this.#options;
    const isAlone = swim.size === 1 && errors.length > 0;
    this.#aloneSince = isAlone ? this.#aloneSince ?? clock.now() : undefined;
    this.#outageReason = errors.join("; ");
    if (isAlone && !this.#hasWarned) {
      log.warn("cannot join the gossip ring, still trying", { reason: this.#outageReason });
    }
    if (swim.size > 1 && this.#hasWarned) log.info("joined the gossip ring", { members: swim.size });
    this.#hasWarned = isAlone;
  }
}
