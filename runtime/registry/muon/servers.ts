/**
 * Calls the service `muon.discovery` with `fetch`. A registry exists before any client, and must work on the edge.
 *
 * @module
 */

import { messageOf, MuonError, type Status } from "../../model/errors.ts";
import { isObject } from "../../model/record/record.ts";
import { fetchOf, neverConnected } from "../../system/fetch.ts";
import { type Logger, SILENT } from "../../system/log.ts";
import { OWNER_PROOF, ownerProofs } from "../../system/owner_proof.ts";
import type { DialTlsOptions, System } from "../../system/platform.ts";
import { TokenSource } from "../../system/token_source.ts";
import { untilAborted } from "../../util/async.ts";
import { readBody } from "../../util/body.ts";
import { text, toBase64, utf8 } from "../../util/bytes.ts";
import { Ending } from "../../util/ending.ts";
import type { Channel } from "./channel.ts";
import { DISCOVERY } from "./snapshot.ts";

/** How long one server has to respond, in ms. */
const TIMEOUT = 2_000;
/** How long a server that has not responded in time is only the last resort, in ms. */
const AVOIDED = 10_000;
/** Largest response, in bytes. */
const LIMIT = 67_108_864;
/** Responses after which another server would not help, by their HTTP status. */
const REFUSALS: Readonly<Record<number, Status>> = {
  400: "invalid_argument",
  401: "unauthenticated",
  403: "permission_denied",
};
const ID = "muon.registry";

/** Where `muon.discovery` runs, and how this process proves who it is. On the same machine, the user's key file does. */
export interface ServerOptions {
  /** `host:port` or `https://host:port`; several with commas between them. */
  readonly address: string;
  /**
   * Read-only servers, in the same form. Reads go there, and to `address` only while none of them has a current copy.
   *
   * @default {none}
   */
  readonly readers?: string | undefined;
  /** Clock and network. */
  readonly system: System;
  /** The namespace, which the servers must have as well. @default {none} */
  readonly namespace?: string | undefined;
  /** A bearer token. @default {none} */
  readonly token?: string | undefined;
  /**
   * An account that gets and renews tokens by OAuth's client credentials, at `url`. Without `url`, at `/oauth2/token` of
   * the same servers. @default {none}
   */
  readonly login?:
    | { readonly id: string; readonly secret: string; readonly url?: string | undefined }
    | undefined;
  /** Certificates for `https`. @default {the system's authorities} */
  readonly tls?: DialTlsOptions | undefined;
  /** Logs when the servers become unreachable. @default {no log} */
  readonly log?: Logger;
}

type Json = Readonly<Record<string, unknown>>;

/** Calls the first server that responds, and stays with it. */
export class Servers implements Channel {
  readonly #options: ServerOptions;
  readonly #fetch: typeof fetch;
  readonly #proofFor: ReturnType<typeof ownerProofs>;
  readonly #tokens: TokenSource | undefined;
  readonly #closing = new Ending();
  /** In each layer, the one that responded last is the first. */
  readonly #urls: { writers: readonly URL[]; readers: readonly URL[] };

  /** When a server last let a request time out, by its origin. */
  readonly #silent = new Map<string, number>();

