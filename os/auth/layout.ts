/**
 * Where auth keeps its data in the store, and where it reports changes.
 *
 * @module
 */

import { changeTopic } from "../changes.ts";

/** Gets an event for each change of a rule, an account or the signing key, and for each revoked token or ended session. */
export const authChanged: ReturnType<typeof changeTopic> = /* @__PURE__ */ changeTopic("muon.auth.changed");

/** Name of the bucket, as in `--kv muon.auth=URL`. */
export const BUCKET = "muon.auth";

/** Rules by id. */
export const RULES = `${BUCKET}/rules/`;
/** Public keys by id. */
export const PUBLIC_KEYS = `${BUCKET}/keys/`;
/** Revoked values of the claims `jti` and `sid`. */
export const REVOKED = `${BUCKET}/revoked/`;
/** Sessions, by the hash of their account's id and their claim `sid`. */
export const SESSIONS = `${BUCKET}/sessions/`;

/** What a process that only verifies tokens never reads. */
export const SECRETS = `${BUCKET}/secrets/`;
/** The name of the private key among the secrets. */
export const SIGNING_KEY = "key";
/** Accounts by id. */
export const ACCOUNTS = `${SECRETS}accounts/`;
/** Refresh tokens by their hash. */
export const REFRESH_TOKENS = `${SECRETS}refresh/`;
