/**
 * A small client for etcd 3.4 or later, which uses etcd's JSON gateway:
 * {@link https://etcd.io/docs/v3.6/dev-guide/api_grpc_gateway/}.
 *
 * @module
 */

import { type AddressFormat, parseAddress } from "../../../runtime/base/system/server_address.ts";
import { type EngineFailure, failureOf } from "../../../runtime/base/system/server_errors.ts";
import { HttpCluster, type HttpRequest, type HttpResponse, type HttpWaitOptions } from "../../shared/http.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { fromBase64, text, toBase64, utf8 } from "../../../runtime/base/util/bytes.ts";

/** The address of a local etcd server with default settings. */
const DEFAULT_SERVER = "127.0.0.1:2379";

const ADDRESS_FORMAT: AddressFormat = {
  engine: "etcd",
  usage: "host:port, or https://user:password@host:port for TLS, or unix:///path",
  sockets: true,
  port: 2379,
  schemes: { http: { secure: false }, https: { secure: true } },
  urls: true,
};

/** The command-line flags that the etcd registry and the etcd store share. */
export const ETCD_FLAGS = {
  etcd_username: { type: "string", help: "User for etcd", env: "ETCD_USERNAME" },
  etcd_password: { type: "string", help: "Password for etcd", env: "ETCD_PASSWORD" },
} as const;

/**
 * Maps etcd's error messages to a kind of failure and optional advice. The first match wins. Source:
 * `api/v3rpc/rpctypes/error.go` of etcd.
 */
const FAILURE_PATTERNS: readonly (readonly [RegExp, EngineFailure, string?])[] = [
  [/authentication failed|invalid auth token|user name is empty|revision (of|in) auth store is old/, "login"],
  [
    /CommonName of client/,
    "login",
    "With users, etcd's HTTP API takes only a client certificate without a CN: use such a one, and a password",
  ],
  [/permission denied/, "denied"],
  [
    /database space exceeded/,
    "full",
    'Delete entries, then run "etcdctl compact", "defrag" and "alarm disarm"',
  ],
  // etcd refuses these requests before they reach its Raft log, so they have had no effect.
  [/etcdserver: (no leader|too many requests|rpc not supported for learner)/, "unreachable"],
];

/** Options of {@link EtcdClient}. */
export interface EtcdOptions {
  /**
   * The servers of a cluster: `host:port`, or `https://user:password@host:port` for TLS. Separate several servers with
   * commas.
   *
   * @default {"127.0.0.1:2379"}
   */
  readonly address?: string | undefined;
  /** The user name, if the address contains none. @default {no user} */
  readonly username?: string | undefined;
  /** The password, if the address contains none. */
  readonly password?: string | undefined;
  /** The function that sends the HTTP requests. */
  readonly fetch: typeof globalThis.fetch;
  /** The clock for timeouts. */
  readonly clock: Clock;
}

/** A key with its value. */
export interface EtcdPair {
  /** The key. */
  readonly key: string;
  /** The value. Empty if the read requested only keys. */
  readonly value: Uint8Array;
  /** The store's revision when the key was last written. */
  readonly revision: string;
  /** The id of the key's lease, or `"0"` for none. */
  readonly lease: string;
}

/** A range of keys: a single `key`, or all keys that begin with `prefix`. */
export type EtcdRange = { readonly key: string } | { readonly prefix: string };

/** A key and its value in etcd's wire format, in which 64-bit numbers are strings. */
export interface RawPair {
  /** The key, in base64. */
  readonly key: string;
  /** The value, in base64. */
  readonly value?: string;
  /** The revision of the key's last change. */
  readonly mod_revision: string;
  /** The id of the key's lease. */
  readonly lease?: string;
}

/** The response of `kv/range`. */
export interface RawRange {
  /** The store's current revision, and the id of the cluster. */
  readonly header: { readonly revision: string; readonly cluster_id: string };
  /** The keys that were found, with their values. */
  readonly kvs?: readonly RawPair[];
  /** Whether the range has more keys than the limit allowed. */
  readonly more?: boolean;
  /** The number of keys in the range, regardless of the limit and the filters. */
  readonly count?: string;
}

/** A change of a key. */
export interface RawEvent {
  /** `"DELETE"` for a deletion. Absent for a write. */
  readonly type?: "DELETE";
  /** The key after the change. */
  readonly kv: RawPair;
}

/** One line of a streamed response. */
interface StreamLine<T> {
  readonly result?: T;
  readonly error?: { readonly message?: string };
}

/** Sends requests to an etcd cluster. Methods reject with an `EngineError`. */
export class EtcdClient {
  /** The addresses of the servers, without passwords, for error and log messages. */
  readonly servers: string;
  readonly #cluster: HttpCluster;
  readonly #credentials: { readonly name: string; readonly password: string } | undefined;
  #token: Promise<string> | undefined;

