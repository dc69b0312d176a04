/**
 * Requests to the members of a cluster with a JSON API, such as etcd and Consul. Any member may be dead or silent.
 *
 * @module
 */

import { Semaphore } from "../../runtime/base/util/semaphore.ts";
import type { ErrorReason } from "../../runtime/base/model/error_reason.ts";
import { withReason } from "../../runtime/base/model/errors.ts";
import type { Clock, Timer } from "../../runtime/base/system/clock.ts";
import { neverConnected } from "../../runtime/base/http/fetch.ts";
import { untilAborted } from "../../runtime/base/util/async.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { hostAndPort, type Server } from "../../runtime/base/system/server_address.ts";
import {
  certificateAdvice,
  EngineError,
  type EngineFailure,
  failureOf,
  reasonOf,
} from "../../runtime/base/system/server_errors.ts";
import { afterSilence } from "../../runtime/base/system/silence.ts";

/** How long a cluster member may be silent before a request fails, in ms. */
const SILENCE_TIMEOUT = 5_000;
/**
 * How long a cluster member may be silent before it counts as slow, in ms. A read is then also sent to the next member,
 * and later requests go to that member first.
 */
const SLOW_MEMBER_DELAY = 500;
/** For how long after a response a cluster member is trusted with writes without a ping, in ms. */
const RECENT_RESPONSE_WINDOW = 1_000;
/**
 * Default number of concurrent requests. Further requests wait. Together with the streams, the requests must stay below
 * the limit of 256 connections that `fetch` has.
 */
const DEFAULT_CONCURRENCY = 64;
/** A response body up to this size, in bytes, is read in one step, which is faster than streaming. */
const MAX_SMALL_BODY_BYTES = 16_384;

/** An HTTP request to a cluster member. */
export interface HttpRequest {
  /** Path and query, with the leading slash. */
  readonly path: string;
  /** Method. @default {"GET"} */
  readonly method?: string;
  /** Headers. @default {none} */
  readonly headers?: Readonly<Record<string, string>>;
  /** Body, which is sent as JSON. @default {none} */
  readonly body?: unknown;
  /** A body of several values, which is sent as lines of JSON. @default {none} */
  readonly lines?: readonly unknown[];
  /** The `fetch` function to use for this request. @default {that of the cluster} */
  readonly fetch?: typeof globalThis.fetch | undefined;
  /** Cancels the request. @default {none} */
  readonly signal?: AbortSignal | undefined;
  /** Called once a second while a long transfer is in progress. @default {nothing} */
  readonly progressed?: (() => void) | undefined;
}

/** The options with which a caller cancels a request and observes its progress. */
export type HttpWaitOptions = Pick<HttpRequest, "signal" | "progressed">;

/** An HTTP response whose body has been read completely. */
export interface HttpResponse {
  /** HTTP status. */
  readonly status: number;
  /** Headers. */
  readonly headers: Headers;
  /** Body. */
  readonly text: string;
}

/** The kind of failure that a response represents, with a text and a reason for the error. */
export type ResponseFailure = readonly [
  failure: EngineFailure,
  text: string,
  reason?: ErrorReason | undefined,
];

/** Options of {@link HttpCluster}. */
export interface HttpClusterOptions {
  /** Name of the engine, for errors. */
  readonly engine: string;
  /** The servers that form the cluster. */
  readonly servers: readonly Server[];
  /** A prefix for the path of each request, with its leading slash. @default {""} */
  readonly base?: string;
  /** Path of a cheap `GET` request. Any response to this request shows that a member is running. */
  readonly ping: string;
  /**
   * Classifies a response: returns its failure, or `undefined` if the response is a success. Return `unreachable` only
   * if the member has certainly not executed the request, because a write is then sent to the next member. Otherwise
   * return `unknown`.
   */
  readonly judge: (response: HttpResponse) => ResponseFailure | undefined;
  /** Sends the requests. */
  readonly fetch: typeof globalThis.fetch;
  /**
   * Maximum number of concurrent reads and writes. Further requests wait. Each request uses a connection, which then
   * stays open. @default {64}
   */
  readonly concurrency?: number;
  /** Added to the error if a member accepts a connection, and closes it without a response. @default {nothing} */
  readonly adviceIfClosed?: string;
  /** Clock, for timeouts. */
  readonly clock: Clock;
}

