/**
 * Keeps credentials out of events, because brokers store events and many parties can read them. An event carries the
 * caller's verified account instead of the caller's token.
 *
 * @module
 */

import { withoutHeaders } from "../broker/rules.ts";
import { ACCOUNT, type VerifiedAccount } from "../server/guard.ts";
import { hasToken } from "../config/authorization.ts";
import { type ValueKey, valueKey } from "../base/model/context.ts";
import type { Invocation } from "../base/model/interceptor.ts";
import { Metadata } from "../base/model/metadata.ts";
import type { Resource, ResourceContext } from "../base/model/resource.ts";
import { OWNER_PROOF } from "../base/system/owner_proof.ts";
import { isPromise } from "../base/util/async.ts";

/**
 * The header that holds the verified account, as JSON. No caller can forge it, because in every version of muon, names
 * that begin with `micro-` cannot be metadata of an event.
 */
export const ACCOUNT_HEADER = "Micro-Verified-Account";

export { ACCOUNT, type VerifiedAccount };

/**
 * The key of a call value that says whether a guard has ignored the caller's token. If that token is forwarded to an
 * event, the event gets no account, and no error is raised.
 */
export const IS_TOKEN_IGNORED: ValueKey<boolean> = valueKey("token ignored", false);

/**
 * The key of a call value with the {@link ACCOUNT_HEADER} of the event that is being handled. `forwards` says whether
 * the events that the handler publishes inherit that account.
 */
export const CARRIED_ACCOUNT: ValueKey<{ readonly account: string; readonly forwards: boolean } | undefined> =
  valueKey(
    "carried account",
    undefined,
  );

/** The metadata of an event after its credentials were processed, and the {@link ACCOUNT_HEADER} that replaces them. */
export interface Sealed {
  /** The value of the {@link ACCOUNT_HEADER}. */
  readonly account: string | undefined;
  /** The metadata to send. */
  readonly metadata: Metadata;
}

/**
 * Matches the names of credentials. It does not match signatures, the shared secrets of webhooks, or tokens for
 * pagination or idempotency, because subscribers need these values.
 */
const CREDENTIAL_NAME_PATTERN =
  /(?:^|[-_])(?:authorization|cookie|(?:access|api|auth|functions|private|secret|subscription)[-_]?key|password|secret|jwt|jwt[-_]assertion|oidc[-_]data|(?:access|api|auth|bearer|id|identity|oauth|owner|private|refresh|security|session|user|vault)[-_]?token)$|^(?:x-)?token$/i;

/**
 * Whether the name of a header, a metadata key or a claim denotes a credential: a value that lets its reader act as the
 * sender.
 */
export function isCredential(name: string): boolean {
  return CREDENTIAL_NAME_PATTERN.test(name);
}

/** Whether metadata contains a credential. */
export function hasCredentials({ bare: { pairs } }: Metadata): boolean {
  return pairs.some((key, index) => index % 2 === 0 && isCredential(key));
}

/** Returns metadata without its credentials. */
export function withoutCredentials(metadata: Metadata): Metadata {
  return Metadata.trusted(new Map([...metadata].filter(([key]) => !isCredential(key))));
}

/**
 * Returns the value of the {@link ACCOUNT_HEADER} for an account. The value is ASCII, so that every broker can carry
 * it.
 */