  /** @throws {TypeError} If the address is invalid. */
  constructor({ address = DEFAULT_SERVER, username, password, fetch, clock }: EtcdOptions) {
    const { servers, ...login } = parseAddress(address, ADDRESS_FORMAT);
    const userName = login.user || username;
    this.#credentials = userName ? { name: userName, password: login.password || password || "" } : undefined;
    this.#cluster = new HttpCluster({
      engine: "etcd",
      servers,
      ping: "/version",
      judge: classifyFailure,
      fetch,
      clock,
    });
    this.servers = this.#cluster.servers;
  }

  /** Calls an API method that is safe to repeat, such as `kv/range`. */
  async call<T>(method: string, body: unknown, wait?: HttpWaitOptions): Promise<T> {
    const request = requestOf(method, body, wait);
    return this.#cluster.json(await this.#sendWithToken(request, (request) => this.#cluster.read(request)));
  }

  /** Calls an API method that must not run twice. If the call fails but may have run, the error's failure is `unknown`. */
  async write<T>(method: string, body: unknown, wait?: HttpWaitOptions): Promise<T> {
    const request = requestOf(method, body, wait);
    return this.#cluster.json(await this.#sendWithToken(request, (request) => this.#cluster.write(request)));
  }

  /**
   * Reads at most 128 ranges of keys. With `keysOnly`, the values are left out.
   *
   * @returns The keys, sorted, and the cluster's id, which changes if the cluster is recreated.
   */
  async read(
    ranges: readonly EtcdRange[],
    { keysOnly = false, signal }: { readonly keysOnly?: boolean; readonly signal?: AbortSignal } = {},
  ): Promise<{ readonly pairs: readonly EtcdPair[]; readonly cluster: string }> {
    const rangeRequests = ranges.map((range) => ({ ...encodeRange(range), keys_only: keysOnly }));
    const resultOf = ({ header }: RawRange, rangeResponses: readonly RawRange[]) => (
      { pairs: rangeResponses.flatMap(({ kvs = [] }) => kvs.map(decodePair)), cluster: header.cluster_id }
    );
    try {
      const successOperations = rangeRequests.map((request_range) => ({ request_range }));
      const response = await this.call<RawRange & { readonly responses?: { response_range: RawRange }[] }>(
        "kv/txn",
        { success: successOperations },
        { signal },
      );
      return resultOf(response, response.responses?.map(({ response_range }) => response_range) ?? []);
    } catch (error) {
      // If etcd is out of space, read each range separately: etcd then refuses even read-only transactions.
      if (failureOf(error) !== "full" || ranges.length === 0) throw error;
      const rangeResponses = await Promise.all(
        rangeRequests.map((range) => this.call<RawRange>("kv/range", range, { signal })),
      );
      return resultOf(rangeResponses[0]!, rangeResponses);
    }
  }

  /**
   * Writes a key, and returns its revision. The key is deleted when `lease` ends. A cluster member that did not respond
   * may apply the same write again later.
   */
  async put(key: string, value: Uint8Array, lease = "0"): Promise<string> {
    const body = { key: encodeKey(key), value: toBase64(value), lease };
    return (await this.call<Pick<RawRange, "header">>("kv/put", body)).header.revision;
  }

  /** Deletes a key if it has not been written since `revision`. */
  async remove({ key, revision }: Pick<EtcdPair, "key" | "revision">): Promise<void> {
    await this.call("kv/txn", {
      compare: [{ key: encodeKey(key), target: "MOD", result: "EQUAL", mod_revision: revision }],
      success: [{ request_delete_range: { key: encodeKey(key) } }],
    });
  }

  /**
   * Creates a lease for `ttl` ms, and returns its id. The time is rounded up to whole seconds, and to etcd's minimum,
   * which is 2 seconds or more.
   */
  async grant(ttl: number, signal?: AbortSignal): Promise<string> {
    const body = { TTL: `${Math.ceil(ttl / 1_000)}` };
    return (await this.call<{ readonly ID: string }>("lease/grant", body, { signal })).ID;
  }

  /** Renews a lease. Returns `false` if the lease has expired. */
  async keepAlive(lease: string, signal?: AbortSignal): Promise<boolean> {
    const response = await this.call<StreamLine<{ readonly TTL?: string }>>(
      "lease/keepalive",
      { ID: lease },
      { signal },
    );
    return Number(this.#resultOf(response).TTL ?? 0) > 0;
  }

  /** Ends a lease, and deletes its keys. */
  async revoke(lease: string): Promise<void> {
    await this.call("lease/revoke", { ID: lease });
  }

  /**
   * Watches the keys with a prefix. Yields an empty list once the watch is established, and then each batch of changes.
   * Ends or throws after an interruption, but does not notice if the cluster member just stops sending.
   */
  async *watch(prefix: string, signal: AbortSignal): AsyncGenerator<readonly RawEvent[], void> {
    type WatchResponse = {
      readonly events?: RawEvent[];
      readonly canceled?: boolean;
      readonly cancel_reason?: string;
    };
    const controller = new AbortController();
    const body = { create_request: encodeRange({ prefix }) };
    const watchSignal = AbortSignal.any([signal, controller.signal]);
    try {
      const streamLines = await this.#sendWithToken(
        requestOf("watch", body, { signal: watchSignal }),
        async (request) => {
          const streamLines = this.#cluster.lines<StreamLine<WatchResponse>>({
            ...request,
            signal: watchSignal,
          });
          try {
            const { canceled, cancel_reason: reason = "" } = this.#resultOf(
              (await streamLines.next()).value as StreamLine<WatchResponse> | undefined ?? {},
            );
            if (canceled) throw this.#cluster.error(...failureOfMessage(reason) ?? ["unreachable", reason]);
            return streamLines;
          } catch (error) {
            await streamLines.return();
            throw error;
          }
        },
      );
      yield [];
      for await (const { result } of streamLines) {
        if (result === undefined || result.canceled) return;
        if (result.events !== undefined) yield result.events;
      }
    } finally {
      controller.abort();
    }
  }

  #resultOf<T>({ result, error }: StreamLine<T>): T {
    if (result !== undefined) return result;
    const reason = error?.message ?? "the response has ended early";
    throw this.#cluster.error(...failureOfMessage(reason) ?? ["unreachable", reason]);
  }

  /**
   * Sends a request with an auth token, and logs in again if the token is no longer valid. A token becomes invalid when
   * it expires, and a JWT also at any change of users or roles. Retrying is safe, because etcd does not execute a
   * request with an invalid token.
   */
  async #sendWithToken<T>(request: HttpRequest, send: (request: HttpRequest) => Promise<T>): Promise<T> {
    if (this.#credentials === undefined) return await send(request);
    for (let attemptCount = 1;; attemptCount++) {
      const token = this.#token ??= this.#authenticate();
      const authToken = await untilAborted(token, request.signal);
      try {
        return await send(
          authToken ? { ...request, headers: { ...request.headers, authorization: authToken } } : request,
        );
      } catch (error) {
        // For a watch, etcd 3.4 reports an invalid token as "permission denied".
        const isTokenInvalid = failureOf(error) === "login" ||
          (failureOf(error) === "denied" && request.path === "/v3/watch" && attemptCount === 1);
        if (!isTokenInvalid || attemptCount === 3) throw error;
        if (this.#token === token) this.#token = undefined;
      }
    }
  }

  /**
   * Logs in, and returns the auth token. Returns `""` if the cluster has authentication disabled, so that an operator
   * can enable it while services are running.
   */
  async #authenticate(): Promise<string> {
    try {
      const response = await this.#cluster.read(requestOf("auth/authenticate", this.#credentials));
      return this.#cluster.json<{ readonly token: string }>(response).token;
    } catch (error) {
      if (/authentication is not enabled/.test(messageOf(error))) return "";
      this.#token = undefined;
      throw error;
    }
  }
}

