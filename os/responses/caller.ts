/**
 * Decides whether a stored response is also the response to another call. As with HTTP's `Vary`, a response is stored with
 * the fields that it depends on, and a later call must have the same values in these fields.
 *
 * @module
 */

import { ipOf } from "../../runtime/system/peer_address.ts";
import { isCredential } from "../../runtime/events/event_credentials.ts";
import type { Context } from "../../runtime/model/context.ts";
import { FENCE, type Metadata } from "../../runtime/model/metadata.ts";
import { tokenIn, tokenScheme } from "../../runtime/model/token_scheme.ts";
import { TRACEPARENT } from "../../runtime/model/trace.ts";
import { destinationOf } from "../../runtime/server/shortcuts.ts";
import { fromBase64Url, text } from "../../runtime/util/bytes.ts";
import {
  ATTEMPT_METADATA,
  baggageWithoutTrace,
  CLIENT_METADATA,
  SCOPE_CLAIMS,
  SESSION_CLAIMS,
  stableMetadataOf,
  TOKEN_CLAIMS,
} from "./changing_fields.ts";
import { type ToComparable, toComparableResource } from "./comparable.ts";
import { canonicalTextOf, digest } from "./digest.ts";
import { type CallerFieldName, CallerReads, unwatchedMetadataOf } from "./reads.ts";

/** The stored description of what a response depends on besides the input, like HTTP's `Vary`. */
export interface VaryingFields {
  /** The caller's fields that the response depends on, each with a digest of its value. */
  readonly fields: readonly (readonly [CallerFieldName, string])[];
  /** Whether the response depends on the metadata as a whole, so that an additional key makes a call different, too. */
  readonly allMetadata: boolean;
}

/**
 * Which reads make a response depend on a field. `any`: every read, even one that only forwards the field. `handler`:
 * only a read by the handler. `none`: no read.
 */
type RelevantReads = "any" | "handler" | "none";

/** The rules that decide which differences between two callers matter. */
export interface CallerComparisonRules {
  /** The rule for fields that differ in each attempt: traces, request ids and the connection. */
  readonly attempt: RelevantReads;
  /** The rule for the parts of a verified token that change when it is renewed: its text, times and id. */
  readonly token: RelevantReads;
  /** The rule for fields that may differ in a retry: the client's address and user agent. */
  readonly client: RelevantReads;
  /** Whether the order of an object's fields matters when values are compared. */
  readonly exact: boolean;
  /** Whether the key of a response already includes {@link CallerFields.identity}. */
  readonly isIdentityInKey: boolean;
  /**
   * A salt for each stored digest. It prevents readers of the store from testing guessed passwords against the digests.
   * @default {none}
   */
  readonly salt?: string;
}

/** The strict comparison that `cached` uses. There, treating equal callers as different costs only a cache miss. */
export const CACHE_COMPARISON_RULES: CallerComparisonRules = {
  attempt: "handler",
  token: "any",
  client: "any",
  exact: true,
  isIdentityInKey: true,
};

/**
 * Returns the lenient comparison that `once` uses for an idempotency key. There, treating equal callers as different
 * would refuse a genuine retry.
 */
export function retryComparisonRules(key: string): CallerComparisonRules {
  return {
    attempt: "none",
    token: "none",
    client: "handler",
    exact: false,
    isIdentityInKey: false,
    salt: key,
  };
}

/**
 * The fields that describe the caller of one call, as the handler sees them. Create the instance after the guards have
 * run, and before the handler.
 */
export class CallerFields {
  readonly #reads: CallerReads;
  readonly #metadata: Metadata;
  readonly #comparisonRules: CallerComparisonRules;
  readonly #toComparable: ToComparable;
  readonly #tokenScheme: string;
  /**
   * The entries of `ctx.values` as canonical strings, by key name. They are captured in the constructor, because the
   * handler may change a value.
   */
  readonly #values = new Map<string, string>();
  /** The fields that identify the caller. They are compared even if no code reads them. */
  readonly #identifyingFields: readonly CallerFieldName[];

  constructor(context: Context, comparison: CallerComparisonRules) {
    this.#reads = CallerReads.of(context);
    this.#metadata = unwatchedMetadataOf(context.metadata);
    this.#comparisonRules = comparison;
    this.#toComparable = context.use(toComparableResource);
    this.#tokenScheme = context.use(tokenScheme);
    for (const [{ name }, value] of this.#reads.values) {
      this.#values.set(
        name,
        (this.#values.get(name) ?? "") + canonicalTextOf(this.#toComparable(value), comparison.exact),
      );
    }
    this.#identifyingFields = this.#findIdentifyingFields();
  }

