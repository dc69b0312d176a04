/**
 * What a Cloudflare Worker with `withAdmin` and its owner's processes agree on.
 *
 * @module
 */

import type { Clock } from "./clock.ts";
import { EdgeKey } from "./edge_key.ts";

/** The setting with the secret: `MUON_ADMIN_SECRET`. */
export const ADMIN_SECRET = "admin_secret";
/** The header with the proof of that secret. Cloudflare's logs hide headers with "token" in their names. */
export const ADMIN_PROOF = "muon-admin-token";
/** What a proof is for. It is not the Worker's address, because `wrangler dev` may replace the host of a request. */
export const ADMIN_SUBJECT = "admin";
/** What the paths begin with. Their inputs and outputs are CBOR. Calls keep their usual paths. */
export const ADMIN_PATH = "/.muon/admin/";
/** The header that tells the responses of `withAdmin` from those of a site or a proxy. */
export const ADMIN_RESPONSE = "muon-admin";
/** The most bytes of a request. An isolate has 128 MB of memory. */
export const MAX_ADMIN_REQUEST = 16_000_000;
/** Stands for a store outside of Durable Objects, whose own URL may have a password. */
export const OTHER_STORE = "cloudflare:(elsewhere)";

/** The settings that a process takes from the Worker. */
export interface WorkerSettings {
  /** The Worker's namespace. */
  readonly namespace: string | undefined;
  /** Its value of `MUON_KV`. */
  readonly kv: string;
  /** Its value of `MUON_DB`; empty: none. */
  readonly db: string;
  /** The name by which its outboxes know its broker, without the namespace. */
  readonly broker: string;
}

/** Returns the key of a secret, or `undefined` if the secret is missing or too short. */
export function adminKey(secret: string | undefined, clock: Pick<Clock, "wall">): EdgeKey | undefined {
  try {
    return new EdgeKey(secret ?? "", clock);
  } catch {
    return undefined;
  }
}
