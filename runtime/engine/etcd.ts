/**
 * A small client for etcd 3.4 or later, by its JSON gateway: {@link https://etcd.io/docs/v3.6/dev-guide/api_grpc_gateway/}.
 *
 * @module
 */

import { isError, messageOf, MuonError } from "../model/errors.ts";
import type { Clock } from "../system/clock.ts";
import { fromBase64, text, toBase64, utf8 } from "../util/bytes.ts";

/** Where a server is that runs on the same machine with its default settings. */
const DEFAULT_SERVER = "127.0.0.1:2379";
/** How long a server may take to respond, in ms. */
const TIMEOUT = 5_000;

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

interface RawPair {
  readonly key: string;
  readonly value?: string;
  readonly mod_revision: string;
  readonly lease?: string;
}

/** Asks a cluster. If a server does not respond, asks the next one. */
export class EtcdClient {
  /** Addresses of the servers, without passwords, for messages. */
  readonly servers: string;
  readonly #options: EtcdOptions;
  readonly #urls: readonly string[];
  readonly #user: { readonly name: string; readonly password: string } | undefined;
  #token: Promise<string> | undefined;
  /** Index of the server that responded last. */
  #current = 0;

  /** @throws {TypeError} If the address is invalid. */
  constructor(options: EtcdOptions) {
    const urls = (options.address ?? DEFAULT_SERVER).split(",").map(parseServer);
    const { username, password } = urls.find(({ username }) => username !== "") ?? urls[0]!;
    const name = decodeURIComponent(username) || options.username;
    this.#options = options;
    this.#urls = urls.map(({ protocol, host }) => `${protocol}//${host}`);
    this.#user = name
      ? { name, password: decodeURIComponent(password) || options.password || "" }
      : undefined;
    this.servers = this.#urls.join(",");
  }

  /**
   * Calls a method, such as `kv/range`. Keys and values are base64, numbers of 64 bits are text.
   *
   * @throws {MuonError} `unavailable`, if no server responds. Errors of etcd with a status that fits.
   */
  async call<T>(method: string, body: unknown, signal?: AbortSignal): Promise<T> {
    const response = await this.#send(method, body, { signal, timeout: TIMEOUT });
    return await response.json() as T;
  }

  /**
   * Reads ranges of keys at one moment, at most 128. `keysOnly`: without the values.
   *
   * @returns The keys, sorted, and the store's id, which changes if the cluster is created again.
   */
  async read(
    ranges: readonly EtcdRange[],
    { keysOnly = false, signal }: { readonly keysOnly?: boolean; readonly signal?: AbortSignal } = {},
  ): Promise<{ readonly pairs: readonly EtcdPair[]; readonly cluster: string }> {
    const success = ranges.map((range) => ({
      request_range: { ...encodeRange(range), keys_only: keysOnly },
    }));
    const { header, responses = [] } = await this.call<{
      readonly header: { readonly cluster_id: string };
      readonly responses?: readonly { readonly response_range: { readonly kvs?: readonly RawPair[] } }[];
    }>("kv/txn", { success }, signal);
    const pairs = responses.flatMap(({ response_range: { kvs = [] } }) => kvs.map(decodePair));
    return { pairs, cluster: header.cluster_id };
  }

  /** Writes a key. With a lease, it is deleted when the lease expires. */
  async put(key: string, value: Uint8Array, lease = "0"): Promise<void> {
    await this.call("kv/put", { key: encodeKey(key), value: toBase64(value), lease });
  }

  /** Deletes a key if it has not been written since `revision`. */
  async remove({ key, revision }: Pick<EtcdPair, "key" | "revision">): Promise<void> {
    await this.call("kv/txn", {
      compare: [{ key: encodeKey(key), target: "MOD", result: "EQUAL", mod_revision: revision }],
      success: [{ request_delete_range: { key: encodeKey(key) } }],
    });
  }

  /** Creates a lease for `ttl` ms, which etcd rounds up to seconds, and to its minimum of 2 or more. */
  async grant(ttl: number): Promise<string> {
    return (await this.call<{ readonly ID: string }>("lease/grant", { TTL: `${Math.ceil(ttl / 1_000)}` })).ID;
  }

  /** Renews a lease. Returns `false` if it has expired. */
  async keepAlive(lease: string): Promise<boolean> {
    const { result } = await this.call<{ readonly result?: { readonly TTL?: string } }>("lease/keepalive", {
      ID: lease,
    });
    return Number(result?.TTL ?? 0) > 0;
  }

  /** Ends a lease, and deletes its keys. */
  async revoke(lease: string): Promise<void> {
    await this.call("lease/revoke", { ID: lease });
  }

