/**
 * Decides whether a call with an already used idempotency key comes from the caller that used the key first. Nodes of
 * earlier releases decide that by `varies` alone, so its digests must not change. Further fields of the entry refine
 * the result.
 *
 * @module
 */

import { isCredential, type VerifiedAccount } from "../../runtime/events/event_credentials.ts";
import type { Context } from "../../runtime/model/context.ts";
import type { Metadata } from "../../runtime/model/metadata.ts";
import { tokenScheme } from "../../runtime/model/token_scheme.ts";
import {
  CallerFields,
  differingFields,
  retryComparisonRules,
  splitCallerField,
  stableClaimsOf,
  type VaryingFields,
} from "./caller.ts";
import {
  baggageWithoutTrace,
  cookiesWithoutAnalytics,
  RETRY_METADATA,
  SCOPE_CLAIMS,
  stableMetadataOf,
  TOKEN_CLAIMS,
} from "./changing_fields.ts";
import { contentTextOf, contentTextOfClaims } from "./content.ts";
import { digest } from "./digest.ts";
import { type CallerFieldName, CallerReads, unwatchedMetadataOf } from "./reads.ts";

/** What the entry of an idempotency key stores about its caller, once the handler has ended. */
export interface StoredCaller {
  /** The caller's fields that the handler's outcome depends on. */
  readonly varies?: VaryingFields;
  /**
   * For some fields of `varies`, a second digest that covers only the value's content. A repeated call may match either
   * digest of a field.
   */
  readonly contents?: VaryingFields["fields"];
  /** Digests of the metadata by which a middleware in front of the service may have recognized the caller. */
  readonly sent?: VaryingFields["fields"];
  /** The fields that need not match if the results of the option `compare` match. */
  readonly replaced?: readonly CallerFieldName[];
}

/** What a repeated call is already known to have in common with the first call. */
export interface KnownMatches {
  /** Whether both calls have a result of the option `compare`, and it is the same. */
  readonly compared: boolean;
  /** Whether both have the same digest `request`, which includes the metadata of a caller without an account. */
  readonly request: boolean;
}

/** The caller of a method with `once`. Create the instance after the guards have run, and before the handler. */
export class IdempotencyKeyCaller {
  readonly #fields: CallerFields;
  readonly #reads: CallerReads;
  readonly #idempotencyKey: string;
  readonly #tokenScheme: string;
  /** The content of each field, as text. It is captured in the constructor, because the handler may change a value. */
  readonly #contentsByField = new Map<CallerFieldName, readonly (string | undefined)[]>();
  readonly #sentMetadataDigests: ReadonlyMap<CallerFieldName, string> | undefined;

  /**
   * @param options `mounted`: whether code whose reads muon cannot observe, such as a middleware, may get the request
   *   first and share its async context.
   */
  constructor(context: Context, { key, mounted }: { readonly key: string; readonly mounted: boolean }) {
    this.#fields = new CallerFields(context, retryComparisonRules(key));
    this.#reads = CallerReads.of(context);
    this.#idempotencyKey = key;
    this.#tokenScheme = context.use(tokenScheme);
    const { account, values, sent } = this.#reads;
    for (const [{ name }, value] of values) {
      this.#addContent(`value ${name}`, contentTextOf(value));
    }
    if (account === undefined) this.#addTokens([sent, unwatchedMetadataOf(context.metadata)]);
    else this.#addAccount(account);
    this.#sentMetadataDigests = mounted && account === undefined ? this.#digestsOf(sent) : undefined;
  }

