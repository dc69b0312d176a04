/**
 * Keeps the default port of a seed's host open. In a deployment without downtime, the new process finds that port in use, and
 * takes any port. When the old process has ended, the new one also listens on the seed's port.
 *
 * @module
 */

import type { Clock } from "../../system/clock.ts";
import type { Logger } from "../../system/log.ts";
import type { PeerAddress } from "../../system/peers.ts";
import { lendsPort, metaOf, revisionOf } from "./record_messages.ts";
import { isLive } from "./swim/members.ts";
import type { MemberChange, Swim } from "./swim/swim.ts";
import type { MemberInfo } from "./wire/messages.ts";
import type { GossipPort } from "./wire/port.ts";

/** Options of {@link SeedPort}. */
export interface SeedPortOptions {
  /** This member. */
  readonly swim: Swim;
  /** Its port. */
  readonly port: Pick<GossipPort, "openAlso">;
  /** Where it has tried to listen first, although no setting names that port. */
  readonly wanted: PeerAddress;
  /** Clock. */
  readonly clock: Clock;
  /** Logs that the port is taken over. */
  readonly log: Logger;
}

/** The pause between two tries, in ms. A member leaves the ring a moment before it closes its port. */
const RETRY = 250;

/**
 * Passes the port on between members that can do without it. A member that has asked for the port keeps its right to it, because
 * its next start would fail.
 */
export class SeedPort {
  readonly #options: SeedPortOptions;
  #isTaking = false;
  /** Whether a member that has asked for the port has ended. Until it is back, a script may get the port by chance. */
  #isReserved = false;

  constructor(options: SeedPortOptions) {
    this.#options = options;
  }

  /** Call this when the member has found that it is a seed. */
  lend(): void {
    const { swim } = this.#options;
    if (!lendsPort(swim.self)) swim.change({ meta: metaOf(revisionOf(swim.self)!, true) });
  }

  /** Call this for each change of another member. */
  memberChanged(change: MemberChange, member: MemberInfo): void {
    const { swim: { self }, wanted } = this.#options;
    if (change !== "left" && change !== "dead" || member.ip !== self.ip) return;
    if (!lendsPort(member)) this.#isReserved ||= member.port === wanted.port;
    else if (!this.#isTaking && self.port !== wanted.port && !lendsPort(self)) this.#take();
  }

  #take(): void {
    const { swim, port, wanted, clock, log } = this.#options;
    this.#isTaking = !this.#isReserved &&
      !swim.members.ring.some((one) =>
        isLive(one) && one.info.ip === swim.self.ip && (one.info.port === wanted.port || lendsPort(one.info))
      );
    if (!this.#isTaking) return;
    port.openAlso(wanted).then(() => {
      log.info("this process has taken over the gossip port of its host's seed", { port: wanted.port });
      this.lend();
    }, () => clock.after(RETRY, () => this.#take()));
  }
}
