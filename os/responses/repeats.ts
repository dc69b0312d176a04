/**
 * Decides whether a call with a used idempotency key comes from the caller who has used it. Nodes of earlier releases
 * decide that by `varies` alone, so its digests stay as they are, and further fields of an entry refine the result.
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
  forRetries,
  lastingClaimsIn,
  partsOf,
  type Varies,
} from "./caller.ts";
import {
  baggageWithoutTrace,
  cookiesWithoutAnalytics,
  RETRY_METADATA,
  SCOPE_CLAIMS,
  TOKEN_CLAIMS,
  unlistedMetadata,
} from "./changing_fields.ts";
import { contentOf, contentOfClaims } from "./content.ts";
import { digest } from "./digest.ts";
import { type Field, Reads, unwatched } from "./reads.ts";

/** What an entry has about its caller, once the handler has ended. */
export interface StoredCaller {
  /** What the ending depends on. */
  readonly varies?: Varies;
  /** Digests of the content of some of those fields. A repeat may match either digest of a field. */
  readonly contents?: Varies["fields"];
  /** The metadata by which a middleware in front may have recognized the caller. */
  readonly sent?: Varies["fields"];
  /** The fields that the result of the option `compare` stands for. */
  readonly replaced?: readonly Field[];
}

/** What a repeat is already known to share with the first call. */
export interface Agreement {
  /** Whether both calls have a result of the option `compare`, and it is the same. */
  readonly compared: boolean;
  /** Whether both have the same digest `request`, which includes the metadata of a caller without an account. */
  readonly request: boolean;
}

/** The caller of a method with `once`. Create it after the guards and before the handler. */
export class RepeatingCaller {
  readonly #fields: CallerFields;
  readonly #reads: Reads;
  readonly #key: string;
  readonly #scheme: string;
  /** They are taken at once, as the handler may change a value. */
  readonly #contents = new Map<Field, readonly (string | undefined)[]>();
  readonly #sent: ReadonlyMap<Field, string> | undefined;

  /** @param options `mounted`: whether code that muon cannot watch may get a request first, and share its async context. */
  constructor(context: Context, { key, mounted }: { readonly key: string; readonly mounted: boolean }) {
    this.#fields = new CallerFields(context, forRetries(key));
    this.#reads = Reads.of(context);
    this.#key = key;
    this.#scheme = context.use(tokenScheme);
    const { account, values, sent } = this.#reads;
    for (const [{ name }, value] of values) {
      this.#addContent(`value ${name}`, contentOf(value));
    }
    if (account === undefined) this.#addTokens([sent, unwatched(context.metadata)]);
    else this.#addAccount(account);
    this.#sent = mounted && account === undefined ? this.#digestsOf(sent) : undefined;
  }

  /** Returns what to store, according to the reads so far. */
  toStored({ compares }: { readonly compares: boolean }): StoredCaller {
    const varies = this.#fields.varies();
    const fields = varies.fields.map(([field]) => field);
    const contents = fields.flatMap((field) => {
      const content = this.#contentDigest(field);
      return content === undefined ? [] : [[field, content] as const];
    });
    return {
      varies,
      contents,
      ...this.#sent && { sent: [...this.#sent] },
      ...compares && { replaced: fields.filter((field) => this.#isReplaceable(field)) },
    };
  }

  /** Names something in which this caller differs from that of an entry; `undefined` if there is nothing. */
  differenceFrom(
    { varies, contents = [], sent, replaced }: StoredCaller,
    agrees: Agreement,
  ): string | undefined {
    if (varies === undefined) return undefined;
    const matches = (field: Field): boolean =>
      (agrees.compared && replaced?.includes(field)) ||
      contents.some(([stored, content]) => stored === field && content === this.#contentDigest(field));
    const different = this.#fields.differencesFrom(varies).find((field) => !matches(field));
    if (different !== undefined || this.#sent === undefined || agrees.compared) return different;
    if (sent === undefined) return agrees.request ? undefined : "metadata";
    return differingFields(new Map(sent), this.#sent)[0];
  }

  #addAccount({ claims, scopes, ...others }: VerifiedAccount): void {
    this.#addContent("scopes", contentOfClaims({ scopes }));
    for (const [name, claim] of Object.entries(claims ?? {})) {
      if (typeof claim !== "object" && !SCOPE_CLAIMS.test(name)) continue;
      this.#addContent(`claim ${name}`, contentOfClaims({ [name]: claim }));
    }
    this.#addContent("account", contentOf(others));
  }

  #addTokens(sentAndSeen: readonly Metadata[]): void {
    for (const [name, value] of sentAndSeen.flatMap((metadata) => [...metadata])) {
      if (isCredential(name)) {
        this.#addContent(
          `credential ${name}`,
          lastingClaimsIn(value, { scheme: this.#scheme, toText: contentOfClaims }),
        );
      }
    }
  }

  /** A field has several contents if two keys of values have the same name. */
  #addContent(field: Field, content: string | undefined): void {
    this.#contents.set(field, [...this.#contents.get(field) ?? [], content]);
  }

  #contentDigest(field: Field): string | undefined {
    const contents = this.#contents.get(field);
    return contents === undefined || contents.includes(undefined) ? undefined : this.#digest(contents);
  }

  /** The issuer stays, because the id of an account means nothing without it. */
  #isReplaceable(field: Field): boolean {
    const [kind, name] = partsOf(field);
    return kind === "value" || (kind === "claim" && name !== "iss" && !this.#reads.fields.has(field));
  }

  #digestsOf(metadata: Metadata): ReadonlyMap<Field, string> {
    const digests = new Map<Field, string>();
    for (const [name, value] of Object.entries(unlistedMetadata(metadata))) {
      const lasting = lastingPartOf(name, value, this.#scheme);
      if (lasting !== undefined) digests.set(`metadata ${name}`, this.#digest(lasting));
    }
    return digests;
  }

  /** The key keeps readers of the store from trying out passwords. */
  #digest(value: unknown): string {
    return digest(this.#key, value).slice(0, 32);
  }
}

/** Returns the part of a header that a retry keeps; `undefined` if there is none. */
function lastingPartOf(name: string, value: string, scheme: string): string | undefined {
  if (RETRY_METADATA.test(name)) return undefined;
  if (name === "baggage") return baggageWithoutTrace(value) || undefined;
  if (name === "cookie") return cookiesWithoutAnalytics(value) || undefined;
  // A middleware may find the tenant by the login or the scopes.
  const lasts = (claim: string): boolean => !TOKEN_CLAIMS.test(claim);
  return lastingClaimsIn(value, { scheme, toText: contentOfClaims, lasts }) ?? JSON.stringify(value);
}
