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
  TOKEN_CLAIMS,
  unlistedMetadata,
} from "./changing_fields.ts";
import { type Comparable, comparables } from "./comparable.ts";
import { canonical, digest } from "./digest.ts";
import { type Field, Reads, unwatched } from "./reads.ts";

/** What a response depends on besides the input, as it is stored. */
export interface Varies {
  /** The fields, each with a digest of its value. */
  readonly fields: readonly (readonly [Field, string])[];
  /** Whether further metadata would make a difference, too. */
  readonly allMetadata: boolean;
}

/** Which read makes a field count: any, also one that passes it on; only that of the handler; or none. */
type CountedRead = "any" | "handler" | "none";

/** How closely callers are compared. */
export interface Comparison {
  /** For fields that differ in each attempt: traces, request ids and the connection. */
  readonly attempt: CountedRead;
  /** For what a renewal changes in a verified token: its text, times and id. */
  readonly token: CountedRead;
  /** For fields that may differ in a retry: the client's address and program. */
  readonly client: CountedRead;
  /** Whether the order of fields in a value counts. */
  readonly exact: boolean;
  /** Whether the key of a response has {@link CallerFields.identity} already. */
  readonly isIdentityInKey: boolean;
  /** A part of each stored digest. It keeps readers of the store from trying out passwords. @default {none} */
  readonly salt?: string;
}

/** For `cached`, where a needless difference costs only a miss. */
export const FOR_CACHE: Comparison = {
  attempt: "handler",
  token: "any",
  client: "any",
  exact: true,
  isIdentityInKey: true,
};

/** For `once` and an idempotency key, where a needless difference refuses a retry. */
export function forRetries(key: string): Comparison {
  return {
    attempt: "none",
    token: "none",
    client: "handler",
    exact: false,
    isIdentityInKey: false,
    salt: key,
  };
}

/** The caller of one call, as the handler gets to see it. Create it after the guards and before the handler. */
export class CallerFields {
  readonly #reads: Reads;
  readonly #metadata: Metadata;
  readonly #comparison: Comparison;
  readonly #comparable: Comparable;
  readonly #scheme: string;
  /** The values as texts, by the names of their keys. They are taken at once, as the handler may change a value. */
  readonly #values = new Map<string, string>();
  /** The fields that say who calls. They count even if nobody reads them. */
  readonly #identifying: readonly Field[];

  constructor(context: Context, comparison: Comparison) {
    this.#reads = Reads.of(context);
    this.#metadata = unwatched(context.metadata);
    this.#comparison = comparison;
    this.#comparable = context.use(comparables);
    this.#scheme = context.use(tokenScheme);
    for (const [{ name }, value] of this.#reads.values) {
      this.#values.set(
        name,
        (this.#values.get(name) ?? "") + canonical(this.#comparable(value), comparison.exact),
      );
    }
    this.#identifying = this.#findIdentifying();
  }

  /** The id of the caller's account, as a guard or the gateway has verified it. */
  get accountId(): string | undefined {
    return this.#reads.account?.id ?? this.#metadata.get("muon-account");
  }

