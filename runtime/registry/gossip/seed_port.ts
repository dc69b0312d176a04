/**
 * Keeps the default gossip port open on a seed's host. In a zero-downtime deployment, the new process finds that port
 * in use, and falls back to a random port. When the old process has ended, the new process additionally listens on the
 * default port.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import type { Logger } from "../../base/log/log.ts";
import type { PeerAddress } from "../../base/system/peers.ts";
import { encodeMemberMeta, lendsPort, revisionOf } from "./record_messages.ts";
import { isLive } from "./swim/members.ts";
import type { MemberChange, Swim } from "./swim/swim.ts";
import type { MemberInfo } from "./wire/messages.ts";
import type { GossipPort } from "./wire/port.ts";

/** Options of {@link SeedPort}. */
export interface SeedPortOptions {
  /** This member's instance of the membership protocol. */
  readonly swim: Swim;
  /** This member's gossip port. */
  readonly port: Pick<GossipPort, "openAlso">;
  /** The default address that this member tried to listen on first, although no setting requires that port. */
  readonly defaultAddress: PeerAddress;
  /** Times the retries. */
  readonly clock: Clock;
  /** Logs that the port is taken over. */
  readonly log: Logger;
}

/**
 * Delay between two attempts to open the port, in ms. Retries are needed because a member leaves the ring a moment
 * before it closes its port.
 */
const RETRY_DELAY = 250;

/**
 * Hands the seed's port over between members that are not configured for that port. The port is never taken from a
 * member that is configured for it, because that member's next start would fail.
 */
export class SeedPort {
  readonly #options: SeedPortOptions;
  #isTakingOver = false;
  /**
   * Whether a member that is configured for the port has ended. This member then leaves the port free for its return.
   * This must be remembered, because a script may get the port by chance until that member is back.
   */
  #isReserved = false;

  constructor(options: SeedPortOptions) {
    this.#options = options;
  }

  /**
   * Announces that other members may take over the port when this member ends. Call this method when the member has
   * found that it is a seed.
   */
  announceTakeoverAllowed(): void {
    const { swim } = this.#options;
    if (!lendsPort(swim.self)) swim.change({ meta: encodeMemberMeta(revisionOf(swim.self)!, true) });
  }

  /** Takes over the port if its holder has ended. Call this method for each change of another member. */
  memberChanged(change: MemberChange, member: MemberInfo): void {
    const { swim: { self }, defaultAddress } = this.#options;
    if (change !== "left" && change !== "dead" || member.ip !== self.ip) return;
    if (!lendsPort(member)) this.#isReserved ||= member.port === defaultAddress.port;
    else if (!this.#isTakingOver && self.port !== defaultAddress.port && !lendsPort(self)) this.#takeOver();
  }

  #takeOver(): void {
    const { swim, port, defaultAddress, clock, log } = this.#options;
    this.#isTakingOver = !this.#isReserved &&
      !swim.members.ring.some((member) =>
        isLive(member) && member.info.ip === swim.self.ip &&
        (member.info.port === defaultAddress.port || lendsPort(member.info))
      );
    if (!this.#isTakingOver) return;
    port.openAlso(defaultAddress).then(() => {
      log.info("this process has taken over the gossip port of its host's seed", {
        port: defaultAddress.port,
      });
      this.announceTakeoverAllowed();
    }, () => clock.after(RETRY_DELAY, () => this.#takeOver()));
  }
}
