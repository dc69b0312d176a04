/**
 * Sends requests to Elasticsearch and OpenSearch, and translates their errors. Elastic's own client is not used,
 * because it refuses OpenSearch.
 *
 * @module
 */

import {
  type Address,
  BOOLEAN_VALUE,
  parseAddress,
  TEXT_VALUE,
} from "../../../runtime/base/system/server_address.ts";
import type { EngineError, EngineFailure } from "../../../runtime/base/system/server_errors.ts";
import { readNamedFile } from "../../../runtime/base/system/secret_files.ts";
import { HttpCluster, type HttpRequest, type HttpResponse, type HttpWaitOptions } from "../../shared/http.ts";
import { reloadingFetch, rotatingCertificates } from "../../shared/rotation.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { fetchOf } from "../../../runtime/base/http/fetch.ts";
import type { DialTlsOptions, System } from "../../../runtime/base/system/platform.ts";
import { toBase64, utf8 } from "../../../runtime/base/util/bytes.ts";

/**
 * How many times a read is tried while a shard is starting, for example in a new index, and the pause between two
 * tries, in ms.
 */
const SHARD_START_RETRY = { tries: 20, pause: 100 } as const;
const SHARD_UNAVAILABLE_PATTERN =
  /no_shard_available|illegal_index_shard_state|shard_not_found|missing shards|all shards failed/;

/** An error in a response. */
interface ElasticError {
  readonly type?: string;
  readonly reason?: string;
  readonly root_cause?: readonly ElasticError[];
}

/** The fields with which a response reports a failure. */
interface FailureFields {
  readonly error?: ElasticError;
  readonly docs?: readonly FailureFields[];
  readonly timed_out?: boolean;
  readonly _shards?: { readonly failed: number };
}

/** The version of a document: the position of its last write in the history of its shard. */
export interface DocumentVersion {
  /** The sequence number, which increases with each write to the shard. */
  readonly _seq_no: number;
  /** The primary term, which increases when the shard gets a new primary. */
  readonly _primary_term: number;
}

/** The result of one bulk action: the document's new version, or the reason why nothing was written. */
export type BulkActionResult = DocumentVersion | "conflict" | "no index";

/**
 * Parses the address of a cluster.
 *
 * @throws {TypeError} If the address is invalid.
 */
export function parseElasticAddress(address: string): Address {
  const parsedAddress = parseAddress(address, {
    engine: "Elasticsearch",
    usage: 'elasticsearch://user:password@host:port/prefix, with a prefix of a-z, 0-9, "_" and "-"',
    port: 9200,
    schemes: {
      ...{ elasticsearch: { secure: false }, opensearch: { secure: false } },
      ...{ http: { secure: false, port: 80 }, https: { secure: true, port: 443 } },
    },
    path: /^[a-z\d][a-z\d_-]{0,63}$/,
    options: { tls: /^true$/, ca: TEXT_VALUE, refresh: BOOLEAN_VALUE },
  });
  const usesTls = parsedAddress.secure || parsedAddress.options.has("tls") || parsedAddress.options.has("ca");
  return {
    ...parsedAddress,
    secure: usesTls,
    servers: parsedAddress.servers.map((server) => ({ ...server, secure: usesTls })),
  };
}

