/**
 * A small client for etcd 3.4 or later, by its JSON gateway: {@link https://etcd.io/docs/v3.6/dev-guide/api_grpc_gateway/}.
 *
 * @module
 */

import { type AddressForm, parseAddress } from "../../../runtime/engine_support/address.ts";
import { type Failure, failureOf } from "../../../runtime/engine_support/errors.ts";
import {
  HttpCluster,
  type HttpRequest,
  type HttpResponse,
  type HttpWait,
} from "../../../runtime/engine_support/http.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { fromBase64, text, toBase64, utf8 } from "../../../runtime/util/bytes.ts";

/** Where a server is that runs on the same machine with its default settings. */
const DEFAULT_SERVER = "127.0.0.1:2379";

const FORM: AddressForm = {
  engine: "etcd",
  usage: "host:port, or https://user:password@host:port for TLS, or unix:///path",
  sockets: true,
  port: 2379,
  schemes: { http: { secure: false }, https: { secure: true } },
  urls: true,
};

/** The flags of the registry and the store. */
export const ETCD_FLAGS = {
  etcd_username: { type: "string", help: "User for etcd", env: "ETCD_USERNAME" },
  etcd_password: { type: "string", help: "Password for etcd", env: "ETCD_PASSWORD" },
} as const;

/** etcd's messages, first match first. Source: `api/v3rpc/rpctypes/error.go` of etcd. */
const FAILURES: readonly (readonly [RegExp, Failure, string?])[] = [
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
  // Refused before they reach the log.
  [/etcdserver: (no leader|too many requests|rpc not supported for learner)/, "unreachable"],
];

/** Options of {@link EtcdClient}. */
export interface EtcdOptions {
  /**
   * The servers of a cluster: `host:port`, or `https://user:password@host:port` for TLS; several with commas between
   * them.
   *
   * @default {"127.0.0.1:2379"}
   */
  readonly address?: string | undefined;
  /** User, if the address has none. @default {no user} */
  readonly username?: string | undefined;
  /** Password, if the address has none. */
  readonly password?: string | undefined;
  /** Sends the requests. */
  readonly fetch: typeof globalThis.fetch;
  /** Clock, for timeouts. */
  readonly clock: Clock;
}

/** A key with its value. */
export interface EtcdPair {
  /** The key. */
  readonly key: string;
  /** The value. Empty if only keys were asked for. */
  readonly value: Uint8Array;
  /** The store's revision when the key was last written. */
  readonly revision: string;
  /** Id of the key's lease; `"0"`: none. */
  readonly lease: string;
}

/** Keys: one, or all that begin with `prefix`. */
export type EtcdRange = { readonly key: string } | { readonly prefix: string };

/** A key as etcd sends it. Numbers of 64 bits are text. */
export interface RawPair {
  /** The key, in base64. */
  readonly key: string;
  /** The value, in base64. */
  readonly value?: string;
  /** The revision of its last change. */
  readonly mod_revision: string;
  /** Id of its lease. */
  readonly lease?: string;
}

/** The response of `kv/range`. */
export interface RawRange {
  /** The store's state. */
  readonly header: { readonly revision: string; readonly cluster_id: string };
  /** The keys. */
  readonly kvs?: readonly RawPair[];
  /** Whether the limit has left some out. */
  readonly more?: boolean;
  /** Number of keys in the range, whatever the limit and the filters are. */
  readonly count?: string;
}

/** A change of a key. */
export interface RawEvent {
  /** A write has none. */
  readonly type?: "DELETE";
  /** The key after the change. */
  readonly kv: RawPair;
}

/** A line of a stream. */
interface Streamed<T> {
  readonly result?: T;
  readonly error?: { readonly message?: string };
}

/** Asks a cluster. Methods reject with an `EngineError`. */
export class EtcdClient {
  /** Addresses of the servers, without passwords, for messages. */
  readonly servers: string;
  readonly #cluster: HttpCluster;
  readonly #user: { readonly name: string; readonly password: string } | undefined;
  #token: Promise<string> | undefined;