export function encodeAccount({ id, scopes, claims }: VerifiedAccount): string {
  const nonSecretClaims = Object.entries(claims ?? {}).filter(([name]) => !isCredential(name));
  return JSON.stringify({ id, scopes, claims: Object.fromEntries(nonSecretClaims) })
    .replaceAll(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** Parses the value of an {@link ACCOUNT_HEADER}. Returns `undefined` if the value is damaged. */
export function decodeAccount(header: string): VerifiedAccount | undefined {
  try {
    const { id, scopes, claims } = JSON.parse(header);
    return typeof id === "string" && Array.isArray(scopes)
      ? { id, scopes, claims: Object(claims) }
      : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Returns the {@link ACCOUNT_HEADER} that an event inherits from the event whose handler publishes it, or `undefined`
 * if it inherits none.
 */
export function inheritedAccount(parent: Invocation | undefined): string | undefined {
  const carriedAccount = parent?.kind === "event" ? parent.values.get(CARRIED_ACCOUNT) : undefined;
  return carriedAccount?.forwards ? carriedAccount.account : undefined;
}

/** Replaces the credentials in the events that a process publishes with the verified account. */
export class EventCredentials {
  /**
   * Whether credentials stay in events (`--event_credentials keep`). This is meant for subscribers that do not support
   * the account header yet.
   */
  readonly keep: boolean;
  /** Verifies a value of `authorization`, and returns its account. It is set when the process begins to verify tokens. */
  verify: ((authorization: string) => VerifiedAccount | Promise<VerifiedAccount>) | undefined;
  readonly #log: ResourceContext["log"];
  #hasWarnedOfMetadata = false;
  #hasWarnedOfHeaders = false;

  /** @throws {TypeError} If the setting `event_credentials` is neither `drop` nor `keep`. */
  constructor({ setting, log }: Pick<ResourceContext, "setting" | "log">) {
    const mode = setting("--event_credentials", "drop");
    if (mode !== "drop" && mode !== "keep") {
      throw new TypeError(`The setting event_credentials must be drop or keep: current value is "${mode}"`);
    }
    this.keep = mode === "keep";
    this.#log = log;
  }

  /**
   * Returns the metadata and the account to send for an event whose metadata contains credentials.
   *
   * @param parent The call or event whose handler publishes the event.
   * @throws {MuonError} `unavailable` if the token cannot be checked now.
   */
  async seal(metadata: Metadata, parent: Invocation | undefined): Promise<Sealed> {
    const account = await Promise.resolve(this.#accountOf(metadata, parent)).catch((error): undefined => {
      // Publish without an account if the token is invalid. Also do so if credentials stay in the event, because its
      // token can then still be verified later.
      if (error?.status !== "unauthenticated" && !this.keep) throw error;
    });
    return this.#replaceCredentials(metadata, account);
  }

  /**
   * The synchronous variant of {@link EventCredentials.seal}, for use within a transaction. It cannot wait, so the
   * event gets no account if this process has not verified the token yet.
   */
  sealNow(metadata: Metadata, parent: Invocation | undefined): Sealed {
    const account = this.#accountOf(metadata, parent);
    if (!isPromise(account)) return this.#replaceCredentials(metadata, account);
    account.catch(() => {});
    return this.#replaceCredentials(metadata, undefined);
  }

  /**
   * Removes the credentials from the option `headers` of `publish`, or from the metadata of an external event. No
   * account replaces them.
   */
  strip(
    headers: Readonly<Record<string, string>>,
    { isExternal }: { readonly isExternal: boolean },
  ): Readonly<Record<string, string>> {
    const keys = Object.keys(headers).filter(isCredential);
    if (keys.length === 0 || this.keep && !isExternal) return headers;
    if (!this.#hasWarnedOfHeaders) {
      this.#log.warn("credentials are left out of an event's headers", { keys: keys.join(", ") });
    }
    this.#hasWarnedOfHeaders = true;
    return withoutHeaders(headers, isCredential);
  }

  #accountOf(metadata: Metadata, parent: Invocation | undefined): string | Promise<string> | undefined {
    const authorization = metadata.get("authorization");
    if (!hasToken(authorization)) return inheritedAccount(parent);
    // If the call has an owner's proof, its `authorization` does not count as the caller's verified token, because a
    // guard does not check the token of the owner.
    const isCallersToken = authorization === parent?.metadata.get("authorization") &&
      !parent.metadata.has(OWNER_PROOF);
    const parentAccount = isCallersToken ? inheritedAccount(parent) : undefined;
    if (parentAccount !== undefined) return parentAccount;
    const verifiedAccount = isCallersToken ? parent.values.get(ACCOUNT) : undefined;
    if (verifiedAccount === undefined && isCallersToken && parent.values.get(IS_TOKEN_IGNORED)) {
      return undefined;
    }
    const account = verifiedAccount ?? this.verify?.(authorization);
    return isPromise(account) ? account.then(encodeAccount) : account && encodeAccount(account);
  }

  #replaceCredentials(metadata: Metadata, account: string | undefined): Sealed {
    if (this.keep) return { metadata, account };
    if (account === undefined && !this.#hasWarnedOfMetadata) {
      this.#hasWarnedOfMetadata = true;
      this.#log.warn(
        "credentials are left out of an event, and it has no verified account instead; if subscribers need one, guard the publisher with allow(…)",
        { keys: [...metadata].map(([key]) => key).filter(isCredential).join(", ") },
      );
    }
    return { metadata: withoutCredentials(metadata), account };
  }
}

/**
 * Calls {@link EventCredentials.strip}, but opens the resource {@link eventCredentials} only if the headers contain
 * credentials.
 */
export function stripCredentials(
  headers: Readonly<Record<string, string>>,
  { use, isExternal }: { readonly use: Invocation["use"]; readonly isExternal: boolean },
): Readonly<Record<string, string>> {
  return Object.keys(headers).some(isCredential)
    ? use(eventCredentials).strip(headers, { isExternal })
    : headers;
}

/** The {@link EventCredentials} of a process. */
export const eventCredentials: Resource<EventCredentials> = {
  name: "event credentials",
  open: (context) => new EventCredentials(context),
};
