/**
 * Says why a service has no node in the ring, although its process may be running.
 *
 * @module
 */

import { isLoopback } from "../../system/host_port.ts";
import { formatPeer } from "../../system/peers.ts";
import type { Catalogue } from "./catalogue.ts";
import { isLive } from "./swim/members.ts";
import type { Swim } from "./swim/swim.ts";

/** Most services whose last dead member is remembered; with more, all are forgotten. */
const REMEMBERED = 10_000;

const ADVERTISE = "set --gossip_advertise and --server_advertise there to an address that other hosts reach";

/** Remembers which members have died with which services. The catalogue forgets them after half a minute. */
export class Absences {
  readonly #swim: Swim;
  readonly #catalogue: Catalogue;
  /** The name of the member, by service. */
  readonly #dead = new Map<string, string>();

  constructor(swim: Swim, catalogue: Catalogue) {
    this.#swim = swim;
    this.#catalogue = catalogue;
  }

  /** Notes that a member has been declared dead. */
  died(member: string): void {
    if (this.#dead.size >= REMEMBERED) this.#dead.clear();
    for (const { name } of this.#catalogue.get(member).records) this.#dead.set(name, member);
  }

  /** As `Registry.whyMissing`. */
  whyMissing(service: string): string | undefined {
    const { members, self } = this.#swim;
    // The record of a live member is hidden only if its address is on another host's loopback.
    for (const [{ nodes }, owner] of this.#catalogue.recordsOf(service)) {
      const member = members.get(owner);
      if (member === undefined || !isLive(member)) continue;
      return `Its node on the host ${member.info.ip} listens on ${nodes[0]!.address}, ` +
        "which other hosts cannot reach: set --server_address there";
    }
    if (isLoopback(self.ip)) return undefined;
    const dead = members.get(this.#dead.get(service) ?? "");
    if (dead?.state !== "dead") return undefined;
    return `Its process has joined the ring, but does not answer at ${
      formatPeer(dead.info)
    }, the address that it ` +
      `advertises. If it is running, open that port, or ${ADVERTISE}`;
  }
}