  /** @throws {TypeError} If the address is invalid. */
  constructor({ address = DEFAULT_SERVER, username, password, fetch, clock }: EtcdOptions) {
    const { servers, ...login } = parseAddress(address, FORM);
    const name = login.user || username;
    this.#user = name ? { name, password: login.password || password || "" } : undefined;
    this.#cluster = new HttpCluster({ engine: "etcd", servers, ping: "/version", judge, fetch, clock });
    this.servers = this.#cluster.servers;
  }

  /** Calls a method that may run any number of times, such as `kv/range`. */
  async call<T>(method: string, body: unknown, wait?: HttpWait): Promise<T> {
    const request = requestOf(method, body, wait);
    return this.#cluster.json(await this.#loggedIn(request, (request) => this.#cluster.read(request)));
  }

  /** Calls a method that must not run twice. Its failure is `unknown` if it may have run. */
  async write<T>(method: string, body: unknown, wait?: HttpWait): Promise<T> {
    const request = requestOf(method, body, wait);
    return this.#cluster.json(await this.#loggedIn(request, (request) => this.#cluster.write(request)));
  }

  /**
   * Reads ranges of keys, at most 128. `keysOnly`: without the values.
   *
   * @returns The keys, sorted, and the store's id, which changes if the cluster is created again.
   */
  async read(
    ranges: readonly EtcdRange[],
    { keysOnly = false, signal }: { readonly keysOnly?: boolean; readonly signal?: AbortSignal } = {},
  ): Promise<{ readonly pairs: readonly EtcdPair[]; readonly cluster: string }> {
    const requests = ranges.map((range) => ({ ...encodeRange(range), keys_only: keysOnly }));
    const resultOf = ({ header }: RawRange, found: readonly RawRange[]) => (
      { pairs: found.flatMap(({ kvs = [] }) => kvs.map(decodePair)), cluster: header.cluster_id }
    );
    try {
      const success = requests.map((request_range) => ({ request_range }));
      const all = await this.call<RawRange & { readonly responses?: { response_range: RawRange }[] }>(
        "kv/txn",
        { success },
        { signal },
      );
      return resultOf(all, all.responses?.map(({ response_range }) => response_range) ?? []);
    } catch (error) {
      // A full etcd refuses even transactions that only read.
      if (failureOf(error) !== "full" || ranges.length === 0) throw error;
      const found = await Promise.all(
        requests.map((range) => this.call<RawRange>("kv/range", range, { signal })),
      );
      return resultOf(found[0]!, found);
    }
  }

  /** Writes a key, and returns its revision. A silent member may write it again, later. It is deleted with its lease. */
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

  /** Creates a lease for `ttl` ms, which etcd rounds up to seconds, and to its minimum of 2 or more. */
  async grant(ttl: number, signal?: AbortSignal): Promise<string> {
    const body = { TTL: `${Math.ceil(ttl / 1_000)}` };
    return (await this.call<{ readonly ID: string }>("lease/grant", body, { signal })).ID;
  }

