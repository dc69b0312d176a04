/**
 * The stream of an endless method as its reader sees it: when a stop has ended it, the method is called again.
 *
 * @module
 */

import { isEndOfEndless, ONE_STREAM } from "../model/endless.ts";
import { MuonError } from "../model/errors.ts";
import type { Metadata } from "../model/metadata.ts";
import { encodeEventId, isEventId, LAST_EVENT_ID } from "../model/resume.ts";
import type { Stream } from "../model/call.ts";
import { untilAborted } from "../util/async.ts";
import type { CallPlan, ClientCore } from "./client_core.ts";
import type { PassedInput } from "./passed_input.ts";
import { type Answers, canceled, PendingCall } from "./pending_call.ts";
import type { Route } from "./target.ts";

/** The longest pause before a call, in ms. Its length is random, so that the readers of a node do not all call at once. */
const PAUSE = 1_000;
/** How long the reader waits for a node, in ms. The only node of a service may be restarting. */
const PATIENCE = 60_000;

/** The response of one call. */
export interface OpenedStream extends Pick<Stream<unknown>, "trailer" | "cancel"> {
  /** Its items, as the interceptors of the attempt have returned them. */
  readonly items: AsyncIterable<unknown>;
  /** Returns the metadata that comes before the first item. */
  readonly header: () => Promise<Metadata>;
}

/** The call whose stream is opened again. */
export interface FirstCall {
  /** Its input. */
  readonly passed: PassedInput;
  /** Its metadata. */
  readonly metadata: Metadata;
  /** What its node has declared about the endpoint. */
  readonly route: Route | undefined;
}

/** Whether the method of a call is called again after a stop. An input that is a stream cannot be sent twice. */
export function isReopened({ options }: CallPlan, { route, passed }: FirstCall): boolean {
  return route?.endless === true && !passed.isStream && !(ONE_STREAM in (options ?? {}));
}

/**
 * Returns a function that calls the method again, for one stream. Each such call is like a retry: it has the first input,
 * and the call's interceptors see one stream. The function takes the encoded id of the last item, if the stream resumes.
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
    const sent = lastId === undefined ? metadata : metadata.with({ [LAST_EVENT_ID]: lastId });
    const options = { ...plan.options, metadata: sent, [ONE_STREAM]: true };
    const pending = new PendingCall(() => {});
    const client: ClientCore = { ...plan.client, aroundCall: undefined };
    start({ ...plan, client, span: undefined, input: input(), options, pending });
    return pending;
  };
}

/** How a {@link ReopenedStream} calls its method again. */
interface Reopening {
  readonly client: ClientCore;
  /** The result of {@link furtherCalls}. */
  readonly call: (lastId: string | undefined) => PendingCall;
  /** The field of an item that is its id. `undefined`: each call starts from the beginning. */
  readonly resumeBy: string | undefined;
}

/** Joins the streams of several calls. Its header is that of the first, and its trailer that of the last. */
export class ReopenedStream implements Answers {
  readonly #client: ClientCore;
  readonly #call: Reopening["call"];
  readonly #resumeBy: string | undefined;
  readonly #canceled = new AbortController();
  readonly #trailer = Promise.withResolvers<Metadata>();
  readonly #first: Promise<OpenedStream>;
  readonly #items: AsyncGenerator<unknown, void>;
  #current: Pick<OpenedStream, "cancel"> | undefined;
  #lastId: string | undefined;

  /** @param first `undefined` if the stop has come before the first item. */
  constructor(
    first: OpenedStream | undefined,
    { client, call, resumeBy }: Reopening,
  ) {
    this.#client = client;
    this.#call = call;
    this.#resumeBy = resumeBy;
    this.#first = first === undefined ? this.#reopen() : Promise.resolve(this.#follow(first));
    this.#first.catch(this.#trailer.reject);
    // The reader gets the error from its loop, and need not read the trailer.
    this.#trailer.promise.catch(() => {});
    this.#items = this.#read();
  }

  readonly header = async (): Promise<Metadata> => await (await this.#first).header();

  get trailer(): Promise<Metadata> {
    return this.#trailer.promise;
  }

  cancel(error: MuonError): void {
    this.#canceled.abort(error);
    this.#current?.cancel(error);
    this.#trailer.reject(error);
  }

  [Symbol.asyncIterator](): AsyncIterator<unknown> {
    return {
      next: () => this.#items.next(),
      // A generator would first wait for its next item, which may never come.
      return: () => {
        this.cancel(canceled());
        return this.#items.return();
      },
    };
  }

  async *#read(): AsyncGenerator<unknown, void> {
    try {
      for (let opened = await this.#first;; opened = await this.#reopen()) {
        try {
          for await (const item of opened.items) {
            const id: unknown = this.#resumeBy && Object(item)[this.#resumeBy];
            if (isEventId(id)) this.#lastId = encodeEventId(id);
            yield item;
          }
          return;
        } catch (error) {
          if (!isEndOfEndless(error)) throw error;
        }
      }
    } catch (error) {
      this.cancel(MuonError.from(error));
      throw error;
    }
  }

  async #reopen(): Promise<OpenedStream> {
    const { system: { clock, random }, connections } = this.#client;
    const { signal } = this.#canceled;
    const latest = clock.now() + PATIENCE;
    for (;;) {
      const pause = Promise.withResolvers<void>();
      const timer = clock.after(Math.ceil(random.next() * PAUSE), pause.resolve, { background: false });
      await untilAborted(pause.promise, signal).finally(() => timer.cancel());
      signal.throwIfAborted();
      // The reader's own service stops, and will cancel this stream when it closes its connections.
      if (connections.isDraining) continue;
      const call = this.#current = this.#call(this.#lastId);
      try {
        await call;
        return this.#follow({
          items: call,
          header: () => call.header,
          trailer: call.trailer,
          cancel: (reason) => call.cancel(reason),
        });
      } catch (error) {
        const { status, notProcessed } = MuonError.from(error);
        const mayPass = isEndOfEndless(error) || status === "unavailable" ||
          status === "resource_exhausted" && notProcessed;
        if (!mayPass || connections.isClosed || clock.now() >= latest) throw error;
      }
    }
  }

  #follow(opened: OpenedStream): OpenedStream {
    this.#current = opened;
    opened.trailer.then(this.#trailer.resolve, (error) => {
      if (!isEndOfEndless(error)) this.#trailer.reject(error);
    });
    return opened;
  }
}