/** Sends a request to one cluster member. The function calls `onChunk` for each part of a large response. */
type Attempt<T> = (memberIndex: number, signal: AbortSignal, onChunk: () => void) => Promise<T>;

/**
 * An HTTP client for a cluster. It sends each request to the member that responded last, and to other members if that
 * member fails. Methods reject with an {@link EngineError}.
 */
export class HttpCluster {
  /** The members' URLs, for messages. */
  readonly servers: string;
  readonly #options: HttpClusterOptions;
  readonly #origins: readonly string[];
  readonly #requestSlots: Semaphore;
  #currentMember = 0;
  /** When the current member responded last. */
  #lastResponseAt = -Infinity;
  #pendingSelection: Promise<unknown> | undefined;

  constructor(options: HttpClusterOptions) {
    this.#options = options;
    this.#requestSlots = new Semaphore(options.concurrency ?? DEFAULT_CONCURRENCY);
    const { servers, base = "" } = options;
    this.#origins = servers.map(({ host, port, secure }) =>
      `${secure ? "https" : "http"}://${hostAndPort({ host, port })}${base}`
    );
    this.servers = servers.map((server, at) =>
      server.socket === undefined ? this.#origins[at] : hostAndPort(server)
    )
      .join(",");
  }

  /** Sends an idempotent request, which may be executed any number of times. */
  async read(request: HttpRequest): Promise<HttpResponse> {
    using _slot = await this.#requestSlots.take(request.signal);
    return await this.#tryMembers(
      (memberIndex, signal, arriving) => this.#exchange(memberIndex, { ...request, signal }, { arriving }),
      request.signal,
    );
  }

  /**
   * Sends a request with a body that must not be executed twice. If the request may have been executed but is not
   * confirmed, its failure is `unknown`.
   */
  async write(request: HttpRequest): Promise<HttpResponse> {
    using _slot = await this.#requestSlots.take(request.signal);
    for (let membersLeft = this.#origins.length;; membersLeft--) {
      await this.#selectRunningMember(request.signal);
      const memberIndex = this.#currentMember;
      const slowTimer = this.#options.clock.after(
        SLOW_MEMBER_DELAY,
        () => this.#switchAwayFrom(memberIndex),
      );
      try {
        const response = await this.#exchange(memberIndex, request, { once: true });
        if (memberIndex === this.#currentMember) this.#lastResponseAt = this.#options.clock.now();
        return response;
      } catch (error) {
        if (isSameOnAllMembers(error)) throw error;
        this.#switchAwayFrom(memberIndex);
        if (failureOf(error) !== "unreachable" || membersLeft === 1) throw error;
      } finally {
        slowTimer.cancel();
      }
    }
  }

  /** Sends a long-polling read, whose response the server may delay for up to `wait` ms. */
  async poll(request: HttpRequest, wait: number): Promise<HttpResponse> {
    await this.#selectRunningMember(request.signal);
    return await this.#exchange(this.#currentMember, request, { timeout: wait + SILENCE_TIMEOUT });
  }

  /**
   * Sends a read whose response is lines of JSON, and yields each value until the signal is aborted or the server ends
   * the response.
   */
  async *lines<T>(request: HttpRequest & { readonly signal: AbortSignal }): AsyncGenerator<T, void> {
    const endController = new AbortController();
    try {
      const body = await this.#tryMembers(async (memberIndex, attempt) => {
        const signal = AbortSignal.any([request.signal, endController.signal, attempt]);
        return await this.#send(
          memberIndex,
          { request: { ...request, signal }, timeout: SILENCE_TIMEOUT },
          async (response, received) => {
            if (!response.ok) this.#throwIfFailure(await readWholeResponse(response, received), false);
            return response.body!;
          },
        );
      }, request.signal);
      const decoder = new TextDecoder();
      let partialLine = "";
      for await (const chunk of body) {
        const lines = decoder.decode(chunk, { stream: true }).split("\n");
        lines[0] = partialLine + lines[0];
        partialLine = lines.pop()!;
        for (const line of lines) if (line !== "") yield JSON.parse(line) as T;
      }
    } catch (error) {
      request.signal.throwIfAborted();
      throw failureOf(error) === undefined ? this.error("unreachable", reasonOf(error), error) : error;
    } finally {
      endController.abort();
    }
  }

  /** Parses the body of a response as JSON. */
  json<T>({ text }: HttpResponse): T {
    try {
      return JSON.parse(text);
    } catch (cause) {
      throw this.error("refused", `the response is not JSON. Is it ${this.#options.engine}?`, cause);
    }
  }

  /** Returns an error that names the cluster. */
  error(failure: EngineFailure, reason: string, cause?: unknown): EngineError {
    return new EngineError(failure, reason, { engine: this.#options.engine, servers: this.servers, cause });
  }

  /**
   * Pings the members to select one that is running, unless the current member has just responded. This check comes
   * before a write, because a write to a silent member cannot safely be sent again.
   */
  async #selectRunningMember(signal: AbortSignal | undefined): Promise<void> {
    if (
      this.#origins.length === 1 || this.#options.clock.now() - this.#lastResponseAt < RECENT_RESPONSE_WINDOW
    ) return;
    const ping: Attempt<string> = (memberIndex, signal) =>
      this.#send(
        memberIndex,
        { request: { path: this.#options.ping, signal }, timeout: SILENCE_TIMEOUT },
        (response) => response.text(),
      );
    await untilAborted(
      this.#pendingSelection ??= this.#tryMembers(ping).finally(() => this.#pendingSelection = undefined),
      signal,
    );
  }

  #switchAwayFrom(memberIndex: number): void {
    if (memberIndex !== this.#currentMember) return;
    this.#currentMember = (memberIndex + 1) % this.#origins.length;
    this.#lastResponseAt = -Infinity;
  }

  /**
   * Returns the first successful result of any member. The request goes to the next member whenever the previous member
   * fails or is silent.
   */
  async #tryMembers<T>(attempt: Attempt<T>, signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted();
    const { clock } = this.#options;
    const memberCount = this.#origins.length;
    const firstMemberIndex = this.#currentMember;
    const runningAttempts = new Set<AbortController>();
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    let startedCount = 0;
    let timer: Timer | undefined;
    const postponeNext = (): void => {
      timer?.cancel();
      if (startedCount < memberCount && runningAttempts.size > 0) {
        timer = clock.after(SLOW_MEMBER_DELAY, tryNextMember);
      }
    };
    const tryNextMember = (): void => {
      timer?.cancel();
      if (startedCount === memberCount) return;
      const memberIndex = (firstMemberIndex + startedCount++) % memberCount;
      const controller = new AbortController();
      runningAttempts.add(controller);
      postponeNext();
      attempt(memberIndex, controller.signal, postponeNext).then((result) => {
        // If another member has already responded, cancel this attempt. Otherwise this member wins, and the other
        // attempts are canceled.
        if (!runningAttempts.delete(controller)) return controller.abort();
        cancelAttempts();
        this.#currentMember = memberIndex;
        this.#lastResponseAt = clock.now();
        resolve(result);
      }, (error) => {
        if (!runningAttempts.delete(controller)) return;
        if (isSameOnAllMembers(error)) return reject(error);
        this.#switchAwayFrom(memberIndex);
        tryNextMember();
        if (runningAttempts.size === 0) reject(error);
      });
    };
    const cancelAttempts = (): void => {
      timer?.cancel();
      for (const controller of runningAttempts) controller.abort();
      runningAttempts.clear();
    };
    tryNextMember();
    try {
      return await untilAborted(promise, signal);
    } catch (error) {
      // Switch to the next member if the caller has aborted while the member was silent. Otherwise callers with short
      // deadlines would keep using the silent member.
      if (signal?.aborted && clock.now() - this.#lastResponseAt > SLOW_MEMBER_DELAY) {
        this.#switchAwayFrom(firstMemberIndex);
      }
      throw error;
    } finally {
      cancelAttempts();
    }
  }

  #exchange(
    memberIndex: number,
    request: HttpRequest,
    { once = false, timeout = SILENCE_TIMEOUT, arriving }: {
      readonly once?: boolean;
      readonly timeout?: number;
      readonly arriving?: () => void;
    },
  ): Promise<HttpResponse> {
    return this.#send(memberIndex, { request, once, timeout }, async (response, received) => {
      const wholeResponse = await readWholeResponse(response, () => {
        received();
        arriving?.();
      });
      return this.#throwIfFailure(wholeResponse, once);
    });
  }

  #throwIfFailure(response: HttpResponse, once: boolean): HttpResponse {
    const [failure, text = "", reason] = this.#options.judge(response) ?? [];
    if (failure === undefined) return response;
    throw withReason(this.error(failure === "unknown" && !once ? "unreachable" : failure, text), reason);
  }

  /** Sends a request to one member. The timeout also covers `receive`, and restarts whenever `receive` calls `received`. */
  async #send<T>(
    memberIndex: number,
    { request, timeout, once }: {
      readonly request: HttpRequest;
      readonly timeout: number;
      readonly once?: boolean;
    },
    receive: (response: Response, received: () => void) => Promise<T>,
  ): Promise<T> {
    const { path, method = "GET", headers, lines, signal, progressed } = request;
    signal?.throwIfAborted();
    const body = lines?.map((line) => `${JSON.stringify(line)}\n`).join("") ?? JSON.stringify(request.body);
    const type = lines === undefined ? "application/json" : "application/x-ndjson";
    const { clock, adviceIfClosed = "" } = this.#options;
    const fetch = request.fetch ?? this.#options.fetch;
    const { socket, secure } = this.#options.servers[memberIndex]!;
    const timeoutController = new AbortController();
    let hasNewBytes = false;
    const hasReceived = (): boolean => {
      const result = hasNewBytes;
      hasNewBytes = false;
      return result;
    };
    const timer = afterSilence(
      clock,
      { timeout, sends: body?.length, progressed, hasReceived },
      () => timeoutController.abort(),
    );
    try {
      const response = await fetch(this.#origins[memberIndex] + path, {
        method,
        headers: body === undefined ? { ...headers } : { "content-type": type, ...headers },
        ...(body === undefined ? {} : once ? asStreamBody(body) : { body }),
        ...(socket === undefined ? {} : { unix: socket }),
        redirect: "manual",
        signal: signal === undefined
          ? timeoutController.signal
          : AbortSignal.any([signal, timeoutController.signal]),
      });
      return await receive(response, () => hasNewBytes = true);
    } catch (error) {
      signal?.throwIfAborted();
      if (failureOf(error) !== undefined) throw error;
      const advice = (neverConnected(error) ? "" : adviceIfClosed) + (secure ? certificateAdvice(error) : "");
      const reason = timeoutController.signal.aborted
        ? `no response within ${timeout / 1_000} s`
        : reasonOf(error) + advice;
      throw this.error(once && !neverConnected(error) ? "unknown" : "unreachable", reason, error);
    } finally {
      timer.cancel();
    }
  }
}

