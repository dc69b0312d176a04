/**
 * The interface of auth providers: they verify tokens, and may issue them. `--auth` chooses one.
 *
 * @module
 */

import { MuonError, valueText } from "../../runtime/base/model/errors.ts";
import type { Resource } from "../../runtime/base/model/resource.ts";
import type { AuthorOptions } from "../shared/changes.ts";

/** A person or a service whose token was verified. */
export interface Account {
  /** The account's id: the claim `sub` of the token. */
  readonly id: string;
  /** What the token permits, such as `orders:write`. */
  readonly scopes: readonly string[];
  /** All claims of the token, such as `email`. */
  readonly claims: Readonly<Record<string, unknown>>;
  /**
   * The token's issuer, if several are accepted. Accounts with the same id and different issuers are different people.
   * @default {the id alone identifies the account}
   */
  readonly issuer?: string;
}

/** The account that a new token is for. */
export type NewAccount = Pick<Account, "id"> & Partial<Omit<Account, "issuer">>;

/** Options of a new token. */
export interface IssueOptions {
  /** The token's lifetime, in ms; at least 1000. @default {3_600_000} */
  readonly ttl?: number | undefined;
}

/** The result of {@link AuthProvider.verify}. */
export interface VerifiedToken {
  /** The token's account. */
  readonly account: Account;
  /** When the token expires, in ms since 1970. muon caches the result until then. */
  readonly expires: number;
  /**
   * Called at each use of the cached result. If it returns `false`, muon verifies the token again.
   * @default {always true}
   */
  isCurrent?(): boolean;
}

/** The credentials of a service. */
export interface Login {
  /** The id of the service's account. */
  readonly id: string;
  /** The secret of the service's account. */
  readonly secret: string;
  /** The scopes to request. An empty list means the provider's default. */
  readonly scopes: readonly string[];
}

/** The result of {@link AuthProvider.login}. */
export interface IssuedToken {
  /** The access token. */
  readonly token: string;
  /** The time until the token expires, in ms. */
  readonly ttl: number;
}

/** Verifies tokens, and may issue them. A plugin of the kind `auth` creates such a provider. */
export interface AuthProvider extends Partial<AsyncDisposable> {
  /**
   * Verifies a token.
   *
   * @throws {MuonError} `unauthenticated` if the token is not valid. Callers see any other error as `unavailable`.
   */
  verify(token: string): Promise<VerifiedToken>;
  /**
   * Verifies a token, but ignores its time claims. muon calls this method for open streams, once the claim `exp` has
   * passed.
   *
   * @throws {MuonError} As {@link AuthProvider.verify}.
   * @default {an expired token can no longer be revoked}
   */
  verifyExpired?(token: string): Promise<VerifiedToken>;
  /**
   * Returns the account for the claims of a token that the publisher of an event has verified.
   *
   * @throws {MuonError} `unauthenticated` if this process would not accept a token with these claims, for example
   *   because of another audience.
   * @default {the account that the publisher found}
   */
  accountOf?(claims: Account["claims"]): Account;
  /**
   * Rejects if tokens cannot be verified at the moment. muon calls this method at the start, and for `/readyz`.
   * @default {always ready}
   */
  ready?(): Promise<void>;
  /** Signs a token. @default {the provider cannot issue tokens} */
  issue?(account: NewAccount, options?: IssueOptions): Promise<string>;
  /** Revokes a token. @default {the provider cannot revoke tokens} */
  revoke?(token: string, options?: AuthorOptions): Promise<void>;
  /**
   * Exchanges the credentials of a service for a token.
   *
   * @throws {MuonError} `unauthenticated` if the credentials are wrong.
   * @default {the provider cannot}
   */
  login?(login: Login): Promise<IssuedToken>;
}

/** Default lifetime of a token, in ms. */
export const TOKEN_TTL = 3_600_000;

/** The audience that tokens must have: `--auth_audience`. */
export const audience: Resource<string> = {
  name: "auth audience",
  open: ({ setting }) => setting("auth_audience", "muon"),
};

/** Matches a valid scope, as defined in {@link https://www.rfc-editor.org/rfc/rfc6749#section-3.3 | RFC 6749 §3.3}. */
export const SCOPE_PATTERN = /^[!#-[\]-~]{1,256}$/;

/** @throws {TypeError} If a scope is not valid. For example, a scope with a space would become two scopes in a token. */
export function checkScopes(scopes: readonly unknown[]): void {
  if (!Array.isArray(scopes)) {
    throw new TypeError(`scopes must be an array: current value is ${valueText(scopes)}`);
  }
  for (const scope of scopes) {
    if (typeof scope === "string" && SCOPE_PATTERN.test(scope)) continue;
    throw new TypeError(
      `A scope must be ASCII text without spaces, as "orders:write": current value is ${valueText(scope)}`,
    );
  }
}

/** Returns the error for a token that is not valid. */
export function invalidToken(reason: string, cause?: unknown): MuonError {
  return new MuonError("unauthenticated", `the token is not valid: ${reason}`, { id: "muon.auth", cause });
}

/** The response header in which one of muon's own services adds a warning to a successful call. */
export const WARNING_HEADER = "muon-warning";

/** Whether a service is one of muon's own. */
export function isOsService(name: string): boolean {
  return name.startsWith("muon.");
}
