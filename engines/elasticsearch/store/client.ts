/**
 * Requests to Elasticsearch and OpenSearch, and what their errors mean. Elastic's own client refuses OpenSearch.
 *
 * @module
 */

import { type Address, BOOLEAN, parseAddress, TEXT } from "../../../runtime/engine_support/address.ts";
import type { EngineError, Failure } from "../../../runtime/engine_support/errors.ts";
import { readNamedFile } from "../../../runtime/engine_support/files.ts";
import {
  HttpCluster,
  type HttpRequest,
  type HttpResponse,
  type HttpWait,
} from "../../../runtime/engine_support/http.ts";
import { reloadingFetch, rotatingCertificates } from "../../../runtime/engine_support/rotation.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { fetchOf } from "../../../runtime/system/fetch.ts";
import type { DialTlsOptions, System } from "../../../runtime/system/platform.ts";
import { toBase64, utf8 } from "../../../runtime/util/bytes.ts";

/** How often a read is tried while a shard starts, as that of a new index does, and the pause in ms. */
const STARTING = { tries: 20, pause: 100 } as const;
const NO_SHARD =
  /no_shard_available|illegal_index_shard_state|shard_not_found|missing shards|all shards failed/;

/** An error in a response. */
interface Problem {
  readonly type?: string;
  readonly reason?: string;
  readonly root_cause?: readonly Problem[];
}

/** The parts of all responses that report failures. */
interface Outcome {
  readonly error?: Problem;
  readonly docs?: readonly Outcome[];
  readonly timed_out?: boolean;
  readonly _shards?: { readonly failed: number };
}

/** The place of a write in the history of its shard. */
export interface Version {
  /** Grows with each write. */
  readonly _seq_no: number;
  /** Grows when the shard gets another primary. */
  readonly _primary_term: number;
}

/** The result of an action. */
export type Written = Version | "conflict" | "no index";

/**
 * Reads an address.
 *
 * @throws {TypeError} If it is invalid.
 */
export function parseElasticAddress(address: string): Address {
  const parsed = parseAddress(address, {
    engine: "Elasticsearch",
    usage: 'elasticsearch://user:password@host:port/prefix, with a prefix of a-z, 0-9, "_" and "-"',
    port: 9200,
    schemes: {
      ...{ elasticsearch: { secure: false }, opensearch: { secure: false } },
      ...{ http: { secure: false, port: 80 }, https: { secure: true, port: 443 } },
    },
    path: /^[a-z\d][a-z\d_-]{0,63}$/,
    options: { tls: /^true$/, ca: TEXT, refresh: BOOLEAN },
  });
  const secure = parsed.secure || parsed.options.has("tls") || parsed.options.has("ca");
  return { ...parsed, secure, servers: parsed.servers.map((server) => ({ ...server, secure })) };
}

/** Asks the nodes of a cluster. Methods reject with an `EngineError`. */
export class ElasticClient {
  readonly #cluster: HttpCluster;
  readonly #headers: Readonly<Record<string, string>>;
  readonly #clock: Clock;

  private constructor(cluster: HttpCluster, headers: Readonly<Record<string, string>>, clock: Clock) {
    this.#cluster = cluster;
    this.#headers = headers;
    this.#clock = clock;
  }

  /** @throws {StartError} If the file of the option `ca` cannot be read. */
  static async open(
    { servers, user, password, options }: Address,
    { system: { platform, clock }, tls }: {
      readonly system: System;
      readonly tls: DialTlsOptions | undefined;
    },
  ): Promise<ElasticClient> {
    const file = options.get("ca");
    const files = await rotatingCertificates(
      async (part) =>
        part === "ca" && file ? await readNamedFile(file, { setting: "ca", platform }) : undefined,
      { platform, fallback: tls },
    );
    const fetch = reloadingFetch(fetchOf(platform, files.current), { files, clock });
    const key = platform.env("ELASTICSEARCH_API_KEY");
    const authorization = user + password === ""
      ? key && `ApiKey ${key.trim()}`
      : `Basic ${toBase64(utf8(`${user}:${password}`))}`;
    const cluster = new HttpCluster({ engine: "Elasticsearch", servers, ping: "/", judge, fetch, clock });
    return new ElasticClient(cluster, authorization ? { authorization } : {}, clock);
  }

