/**
 * Requests to the members of a cluster with a JSON API, such as etcd and Consul. Any member may be dead or silent.
 *
 * @module
 */

import type { ErrorReason } from "../model/error_reason.ts";
import { withReason } from "../model/errors.ts";
import type { Clock, Timer } from "../system/clock.ts";
import { neverConnected } from "../system/fetch.ts";
import { untilAborted } from "../util/async.ts";
import { utf8 } from "../util/bytes.ts";
import { hostAndPort, type Server } from "./address.ts";
import { certificateAdvice, EngineError, type Failure, failureOf, reasonOf } from "./errors.ts";
import { afterSilence } from "./silence.ts";

/** How long a member may be silent, in ms. */
const TIMEOUT = 5_000;
/** After so long a silence, a read also goes to the next member, and later requests begin there, in ms. */
const SLOW = 500;
/** How long a response shows that a member is fit for writes, in ms. */
const FRESH = 1_000;
/** Requests at once; more wait. With the streams, they must stay below the 256 connections of `fetch`. */
const CONCURRENCY = 64;
/** A body of at most so many bytes is read in one step, which is faster. */
const SMALL = 16_384;

/** A request. */
export interface HttpRequest {
  /** Path and query, with the first slash. */
  readonly path: string;
  /** Method. @default {"GET"} */
  readonly method?: string;
  /** Headers. @default {none} */
  readonly headers?: Readonly<Record<string, string>>;
  /** Body, which is sent as JSON. @default {none} */
  readonly body?: unknown;
  /** A body of several values, which is sent as lines of JSON. @default {none} */
  readonly lines?: readonly unknown[];
  /** Sends this request. @default {that of the cluster} */
  readonly fetch?: typeof globalThis.fetch | undefined;
  /** Ends the wait. @default {none} */
  readonly signal?: AbortSignal | undefined;
  /** Called once a second while a long transfer goes on. @default {nothing} */
  readonly progressed?: (() => void) | undefined;
}

/** How the caller of a request waits for it. */
export type HttpWait = Pick<HttpRequest, "signal" | "progressed">;

/** A complete response. */
export interface HttpResponse {
  /** HTTP status. */
  readonly status: number;
  /** Headers. */
  readonly headers: Headers;
  /** Body. */
  readonly text: string;
}

/** Why a response is a failure. */
export type Judgement = readonly [failure: Failure, text: string, reason?: ErrorReason | undefined];

/** Options of {@link HttpCluster}. */
export interface HttpClusterOptions {
  /** Name of the engine, for errors. */
  readonly engine: string;
  /** The members. */
  readonly servers: readonly Server[];
  /** Comes before the path of each request, with its first slash. @default {""} */
  readonly base?: string;
  /** Path of a cheap `GET`. Any response to it shows that a member runs. */
  readonly ping: string;
  /**
   * Returns why a response is a failure, or `undefined` if it is none. `unreachable` promises that the member has done
   * nothing, so that a write goes to the next one. Without that promise, return `unknown`.
   */
  readonly judge: (response: HttpResponse) => Judgement | undefined;
  /** Sends the requests. */
  readonly fetch: typeof globalThis.fetch;
  /** Reads and writes at once; more wait. Each takes a connection, which then stays open. @default {64} */
  readonly concurrency?: number;
  /** Added to the error if a member accepts a connection, and closes it without a response. @default {nothing} */
  readonly adviceIfClosed?: string;
  /** Clock, for timeouts. */
  readonly clock: Clock;
}

/** Sends a request to one member. It calls `arriving` for each part of a large response. */
type Attempt<T> = (member: number, signal: AbortSignal, arriving: () => void) => Promise<T>;

/** Asks the member that responded last, and others if it fails. Methods reject with an {@link EngineError}. */
export class HttpCluster {
  /** The members' URLs, for messages. */
  readonly servers: string;
  readonly #options: HttpClusterOptions;
  readonly #origins: readonly string[];
  /** Requests that wait for their turn, oldest first. */
  readonly #waiting = new Set<() => void>();
  #running = 0;
  #current = 0;
  /** When the current member responded last. */
  #heard = -Infinity;
  #choosing: Promise<unknown> | undefined;

  constructor(options: HttpClusterOptions) {
    this.#options = options;
    const { servers, base = "" } = options;
    this.#origins = servers.map(({ host, port, secure }) =>
      `${secure ? "https" : "http"}://${hostAndPort({ host, port })}${base}`
    );
    this.servers = servers.map((one, at) => one.socket === undefined ? this.#origins[at] : hostAndPort(one))
      .join(",");
  }