  /** The id of the caller's account, as a guard or the gateway has verified it. */
  get accountId(): string | undefined {
    return this.#reads.account?.id ?? this.#metadata.get("muon-account");
  }

  /**
   * Returns every field that may identify the caller, for use in a cache key.
   *
   * @param options `mounted`: whether a middleware may get the request first, and share its async context. muon cannot
   *   see what that middleware reads, so the host, the certificate and unread metadata are included.
   */
  identity(
    { mounted }: { readonly mounted: boolean } = { mounted: true },
  ): ReadonlyMap<CallerFieldName, unknown> {
    const { account, sent, peer, extracted } = this.#reads;
    const fields = [...this.#identifyingFields, ...mounted ? ["certificate" as const] : []].sort();
    const identity = new Map(fields.map((field) => [field, this.#valueOf(field)]));
    for (
      const key of Object.keys({ ...stableMetadataOf(sent), ...stableMetadataOf(this.#metadata) }).sort()
    ) {
      const field: CallerFieldName = `metadata ${key}`;
      // Always include the token. Each token of an account may have different rights, and the fields that an earlier
      // release has stored may lack the token.
      const isToken = key === "authorization" && account !== undefined;
      if (mounted || isToken) identity.set(field, [sent.get(key), this.#metadata.get(key)]);
      else if (extracted.includes(key)) identity.set(field, this.#valueOf(field));
    }
    const destination = destinationOf(peer);
    if (destination !== undefined) identity.set("host", [new URL(destination.url).host, destination.host]);
    return identity;
  }

  /** Returns what the response depends on, according to the reads so far. */
  varies(): VaryingFields {
    const { fields, allMetadata } = this.#reads;
    const readFields = [...fields].filter(([field, byHandler]) => this.#isRelevant(field, byHandler));
    return { fields: this.#digestFields(readFields.map(([field]) => field), allMetadata), allMetadata };
  }

  /**
   * Returns a field in which this call differs from the call that produced a stored response, or `undefined` if there
   * is none.
   */
  differenceFrom(varies: VaryingFields): CallerFieldName | undefined {
    return this.differencesFrom(varies)[0];
  }

  /** Returns all fields in which this call differs from the call that produced a stored response. */
  differencesFrom({ fields, allMetadata }: VaryingFields): readonly CallerFieldName[] {
    const storedFields = new Map(fields);
    return differingFields(new Map(this.#digestFields([...storedFields.keys()], allMetadata)), storedFields);
  }

  /** Returns a digest of this call's values in the fields that another response depends on. */
  digestFor({ fields, allMetadata }: VaryingFields): string {
    return digest(this.#digestFields(fields.map(([field]) => field), allMetadata));
  }

  #digestFields(readFields: readonly CallerFieldName[], allMetadata: boolean): VaryingFields["fields"] {
    const { exact, isIdentityInKey, salt } = this.#comparisonRules;
    const digestOf = (field: CallerFieldName): string =>
      digest(salt, canonicalTextOf(this.#valueOf(field), exact)).slice(0, 32);
    const metadata = allMetadata ? this.#metadataKeys().map((key): CallerFieldName => `metadata ${key}`) : [];
    const fields = new Set([
      ...isIdentityInKey ? [] : this.#identifyingFields,
      ...readFields,
      ...metadata.filter((field) => this.#isRelevant(field, false)),
    ]);
    return [...fields].sort().map((field) => [field, digestOf(field)]);
  }

  #findIdentifyingFields(): readonly CallerFieldName[] {
    const { account } = this.#reads;
    if (account !== undefined) {
      const claimNames = Object.keys(account.claims ?? {}).filter(isStableClaim);
      return ["account", ...claimNames.map((name): CallerFieldName => `claim ${name}`)];
    }
    // Without an account, credentials identify the caller, because a proxy may have checked them. Cookies are left out,
    // because analytics cookies change all the time.
    const credentialKeys = this.#metadataKeys().filter((key) => key !== "cookie" && isCredential(key));
    return [
      "certificate",
      "metadata muon-account",
      ...credentialKeys.map((key): CallerFieldName => `credential ${key}`),
    ];
  }

  #isRelevant(field: CallerFieldName, byHandler: boolean): boolean {
    const relevantReads = this.#relevantReadsOf(field);
    return relevantReads === "any" || (relevantReads === "handler" && byHandler);
  }

  #relevantReadsOf(field: CallerFieldName): RelevantReads {
    const { attempt, token, client } = this.#comparisonRules;
    const [kind, name] = splitCallerField(field);
    switch (kind) {
      case "metadata":
        // Ignore these two keys, because muon itself reads them while the handler runs: the trace for its log, and the
        // fence for its stores.
        if (name === TRACEPARENT || name === FENCE) return "none";
        if (name === "authorization" && this.#isTokenVerified) return token;
        if (ATTEMPT_METADATA.test(name)) return attempt;
        return CLIENT_METADATA.test(name) ? client : "any";
      case "claim":
        return TOKEN_CLAIMS.test(name) ? token : "any";
      case "address":
        return attempt;
      case "value":
        // Count only the handler's reads, because interceptors put their own state into `ctx.values`, such as the time
        // at which the call began.
        return "handler";
      default:
        return "any";
    }
  }

  /**
   * Whether the account represents the `authorization` that the caller sent: a guard has set an account, and no
   * interceptor has replaced the header.
   */
  get #isTokenVerified(): boolean {
    const { account, sent } = this.#reads;
    return account !== undefined && sent.get("authorization") === this.#metadata.get("authorization");
  }

  #valueOf(field: CallerFieldName): unknown {
    const { account, peer, sent } = this.#reads;
    const [kind, name] = splitCallerField(field);
    const originalAndCurrent = [sent.get(name), this.#metadata.get(name)];
    switch (kind) {
      case "metadata":
        return name === "baggage"
          ? originalAndCurrent.map((value) => baggageWithoutTrace(value))
          : originalAndCurrent;
      case "credential":
        // If the gateway names the account, compare that name instead of a token without claims. Such a token adds no
        // information, and may be renewed.
        return originalAndCurrent.map((value) =>
          stableClaimsOf(value, { scheme: this.#tokenScheme }) ?? sent.get("muon-account") ?? value
        );
      case "claim":
        return this.#toComparable(account?.claims?.[name]);
      case "value":
        return this.#values.get(name);
      case "account":
        // Compare the remaining fields too, because an auth provider may add its own fields to an account.
        return this.#toComparable({ ...account, id: account?.id, scopes: undefined, claims: undefined });
      case "scopes":
        return account?.scopes;
      case "certificate":
        return peer.identity;
      case "address":
        return ipOf(peer);
    }
  }

  #metadataKeys(): readonly string[] {
    return [...this.#reads.sent, ...this.#metadata].map(([key]) => key);
  }
}

/** Returns the fields that have different digests, or are missing on one side. */
export function differingFields(
  a: ReadonlyMap<CallerFieldName, string>,
  b: ReadonlyMap<CallerFieldName, string>,
): readonly CallerFieldName[] {
  return [...new Set([...a.keys(), ...b.keys()])].filter((field) => a.get(field) !== b.get(field));
}

/** Splits a field such as `claim iss` into its kind and its name. */
export function splitCallerField(field: CallerFieldName): readonly [kind: string, name: string] {
  const [kind] = field.split(" ", 1) as [string];
  return [kind, field.slice(kind.length + 1)];
}

function isStableClaim(name: string): boolean {
  return !TOKEN_CLAIMS.test(name) && !SESSION_CLAIMS.test(name) && !SCOPE_CLAIMS.test(name);
}

/** Options of {@link stableClaimsOf}. */
interface ClaimsOptions {
  /** The authorization scheme that is accepted besides `Bearer`. */
  readonly scheme: string;
  /** Serializes the claims. @default {canonical text, in which lists keep their order} */
  readonly toText?: (claims: object) => string | undefined;
  /**
   * Whether a claim is included in the result.
   * @default {all but the times, the ids of the token and its login, and the scopes}
   */
  readonly isStable?: (name: string) => boolean;
}

/**
 * Returns the claims of a JSON Web Token that stay the same when it is renewed, or `undefined` for any other
 * credential. The claims are not verified, so they may be forged. That is safe: code that verifies the token must read
 * it, and then the token's whole text is compared.
 */
export function stableClaimsOf(
  credential: string | undefined,
  { scheme, toText = (claims) => canonicalTextOf(claims, false), isStable: lasts = isStableClaim }:
    ClaimsOptions,
): string | undefined {
  const payload = /^[\w-]+\.([\w-]+)\.[\w-]+$/.exec(tokenIn(credential, scheme) ?? credential ?? "")?.[1];
  if (payload === undefined) return undefined;
  try {
    const claims = JSON.parse(text(fromBase64Url(payload)));
    if (typeof claims.sub !== "string") return undefined;
    return toText(Object.fromEntries(Object.entries(claims).filter(([name]) => lasts(name))));
  } catch {
    return undefined;
  }
}