  /** Sends a request that may run twice. Returns `undefined` if its index does not exist. A partial result is an error. */
  async ask<T>(request: HttpRequest): Promise<T | undefined> {
    for (let tries = 1;; tries++) {
      const body = this.#cluster.json<Outcome>(
        await this.#cluster.read({ ...request, headers: this.#headers }),
      );
      const { error, timed_out, _shards } = body.docs?.[0] ?? body;
      if (error?.type === "index_not_found_exception") return undefined;
      if (error === undefined && !timed_out && !_shards?.failed) return body as T;
      if (error?.type === "resource_already_exists_exception") return body as T;
      const reason = error === undefined ? "some shards have not responded" : describe(error);
      if (error?.type === "security_exception") throw this.error("denied", reason);
      if (error?.type === "index_closed_exception") throw this.error("refused", reason);
      if (error !== undefined && !NO_SHARD.test(reason) || tries === STARTING.tries) {
        throw this.error("unreachable", reason);
      }
      await sleep(this.#clock, STARTING.pause, request);
    }
  }

  /**
   * Sends actions of the bulk API, at most once, and returns the result of each. The API for single documents will not do:
   * its deletes have no body, so that `fetch` may repeat them, and its URLs cannot name the id `..`.
   */
  async write(lines: readonly object[], { signal, progressed }: HttpWait = {}): Promise<Written[]> {
    // Without require_alias, the server would create a missing index, with a mapping of its own.
    const path = "/_bulk?require_alias=true&timeout=4s";
    const response = await this.#cluster.write({
      method: "POST",
      path,
      lines,
      signal,
      progressed,
      headers: this.#headers,
    });
    type Item = Version & Outcome & { readonly status: number };
    const { items = [] } = this.#cluster.json<{ readonly items?: readonly Record<string, Item>[] }>(response);
    if (items.length === 0) throw this.error("unknown", `${response.status} ${reasonIn(response.text)}`);
    return items.flatMap((one) => Object.values(one)).map((item) => {
      if (item.error === undefined) return item;
      if (item.error.type === "version_conflict_engine_exception") return "conflict";
      if (item.error.type === "index_not_found_exception") return "no index";
      throw this.error(failureOf(item.status, describe(item.error)), describe(item.error));
    });
  }

  /** Returns the error for a response that has not the form of its request. */
  stranger(): EngineError {
    return this.error("refused", "the response is not the expected one. Is it Elasticsearch?");
  }

  /** Returns an error that names the cluster. */
  error(failure: Failure, reason: string): EngineError {
    return this.#cluster.error(failure, reason);
  }
}

function judge({ status, text }: HttpResponse): readonly [Failure, string] | undefined {
  if (status === 200) return undefined;
  const reason = reasonIn(text);
  if (/^(index_not_found|resource_already_exists)_exception/.test(reason)) return undefined;
  if (status === 503 && NO_SHARD.test(reason)) return undefined;
  return [failureOf(status, reason), `${status} ${reason}`];
}

function failureOf(status: number, reason: string): Failure {
  if (status === 401) return "login";
  if (/disk usage exceeded|read-only-allow-delete|maximum.* shards open/.test(reason)) return "full";
  if (status === 403) return "denied";
  // A replica may be what is overloaded, after the primary has written.
  return status >= 500 || status === 429 || status === 408 ? "unknown" : "refused";
}

function reasonIn(text: string): string {
  try {
    const { error } = JSON.parse(text);
    if (typeof error.type === "string") return describe(error);
  } catch {
    // A proxy has responded.
  }
  return text.slice(0, 200).trim();
}

function describe({ type, reason, root_cause: [cause] = [] }: Problem): string {
  const more = cause === undefined || cause.type === type ? "" : ` (${describe(cause)})`;
  // The preview quotes a value, which may be a secret.
  return `${type}: ${reason?.replace(/ Preview of field's value.*/s, "").slice(0, 300)}${more}`;
}