  /**
   * Returns all that may say who calls, for a key.
   *
   * @param options `mounted`: whether a middleware may get a request first, and share its async context. muon cannot see
   * what that reads, so the host, the certificate and unread metadata count.
   */
  identity({ mounted }: { readonly mounted: boolean } = { mounted: true }): ReadonlyMap<Field, unknown> {
    const { account, sent, peer, extracted } = this.#reads;
    const fields = [...this.#identifying, ...mounted ? ["certificate" as const] : []].sort();
    const identity = new Map(fields.map((field) => [field, this.#valueOf(field)]));
    for (
      const key of Object.keys({ ...unlistedMetadata(sent), ...unlistedMetadata(this.#metadata) }).sort()
    ) {
      const field: Field = `metadata ${key}`;
      // Each token of an account may have its own rights, and the stored fields of an earlier release may lack the token.
      const isToken = key === "authorization" && account !== undefined;
      if (mounted || isToken) identity.set(field, [sent.get(key), this.#metadata.get(key)]);
      else if (extracted.includes(key)) identity.set(field, this.#valueOf(field));
    }
    const destination = destinationOf(peer);
    if (destination !== undefined) identity.set("host", [new URL(destination.url).host, destination.host]);
    return identity;
  }

  /** Returns what the response depends on, according to the reads so far. */
  varies(): Varies {
    const { fields, allMetadata } = this.#reads;
    const read = [...fields].filter(([field, byHandler]) => this.#counts(field, byHandler));
    return { fields: this.#digests(read.map(([field]) => field), allMetadata), allMetadata };
  }

  /** Returns a field in which this call differs from the call that a response was for; `undefined` if there is none. */
  differenceFrom(varies: Varies): Field | undefined {
    return this.differencesFrom(varies)[0];
  }

  /** Returns all fields in which this call differs from the call that a response was for. */
  differencesFrom({ fields, allMetadata }: Varies): readonly Field[] {
    const stored = new Map(fields);
    return differingFields(new Map(this.#digests([...stored.keys()], allMetadata)), stored);
  }

  /** Returns a digest of this call's values in the fields that another response depends on. */
  digestFor({ fields, allMetadata }: Varies): string {
    return digest(this.#digests(fields.map(([field]) => field), allMetadata));
  }

  #digests(read: readonly Field[], allMetadata: boolean): Varies["fields"] {
    const { exact, isIdentityInKey, salt } = this.#comparison;
    const digestOf = (field: Field): string =>
      digest(salt, canonical(this.#valueOf(field), exact)).slice(0, 32);
    const metadata = allMetadata ? this.#keys().map((key): Field => `metadata ${key}`) : [];
    const fields = new Set([
      ...isIdentityInKey ? [] : this.#identifying,
      ...read,
      ...metadata.filter((field) => this.#counts(field, false)),
    ]);
    return [...fields].sort().map((field) => [field, digestOf(field)]);
  }

  #findIdentifying(): readonly Field[] {
    const { account } = this.#reads;
    if (account !== undefined) {
      const claims = Object.keys(account.claims ?? {}).filter(isLastingClaim);
      return ["account", ...claims.map((name): Field => `claim ${name}`)];
    }
    // A proxy may have checked them. Cookies are left out, as those of analytics change all the time.
    const credentials = this.#keys().filter((key) => key !== "cookie" && isCredential(key));
    return ["certificate", "metadata muon-account", ...credentials.map((key): Field => `credential ${key}`)];
  }

  #counts(field: Field, byHandler: boolean): boolean {
    const counted = this.#countedRead(field);
    return counted === "any" || (counted === "handler" && byHandler);
  }

  #countedRead(field: Field): CountedRead {
    const { attempt, token, client } = this.#comparison;
    const [kind, name] = partsOf(field);
    switch (kind) {
      case "metadata":
        // muon reads these two in the handler's name: for its log, and for its stores.
        if (name === TRACEPARENT || name === FENCE) return "none";
        if (name === "authorization" && this.#isTokenVerified) return token;
        if (ATTEMPT_METADATA.test(name)) return attempt;
        return CLIENT_METADATA.test(name) ? client : "any";
      case "claim":
        return TOKEN_CLAIMS.test(name) ? token : "any";
      case "address":
        return attempt;
      case "value":
        // Interceptors keep their own state there, such as the time at which the call began.
        return "handler";
      default:
        return "any";
    }
  }

  /** Whether the account stands for the `authorization` that was sent. */
  get #isTokenVerified(): boolean {
    const { account, sent } = this.#reads;
    return account !== undefined && sent.get("authorization") === this.#metadata.get("authorization");
  }

  #valueOf(field: Field): unknown {
    const { account, peer, sent } = this.#reads;
    const [kind, name] = partsOf(field);
    const sentAndSeen = [sent.get(name), this.#metadata.get(name)];
    switch (kind) {
      case "metadata":
        return name === "baggage" ? sentAndSeen.map((value) => baggageWithoutTrace(value)) : sentAndSeen;
      case "credential":
        // If the gateway names the account, a token without claims says nothing more, and may be renewed.
        return sentAndSeen.map((value) =>
          lastingClaimsIn(value, { scheme: this.#scheme }) ?? sent.get("muon-account") ?? value
        );
      case "claim":
        return this.#comparable(account?.claims?.[name]);
      case "value":
        return this.#values.get(name);
      case "account":
        // A provider may give its accounts further fields.
        return this.#comparable({ ...account, id: account?.id, scopes: undefined, claims: undefined });
      case "scopes":
        return account?.scopes;
      case "certificate":
        return peer.identity;
      case "address":
        return ipOf(peer);
    }
  }

  #keys(): readonly string[] {
    return [...this.#reads.sent, ...this.#metadata].map(([key]) => key);
  }
}

/** Returns the fields that have different digests, or are missing on one side. */
export function differingFields(
  a: ReadonlyMap<Field, string>,
  b: ReadonlyMap<Field, string>,
): readonly Field[] {
  return [...new Set([...a.keys(), ...b.keys()])].filter((field) => a.get(field) !== b.get(field));
}

/** Splits a field such as `claim iss`. */
export function partsOf(field: Field): readonly [kind: string, name: string] {
  const [kind] = field.split(" ", 1) as [string];
  return [kind, field.slice(kind.length + 1)];
}

function isLastingClaim(name: string): boolean {
  return !TOKEN_CLAIMS.test(name) && !SESSION_CLAIMS.test(name) && !SCOPE_CLAIMS.test(name);
}

/** Options of {@link lastingClaimsIn}. */
interface ClaimsOptions {
  /** The scheme that the token may have besides `Bearer`. */
  readonly scheme: string;
  /** Writes the claims. @default {with their lists in the given order} */
  readonly toText?: (claims: object) => string | undefined;
  /** Whether a claim counts. @default {all but the times, the ids of the token and its login, and the scopes} */
  readonly lasts?: (name: string) => boolean;
}

/**
 * Returns the claims of a JSON Web Token that a renewal keeps; `undefined` for another credential. Anybody can have written
 * them. But code that checks the token must read it, and then its whole text counts.
 */
export function lastingClaimsIn(
  credential: string | undefined,
  { scheme, toText = (claims) => canonical(claims, false), lasts = isLastingClaim }: ClaimsOptions,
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
