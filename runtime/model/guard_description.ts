/**
 * What a guard says about itself, so that a description of the API can tell callers how to log in.
 *
 * @module
 */

/**
 * One way in which callers say who they are. `"token"` is `authorization: Bearer TOKEN`, or the cookie of `setTokenCookie`.
 * `"basic"` is HTTP's Basic authentication. An object names a header or a cookie of your own.
 */
export type GuardCredential = "token" | "basic" | { readonly header: string } | { readonly cookie: string };

/** What a guard asks of callers. */
export interface GuardDescription {
  /** The credentials that it takes. One of them is enough. */
  readonly accepts: readonly GuardCredential[];
  /** Whether it may admit a caller without credentials. @default {false} */
  readonly optional?: boolean | undefined;
  /** The scopes or roles that a caller needs. @default {none} */
  readonly scopes?: readonly string[] | undefined;
  /** Whether it may refuse valid credentials, with `permission_denied`. @default {only if it has scopes} */
  readonly denies?: boolean | undefined;
}

/** An interceptor that may be a guard with a description. */
export interface DescribedGuard {
  /** What it asks of callers. @default {nothing is known} */
  readonly guardDescription?: GuardDescription | undefined;
}

/**
 * Key in the metadata of an endpoint's record: a hash of its guards' descriptions, which `Debug.Describe` has in full.
 * A gateway asks again when the hash changes.
 */
export const GUARDS = "muon_guards";