/** Sends requests to the nodes of a cluster. Methods reject with an `EngineError`. */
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
    const certificateFiles = await rotatingCertificates(
      async (part) =>
        part === "ca" && file ? await readNamedFile(file, { setting: "ca", platform }) : undefined,
      { platform, fallback: tls },
    );
    const fetch = reloadingFetch(fetchOf(platform, certificateFiles.current), {
      files: certificateFiles,
      clock,
    });
    const apiKey = platform.env("ELASTICSEARCH_API_KEY");
    const authorizationHeader = user + password === ""
      ? apiKey && `ApiKey ${apiKey.trim()}`
      : `Basic ${toBase64(utf8(`${user}:${password}`))}`;
    const cluster = new HttpCluster({
      engine: "Elasticsearch",
      servers,
      ping: "/",
      judge: classifyFailure,
      fetch,
      clock,
    });
    return new ElasticClient(
      cluster,
      authorizationHeader ? { authorization: authorizationHeader } : {},
      clock,
    );
  }

  /**
   * Sends a request that is safe to repeat. Returns `undefined` if the index does not exist. A partial result counts as
   * an error.
   */
  async ask<T>(request: HttpRequest): Promise<T | undefined> {
    for (let attemptCount = 1;; attemptCount++) {
      const body = this.#cluster.json<FailureFields>(
        await this.#cluster.read({ ...request, headers: this.#headers }),
      );
      const { error, timed_out, _shards } = body.docs?.[0] ?? body;
      if (error?.type === "index_not_found_exception") return undefined;
      if (error === undefined && !timed_out && !_shards?.failed) return body as T;
      if (error?.type === "resource_already_exists_exception") return body as T;
      const reason = error === undefined ? "some shards have not responded" : describeError(error);
      if (error?.type === "security_exception") throw this.error("denied", reason);
      if (error?.type === "index_closed_exception") throw this.error("refused", reason);
      if (
        error !== undefined && !SHARD_UNAVAILABLE_PATTERN.test(reason) ||
        attemptCount === SHARD_START_RETRY.tries
      ) {
        throw this.error("unreachable", reason);
      }
      await sleep(this.#clock, SHARD_START_RETRY.pause, request);
    }
  }

  /**
   * Sends actions of the bulk API, at most once, and returns the result of each action. The API for single documents is
   * unsuitable: its deletes have no body, so `fetch` may repeat them, and its URLs cannot contain the id `..`.
   */
  async write(
    lines: readonly object[],
    { signal, progressed }: HttpWaitOptions = {},
  ): Promise<BulkActionResult[]> {
    // Without `require_alias`, the server would create a missing index itself, with a mapping that is not muon's.
    const path = "/_bulk?require_alias=true&timeout=4s";
    const response = await this.#cluster.write({
      method: "POST",
      path,
      lines,
      signal,
      progressed,
      headers: this.#headers,
    });
    type BulkResponseItem = DocumentVersion & FailureFields & { readonly status: number };
    const { items = [] } = this.#cluster.json<
      { readonly items?: readonly Record<string, BulkResponseItem>[] }
    >(response);
    if (items.length === 0) throw this.error("unknown", `${response.status} ${errorReasonIn(response.text)}`);
    return items.flatMap((itemByAction) => Object.values(itemByAction)).map((item) => {
      if (item.error === undefined) return item;
      if (item.error.type === "version_conflict_engine_exception") return "conflict";
      if (item.error.type === "index_not_found_exception") return "no index";
      throw this.error(failureKindOf(item.status, describeError(item.error)), describeError(item.error));
    });
  }

  /** Returns the error for a response with an unexpected format, which suggests that the server is not Elasticsearch. */
  unexpectedResponseError(): EngineError {
    return this.error("refused", "the response is not the expected one. Is it Elasticsearch?");
  }

  /** Returns an error that names the cluster. */
  error(failure: EngineFailure, reason: string): EngineError {
    return this.#cluster.error(failure, reason);
  }
}

function classifyFailure({ status, text }: HttpResponse): readonly [EngineFailure, string] | undefined {
  if (status === 200) return undefined;
  const reason = errorReasonIn(text);
  if (/^(index_not_found|resource_already_exists)_exception/.test(reason)) return undefined;
  if (status === 503 && SHARD_UNAVAILABLE_PATTERN.test(reason)) return undefined;
  return [failureKindOf(status, reason), `${status} ${reason}`];
}

function failureKindOf(status: number, reason: string): EngineFailure {
  if (status === 401) return "login";
  if (/disk usage exceeded|read-only-allow-delete|maximum.* shards open/.test(reason)) return "full";
  if (status === 403) return "denied";
  // Even with 429, the outcome is unknown: the overloaded node may be a replica, after the primary has applied the
  // write.
  return status >= 500 || status === 429 || status === 408 ? "unknown" : "refused";
}

function errorReasonIn(text: string): string {
  try {
    const { error } = JSON.parse(text);
    if (typeof error.type === "string") return describeError(error);
  } catch {
    // The body is not an Elasticsearch error in JSON, so a proxy has responded.
  }
  return text.slice(0, 200).trim();
}

function describeError({ type, reason, root_cause: [cause] = [] }: ElasticError): string {
  const causeText = cause === undefined || cause.type === type ? "" : ` (${describeError(cause)})`;
  // Remove the preview from the message, because it quotes a field's value, which may be a secret.
  return `${type}: ${reason?.replace(/ Preview of field's value.*/s, "").slice(0, 300)}${causeText}`;
}
