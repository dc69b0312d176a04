/**
 * Requests to JetStream that outlast the loss of a server, and streams that fit the cluster and the account.
 * Source: {@link https://docs.nats.io/reference/reference-protocols/nats_api_reference | JetStream's wire API}.
 *
 * @module
 */

import type { JetStreamApiError, StreamConfig } from "@nats-io/jetstream";
import type { MsgHdrs } from "@nats-io/transport-node";
import { EngineError, type Failure, failureOf } from "../../../runtime/engine_support/errors.ts";
import { isError, messageOf, type MuonError } from "../../../runtime/model/errors.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { GRANT_ADVICE, type Nats } from "./nats.ts";

/** How long a request is repeated, and how long a write waits for its confirmation, in ms. */
const PATIENCE = 5_000;
/** How long the first attempt of a read waits, in ms. Each next one waits twice as long. */
const FIRST = 1_000;
/** Pause before the next attempt, in ms. */
const RETRY = 100;
/** The size of a stream if its account demands one: at most so many bytes, and this share of the account's. */
const SIZE = { bytes: 2 ** 30, share: 1 / 16 } as const;

/** JetStream's error codes. Source: `server/errors.json` of nats-server. */
export const CODES = {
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

/** The limit that an operator has to raise, by the code of the error. */
const LIMITS: Readonly<Record<number, string>> = {
  [CODES.accountFull]:
    "max_file of the account (max_mem for a stream in memory), or delete data from any of its streams",
  [CODES.tooManyConsumers]: "max_consumers of the account or the stream",
  [CODES.tooManyStreams]: "max_streams of the account",
};

/** An error as JetStream sends it. */
export interface ApiError {
  /** As in HTTP. */
  readonly code: number;
  /** One of {@link CODES}, or another. */
  readonly err_code: number;
  /** For people. */
  readonly description: string;
}

/** A response: the result, or one of the errors that the caller expects. */
export type ApiResponse<T> = Partial<T> & { readonly error?: ApiError };

/** Options of {@link JetStreamApi.publish}. */
export interface PublishOptions {
  /** The payload. */
  readonly data: Uint8Array;
  /** Headers. @default {none} */
  readonly headers?: MsgHdrs | undefined;
  /** Codes of errors that are returned, not thrown. @default {none} */
  readonly expected?: readonly number[];
  /** Prevents further attempts. @default {none} */
  readonly signal?: AbortSignal | undefined;
}

interface Limits {
  readonly max_storage: number;
  readonly storage_max_stream_bytes: number;
}

/** JetStream's API on a connection. Methods reject with an {@link EngineError}. */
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
   * Sends a request that may run any number of times.
   *
   * @param operation What follows `$JS.API.`.
   * @param options `expected`: codes of errors that are returned, not thrown.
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

  /** Stores a message, at most once. Its failure is `unknown` if it may be stored. */
  publish(subject: string, options: PublishOptions): Promise<ApiResponse<{ readonly seq: number }>> {
    return this.#request(subject, { ...options, once: true });
  }

  /**
   * Creates a stream, unless another process has just done so. Without `num_replicas`, it gets three on a cluster that
   * has room for them. It gets a size if the account demands one.
   */
  async addStream(wanted: Partial<StreamConfig> & { readonly name: string }): Promise<void> {
    const replicas = this.#nats.connection.info?.cluster ? 3 : 1;
    const body = { ...wanted, num_replicas: wanted.num_replicas ?? replicas };
    for (;;) {
      const mayShrink = wanted.num_replicas === undefined && body.num_replicas > 1;
      const expected = [
        CODES.nameInUse,
        CODES.subjectsOverlap,
        ...body.max_bytes === undefined ? [CODES.sizeRequired] : [],
        ...mayShrink ? [CODES.noPeers, CODES.noResources, CODES.notClustered] : [],
      ];
      const { error } = await this.call(`STREAM.CREATE.${body.name}`, { body, expected });
      if (error === undefined || error.err_code === CODES.nameInUse) break;
      if (error.err_code === CODES.subjectsOverlap) {
        // The loser of a race for one name can be told that it overlaps with the winner.
        const found = await this.call(`STREAM.INFO.${body.name}`, { expected: [CODES.noStream] });
        if (found.error === undefined) break;
        throw this.#refusal(error, false);
      }
      if (error.err_code === CODES.sizeRequired) body.max_bytes = await this.#sizeFor(body.num_replicas);
      else body.num_replicas = 1;
    }
    if (body.max_bytes === wanted.max_bytes) return;
    this.#log.info('the NATS account demands a size for each stream: "nats stream edit" changes it', {
      stream: body.name,
      bytes: body.max_bytes,
    });
  }

  /** Returns an error that names the servers. */
  error(failure: Failure, reason: string, cause?: unknown): EngineError {
    return new EngineError(failure, reason, { engine: "NATS", servers: this.#nats.servers, cause });
  }

  /** As {@link Nats.error}, for an error of the package `@nats-io/jetstream`. It tells a refusal from an outage. */
  explain(doing: string, cause: unknown): MuonError {
    if (!isError(cause) || cause.name !== "JetStreamApiError") return this.#nats.error(doing, cause);
    const { status, code, message } = cause as JetStreamApiError;
    return this.#refusal({ code: status, err_code: code, description: `cannot ${doing}: ${message}` }, false);
  }

  async #sizeFor(replicas: number): Promise<number> {
    const { limits, tiers } = await this.call<{ limits: Limits; tiers: Record<string, { limits: Limits }> }>(
      "INFO",
    );
    const { max_storage = -1, storage_max_stream_bytes = -1 } = tiers?.[`R${replicas}`]?.limits ?? limits ??
      {};
    const bounds = [SIZE.bytes, max_storage * SIZE.share, storage_max_stream_bytes];
    return Math.floor(Math.min(...bounds.filter((bytes) => bytes > 0)));
  }

  async #request<T>(
    subject: string,
    options: Omit<PublishOptions, "data"> & { readonly data: Uint8Array | string; readonly once: boolean },
  ): Promise<ApiResponse<T>> {
    const { data, headers, expected, signal, once } = options;
    const until = this.#clock.now() + PATIENCE;
    for (let timeout = once ? PATIENCE : FIRST;; timeout = Math.min(2 * timeout, PATIENCE)) {
      signal?.throwIfAborted();
      // The client would buffer the request, and send it when its caller has long given up.
      if (!this.#nats.connected) throw this.error("unreachable", "the connection is lost");
      try {
        const reply = await this.#nats.connection.request(subject, data, {
          timeout,
          ...headers && { headers },
        });
        const response = reply.json<ApiResponse<T>>();
        if (response.error === undefined || expected?.includes(response.error.err_code)) return response;
        throw this.#refusal(response.error, once);
      } catch (cause) {
        const error = failureOf(cause) === undefined ? this.#loss(cause, once) : cause;
        if (failureOf(error) !== "unreachable" || this.#clock.now() + RETRY >= until) throw error;
        await sleep(this.#clock, RETRY, { signal });
      }
    }
  }

  #refusal({ code, err_code, description }: ApiError, once: boolean): EngineError {
    if (err_code in LIMITS) return this.error("full", `${description}. Raise ${LIMITS[err_code]}`);
    if (
      /maximum (bytes|messages) exceeded|insufficient (storage )?resources/.test(
        description,
      )
    ) {
      return this.error("full", `${description}. Delete entries, or raise the limit`);
    }
    const isTemporary = err_code === CODES.unavailable || err_code === CODES.offline || code === 429;
    const mayPass = isTemporary || (once && code >= 500);
    return this.error(!mayPass ? "refused" : once ? "unknown" : "unreachable", description);
  }

  #loss(cause: unknown, once: boolean): EngineError {
    const reason = messageOf(cause);
    if (/permissions violation/i.test(reason)) return this.error("denied", reason + GRANT_ADVICE, cause);
    if (/max_payload/.test(reason)) return this.error("refused", reason, cause);
    // Nobody has received it. The reason names the subject, which may be a secret.
    if (/no responders/.test(reason)) {
      return this.error("unreachable", 'JetStream does not respond. Does the server run with "-js"?', cause);
    }
    return this.error(once ? "unknown" : "unreachable", reason, cause);
  }
}