  /** Sends a request that may run any number of times. */
  read(request: HttpRequest): Promise<HttpResponse> {
    return this.#inTurn(
      request.signal,
      () =>
        this.#any(
          (member, signal, arriving) => this.#exchange(member, { ...request, signal }, { arriving }),
          request.signal,
        ),
    );
  }

  /** Sends a request with a body that must not run twice. If it may have run but is not confirmed, its failure is `unknown`. */
  write(request: HttpRequest): Promise<HttpResponse> {
    return this.#inTurn(request.signal, async () => {
      for (let left = this.#origins.length;; left--) {
        await this.#choose(request.signal);
        const member = this.#current;
        const slow = this.#options.clock.after(SLOW, () => this.#leave(member));
        try {
          const response = await this.#exchange(member, request, { once: true });
          if (member === this.#current) this.#heard = this.#options.clock.now();
          return response;
        } catch (error) {
          if (isFinal(error)) throw error;
          this.#leave(member);
          if (failureOf(error) !== "unreachable" || left === 1) throw error;
        } finally {
          slow.cancel();
        }
      }
    });
  }

  /** Sends a read that the server holds back for up to `wait` ms. */
  async poll(request: HttpRequest, wait: number): Promise<HttpResponse> {
    await this.#choose(request.signal);
    return await this.#exchange(this.#current, request, { timeout: wait + TIMEOUT });
  }

  /** Sends a read whose response is lines of JSON, until the signal is aborted or the server ends it. */
  async *lines<T>(request: HttpRequest & { readonly signal: AbortSignal }): AsyncGenerator<T, void> {
    const end = new AbortController();
    try {
      const body = await this.#any(async (member, attempt) => {
        const signal = AbortSignal.any([request.signal, end.signal, attempt]);
        return await this.#send(
          member,
          { request: { ...request, signal }, timeout: TIMEOUT },
          async (response, received) => {
            if (!response.ok) this.#judge(await complete(response, received), false);
            return response.body!;
          },
        );
      }, request.signal);
      const decoder = new TextDecoder();
      let rest = "";
      for await (const part of body) {
        const lines = decoder.decode(part, { stream: true }).split("\n");
        lines[0] = rest + lines[0];
        rest = lines.pop()!;
        for (const line of lines) if (line !== "") yield JSON.parse(line) as T;
      }
    } catch (error) {
      request.signal.throwIfAborted();
      throw failureOf(error) === undefined ? this.error("unreachable", reasonOf(error), error) : error;
    } finally {
      end.abort();
    }
  }

  /** Returns the JSON of a response. */
  json<T>({ text }: HttpResponse): T {
    try {
      return JSON.parse(text);
    } catch (cause) {
      throw this.error("refused", `the response is not JSON. Is it ${this.#options.engine}?`, cause);
    }
  }

  /** Returns an error that names the cluster. */
  error(failure: Failure, reason: string, cause?: unknown): EngineError {
    return new EngineError(failure, reason, { engine: this.#options.engine, servers: this.servers, cause });
  }

  async #inTurn<T>(signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    signal?.throwIfAborted();
    if (this.#running < (this.#options.concurrency ?? CONCURRENCY)) this.#running++;
    else {
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#waiting.add(resolve);
      await untilAborted(promise, signal).catch((error) => {
        if (this.#waiting.delete(resolve)) throw error;
      });
    }
    try {
      return await work();
    } finally {
      const [next] = this.#waiting;
      if (next === undefined) this.#running--;
      else {
        this.#waiting.delete(next);
        next();
      }
    }
  }

  /** Finds a member that runs, unless one has just responded. A write to a silent one could not be sent again. */
  async #choose(signal: AbortSignal | undefined): Promise<void> {
    if (this.#origins.length === 1 || this.#options.clock.now() - this.#heard < FRESH) return;
    const ping: Attempt<string> = (member, signal) =>
      this.#send(
        member,
        { request: { path: this.#options.ping, signal }, timeout: TIMEOUT },
        (one) => one.text(),
      );
    await untilAborted(this.#choosing ??= this.#any(ping).finally(() => this.#choosing = undefined), signal);
  }

  #leave(member: number): void {
    if (member !== this.#current) return;
    this.#current = (member + 1) % this.#origins.length;
    this.#heard = -Infinity;
  }

  /** Returns the first result of any member. Each next one is asked when the one before fails or is silent. */
  async #any<T>(attempt: Attempt<T>, signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted();
    const { clock } = this.#options;
    const count = this.#origins.length;
    const first = this.#current;
    const running = new Set<AbortController>();
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    let started = 0;
    let timer: Timer | undefined;
    const postponeNext = (): void => {
      timer?.cancel();
      if (started < count && running.size > 0) timer = clock.after(SLOW, next);
    };
    const next = (): void => {
      timer?.cancel();
      if (started === count) return;
      const member = (first + started++) % count;
      const own = new AbortController();
      running.add(own);
      postponeNext();
      attempt(member, own.signal, postponeNext).then((result) => {
        // From now on, the others are too late.
        if (!running.delete(own)) return own.abort();
        stop();
        this.#current = member;
        this.#heard = clock.now();
        resolve(result);
      }, (error) => {
        if (!running.delete(own)) return;
        if (isFinal(error)) return reject(error);
        this.#leave(member);
        next();
        if (running.size === 0) reject(error);
      });
    };
    const stop = (): void => {
      timer?.cancel();
      for (const own of running) own.abort();
      running.clear();
    };
    next();
    try {
      return await untilAborted(promise, signal);
    } catch (error) {
      // Callers with short deadlines would otherwise stay with a silent member.
      if (signal?.aborted && clock.now() - this.#heard > SLOW) this.#leave(first);
      throw error;
    } finally {
      stop();
    }
  }

  #exchange(
    member: number,
    request: HttpRequest,
    { once = false, timeout = TIMEOUT, arriving }: {
      readonly once?: boolean;
      readonly timeout?: number;
      readonly arriving?: () => void;
    },
  ): Promise<HttpResponse> {
    return this.#send(member, { request, once, timeout }, async (response, received) => {
      const whole = await complete(response, () => {
        received();
        arriving?.();
      });
      return this.#judge(whole, once);
    });
  }

  #judge(response: HttpResponse, once: boolean): HttpResponse {
    const [failure, text = "", reason] = this.#options.judge(response) ?? [];
    if (failure === undefined) return response;
    throw withReason(this.error(failure === "unknown" && !once ? "unreachable" : failure, text), reason);
  }

  /** The timeout includes `receive`, and begins again when that calls `received`. */
  async #send<T>(
    member: number,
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
    const { socket, secure } = this.#options.servers[member]!;
    const late = new AbortController();
    let hasNewBytes = false;
    const hasReceived = (): boolean => {
      const result = hasNewBytes;
      hasNewBytes = false;
      return result;
    };
    const timer = afterSilence(
      clock,
      { timeout, sends: body?.length, progressed, hasReceived },
      () => late.abort(),
    );
    try {
      const response = await fetch(this.#origins[member] + path, {
        method,
        headers: body === undefined ? { ...headers } : { "content-type": type, ...headers },
        ...(body === undefined ? {} : once ? streamed(body) : { body }),
        ...(socket === undefined ? {} : { unix: socket }),
        redirect: "manual",
        signal: signal === undefined ? late.signal : AbortSignal.any([signal, late.signal]),
      });
      return await receive(response, () => hasNewBytes = true);
    } catch (error) {
      signal?.throwIfAborted();
      if (failureOf(error) !== undefined) throw error;
      const advice = (neverConnected(error) ? "" : adviceIfClosed) + (secure ? certificateAdvice(error) : "");
      const reason = late.signal.aborted
        ? `no response within ${timeout / 1_000} s`
        : reasonOf(error) + advice;
      throw this.error(once && !neverConnected(error) ? "unknown" : "unreachable", reason, error);
    } finally {
      timer.cancel();
    }
  }
}

/** Reads the body of a response. If that may be large, it calls `received` for each part. */
async function complete(response: Response, received: () => void): Promise<HttpResponse> {
  const { status, headers } = response;
  if (Number(headers.get("content-length") ?? Infinity) <= SMALL || response.body === null) {
    return { status, headers, text: await response.text() };
  }
  const decoder = new TextDecoder();
  let text = "";
  for await (const part of response.body) {
    text += decoder.decode(part, { stream: true });
    received();
  }
  return { status, headers, text: text + decoder.decode() };
}

/** If a connection breaks that they have used before, Deno and Bun send the request again, unless its body is a stream. */
function streamed(text: string): { readonly body: ReadableStream<Uint8Array>; readonly duplex: "half" } {
  const body = new ReadableStream<Uint8Array>({
    start(controller) {
      controller.enqueue(utf8(text));
      controller.close();
    },
  });
  return { body, duplex: "half" };
}

/** Whether every other member would respond the same. */
function isFinal(error: unknown): boolean {
  const failure = failureOf(error);
  return failure !== undefined && failure !== "unreachable" && failure !== "unknown";
}