function requestOf(method: string, body: unknown, { signal, progressed }: HttpWaitOptions = {}): HttpRequest {
  // Require a leader. With this header, a cluster member that is cut off from the others refuses requests at once, and
  // ends its watches.
  const headers = { "grpc-metadata-hasleader": "true" };
  return { path: `/v3/${method}`, method: "POST", headers, body, signal, progressed };
}

function classifyFailure({ status, text }: HttpResponse): readonly [EngineFailure, string] | undefined {
  if (status === 200) return undefined;
  let message = text.slice(0, 200);
  try {
    const body = JSON.parse(text);
    message = body.message ?? body.error.message;
  } catch {
    // Keep the plain text: a proxy may respond with a web page instead of JSON.
  }
  const reason = `${message} (${status})`;
  const isTemporary = status >= 500 || status === 408 || status === 499;
  return failureOfMessage(reason) ??
    [status === 401 ? "login" : status === 403 ? "denied" : isTemporary ? "unknown" : "refused", reason];
}

function failureOfMessage(reason: string): readonly [EngineFailure, string] | undefined {
  const [, failureKind, advice] = FAILURE_PATTERNS.find(([pattern]) => pattern.test(reason)) ?? [];
  return failureKind && [failureKind, advice === undefined ? reason : `${reason}. ${advice}`];
}

function encodeKey(key: string): string {
  return toBase64(utf8(key));
}

/** Encodes a range of keys as the fields `key` and `range_end` of a request. */
export function encodeRange(range: EtcdRange): { readonly key: string; readonly range_end?: string } {
  if ("key" in range) return { key: encodeKey(range.key) };
  const rangeEnd = utf8(range.prefix).slice();
  rangeEnd[rangeEnd.length - 1]!++; // Cannot overflow, because UTF-8 has no byte 255.
  return { key: encodeKey(range.prefix), range_end: toBase64(rangeEnd) };
}

/** Decodes a key and its value from etcd's wire format. */
export function decodePair({ key, value, mod_revision: revision, lease = "0" }: RawPair): EtcdPair {
  return { key: text(fromBase64(key)), value: fromBase64(value ?? ""), revision, lease };
}
