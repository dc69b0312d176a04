/**
 * The stream of a method with the option `endless` or `resumeBy`, as its reader sees it. After a lost connection or a
 * shutdown, the method is called again and the stream continues.
 *
 * @module
 */

import { isEndlessStreamStop, NO_STREAM_RECONNECT } from "../../base/model/endless.ts";
import { errorReason, MuonError } from "../../base/model/errors.ts";
import { ENDED_BY_STOP } from "../../base/model/http_response.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import { encodeEventId, isEventId, LAST_EVENT_ID } from "../../base/model/resume.ts";
import type { Stream } from "../../base/model/call.ts";
import { untilAborted } from "../../base/util/async.ts";
import type { CallPlan, ClientCore } from "./client_core.ts";
import type { PassedInput } from "./passed_input.ts";
import { type Answers, canceled, PendingCall } from "../pending_call.ts";
import type { Route } from "./target.ts";

/**
 * Maximum delay before the method is called again, in ms. The actual delay is random, so that the readers of a node do
 * not all call at once.
 */
const MAX_REOPEN_DELAY = 1_000;
/**
 * How long the reader keeps trying to reach a node, in ms. It has to wait because the only node of a service may be
 * restarting.
 */
const REOPEN_TIMEOUT = 60_000;

/** The response stream of one call. */
export interface OpenedStream extends Pick<Stream<unknown>, "trailer" | "cancel"> {
  /** The items of the stream, as the interceptors of the attempt have returned them. */
  readonly items: AsyncIterable<unknown>;
  /** Returns the metadata that comes before the first item. */
  readonly header: () => Promise<Metadata>;
}

/** The original call, whose stream is to be opened again. */
export interface FirstCall {
  /** The input of the call. */
  readonly passed: PassedInput;
  /** The metadata of the call. */
  readonly metadata: Metadata;
  /** The endpoint's options, as the call's node has declared them. */
  readonly route: Route | undefined;
}

/**
 * Whether the method is called again when its stream is interrupted. This is not possible if the input is a stream,
 * which cannot be sent twice.
 */
export function isReopened({ options }: CallPlan, { route, passed }: FirstCall): boolean {
  return (route?.endless === true || route?.resumeBy !== undefined) && !passed.isStream &&
    !(NO_STREAM_RECONNECT in (options ?? {}));
}

/** Whether the call may be repeated before an item has had an id. An id that the caller has passed is sent again. */
export function isRepeatable({ route, metadata }: FirstCall): boolean {
  return route?.endless === true || route?.idempotent === true || Boolean(metadata.get(LAST_EVENT_ID));
}

/** Whether an error reports a lost connection or a shutdown, and not a failure of the handler. */
export function isInterruption(error: unknown): boolean {
  return isEndlessStreamStop(error) || errorReason(error) === "stream_reset" ||
    error instanceof MuonError && error.status === "unavailable" && error.id.startsWith("muon.") &&
      errorReason(error) !== "dependency_unavailable";
}

/**
 * Returns a function that calls the method again and gets one more stream. Each such call is like a retry: it sends the
 * original input, and the call's interceptors see a single stream. If the stream can resume, pass the encoded id of the
 * last item to the function.
 *
 * @param start Starts a call.
 */
export function furtherCalls(
  plan: CallPlan,
  { passed, metadata }: FirstCall,
  start: (plan: CallPlan) => void,
): (lastId: string | undefined) => PendingCall {
  const input = passed.copy();
  return (lastId) => {
    const sentMetadata = lastId === undefined ? metadata : metadata.with({ [LAST_EVENT_ID]: lastId });
    // The call has no limit for its first item, because a reader that is up to date may not get one for hours.
    const options = {
      ...plan.options,
      timeout: Infinity,
      metadata: sentMetadata,
      [NO_STREAM_RECONNECT]: true,
    };
    const pendingCall = new PendingCall(() => {});
    const client: ClientCore = { ...plan.client, aroundCall: undefined };
    start({ ...plan, client, span: undefined, input: input(), options, pending: pendingCall });
    return pendingCall;
  };
}

/** How a {@link ReopenedStream} calls its method again. */
interface ReopenOptions {
  readonly client: ClientCore;
  /** The result of {@link furtherCalls}. */
  readonly call: (lastId: string | undefined) => PendingCall;
  /** The endpoint's options. */
  readonly route: Route;
  /** The result of {@link isRepeatable}. */
  readonly mayRepeat: boolean;
}

/**
 * Joins the streams of several calls into one stream. It has the header of the first call and the trailer of the last
 * call.
 */