/** Reads the whole body of a response. If the body may be large, calls `received` for each part. */
async function readWholeResponse(response: Response, received: () => void): Promise<HttpResponse> {
  const { status, headers } = response;
  if (Number(headers.get("content-length") ?? Infinity) <= MAX_SMALL_BODY_BYTES || response.body === null) {
    return { status, headers, text: await response.text() };
  }
  const decoder = new TextDecoder();
  let text = "";
  for await (const chunk of response.body) {
    text += decoder.decode(chunk, { stream: true });
    received();
  }
  return { status, headers, text: text + decoder.decode() };
}

/**
 * Wraps a request body in a stream, to prevent automatic resending. When a reused connection breaks, Deno and Bun send
 * the request again, unless its body is a stream.
 */
function asStreamBody(text: string): { readonly body: ReadableStream<Uint8Array>; readonly duplex: "half" } {
  const body = new ReadableStream<Uint8Array>({
    start(controller) {
      controller.enqueue(utf8(text));
      controller.close();
    },
  });
  return { body, duplex: "half" };
}

/** Whether every other member would respond with the same error, so that trying another member is useless. */
function isSameOnAllMembers(error: unknown): boolean {
  const failure = failureOf(error);
  return failure !== undefined && failure !== "unreachable" && failure !== "unknown";
}
