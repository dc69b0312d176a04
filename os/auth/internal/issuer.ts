/**
 * Fetches the public keys of an identity provider, and keeps them up to date. Source:
 * {@link https://openid.net/specs/openid-connect-discovery-1_0.html | OpenID Connect Discovery}.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Isolate } from "../../../runtime/base/model/resource.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { fetcher, secureUrl, urlWithoutQuery } from "../../shared/fetch.ts";
import { isPlainObject } from "../../shared/freeze.ts";
import { type IsolateCacheSlot, isolateCacheSlot } from "../../shared/recent.ts";
import type { Jwk } from "../jwt.ts";

/** Age at which the keys are fetched again in the background, in ms. */
const KEY_REFRESH_AGE = 300_000;
/** Age up to which keys are used while the provider is unreachable, in ms. */
const MAX_KEY_AGE = 3_600_000;
/** Minimum time between two fetches, in ms. Without it, tokens with made-up key ids would flood the provider. */
const MIN_FETCH_INTERVAL = 5_000;

/** The placeholder for the tenant id in the issuer name that Microsoft Entra uses for all tenants. */
export const ANY_TENANT = "{tenantid}";

/** The metadata and the public keys that an identity provider publishes. */
export interface PublishedKeys {
  /** The provider's OpenID metadata; empty if only the URL of its keys is known. */
  readonly metadata: Readonly<Record<string, unknown>>;
  /** The provider's public keys. The array keeps its identity as long as the keys do not change. */
  readonly keys: readonly Jwk[];
  /** When the keys were fetched, in ms on the monotonic clock. */
  readonly fetchedAt: number;
}

/** Options of {@link Issuer}. */
export interface IssuerOptions {
  /** Whether the URL points directly to a key set instead of to an issuer. */
  readonly isKeySet: boolean;
  /** Whether the `issuer` in the provider's metadata must equal the configured URL. */
  readonly requiresMatchingIssuer: boolean;
  /** An origin at which the provider may use plain `http:`, from `--auth_http_origin`. @default {none} */
  readonly httpOrigin?: string | undefined;
  /** The names of the flags that error messages mention, such as `--auth` and `--auth_issuer`. */
  readonly flags: { readonly url: string; readonly issuer: string };
  /** On the edge, the isolate whose memory caches the keys for later requests. */
  readonly isolate?: Isolate | undefined;
  /** The system that provides the clock and the network. */
  readonly system: System;
  /** The logger for warnings. */
  readonly log: Logger;
}

/** One identity provider, with its cached keys. */
export class Issuer {
  /** The provider's URL, without a query or a trailing slash. */
  readonly name: string;
  readonly #url: URL;
  readonly #options: IssuerOptions;
  readonly #fetch: ReturnType<typeof fetcher>;
  readonly #isolateCache: IsolateCacheSlot<PublishedKeys> | undefined;
  /** On the edge, marks for a short time that some request has begun to fetch the keys. */
  readonly #recentFetchMark: IsolateCacheSlot<true> | undefined;
  #cachedKeys: PublishedKeys | undefined;
  #latestFetch: Promise<PublishedKeys> | undefined;
  #nextFetchAt = -Infinity;
  #isFailing = false;

