/**
 * Sends JetStream requests that survive the loss of a server, and creates streams within the limits of the cluster and
 * the account. Source:
 * {@link https://docs.nats.io/reference/reference-protocols/nats_api_reference | JetStream's wire API}.
 *
 * @module
 */

import type { JetStreamApiError, StreamConfig } from "@nats-io/jetstream";
import type { MsgHdrs } from "@nats-io/transport-node";
import { EngineError, type EngineFailure, failureOf } from "../../../runtime/base/system/server_errors.ts";
import { isError, messageOf, type MuonError } from "../../../runtime/base/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import { type Nats, NATS_PERMISSION_ADVICE } from "./nats.ts";

/** How long a request is retried, and how long a write waits for its confirmation, in ms. */
const REQUEST_TIMEOUT = 5_000;
/** The timeout of the first attempt of a read, in ms. The timeout doubles with each further attempt. */
const FIRST_ATTEMPT_TIMEOUT = 1_000;
/** The delay before a request is retried, in ms. */
const RETRY_DELAY = 100;
/**
 * The size limit that a new stream gets if its account requires one: at most `bytes`, and at most the fraction `share`
 * of the account's storage.
 */
const DEFAULT_STREAM_SIZE = { bytes: 2 ** 30, share: 1 / 16 } as const;

/** JetStream's error codes. Source: `server/errors.json` of nats-server. */
export const JETSTREAM_CODES = {
  accountFull: 10_002,
  noPeers: 10_005,
  unavailable: 10_008,
  noResources: 10_023,
  tooManyConsumers: 10_026,
  tooManyStreams: 10_027,
  noMessage: 10_037,
  nameInUse: 10_058,
  noStream: 10_059,
  subjectsOverlap: 10_065,
  wrongSequence: 10_071,
  notClustered: 10_074,
  workQueueFromFirst: 10_101,
  sizeRequired: 10_113,
  offline: 10_118,
  tooManyPending: 10_121,
  inactiveTooLong: 10_153,
  sequenceInFlight: 10_164,
} as const;

/** The limit that an operator has to raise, by JetStream's error code. */
const LIMIT_BY_ERROR_CODE: Readonly<Record<number, string>> = {
  [JETSTREAM_CODES.accountFull]:
    "max_file of the account (max_mem for a stream in memory), or delete data from any of its streams",
  [JETSTREAM_CODES.tooManyConsumers]: "max_consumers of the account or the stream",
  [JETSTREAM_CODES.tooManyStreams]: "max_streams of the account",
};

/** An error as JetStream sends it. */
export interface ApiError {
  /** A status code with the same meaning as in HTTP. */
  readonly code: number;
  /** JetStream's specific error code. {@link JETSTREAM_CODES} lists the codes that muon handles. */
  readonly err_code: number;
  /** The human-readable description of the error. */
  readonly description: string;
}

/** A response of JetStream's API: the result, or one of the errors that the caller expects. */
export type ApiResponse<T> = Partial<T> & { readonly error?: ApiError };

/** Options of {@link JetStreamApi.publish}. */
export interface PublishOptions {
  /** The payload. */
  readonly data: Uint8Array;
  /** Headers. @default {none} */
  readonly headers?: MsgHdrs | undefined;
  /** The error codes that are returned in the response instead of being thrown. @default {none} */
  readonly expected?: readonly number[];
  /** Prevents further attempts when it is aborted. @default {none} */
  readonly signal?: AbortSignal | undefined;
}

interface AccountLimits {
  readonly max_storage: number;
  readonly storage_max_stream_bytes: number;
}

/** A client for JetStream's API on one connection. Methods reject with an {@link EngineError}. */
export class JetStreamApi {
  readonly #nats: Nats;
  readonly #clock: Clock;
  readonly #log: Logger;

  constructor(nats: Nats, { clock, log }: { readonly clock: Clock; readonly log: Logger }) {
    this.#nats = nats;
    this.#clock = clock;
    this.#log = log;
  }

