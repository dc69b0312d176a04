/**
 * Calls the service `muon.discovery` with plain `fetch`, because a registry is created before any RPC client, and must
 * work on the edge.
 *
 * @module
 */

import { messageOf, MuonError, type Status } from "../../base/model/errors.ts";
import { isObject } from "../../base/model/record/record.ts";
import { fetchOf, neverConnected } from "../../base/http/fetch.ts";
import { type Logger, SILENT } from "../../base/log/log.ts";
import { createOwnerProver, OWNER_PROOF } from "../../base/system/owner_proof.ts";
import type { DialTlsOptions, System } from "../../base/system/platform.ts";
import { TokenSource } from "../../base/system/token_source.ts";
import { untilAborted } from "../../base/util/async.ts";
import { readBody } from "../../base/http/body.ts";
import { text, toBase64, utf8 } from "../../base/util/bytes.ts";
import { Ending } from "../internal/ending.ts";
import type { Channel } from "../registry.ts";
import { DISCOVERY_SERVICE } from "./snapshot.ts";

/** How long one server has to respond, in ms. */
const REQUEST_TIMEOUT = 2_000;
/** For how long after a timeout a server is tried only as a last resort, in ms. */
const AVOID_AFTER_TIMEOUT = 10_000;
/** Maximum size of a response, in bytes. */
const MAX_RESPONSE_BYTES = 67_108_864;
/** The HTTP statuses after which trying another server would not help, each with the status of the resulting error. */
const STATUS_BY_HTTP_REFUSAL: Readonly<Record<number, Status>> = {
  400: "invalid_argument",
  401: "unauthenticated",
  403: "permission_denied",
};
const ERROR_ID = "muon.registry";

/**
 * Where `muon.discovery` runs, and how this process authenticates. On the same machine, the user's key file is enough
 * to authenticate.
 */
export interface ServerOptions {
  /** `host:port` or `https://host:port`. Separate several servers with commas. */
  readonly address: string;
  /**
   * Read-only servers, in the same format as `address`. Reads go to these servers, and go to `address` only while none
   * of them has an up-to-date copy.
   *
   * @default {none}
   */
  readonly readers?: string | undefined;
  /** Clock and network. */
  readonly system: System;
  /** The namespace. The servers must have the same namespace. @default {none} */
  readonly namespace?: string | undefined;
  /** A bearer token. @default {none} */
  readonly token?: string | undefined;
  /**
   * An account that obtains and renews tokens with OAuth's client credentials grant. The token endpoint is `url`, or by
   * default `/oauth2/token` on the same servers. @default {none}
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

/** The client for the servers of `muon.discovery`. It calls the first server that responds, and keeps using that server. */
export class DiscoveryServers implements Channel {
  readonly #options: ServerOptions;
  readonly #fetch: typeof fetch;
  readonly #proofFor: ReturnType<typeof createOwnerProver>;
  readonly #tokenSource: TokenSource | undefined;
  readonly #closing = new Ending();
  /** The URLs of the writable and of the read-only servers. In each list, the server that responded last comes first. */
  readonly #urls: { writers: readonly URL[]; readers: readonly URL[] };

  /** For each server's origin, the time of its last timeout. */
  readonly #lastTimeoutAt = new Map<string, number>();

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
    this.#proofFor = createOwnerProver({ system, log });
    this.#tokenSource = login && new TokenSource({ system, log }, () => this.#logIn(login));
  }

