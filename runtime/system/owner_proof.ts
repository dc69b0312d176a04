/**
 * Proves to one of muon's own services that the caller can read the key file of the user who runs it.
 *
 * @module
 */

import type { Logger } from "./log.ts";
import type { System } from "./platform.ts";
import { subjectOf, UserKey } from "./user_key.ts";

/** Metadata key of the owner's proof. */
export const OWNER_PROOF = "muon-owner-token";

/** How long a proof is used again, in ms. */
const PROOF_REUSE = 5_000;

/** Returns a function that makes the proof for a service at an address, or `undefined` if there is no key file. */
export function ownerProofs(
  { system, log }: { readonly system: System; readonly log: Logger },
): (service: string, address: string) => Promise<string | undefined> {
  const proofs = new Map<string, Promise<string | undefined>>();
  let since = 0;
  const prove = async (subject: string) => {
    return await new UserKey(system, "owner").proofFor(subject).catch((error): undefined => {
      // A container may have no key file, and need none: a token or a rule can admit it.
      log.debug("calls are made without the user's key file", { error });
    });
  };
  return (service, address) => {
    const subject = subjectOf(service, address);
    if (Math.abs(system.clock.wall() - since) > PROOF_REUSE) {
      since = system.clock.wall();
      proofs.clear();
    }
    if (!proofs.has(subject)) proofs.set(subject, prove(subject));
    return proofs.get(subject)!;
  };
}