  /**
   * Sends an idempotent API request, and retries it while the server is unreachable.
   *
   * @param operation The part of the request's subject after `$JS.API.`.
   * @param options `expected` lists the error codes that are returned in the response instead of being thrown.
   */
  call<T>(
    operation: string,
    { body, expected = [] }: { readonly body?: object; readonly expected?: readonly number[] } = {},
  ): Promise<ApiResponse<T>> {
    return this.#request(`$JS.API.${operation}`, {
      data: body ? JSON.stringify(body) : "",
      expected,
      once: false,
    });
  }

  /**
   * Stores a message at most once. If the call fails but the message may have been stored, the error's failure is
   * `unknown`.
   */
  publish(subject: string, options: PublishOptions): Promise<ApiResponse<{ readonly seq: number }>> {
    return this.#request(subject, { ...options, once: true });
  }

  /**
   * Creates a stream, unless another process has just done so. Without `num_replicas`, the stream gets three replicas
   * on a cluster that has the capacity. The stream gets a size limit if the account requires one.
   */
  async addStream(wanted: Partial<StreamConfig> & { readonly name: string }): Promise<void> {
    const replicaCount = this.#nats.connection.info?.cluster ? 3 : 1;
    const body = { ...wanted, num_replicas: wanted.num_replicas ?? replicaCount };
    for (;;) {
      const mayReduceReplicas = wanted.num_replicas === undefined && body.num_replicas > 1;
      const expectedErrorCodes = [
        JETSTREAM_CODES.nameInUse,
        JETSTREAM_CODES.subjectsOverlap,
        ...body.max_bytes === undefined ? [JETSTREAM_CODES.sizeRequired] : [],
        ...mayReduceReplicas
          ? [JETSTREAM_CODES.noPeers, JETSTREAM_CODES.noResources, JETSTREAM_CODES.notClustered]
          : [],
      ];
      const { error } = await this.call(`STREAM.CREATE.${body.name}`, { body, expected: expectedErrorCodes });
      if (error === undefined || error.err_code === JETSTREAM_CODES.nameInUse) break;
      if (error.err_code === JETSTREAM_CODES.subjectsOverlap) {
        // Check whether the stream exists. If two processes create the same stream concurrently, the slower one can get
        // the error that its subjects overlap.
        const streamInfo = await this.call(`STREAM.INFO.${body.name}`, {
          expected: [JETSTREAM_CODES.noStream],
        });
        if (streamInfo.error === undefined) break;
        throw this.#errorOfResponse(error, false);
      }
      if (error.err_code === JETSTREAM_CODES.sizeRequired) {
        body.max_bytes = await this.#streamSizeFor(body.num_replicas);
      } else body.num_replicas = 1;
    }
    if (body.max_bytes === wanted.max_bytes) return;
    this.#log.info('the NATS account demands a size for each stream: "nats stream edit" changes it', {
      stream: body.name,
      bytes: body.max_bytes,
    });
  }

  /** Creates an error whose message names the servers. */
  error(failure: EngineFailure, reason: string, cause?: unknown): EngineError {
    return new EngineError(failure, reason, { engine: "NATS", servers: this.#nats.servers, cause });
  }

  /**
   * Like {@link Nats.error}, but for an error of the package `@nats-io/jetstream`. It distinguishes a refusal from an
   * outage.
   */
  explain(action: string, cause: unknown): MuonError {
    if (!isError(cause) || cause.name !== "JetStreamApiError") return this.#nats.error(action, cause);
    const { status, code, message } = cause as JetStreamApiError;
    return this.#errorOfResponse({
      code: status,
      err_code: code,
      description: `cannot ${action}: ${message}`,
    }, false);
  }

  async #streamSizeFor(replicas: number): Promise<number> {
    const { limits, tiers } = await this.call<
      { limits: AccountLimits; tiers: Record<string, { limits: AccountLimits }> }
    >(
      "INFO",
    );
    const { max_storage = -1, storage_max_stream_bytes = -1 } = tiers?.[`R${replicas}`]?.limits ?? limits ??
      {};
    const sizeLimits = [
      DEFAULT_STREAM_SIZE.bytes,
      max_storage * DEFAULT_STREAM_SIZE.share,
      storage_max_stream_bytes,
    ];
    return Math.floor(Math.min(...sizeLimits.filter((bytes) => bytes > 0)));
  }

  async #request<T>(
    subject: string,
    options: Omit<PublishOptions, "data"> & { readonly data: Uint8Array | string; readonly once: boolean },
  ): Promise<ApiResponse<T>> {
    const { data, headers, expected, signal, once: isAtMostOnce } = options;
    const deadline = this.#clock.now() + REQUEST_TIMEOUT;
    const timeouts = {
      first: isAtMostOnce ? REQUEST_TIMEOUT : FIRST_ATTEMPT_TIMEOUT,
      longest: REQUEST_TIMEOUT,
    };
    for (let attempt = 1;; attempt++) {
      signal?.throwIfAborted();
      // Fail immediately while disconnected. The client would buffer the request, and send it long after the caller has
      // abandoned it.
      if (!this.#nats.connected) throw this.error("unreachable", "the connection is lost");
      try {
        const reply = await this.#nats.connection.request(subject, data, {
          timeout: backoff(timeouts, attempt),
          ...headers && { headers },
        });
        const response = reply.json<ApiResponse<T>>();
        if (response.error === undefined || expected?.includes(response.error.err_code)) return response;
        throw this.#errorOfResponse(response.error, isAtMostOnce);
      } catch (cause) {
        const error = failureOf(cause) === undefined
          ? this.#errorOfFailedRequest(cause, isAtMostOnce)
          : cause;
        if (failureOf(error) !== "unreachable" || this.#clock.now() + RETRY_DELAY >= deadline) throw error;
        await sleep(this.#clock, RETRY_DELAY, { signal });
      }
    }
  }

  #errorOfResponse({ code, err_code, description }: ApiError, isAtMostOnce: boolean): EngineError {
    if (err_code in LIMIT_BY_ERROR_CODE) {
      return this.error("full", `${description}. Raise ${LIMIT_BY_ERROR_CODE[err_code]}`);
    }
    if (
      /maximum (bytes|messages) exceeded|insufficient (storage )?resources/.test(
        description,
      )
    ) {
      return this.error("full", `${description}. Delete entries, or raise the limit`);
    }
    const isTemporary = err_code === JETSTREAM_CODES.unavailable || err_code === JETSTREAM_CODES.offline ||
      code === 429;
    const isTransient = isTemporary || (isAtMostOnce && code >= 500);
    return this.error(!isTransient ? "refused" : isAtMostOnce ? "unknown" : "unreachable", description);
  }

  #errorOfFailedRequest(cause: unknown, isAtMostOnce: boolean): EngineError {
    const reason = messageOf(cause);
    if (/permissions violation/i.test(reason)) {
      return this.error("denied", reason + NATS_PERMISSION_ADVICE, cause);
    }
    if (/max_payload/.test(reason)) return this.error("refused", reason, cause);
    // No server has received the request. Do not repeat the original error message, because it names the subject, which
    // may be a secret.
    if (/no responders/.test(reason)) {
      return this.error("unreachable", 'JetStream does not respond. Does the server run with "-js"?', cause);
    }
    return this.error(isAtMostOnce ? "unknown" : "unreachable", reason, cause);
  }
}