  /** @throws {MuonError} `unavailable`, if no server responds; otherwise the error of the service. */
  async call(method: string, input: object): Promise<Json> {
    const token = await this.token();
    const callServer = async (url: URL) => {
      const proof = await this.#proofFor(
        DISCOVERY_SERVICE,
        `${url.hostname}:${url.port || (url.protocol === "https:" ? 443 : 80)}`,
      );
      const { status, json } = await this.#post(new URL(`/${DISCOVERY_SERVICE}.Registry/${method}`, url), {
        body: JSON.stringify({ ...input, namespace: this.#options.namespace }),
        headers: {
          "content-type": "application/json",
          ...(proof === undefined ? {} : { [OWNER_PROOF]: proof }),
          ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
        },
      });
      if (status === 200) return json;
      if (status === 401) this.refused();
      const refusalStatus = STATUS_BY_HTTP_REFUSAL[status];
      if (refusalStatus === undefined) {
        throw new Error(`HTTP ${status} ${json.message ?? ""}`, { cause: status });
      }
      throw new MuonError(
        refusalStatus,
        `The muon registry at ${url.host} refused the call: ${json.message}`,
        {
          id: ERROR_ID,
        },
      );
    };
    return await this.#tryServers(callServer, method === "Snapshot" ? ["readers", "writers"] : ["writers"]);
  }

  async token(): Promise<string | undefined> {
    return await this.#tokenSource?.get() ?? this.#options.token;
  }

  refused(): void {
    this.#tokenSource?.refused();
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
    this.#closing.end(new MuonError("canceled", "The muon registry is closed", { id: ERROR_ID }));
  }

  /**
   * Tries each server until one responds. A `MuonError` counts as a response. A stale copy from a read-only server is
   * returned only if no other server responds.
   */
  async #tryServers<T extends Json>(
    request: (url: URL) => Promise<T>,
    serverKinds: readonly ("readers" | "writers")[] = ["writers"],
  ): Promise<T> {
    const now = this.#options.system.clock.now();
    const servers = serverKinds.flatMap((layer) =>
      this.#urls[layer].map((url) => ({
        layer,
        url,
        isSilent: now - (this.#lastTimeoutAt.get(url.origin) ?? -Infinity) < AVOID_AFTER_TIMEOUT,
      }))
    ).sort((a, b) => Number(a.isSilent) - Number(b.isSilent));
    const reasons: string[] = [];
    let areAllUnimplemented = true;
    let staleResult: T | undefined;
    for (const { layer, url, isSilent } of servers) {
      if (isSilent && staleResult !== undefined) break;
      try {
        const result = await request(url);
        this.#lastTimeoutAt.delete(url.origin);
        if (result.away !== undefined) {
          staleResult ??= result;
          continue;
        }
        this.#urls[layer] = [url, ...this.#urls[layer].filter((other) => other !== url)];
        return result;
      } catch (error) {
        if (error instanceof MuonError && staleResult === undefined) throw error;
        areAllUnimplemented &&= Object(error).cause === 501;
        reasons.push(`${url.host}: ${messageOf(error)}`);
      }
    }
    if (staleResult !== undefined) return staleResult;
    if (areAllUnimplemented) {
      throw new MuonError("unimplemented", `No server accepts the call (${reasons.join("; ")})`, {
        id: ERROR_ID,
      });
    }
    throw new MuonError(
      "unavailable",
      `Cannot reach ${DISCOVERY_SERVICE} (${reasons.join("; ")}). Is muon os running there?`,
      { id: ERROR_ID },
    );
  }

  /** The client credentials grant of {@link https://www.rfc-editor.org/rfc/rfc6749#section-4.4 | RFC 6749 §4.4}. */
  async #logIn(
    { id, secret, url }: NonNullable<ServerOptions["login"]>,
  ): Promise<{ token: string; ttl: number }> {
    const requestToken = async (endpoint: URL) => {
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
        { id: ERROR_ID },
      );
    };
    return await (url === undefined
      ? this.#tryServers((server) => requestToken(new URL("/oauth2/token", server)))
      : requestToken(new URL(url)));
  }

  async #post(url: URL, init: RequestInit): Promise<{ readonly status: number; readonly json: Json }> {
    const controller = new AbortController();
    const { signal } = controller;
    const { clock } = this.#options.system;
    const timer = clock.after(REQUEST_TIMEOUT, () => {
      this.#lastTimeoutAt.set(url.origin, clock.now());
      controller.abort(new Error(`no response within ${REQUEST_TIMEOUT} ms`));
    });
    const request = async () => {
      const response = await this.#fetch(url.href, { ...init, method: "POST", redirect: "manual", signal });
      const body = text(
        await readBody(response, { limit: MAX_RESPONSE_BYTES, what: "answer", id: ERROR_ID }),
      );
      const json: unknown = response.headers.get("content-type")?.includes("json")
        ? JSON.parse(body)
        : undefined;
      if (!isObject(json)) throw new Error(`HTTP ${response.status} without JSON`);
      return { status: response.status, json };
    };
    try {
      return await this.#closing.during(() => untilAborted(request(), signal));
    } catch (error) {
      controller.abort(error);
      throw error;
    } finally {
      timer.cancel();
    }
  }
}

function urlsOf(addresses: string, flag: string): readonly URL[] {
  return addresses.split(",").map((address) => urlOf(address.trim(), flag));
}

function urlOf(address: string, flag: string): URL {
  const fullUrl = /^https?:\/\//.test(address) ? address : /:\d+$/.test(address) ? `http://${address}` : "";
  if (URL.canParse(fullUrl) && new URL(fullUrl).href === `${new URL(fullUrl).origin}/`) {
    return new URL(fullUrl);
  }
  throw new TypeError(
    `The muon registry needs the address of muon os, as ${flag} host:port or https://host:port: current value is ${
      JSON.stringify(address.replace(/.*@/s, "…@"))
    }`,
  );
}