export class ReopenedStream implements Answers {
  readonly #client: ClientCore;
  readonly #callAgain: ReopenOptions["call"];
  readonly #route: Route;
  readonly #cancelController = new AbortController();
  readonly #trailer = Promise.withResolvers<Metadata>();
  readonly #firstStream: Promise<OpenedStream>;
  readonly #items: AsyncGenerator<unknown, void>;
  #currentStream: Pick<OpenedStream, "cancel"> | undefined;
  #lastId: string | undefined;
  #mayRepeat: boolean;

  /** @param first The stream of the original call, or `undefined` if it was interrupted before the first item. */
  constructor(
    first: OpenedStream | undefined,
    { client, call, route, mayRepeat }: ReopenOptions,
  ) {
    this.#client = client;
    this.#callAgain = call;
    this.#route = route;
    this.#mayRepeat = mayRepeat;
    this.#firstStream = first === undefined ? this.#reopen() : Promise.resolve(this.#switchToStream(first));
    this.#firstStream.catch(this.#trailer.reject);
    // Prevent an unhandled rejection: the reader gets the error from its loop, and may never read the trailer.
    this.#trailer.promise.catch(() => {});
    this.#items = this.#readItems();
  }

  readonly header = async (): Promise<Metadata> => await (await this.#firstStream).header();

  get trailer(): Promise<Metadata> {
    return this.#trailer.promise;
  }

  cancel(error: MuonError): void {
    this.#cancelController.abort(error);
    this.#currentStream?.cancel(error);
    this.#trailer.reject(error);
  }

  [Symbol.asyncIterator](): AsyncIterator<unknown> {
    return {
      next: () => this.#items.next(),
      // Cancel the stream first. The generator's own `return` would wait for the next item, which may never come.
      return: () => {
        this.cancel(canceled());
        return this.#items.return();
      },
    };
  }

  async *#readItems(): AsyncGenerator<unknown, void> {
    const { resumeBy } = this.#route;
    try {
      for (let openedStream = await this.#firstStream;; openedStream = await this.#reopen()) {
        try {
          for await (const item of openedStream.items) {
            const id: unknown = resumeBy === undefined ? undefined : Object(item)[resumeBy];
            if (isEventId(id)) {
              this.#lastId = encodeEventId(id);
              this.#mayRepeat = true;
            }
            yield item;
          }
          const { trailer } = openedStream;
          const isEndedByStop = await trailer.then((metadata) => metadata.has(ENDED_BY_STOP), () => false);
          if (!isEndedByStop || !this.#mayRepeat) {
            return void trailer.then(this.#trailer.resolve, this.#trailer.reject);
          }
        } catch (error) {
          if (!isInterruption(error) || !this.#mayRepeat) throw error;
          // The client has closed the connection itself, so no further call can work.
          if (this.#client.connections.isClosed && !isEndlessStreamStop(error)) throw error;
        }
      }
    } catch (error) {
      this.cancel(MuonError.from(error));
      throw error;
    }
  }

  async #reopen(): Promise<OpenedStream> {
    const { system: { clock, random }, connections } = this.#client;
    const { signal } = this.#cancelController;
    let deadline = clock.now() + REOPEN_TIMEOUT;
    for (;;) {
      const pause = Promise.withResolvers<void>();
      const timer = clock.after(Math.ceil(random.next() * MAX_REOPEN_DELAY), pause.resolve, {
        background: false,
      });
      await untilAborted(pause.promise, signal).finally(() => timer.cancel());
      signal.throwIfAborted();
      // Do not call an endless method again while the reader's own service is shutting down. The service cancels this
      // stream when it closes its connections.
      if (connections.isDraining && this.#route.endless) continue;
      const calledAt = clock.now();
      const call = this.#currentStream = this.#callAgain(this.#lastId);
      try {
        await call;
        return this.#switchToStream({
          items: call,
          header: () => call.header,
          trailer: call.trailer,
          cancel: (reason) => call.cancel(reason),
        });
      } catch (error) {
        const { status, notProcessed } = MuonError.from(error);
        const isTransient = isEndlessStreamStop(error) || status === "unavailable" ||
          status === "resource_exhausted" && notProcessed;
        // A quiet stream may have been open for hours without an item. Its interruption begins a new outage.
        if (!notProcessed && isInterruption(error) && clock.now() - calledAt > MAX_REOPEN_DELAY) {
          deadline = clock.now() + REOPEN_TIMEOUT;
        }
        if (!isTransient || connections.isClosed || clock.now() >= deadline) throw error;
      }
    }
  }

  #switchToStream(opened: OpenedStream): OpenedStream {
    this.#currentStream = opened;
    // After an interruption, only the loop can decide, because the unread items may have ids.
    opened.trailer.then((trailer) => {
      if (!trailer.has(ENDED_BY_STOP)) this.#trailer.resolve(trailer);
    }, (error) => {
      if (!isInterruption(error)) this.#trailer.reject(error);
    });
    return opened;
  }
}
