/**
 * The protocol between a Cloudflare Worker with `withAdmin` and its owner's processes.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import { EdgeKey } from "../../../runtime/base/system/edge_key.ts";

/** The name of the setting with the admin secret, which is `MUON_ADMIN_SECRET` in the environment. */
export const ADMIN_SECRET = "admin_secret";
/**
 * The header that carries the proof of the admin secret. Its name contains "token", because Cloudflare's logs hide such
 * headers.
 */
export const ADMIN_PROOF = "muon-admin-token";
/** The prefix of the admin paths, whose inputs and outputs are CBOR. Calls of service methods keep their usual paths. */
export const ADMIN_PATH = "/.muon/admin/";
/** The header that distinguishes the responses of `withAdmin` from the responses of a site or a proxy. */
export const ADMIN_RESPONSE = "muon-admin";
/** Maximum size of an admin request, in bytes. An isolate has only 128 MB of memory. */
export const MAX_ADMIN_REQUEST = 16_000_000;
/**
 * The placeholder URL for a store outside of Durable Objects. The store's real URL is not shown, because it may contain
 * a password.
 */
export const OTHER_STORE = "cloudflare:(elsewhere)";

/** The settings that a process reads from the Worker. */
export interface WorkerSettings {
  /** The Worker's namespace. */
  readonly namespace: string | undefined;
  /** The Worker's value of `MUON_KV`. */
  readonly kv: string;
  /** The Worker's value of `MUON_DB`; empty if it has none. */
  readonly db: string;
  /** The name under which the Worker's outboxes know its broker, without the namespace. */
  readonly broker: string;
}

/** Returns the signing key for an admin secret, or `undefined` if the secret is missing or too short. */
export function adminKey(secret: string | undefined, clock: Pick<Clock, "wall">): EdgeKey | undefined {
  try {
    return new EdgeKey(secret ?? "", clock);
  } catch {
    return undefined;
  }
}