  /** @throws {TypeError} Unless the URL is `https:`, or `http:` on loopback or at `httpOrigin`. */
  constructor(url: string | undefined, options: IssuerOptions) {
    const { httpOrigin, flags } = options;
    const advice = ({ origin }: URL): string =>
      `in a private network, set --auth_http_origin ${origin}` +
      (httpOrigin ? "; its current value is not that origin" : "");
    this.#url = secureUrl(url, flags.url, { httpOrigin, advice });
    this.name = withoutTrailingSlash(urlWithoutQuery(this.#url));
    this.#options = options;
    this.#fetch = fetcher(options.system);
    this.#isolateCache = isolateCacheSlot(options, `keys of ${this.#url}`, MAX_KEY_AGE);
    this.#recentFetchMark = isolateCacheSlot(options, `fetch of ${this.#url}`, MIN_FETCH_INTERVAL);
    this.#cachedKeys = this.#isolateCache?.get()?.value;
  }

  /** Whether the value of a claim `iss` names this provider. */
  is(issuer: unknown): boolean {
    return typeof issuer === "string" && withoutTrailingSlash(issuer) === this.name;
  }

  /**
   * The cached metadata and keys, or `undefined` if they are missing or too old. Reading this starts a background
   * refresh when one is due.
   */
  get cachedKeys(): PublishedKeys | undefined {
    if (this.#cachedKeys === undefined) return undefined;
    const age = this.#options.system.clock.now() - this.#cachedKeys.fetchedAt;
    if (age >= KEY_REFRESH_AGE) void this.refresh();
    return age < MAX_KEY_AGE ? this.#cachedKeys : undefined;
  }

  /**
   * Fetches the keys. During a fetch and shortly after it, returns the result of that fetch.
   *
   * @throws {MuonError} `unavailable` if the provider does not respond; `failed_precondition` if the URL does not lead
   *   to a provider.
   */
  refresh(): Promise<PublishedKeys> {
    const { log, system: { clock } } = this.#options;
    if (clock.now() < this.#nextFetchAt) return this.#latestFetch!;
    const cachedKeys = this.#recentFetchMark?.get() && this.#isolateCache?.get();
    if (cachedKeys) return Promise.resolve(cachedKeys.value);
    this.#recentFetchMark?.set(true);
    this.#nextFetchAt = Infinity;
    this.#latestFetch = this.#loadKeys().finally(() => this.#nextFetchAt = clock.now() + MIN_FETCH_INTERVAL);
    const whenSettled = this.#latestFetch.then((published) => {
      this.#isFailing = false;
      this.#isolateCache?.set(published);
    }, (error) => {
      if (this.#cachedKeys !== undefined && !this.#isFailing) {
        log.warn("cannot fetch the issuer's keys; known keys are used for up to an hour", { error });
      }
      this.#isFailing = true;
    });
    this.#options.isolate?.waitUntil(whenSettled);
    return this.#latestFetch;
  }

  /**
   * Returns the URL of an endpoint that is named in the issuer's metadata.
   *
   * @throws {TypeError} Unless the URL is `https:`, or `http:` on loopback or at the issuer's own origin.
   */
  endpoint(metadata: PublishedKeys["metadata"], name: "jwks_uri" | "token_endpoint"): URL {
    // Allow `http:` at this issuer's own origin, which the constructor has accepted. The option `httpOrigin` may belong
    // to another issuer.
    return secureUrl(metadata[name], `The ${name} of ${this.name}`, { httpOrigin: this.#url.origin });
  }

  async #loadKeys(): Promise<PublishedKeys> {
    const { isKeySet, system: { clock } } = this.#options;
    const metadata = isKeySet ? {} : await this.#discoverMetadata();
    const keySet = await this.#fetchJson(isKeySet ? this.#url : this.endpoint(metadata, "jwks_uri"));
    if (!Array.isArray(keySet.keys) || !keySet.keys.every(isPlainObject)) {
      throw this.#misconfigurationError("it publishes no keys");
    }
    // Reuse the old array if the keys are unchanged, because verified tokens stay cached only as long as the array
    // keeps its identity.
    const keys = JSON.stringify(keySet.keys) === JSON.stringify(this.#cachedKeys?.keys)
      ? this.#cachedKeys!.keys
      : keySet.keys;
    return this.#cachedKeys = { metadata, keys, fetchedAt: clock.now() };
  }

  async #discoverMetadata(): Promise<Record<string, unknown>> {
    const { requiresMatchingIssuer, flags } = this.#options;
    const metadata = await this.#fetchJson(new URL(`${this.name}/.well-known/openid-configuration`));
    if (!requiresMatchingIssuer || this.is(metadata.issuer)) return metadata;
    const advice = String(metadata.issuer).includes(ANY_TENANT)
      ? `. List the issuers of your tenants in ${flags.issuer}`
      : "";
    throw this.#misconfigurationError(`it names the issuer ${JSON.stringify(metadata.issuer)}${advice}`);
  }

  async #fetchJson(url: URL): Promise<Record<string, unknown>> {
    const { status, body } = await this.#fetch(url);
    const json = status === 200 ? parseJsonObject(body) : undefined;
    if (json !== undefined) return json;
    throw this.#misconfigurationError(
      `${urlWithoutQuery(url)} returns ${status === 200 ? "no JSON object" : `HTTP ${status}`}`,
    );
  }

  #misconfigurationError(reason: string): MuonError {
    const { isKeySet, flags } = this.#options;
    const expectation = isKeySet ? "the URL of a key set" : "the issuer URL of an OpenID provider";
    return new MuonError(
      "failed_precondition",
      `${flags.url} ${this.name} is not ${expectation}: ${reason}`,
      {
        id: "muon.auth",
      },
    );
  }
}

function withoutTrailingSlash(url: string): string {
  return url.replace(/\/$/, "");
}

/** Parses the body of a response. Returns `undefined` if the body is not a JSON object. */
export function parseJsonObject(json: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(json);
    return isPlainObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}