  /** @throws {TypeError} If an address is invalid. */
  constructor(options: ServerOptions) {
    const { address, readers, system, login, tls, log = SILENT } = options;
    if (login?.url !== undefined && !(login.url.startsWith("https://") && URL.canParse(login.url))) {
      throw new TypeError(
        "The token URL of the muon registry must be an https URL, because it receives a secret",
      );
    }
    this.#options = options;
    this.#urls = {
      writers: urlsOf(address, "--registry_address"),
      readers: readers ? urlsOf(readers, "--discovery_readers") : [],
    };
    this.#fetch = fetchOf(system.platform, tls);
    this.#proofFor = ownerProofs({ system, log });
    this.#tokens = login && new TokenSource({ system, log }, () => this.#logIn(login));
  }

  /** @throws {MuonError} `unavailable`, if no server responds; otherwise the error of the service. */
  async call(method: string, input: object): Promise<Json> {
    const token = await this.token();
    const ask = async (url: URL) => {
      const proof = await this.#proofFor(
        DISCOVERY,
        `${url.hostname}:${url.port || (url.protocol === "https:" ? 443 : 80)}`,
      );
      const { status, json } = await this.#post(new URL(`/${DISCOVERY}.Registry/${method}`, url), {
        body: JSON.stringify({ ...input, namespace: this.#options.namespace }),
        headers: {
          "content-type": "application/json",
          ...(proof === undefined ? {} : { [OWNER_PROOF]: proof }),
          ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
        },
      });
      if (status === 200) return json;
      if (status === 401) this.refused();
      const refusal = REFUSALS[status];
      if (refusal === undefined) {
        throw new Error(`HTTP ${status} ${json.message ?? ""}`, { cause: status });
      }
      throw new MuonError(refusal, `The muon registry at ${url.host} refused the call: ${json.message}`, {
        id: ID,
      });
    };
    return await this.#anyServer(ask, method === "Snapshot" ? ["readers", "writers"] : ["writers"]);
  }

  async token(): Promise<string | undefined> {
    return await this.#tokens?.get() ?? this.#options.token;
  }

  refused(): void {
    this.#tokens?.refused();
  }

  async send(path: string, init: RequestInit): Promise<Response> {
    let failure: unknown;
    for (const url of this.#urls.writers) {
      try {
        return await this.#fetch(url.origin + path, init);
      } catch (error) {
        failure = error;
        this.#urls.writers = [...this.#urls.writers.filter((other) => other !== url), url];
        if (!neverConnected(error) || init.body instanceof ReadableStream) break;
      }
    }
    throw failure;
  }

  close(): void {
    this.#closing.end(new MuonError("canceled", "The muon registry is closed", { id: ID }));
  }

  /** Tries each server until one responds. A `MuonError` counts as a response, and an old copy does if there is no other. */
  async #anyServer<T extends Json>(
    request: (url: URL) => Promise<T>,
    layers: readonly ("readers" | "writers")[] = ["writers"],
  ): Promise<T> {
    const now = this.#options.system.clock.now();
    const servers = layers.flatMap((layer) =>
      this.#urls[layer].map((url) => ({
        layer,
        url,
        isSilent: now - (this.#silent.get(url.origin) ?? -Infinity) < AVOIDED,
      }))
    ).sort((a, b) => Number(a.isSilent) - Number(b.isSilent));
    const reasons: string[] = [];
    let unimplemented = true;
    let old: T | undefined;
    for (const { layer, url, isSilent } of servers) {
      if (isSilent && old !== undefined) break;
      try {
        const result = await request(url);
        this.#silent.delete(url.origin);
        if (result.away !== undefined) {
          old ??= result;
          continue;
        }
        this.#urls[layer] = [url, ...this.#urls[layer].filter((other) => other !== url)];
        return result;
      } catch (error) {
        if (error instanceof MuonError && old === undefined) throw error;
        unimplemented &&= Object(error).cause === 501;
        reasons.push(`${url.host}: ${messageOf(error)}`);
      }
    }
    if (old !== undefined) return old;
    if (unimplemented) {
      throw new MuonError("unimplemented", `No server accepts the call (${reasons.join("; ")})`, { id: ID });
    }
    throw new MuonError(
      "unavailable",
      `Cannot reach ${DISCOVERY} (${reasons.join("; ")}). Is muon os running there?`,
      { id: ID },
    );
  }

  /** The client credentials grant of {@link https://www.rfc-editor.org/rfc/rfc6749#section-4.4 | RFC 6749 §4.4}. */
  async #logIn(
    { id, secret, url }: NonNullable<ServerOptions["login"]>,
  ): Promise<{ token: string; ttl: number }> {
    const at = async (endpoint: URL) => {
      const { status, json: { access_token: token, expires_in: seconds, error } } = await this.#post(
        endpoint,
        {
          body: "grant_type=client_credentials",
          headers: {
            "content-type": "application/x-www-form-urlencoded",
            authorization: `Basic ${
              toBase64(utf8(`${encodeURIComponent(id)}:${encodeURIComponent(secret)}`))
            }`,
          },
        },
      );
      if (typeof token === "string") return { token, ttl: 1_000 * (Number(seconds) || 300) };
      if (status >= 500) throw new Error(`HTTP ${status}`);
      throw new MuonError(
        "unauthenticated",
        `${endpoint.host} issues no token for "${id}": ${
          error ?? `HTTP ${status}`
        }. Check the id and the secret`,
        { id: ID },
      );
    };
    return await (url === undefined
      ? this.#anyServer((server) => at(new URL("/oauth2/token", server)))
      : at(new URL(url)));
  }

  async #post(url: URL, init: RequestInit): Promise<{ readonly status: number; readonly json: Json }> {
    const over = new AbortController();
    const { signal } = over;
    const { clock } = this.#options.system;
    const timer = clock.after(TIMEOUT, () => {
      this.#silent.set(url.origin, clock.now());
      over.abort(new Error(`no response within ${TIMEOUT} ms`));
    });
    const request = async () => {
      const response = await this.#fetch(url.href, { ...init, method: "POST", redirect: "manual", signal });
      const body = text(await readBody(response, { limit: LIMIT, what: "answer", id: ID }));
      const json: unknown = response.headers.get("content-type")?.includes("json")
        ? JSON.parse(body)
        : undefined;
      if (!isObject(json)) throw new Error(`HTTP ${response.status} without JSON`);
      return { status: response.status, json };
    };
    try {
      return await this.#closing.during(() => untilAborted(request(), signal));
    } catch (error) {
      over.abort(error);
      throw error;
    } finally {
      timer.cancel();
    }
  }
}

function urlsOf(addresses: string, flag: string): readonly URL[] {
  return addresses.split(",").map((one) => urlOf(one.trim(), flag));
}

function urlOf(address: string, flag: string): URL {
  const whole = /^https?:\/\//.test(address) ? address : /:\d+$/.test(address) ? `http://${address}` : "";
  if (URL.canParse(whole) && new URL(whole).href === `${new URL(whole).origin}/`) return new URL(whole);
  throw new TypeError(
    `The muon registry needs the address of muon os, as ${flag} host:port or https://host:port: current value is ${
      JSON.stringify(address.replace(/.*@/s, "…@"))
    }`,
  );
}