  /** Returns what to store about this caller, based on the reads so far. */
  toStored({ compares: hasCompareResult }: { readonly compares: boolean }): StoredCaller {
    const varies = this.#fields.varies();
    const fields = varies.fields.map(([field]) => field);
    const contents = fields.flatMap((field) => {
      const content = this.#contentDigest(field);
      return content === undefined ? [] : [[field, content] as const];
    });
    return {
      varies,
      contents,
      ...this.#sentMetadataDigests && { sent: [...this.#sentMetadataDigests] },
      ...hasCompareResult && { replaced: fields.filter((field) => this.#isReplaceable(field)) },
    };
  }

  /** Returns the name of a field in which this caller differs from the stored caller, or `undefined` if they match. */
  differenceFrom(
    { varies, contents = [], sent, replaced }: StoredCaller,
    knownMatches: KnownMatches,
  ): string | undefined {
    if (varies === undefined) return undefined;
    const fieldMatches = (field: CallerFieldName): boolean =>
      (knownMatches.compared && replaced?.includes(field)) ||
      contents.some(([stored, content]) => stored === field && content === this.#contentDigest(field));
    const differingField = this.#fields.differencesFrom(varies).find((field) => !fieldMatches(field));
    if (differingField !== undefined || this.#sentMetadataDigests === undefined || knownMatches.compared) {
      return differingField;
    }
    if (sent === undefined) return knownMatches.request ? undefined : "metadata";
    return differingFields(new Map(sent), this.#sentMetadataDigests)[0];
  }

  #addAccount({ claims, scopes, ...otherAccountFields }: VerifiedAccount): void {
    this.#addContent("scopes", contentTextOfClaims({ scopes }));
    for (const [name, claim] of Object.entries(claims ?? {})) {
      if (typeof claim !== "object" && !SCOPE_CLAIMS.test(name)) continue;
      this.#addContent(`claim ${name}`, contentTextOfClaims({ [name]: claim }));
    }
    this.#addContent("account", contentTextOf(otherAccountFields));
  }

  #addTokens(originalAndCurrent: readonly Metadata[]): void {
    for (const [name, value] of originalAndCurrent.flatMap((metadata) => [...metadata])) {
      if (isCredential(name)) {
        this.#addContent(
          `credential ${name}`,
          stableClaimsOf(value, { scheme: this.#tokenScheme, toText: contentTextOfClaims }),
        );
      }
    }
  }

  /** Adds a content to a field. A field has several contents if two keys of `ctx.values` have the same name. */
  #addContent(field: CallerFieldName, content: string | undefined): void {
    this.#contentsByField.set(field, [...this.#contentsByField.get(field) ?? [], content]);
  }

  #contentDigest(field: CallerFieldName): string | undefined {
    const contents = this.#contentsByField.get(field);
    return contents === undefined || contents.includes(undefined)
      ? undefined
      : this.#saltedDigestOf(contents);
  }

  /**
   * Whether the result of the option `compare` may be compared instead of a field. The issuer claim is always compared,
   * because an account's id means nothing without it.
   */
  #isReplaceable(field: CallerFieldName): boolean {
    const [kind, name] = splitCallerField(field);
    return kind === "value" || (kind === "claim" && name !== "iss" && !this.#reads.fields.has(field));
  }

  #digestsOf(metadata: Metadata): ReadonlyMap<CallerFieldName, string> {
    const digests = new Map<CallerFieldName, string>();
    for (const [name, value] of Object.entries(stableMetadataOf(metadata))) {
      const stablePart = stablePartOf(name, value, this.#tokenScheme);
      if (stablePart !== undefined) digests.set(`metadata ${name}`, this.#saltedDigestOf(stablePart));
    }
    return digests;
  }

  /**
   * Returns a digest that is salted with the idempotency key, so that readers of the store cannot test guessed
   * passwords against it.
   */
  #saltedDigestOf(value: unknown): string {
    return digest(this.#idempotencyKey, value).slice(0, 32);
  }
}

/** Returns the part of a header that stays the same in a retry, or `undefined` if there is none. */
function stablePartOf(name: string, value: string, scheme: string): string | undefined {
  if (RETRY_METADATA.test(name)) return undefined;
  if (name === "baggage") return baggageWithoutTrace(value) || undefined;
  if (name === "cookie") return cookiesWithoutAnalytics(value) || undefined;
  // Include the session and scope claims, because a middleware may use them to find the tenant.
  const isStable = (claim: string): boolean => !TOKEN_CLAIMS.test(claim);
  return stableClaimsOf(value, { scheme, toText: contentTextOfClaims, isStable }) ??
    JSON.stringify(value);
}
