/**
 * Proves to one of muon's built-in services that the caller can read the key file of the user who runs that service.
 *
 * @module
 */

import type { Logger } from "../log/log.ts";
import type { System } from "./platform.ts";
import { subjectOf, UserKey } from "./user_key.ts";

/** The metadata key that carries the owner's proof. */
export const OWNER_PROOF = "muon-owner-token";

/** How long a proof is cached and reused, in ms. */
const PROOF_CACHE_TTL = 5_000;

/**
 * Returns a function that creates the proof for a service at an address. That function resolves to `undefined` if the
 * key file cannot be used.
 */
export function createOwnerProver(
  { system, log }: { readonly system: System; readonly log: Logger },
): (service: string, address: string) => Promise<string | undefined> {
  const proofsBySubject = new Map<string, Promise<string | undefined>>();
  let cacheClearedAt = 0;
  const prove = async (subject: string) => {
    return await new UserKey(system, "owner").proofFor(subject).catch((error): undefined => {
      // Continue without a proof. A container may have no key file, and may not need one, because a token or a rule can
      // authorize its calls.
      log.debug("calls are made without the user's key file", { error });
    });
  };
  return (service, address) => {
    const subject = subjectOf(service, address);
    if (Math.abs(system.clock.wall() - cacheClearedAt) > PROOF_CACHE_TTL) {
      cacheClearedAt = system.clock.wall();
      proofsBySubject.clear();
    }
    if (!proofsBySubject.has(subject)) proofsBySubject.set(subject, prove(subject));
    return proofsBySubject.get(subject)!;
  };
}