  /** Renews a lease. Returns `false` if it has expired. */
  async keepAlive(lease: string, signal?: AbortSignal): Promise<boolean> {
    const response = await this.call<Streamed<{ readonly TTL?: string }>>(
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
   * Yields no changes as soon as none can be missed, and then the changes of the keys with a prefix. Ends or throws after
   * an interruption. It does not notice if its member goes silent.
   */
  async *watch(prefix: string, signal: AbortSignal): AsyncGenerator<readonly RawEvent[], void> {
    type Watched = {
      readonly events?: RawEvent[];
      readonly canceled?: boolean;
      readonly cancel_reason?: string;
    };
    const end = new AbortController();
    const body = { create_request: encodeRange({ prefix }) };
    const own = AbortSignal.any([signal, end.signal]);
    try {
      const lines = await this.#loggedIn(requestOf("watch", body, { signal: own }), async (request) => {
        const lines = this.#cluster.lines<Streamed<Watched>>({ ...request, signal: own });
        try {
          const { canceled, cancel_reason: reason = "" } = this.#resultOf(
            (await lines.next()).value as Streamed<Watched> | undefined ?? {},
          );
          if (canceled) throw this.#cluster.error(...failureIn(reason) ?? ["unreachable", reason]);
          return lines;
        } catch (error) {
          await lines.return();
          throw error;
        }
      });
      yield [];
      for await (const { result } of lines) {
        if (result === undefined || result.canceled) return;
        if (result.events !== undefined) yield result.events;
      }
    } finally {
      end.abort();
    }
  }

  #resultOf<T>({ result, error }: Streamed<T>): T {
    if (result !== undefined) return result;
    const reason = error?.message ?? "the response has ended early";
    throw this.#cluster.error(...failureIn(reason) ?? ["unreachable", reason]);
  }

  /** A token ends when it expires, and with JWT at any change of users or roles. etcd does nothing for an ended one. */
  async #loggedIn<T>(request: HttpRequest, send: (request: HttpRequest) => Promise<T>): Promise<T> {
    if (this.#user === undefined) return await send(request);
    for (let tries = 1;; tries++) {
      const token = this.#token ??= this.#authenticate();
      const authorization = await untilAborted(token, request.signal);
      try {
        return await send(
          authorization ? { ...request, headers: { ...request.headers, authorization } } : request,
        );
      } catch (error) {
        // For a watch, etcd 3.4 reports an ended token as a missing right.
        const isEnded = failureOf(error) === "login" ||
          (failureOf(error) === "denied" && request.path === "/v3/watch" && tries === 1);
        if (!isEnded || tries === 3) throw error;
        if (this.#token === token) this.#token = undefined;
      }
    }
  }

  /** Returns `""` if the cluster has no users yet, so that they can be turned on while services run. */
  async #authenticate(): Promise<string> {
    try {
      const response = await this.#cluster.read(requestOf("auth/authenticate", this.#user));
      return this.#cluster.json<{ readonly token: string }>(response).token;
    } catch (error) {
      if (/authentication is not enabled/.test(messageOf(error))) return "";
      this.#token = undefined;
      throw error;
    }
  }
}

function requestOf(method: string, body: unknown, { signal, progressed }: HttpWait = {}): HttpRequest {
  // A member that is cut off from the others then refuses at once, and ends its watches.
  const headers = { "grpc-metadata-hasleader": "true" };
  return { path: `/v3/${method}`, method: "POST", headers, body, signal, progressed };
}

function judge({ status, text }: HttpResponse): readonly [Failure, string] | undefined {
  if (status === 200) return undefined;
  let message = text.slice(0, 200);
  try {
    const body = JSON.parse(text);
    message = body.message ?? body.error.message;
  } catch {
    // A proxy may respond with a page.
  }
  const reason = `${message} (${status})`;
  const isTemporary = status >= 500 || status === 408 || status === 499;
  return failureIn(reason) ??
    [status === 401 ? "login" : status === 403 ? "denied" : isTemporary ? "unknown" : "refused", reason];
}

function failureIn(reason: string): readonly [Failure, string] | undefined {
  const [, failure, advice] = FAILURES.find(([pattern]) => pattern.test(reason)) ?? [];
  return failure && [failure, advice === undefined ? reason : `${reason}. ${advice}`];
}

function encodeKey(key: string): string {
  return toBase64(utf8(key));
}

/** Returns keys as the fields `key` and `range_end` of a request. */
export function encodeRange(range: EtcdRange): { readonly key: string; readonly range_end?: string } {
  if ("key" in range) return { key: encodeKey(range.key) };
  const end = utf8(range.prefix).slice();
  end[end.length - 1]!++; // No byte of UTF-8 is 255.
  return { key: encodeKey(range.prefix), range_end: toBase64(end) };
}

/** Returns a key as etcd has sent it, with its texts decoded. */
export function decodePair({ key, value, mod_revision: revision, lease = "0" }: RawPair): EtcdPair {
  return { key: text(fromBase64(key)), value: fromBase64(value ?? ""), revision, lease };
}
