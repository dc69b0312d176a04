/**
 * Keeps credentials out of events, which brokers store and many can read. An event carries the verified account instead
 * of its token.
 *
 * @module
 */

import type { InSequence } from "../broker/broker.ts";
import { withoutHeaders } from "../broker/headers.ts";
import { ACCOUNT, hasToken, type VerifiedAccount } from "../model/authorization.ts";
import { type ValueKey, valueKey } from "../model/context.ts";
import type { Invocation } from "../model/interceptor.ts";
import { Metadata } from "../model/metadata.ts";
import type { Resource, ResourceContext } from "../model/resource.ts";
import { OWNER_PROOF } from "../system/owner_proof.ts";
import { isPromise } from "../util/async.ts";

/**
 * The header with the account, as JSON. Names that begin with `micro-` cannot be metadata of an event, in any version of
 * muon, so no caller can supply it.
 */
export const ACCOUNT_HEADER = "Micro-Verified-Account";

export { ACCOUNT, type VerifiedAccount };

/** Whether a guard ignores the caller's token. Forwarding that token then gives an event no account, and no error. */
export const IS_TOKEN_IGNORED: ValueKey<boolean> = valueKey("token ignored", false);

/** The {@link ACCOUNT_HEADER} of the event that is handled, and whether the handler's events get it, too. */
export const CARRIED: ValueKey<{ readonly account: string; readonly forwards: boolean } | undefined> =
  valueKey(
    "carried account",
    undefined,
  );

/** Key of an option of `publish` for muon's own parts, whose value is a {@link Vouched}. */
export const VOUCHED: unique symbol = Symbol("vouched");

/** What is already decided about an event. */
export interface Vouched {
  /** Its {@link ACCOUNT_HEADER}. */
  readonly account: string | undefined;
  /** Whether its credentials stay, because an outbox has stored it with them. @default {false} */
  readonly keep?: boolean;
  /** The occurrence with which an outbox has stored it. @default {only an event for later gets an occurrence} */
  readonly occurrence?: string | undefined;
  /** Whether it comes from an outbox, to which any process may have written it. @default {false} */
  readonly relayed?: boolean;
  /** Its place among the events that an outbox publishes together. @default {it is published alone} */
  readonly inSequence?: InSequence;
}

/** The metadata of an event, and its {@link ACCOUNT_HEADER}. */
export interface Sealed extends Pick<Vouched, "account"> {
  /** The metadata to send. */
  readonly metadata: Metadata;
}

/** Signatures, the shared secrets of webhooks, and tokens for pages or idempotency are no credentials: subscribers need them. */
const CREDENTIAL =
  /(?:^|[-_])(?:authorization|cookie|(?:access|api|auth|functions|private|secret|subscription)[-_]?key|password|secret|jwt|jwt[-_]assertion|oidc[-_]data|(?:access|api|auth|bearer|id|identity|oauth|owner|private|refresh|security|session|user|vault)[-_]?token)$|^(?:x-)?token$/i;

/** Whether a header, a key of metadata or a claim lets its reader act as the sender. */
export function isCredential(name: string): boolean {
  return CREDENTIAL.test(name);
}

/** Whether metadata has a credential. */
export function hasCredentials({ bare: { pairs } }: Metadata): boolean {
  return pairs.some((key, at) => at % 2 === 0 && isCredential(key));
}

/** Returns metadata without its credentials. */
export function withoutCredentials(metadata: Metadata): Metadata {
  return Metadata.trusted(new Map([...metadata].filter(([key]) => !isCredential(key))));
}

