/**
 * The public keys of a provider of tokens, kept up to date.
 * Source: {@link https://openid.net/specs/openid-connect-discovery-1_0.html | OpenID Connect Discovery}.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Isolate } from "../../runtime/model/resource.ts";
import type { Logger } from "../../runtime/system/log.ts";
import type { System } from "../../runtime/system/platform.ts";
import { fetcher, nameOf, secureUrl } from "../fetch.ts";
import { isPlainObject } from "../freeze.ts";
import { type Recent, recent } from "../recent.ts";
import type { Jwk } from "./jwt.ts";

/** Age at which the keys are fetched again in the background, in ms. */
const REFRESH = 300_000;
/** Age up to which keys are used while the provider is unreachable, in ms. */
const MAX_AGE = 3_600_000;
/** Minimum time between two fetches, in ms. Without it, tokens with made-up key ids would flood the provider. */
const PAUSE = 5_000;

/** Stands for the tenant in the name of Entra's issuer for all tenants. */
export const ANY_TENANT = "{tenantid}";

/** What the provider publishes. */
export interface Published {
  /** Its metadata; empty if only the URL of its keys is known. */
  readonly metadata: Readonly<Record<string, unknown>>;
  /** Its keys. The array stays the same as long as they do. */
  readonly keys: readonly Jwk[];
  /** When it was fetched, in ms on the steady clock. */
  readonly fetched: number;
}

/** Options of {@link Issuer}. */
export interface IssuerOptions {
  /** Whether the URL is that of the keys, and not that of the issuer. */
  readonly isKeySet: boolean;
  /** Whether the metadata must name this URL as the issuer. */
  readonly namesItself: boolean;
  /** The origin at which it needs no TLS: `--auth_http_origin`. @default {none} */
  readonly httpOrigin?: string | undefined;
  /** Names of the flags, for errors: `--auth` and `--auth_issuer`. */
  readonly flags: { readonly url: string; readonly issuer: string };
  /** On the edge, what keeps the keys for later requests. */
  readonly isolate?: Isolate | undefined;
  /** Clock and network. */
  readonly system: System;
  /** Log. */
  readonly log: Logger;
}

/** One provider. */
export class Issuer {
  /** Its URL, without a query or a slash at the end. */
  readonly name: string;
  readonly #url: URL;
  readonly #options: IssuerOptions;
  readonly #fetch: ReturnType<typeof fetcher>;
  readonly #kept: Recent<Published> | undefined;
  /** Set for a while when a request on the edge has begun a fetch. */
  readonly #asked: Recent<true> | undefined;
  #known: Published | undefined;
  #latest: Promise<Published> | undefined;
  #nextFetch = -Infinity;
  #failing = false;

  /** @throws {TypeError} Unless the URL is `https:`, or `http:` on loopback or at `httpOrigin`. */
  constructor(url: string | undefined, options: IssuerOptions) {
    const { httpOrigin, flags } = options;
    const advice = ({ origin }: URL): string =>
      `in a private network, set --auth_http_origin ${origin}` +
      (httpOrigin ? "; its current value is not that origin" : "");
    this.#url = secureUrl(url, flags.url, { httpOrigin, advice });
    this.name = withoutSlash(nameOf(this.#url));
    this.#options = options;
    this.#fetch = fetcher(options.system);
    this.#kept = recent(options, `keys of ${this.#url}`, MAX_AGE);
    this.#asked = recent(options, `fetch of ${this.#url}`, PAUSE);
    this.#known = this.#kept?.get()?.value;
  }

  /** Whether a claim `iss` is this URL. */
  is(issuer: unknown): boolean {
    return typeof issuer === "string" && withoutSlash(issuer) === this.name;
  }

  /** What is known, unless it is too old. */
  get known(): Published | undefined {
    if (this.#known === undefined) return undefined;
    const age = this.#options.system.clock.now() - this.#known.fetched;
    if (age >= REFRESH) void this.refresh();
    return age < MAX_AGE ? this.#known : undefined;
  }

  /**
   * Fetches the keys. During a fetch and shortly after it, returns the result of that fetch.
   *
   * @throws {MuonError} `unavailable` if the provider does not respond; `failed_precondition` if it is none.
   */
  refresh(): Promise<Published> {
    const { log, system: { clock } } = this.#options;
    if (clock.now() < this.#nextFetch) return this.#latest!;
    const kept = this.#asked?.get() && this.#kept?.get();
    if (kept) return Promise.resolve(kept.value);
    this.#asked?.set(true);
    this.#nextFetch = Infinity;
    this.#latest = this.#load().finally(() => this.#nextFetch = clock.now() + PAUSE);
    const ended = this.#latest.then((published) => {
      this.#failing = false;
      this.#kept?.set(published);
    }, (error) => {
      if (this.#known !== undefined && !this.#failing) {
        log.warn("cannot fetch the issuer's keys; known keys are used for up to an hour", { error });
      }
      this.#failing = true;
    });
    this.#options.isolate?.waitUntil(ended);
    return this.#latest;
  }

  /**
   * Returns a URL of the issuer's metadata.
   *
   * @throws {TypeError} Unless it is `https:`, or `http:` on loopback or at the issuer's own origin.
   */
  endpoint(metadata: Published["metadata"], name: "jwks_uri" | "token_endpoint"): URL {
    // The constructor has accepted this origin. That of the option may belong to another issuer.
    return secureUrl(metadata[name], `The ${name} of ${this.name}`, { httpOrigin: this.#url.origin });
  }

  async #load(): Promise<Published> {
    const { isKeySet, system: { clock } } = this.#options;
    const metadata = isKeySet ? {} : await this.#discover();
    const set = await this.#read(isKeySet ? this.#url : this.endpoint(metadata, "jwks_uri"));
    if (!Array.isArray(set.keys) || !set.keys.every(isPlainObject)) {
      throw this.#misconfigured("it publishes no keys");
    }
    // Verified tokens stay in the cache as long as this array stays the same.
    const keys = JSON.stringify(set.keys) === JSON.stringify(this.#known?.keys)
      ? this.#known!.keys
      : set.keys;
    return this.#known = { metadata, keys, fetched: clock.now() };
  }

  async #discover(): Promise<Record<string, unknown>> {
    const { namesItself, flags } = this.#options;
    const metadata = await this.#read(new URL(`${this.name}/.well-known/openid-configuration`));
    if (!namesItself || this.is(metadata.issuer)) return metadata;
    const advice = String(metadata.issuer).includes(ANY_TENANT)
      ? `. List the issuers of your tenants in ${flags.issuer}`
      : "";
    throw this.#misconfigured(`it names the issuer ${JSON.stringify(metadata.issuer)}${advice}`);
  }

  async #read(url: URL): Promise<Record<string, unknown>> {
    const { status, body } = await this.#fetch(url);
    const found = status === 200 ? objectOf(body) : undefined;
    if (found !== undefined) return found;
    throw this.#misconfigured(
      `${nameOf(url)} returns ${status === 200 ? "no JSON object" : `HTTP ${status}`}`,
    );
  }

  #misconfigured(why: string): MuonError {
    const { isKeySet, flags } = this.#options;
    const what = isKeySet ? "the URL of a key set" : "the issuer URL of an OpenID provider";
    return new MuonError("failed_precondition", `${flags.url} ${this.name} is not ${what}: ${why}`, {
      id: "muon.auth",
    });
  }
}

function withoutSlash(url: string): string {
  return url.replace(/\/$/, "");
}

/** Parses the body of a response; `undefined` if it is no JSON object. */
export function objectOf(json: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(json);
    return isPlainObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}
