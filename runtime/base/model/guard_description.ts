/**
 * How a guard describes itself, so that a description of the API can tell callers how to authenticate.
 *
 * @module
 */

/**
 * One way in which callers authenticate. `"token"` is `authorization: Bearer TOKEN`, or the cookie of `setTokenCookie`.
 * `"basic"` is HTTP's Basic authentication. An object names a header or a cookie of your own.
 */
export type GuardCredential = "token" | "basic" | { readonly header: string } | { readonly cookie: string };

/** What a guard requires of callers. */
export interface GuardDescription {
  /** The credentials that the guard accepts. One of them is enough. */
  readonly accepts: readonly GuardCredential[];
  /** Whether the guard may admit a caller without credentials. @default {false} */
  readonly optional?: boolean | undefined;
  /** The scopes or roles that a caller needs. @default {none} */
  readonly scopes?: readonly string[] | undefined;
  /**
   * Whether the guard may reject a caller with valid credentials, with `permission_denied`.
   * @default {only if it has scopes}
   */
  readonly denies?: boolean | undefined;
}

/** An interceptor that may be a guard with a description. */
export interface DescribedGuard {
  /** What the guard requires of callers. @default {nothing is known} */
  readonly guardDescription?: GuardDescription | undefined;
}

/**
 * The key in the metadata of an endpoint's record that holds a hash of the descriptions of its guards. `Debug.Describe`
 * returns the full descriptions, and a gateway fetches them again when the hash changes.
 */
export const GUARDS = "muon_guards";