/** Returns the {@link ACCOUNT_HEADER} for an account. It is ASCII, which each broker can carry. */
export function encodeAccount({ id, scopes, claims }: VerifiedAccount): string {
  const harmless = Object.entries(claims ?? {}).filter(([name]) => !isCredential(name));
  return JSON.stringify({ id, scopes, claims: Object.fromEntries(harmless) })
    .replaceAll(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** Reads an {@link ACCOUNT_HEADER}; `undefined` if it is damaged. */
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

/** Returns the {@link ACCOUNT_HEADER} that the events of a subscriber inherit. */
export function inheritedAccount(parent: Invocation | undefined): string | undefined {
  const carried = parent?.kind === "event" ? parent.values.get(CARRIED) : undefined;
  return carried?.forwards ? carried.account : undefined;
}

/** Replaces the credentials of the events that a process publishes. */
export class EventCredentials {
  /** Whether credentials stay in events, for subscribers that do not know accounts yet: `--event_credentials keep`. */
  readonly keep: boolean;
  /** Returns the account for a value of `authorization`. Set when the process begins to verify tokens. */
  verify: ((authorization: string) => VerifiedAccount | Promise<VerifiedAccount>) | undefined;
  readonly #log: ResourceContext["log"];
  #warned = false;
  #warnedOfHeaders = false;

  /** @throws {TypeError} If the setting is wrong. */
  constructor({ setting, log }: Pick<ResourceContext, "setting" | "log">) {
    const chosen = setting("--event_credentials", "drop");
    if (chosen !== "drop" && chosen !== "keep") {
      throw new TypeError(`The setting event_credentials must be drop or keep: current value is "${chosen}"`);
    }
    this.keep = chosen === "keep";
    this.#log = log;
  }

  /**
   * Returns what to send for metadata with credentials.
   *
   * @param parent The call or event whose handler publishes.
   * @throws {MuonError} `unavailable` if the token cannot be checked now.
   */
  async seal(metadata: Metadata, parent: Invocation | undefined): Promise<Sealed> {
    const account = await Promise.resolve(this.#accountOf(metadata, parent)).catch((error): undefined => {
      // With its token, the event can still be checked later.
      if (error?.status !== "unauthenticated" && !this.keep) throw error;
    });
    return this.#sealed(metadata, account);
  }

  /** The same within a transaction, which cannot wait for a token that this process has not verified yet. */
  sealNow(metadata: Metadata, parent: Invocation | undefined): Sealed {
    const account = this.#accountOf(metadata, parent);
    if (!isPromise(account)) return this.#sealed(metadata, account);
    account.catch(() => {});
    return this.#sealed(metadata, undefined);
  }

  /** Returns the headers of `publish`, or the metadata of an external event, without credentials. No account replaces them. */
  strip(
    headers: Readonly<Record<string, string>>,
    { isExternal }: { readonly isExternal: boolean },
  ): Readonly<Record<string, string>> {
    const keys = Object.keys(headers).filter(isCredential);
    if (keys.length === 0 || this.keep && !isExternal) return headers;
    if (!this.#warnedOfHeaders) {
      this.#log.warn("credentials are left out of an event's headers", { keys: keys.join(", ") });
    }
    this.#warnedOfHeaders = true;
    return withoutHeaders(headers, isCredential);
  }

  #accountOf(metadata: Metadata, parent: Invocation | undefined): string | Promise<string> | undefined {
    const authorization = metadata.get("authorization");
    if (!hasToken(authorization)) return inheritedAccount(parent);
    // A guard does not look at the token of the owner.
    const isCallers = authorization === parent?.metadata.get("authorization") &&
      !parent.metadata.has(OWNER_PROOF);
    const inherited = isCallers ? inheritedAccount(parent) : undefined;
    if (inherited !== undefined) return inherited;
    const verified = isCallers ? parent.values.get(ACCOUNT) : undefined;
    if (verified === undefined && isCallers && parent.values.get(IS_TOKEN_IGNORED)) return undefined;
    const account = verified ?? this.verify?.(authorization);
    return isPromise(account) ? account.then(encodeAccount) : account && encodeAccount(account);
  }

  #sealed(metadata: Metadata, account: string | undefined): Sealed {
    if (this.keep) return { metadata, account };
    if (account === undefined && !this.#warned) {
      this.#warned = true;
      this.#log.warn(
        "credentials are left out of an event, and it has no verified account instead; if subscribers need one, guard the publisher with allow(…)",
        { keys: [...metadata].map(([key]) => key).filter(isCredential).join(", ") },
      );
    }
    return { metadata: withoutCredentials(metadata), account };
  }
}

/** As {@link EventCredentials.strip}. It opens that resource only for headers that have credentials. */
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
