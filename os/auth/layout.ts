/**
 * Where auth keeps its data in the store, and where it reports changes.
 *
 * @module
 */

import { changeTopic } from "../shared/changes.ts";

/**
 * The topic that gets an event for each change of a rule, an account or the signing key, and for each revoked token or
 * ended session.
 */
export const authChanged: ReturnType<typeof changeTopic> = /* @__PURE__ */ changeTopic("muon.auth.changed");

/** The name of auth's bucket in the store, as in `--kv muon.auth=URL`. */
export const AUTH_BUCKET = "muon.auth";

/** The key prefix of the rules, which are stored by id. */
export const RULES_PREFIX = `${AUTH_BUCKET}/rules/`;
/** The key prefix of the public keys, which are stored by id. */
export const PUBLIC_KEYS_PREFIX = `${AUTH_BUCKET}/keys/`;
/** The key prefix of the revoked values of the claims `jti` and `sid`, and of recent logouts from everywhere. */
export const REVOKED_PREFIX = `${AUTH_BUCKET}/revoked/`;
/** The key prefix of the sessions, which are stored by the hash of their account's id and by their claim `sid`. */
export const SESSIONS_PREFIX = `${AUTH_BUCKET}/sessions/`;
/** The key prefix of the last logout from everywhere of each account, which is stored by the hash of its id. */
export const LOGOUTS_PREFIX = `${AUTH_BUCKET}/logouts/`;

/** The key prefix of the secrets. A process that only verifies tokens never reads them. */
export const SECRETS_PREFIX = `${AUTH_BUCKET}/secrets/`;
/** The key of the private signing key, under {@link SECRETS_PREFIX}. */
export const SIGNING_KEY = "key";
/** The key prefix of the accounts, which are stored by id. */
export const ACCOUNTS_PREFIX = `${SECRETS_PREFIX}accounts/`;
/** The key prefix of the refresh tokens, which are stored by their hash. */
export const REFRESH_TOKENS_PREFIX = `${SECRETS_PREFIX}refresh/`;
