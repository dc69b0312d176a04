/**
 * Joins a ring through seeds: addresses at which members may run.
 *
 * @module
 */

import { messageOf } from "../../model/errors.ts";
import type { Clock } from "../../system/clock.ts";
import type { HostPort } from "../../system/host_port.ts";
import type { Logger } from "../../system/log.ts";
import { formatPeer, type PeerAddress, type Peers } from "../../system/peers.ts";
import { below, type Random } from "../../system/random.ts";
import { isLive } from "./swim/members.ts";
import type { Swim } from "./swim/swim.ts";
import { isIp } from "./wire/ip.ts";
import { MAX_MEMBERS } from "./wire/messages.ts";

/** Where seeds come from. */
export interface SeedSource {
  /** Returns the current seeds for the member at `self`. */
  list(self: PeerAddress): Promise<readonly HostPort[]>;
  /** Called for a seed where nothing listens. */
  remove?(seed: PeerAddress): Promise<void>;
}

/** Options of {@link Seeds}. */
export interface SeedsOptions {
  /** This member. */
  readonly swim: Swim;
  /** The seeds. */
  readonly source: SeedSource;
  /** Resolves names. */
  readonly peers: Pick<Peers, "lookup">;
  /** Clock. */
  readonly clock: Clock;
  /** Random numbers. */
  readonly random: Random;
  /** Logs when no seed responds, and when one does again. */
  readonly log: Logger;
  /** Called once, when this member finds that it is a seed itself. */
  readonly foundSelf: () => void;
}

/**
 * Time between two rounds for each live member, in ms. So a seed gets two attempts a second, from a ring of any size. In a
 * local ring, a process that starts finds all members itself.
 */
const INTERVAL = { seeds: 500, local: 1_000 };
/** Most addresses of one DNS name that are tried in a round. */
const PER_NAME = 8;
/** The port in a seed's address does not choose the port that the seed listens on. */
const NO_MEMBER = "no member listens there (a seed on a custom port needs --gossip_address HOST:PORT)";

/** Keeps trying the seeds that are not members. That finds a restarted seed, and merges rings that have formed separately. */
export class Seeds {
  readonly #options: SeedsOptions;
  /** The name of the member that has last answered at a seed's address, which need not be the address that it advertises. */
  readonly #answered = new Map<string, string>();
  #aloneSince: number | undefined;
  #reason = "no seed has responded yet";
  #isSeed = false;
  #warned = false;
  #stopped = false;

  constructor(options: SeedsOptions) {
    this.#options = options;
    this.#aloneSince = options.clock.now();
  }

  /** For how many ms, and why, this member has been alone. `undefined` if it is not, or if it is a seed itself. */
  get outage(): { readonly ms: number; readonly reason: string } | undefined {
    const { swim, clock } = this.#options;
    if (this.#aloneSince === undefined || this.#isSeed || swim.size > 1) return undefined;
    return { ms: clock.now() - this.#aloneSince, reason: this.#reason };
  }

  /** Resolves with the first seed that responds, or with `undefined` when all have failed. */
  start(): Promise<PeerAddress | undefined> {
    return new Promise((resolve) => void this.#round(resolve).then(() => resolve(undefined)));
  }

  /** Starts no further round. */
  stop(): void {
    this.#stopped = true;
  }

  async #round(joined?: (seed: PeerAddress) => void): Promise<void> {
    if (this.#stopped) return;
    const { swim, source, clock, random } = this.#options;
    const isLocal = source.remove !== undefined;
    const members = new Map(swim.members.ring.filter(isLive).map(({ info }) => [formatPeer(info), info]));
    const errors: string[] = [];
    const failed = (error: unknown): undefined => void errors.push(messageOf(error));
    const join = async (seed: PeerAddress): Promise<void> => {
      const address = formatPeer(seed);
      const answered = this.#answered.get(address) ?? "";
      if (address === formatPeer(swim.self) || answered === swim.self.name) return this.#foundSelf();
      const known = members.get(address) ??
        swim.members.ring.find((one) => isLive(one) && one.info.name === answered)?.info;
      // After a crash, a seed counts as a member for some seconds, while its new process knows nobody.
      if (known !== undefined && (isLocal || !await swim.mayBeReplaced({ ...known, ...seed }))) return;
      const reply = await swim.join(seed);
      if (reply.type === "pushPull") {
        const name = reply.members[0]?.info.name ?? "";
        if (this.#answered.size > MAX_MEMBERS) this.#answered.clear();
        this.#answered.set(address, name);
        // The seed may be this member, under another address.
        if (name === swim.self.name) this.#foundSelf();
        else joined?.(seed);
      } else if (reply.type === "refused" && source.remove !== undefined) await source.remove(seed);
      else errors.push(`${address}: ${reply.type === "error" ? reply.error : NO_MEMBER}`);
    };
    const seeds = await source.list(swim.self).catch(failed) ?? [];
    await Promise.all(
      seeds.map((seed) => this.#resolve(seed).then((all) => Promise.all(all.map(join))).catch(failed)),
    );
    if (this.#stopped) return;
    this.#report(errors);
    const interval = isLocal ? INTERVAL.local : INTERVAL.seeds;
    clock.after(interval * swim.size * (0.5 + random.next()), () => void this.#round());
  }

  #foundSelf(): void {
    if (!this.#isSeed) this.#options.foundSelf();
    this.#isSeed = true;
  }

  async #resolve({ hostname, port }: HostPort): Promise<PeerAddress[]> {
    const { peers, random } = this.#options;
    const ips = isIp(hostname) ? [hostname] : [...await peers.lookup(hostname)];
    while (ips.length > PER_NAME) ips.splice(below(random, ips.length), 1);
    return ips.map((ip) => ({ ip, port }));
  }

  #report(errors: readonly string[]): void {
    const { swim, clock, log } = this.#options;
    const alone = swim.size === 1 && errors.length > 0;
    this.#aloneSince = alone ? this.#aloneSince ?? clock.now() : undefined;
    this.#reason = errors.join("; ");
    if (alone && !this.#warned) {
      log.warn("cannot join the gossip ring, still trying", { reason: this.#reason });
    }
    if (swim.size > 1 && this.#warned) log.info("joined the gossip ring", { members: swim.size });
    this.#warned = alone;
  }
}