  /**
   * Calls a method that responds until the signal is aborted, such as `watch`. Ends when the connection is lost.
   *
   * @throws As {@link call}, if there is no response.
   */
  async *stream<T>(method: string, body: unknown, signal: AbortSignal): AsyncGenerator<T, void> {
    const response = await this.#send(method, body, { signal });
    const decoder = new TextDecoder();
    let rest = "";
    for await (const part of response.body!) {
      const lines = (rest + decoder.decode(part, { stream: true })).split("\n");
      rest = lines.pop()!;
      for (const line of lines) {
        const { result } = JSON.parse(line) as { readonly result?: T };
        if (result === undefined) return;
        yield result;
      }
    }
  }

  async #send(
    method: string,
    body: unknown,
    { signal, timeout }: { readonly signal?: AbortSignal | undefined; readonly timeout?: number },
  ): Promise<Response> {
    signal?.throwIfAborted();
    let failure: unknown;
    for (let tries = 0; tries < this.#urls.length; tries++) {
      const url = `${this.#urls[this.#current]}/v3/${method}`;
      try {
        let response = await this.#post(url, body, { signal, timeout });
        if (response.status === 401 && this.#user !== undefined) {
          this.#token = undefined; // It has expired.
          response = await this.#post(url, body, { signal, timeout });
        }
        if (response.ok) return response;
        throw await this.#refused(response);
      } catch (error) {
        signal?.throwIfAborted();
        failure = error;
        if (error instanceof MuonError && error.status !== "unavailable") throw error;
        this.#current = (this.#current + 1) % this.#urls.length;
      }
    }
    if (failure instanceof MuonError) throw failure;
    throw this.#error("unavailable", reasonOf(failure), failure);
  }

  async #post(
    url: string,
    body: unknown,
    { signal, timeout }: { readonly signal?: AbortSignal | undefined; readonly timeout?: number | undefined },
  ): Promise<Response> {
    const headers: Record<string, string> = { "content-type": "application/json" };
    if (this.#user !== undefined && !url.endsWith("/auth/authenticate")) {
      headers.authorization = await (this.#token ??= this.#authenticate(signal));
    }
    const late = new AbortController();
    const stop = () => late.abort(signal!.reason);
    signal?.addEventListener("abort", stop, { once: true });
    const timer = timeout === undefined ? undefined : this.#options.clock.after(timeout, () => {
      late.abort(this.#error("unavailable", `no response within ${timeout / 1_000} s`));
    });
    try {
      const response = await this.#options.fetch(url, {
        method: "POST",
        headers,
        body: JSON.stringify(body),
        redirect: "error",
        signal: late.signal,
      });
      // A watch reads its response later.
      if (timeout === undefined) return response;
      return new Response(await response.arrayBuffer(), { status: response.status });
    } finally {
      timer?.cancel();
      if (timeout !== undefined) signal?.removeEventListener("abort", stop);
    }
  }

  async #authenticate(signal: AbortSignal | undefined): Promise<string> {
    try {
      return (await this.call<{ readonly token: string }>("auth/authenticate", this.#user, signal)).token;
    } catch (error) {
      this.#token = undefined;
      throw error;
    }
  }

  async #refused(response: Response): Promise<MuonError> {
    const body = await response.text();
    let message = body.slice(0, 200);
    let code: unknown;
    try {
      ({ message, code } = JSON.parse(body));
    } catch {
      // A proxy may respond with a page.
    }
    const status = /authentication failed|invalid auth token|user name is empty/.test(message) || code === 16
      ? "unauthenticated"
      : /permission denied/.test(message) || code === 7
      ? "permission_denied"
      : response.status >= 500 || code === 14
      ? "unavailable"
      : "failed_precondition";
    return this.#error(status, `${message} (${response.status})`);
  }

  #error(status: MuonError["status"], why: string, cause?: unknown): MuonError {
    return new MuonError(status, `etcd at ${this.servers}: ${why}`, { id: "muon.etcd", cause });
  }
}

/** The errors of `fetch` say little. Their causes have the system's error. */
function reasonOf(error: unknown): string {
  const { cause } = error as { readonly cause?: unknown };
  return isError(cause) ? messageOf(cause) : messageOf(error);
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

function decodePair({ key, value, mod_revision: revision, lease = "0" }: RawPair): EtcdPair {
  return { key: text(fromBase64(key)), value: fromBase64(value ?? ""), revision, lease };
}

/** @throws {TypeError} If the address is invalid. The message has no password. */
function parseServer(address: string): URL {
  const server = address.trim();
  const url = URL.parse(server.includes("://") ? server : `http://${server}`);
  if (url !== null && /^https?:$/.test(url.protocol)) {
    if (url.port === "") url.port = "2379";
    return url;
  }
  throw new TypeError(
    "Address of etcd must be host:port, or https://user:password@host:port for TLS: current value is " +
      JSON.stringify(server.replace(/^(.*:\/\/)?.*@/s, "$1")),
  );
}
