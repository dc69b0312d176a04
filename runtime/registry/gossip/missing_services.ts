/**
 * Explains why a service has no node in the gossip ring, although its process may be running.
 *
 * @module
 */

import { isLoopback } from "../../base/system/host_port.ts";
import { formatPeer } from "../../base/system/peers.ts";
import type { Catalogue } from "./catalogue.ts";
import { isLive } from "./swim/members.ts";
import type { Swim } from "./swim/swim.ts";

/**
 * Maximum number of services for which the last dead member is remembered. When the limit is reached, all entries are
 * dropped.
 */
const MAX_REMEMBERED_SERVICES = 10_000;

const ADVERTISE_ADVICE =
  "set --gossip_advertise and --server_advertise there to an address that other hosts reach";

/**
 * Explains why a service is missing. For that purpose it remembers which dead members had which services, because the
 * catalogue forgets dead members after half a minute.
 */
export class MissingServiceExplainer {
  readonly #swim: Swim;
  readonly #catalogue: Catalogue;
  /** For each service, the name of the last member that died with it. */
  readonly #deadMemberByService = new Map<string, string>();

  constructor(swim: Swim, catalogue: Catalogue) {
    this.#swim = swim;
    this.#catalogue = catalogue;
  }

  /** Records that a member has been declared dead. */
  recordDeath(member: string): void {
    if (this.#deadMemberByService.size >= MAX_REMEMBERED_SERVICES) this.#deadMemberByService.clear();
    for (const { name } of this.#catalogue.get(member).records) this.#deadMemberByService.set(name, member);
  }

  /** Implements `Registry.whyMissing`. */
  whyMissing(service: string): string | undefined {
    const { members, self } = this.#swim;
    // If a live member has a record of the missing service, the record must be hidden because its address is a loopback
    // address on another host.
    for (const [{ nodes }, owner] of this.#catalogue.recordsOf(service)) {
      const member = members.get(owner);
      if (member === undefined || !isLive(member)) continue;
      return `Its node on the host ${member.info.ip} listens on ${nodes[0]!.address}, ` +
        "which other hosts cannot reach: set --server_address there";
    }
    if (isLoopback(self.ip)) return undefined;
    const deadMember = members.get(this.#deadMemberByService.get(service) ?? "");
    if (deadMember?.state !== "dead") return undefined;
    return `Its process has joined the ring, but does not answer at ${
      formatPeer(deadMember.info)
    }, the address that it ` +
      `advertises. If it is running, open that port, or ${ADVERTISE_ADVICE}`;
  }
}
