/**
 * Sends a message to one subscription.
 *
 * @module
 */

import type { Clock, Timer } from "../../base/system/clock.ts";
import { whyFetchFailed } from "../../base/http/fetch.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Subscriber } from "./wire.ts";

const HEADERS = { "content-type": "application/json" };
/**
 * Minimum speed that is expected of subscribers, in bytes per ms. All running requests share it, as they share the
 * network.
 */
const SPEED = 1_000;
/**
 * A timer that is this many ms late shows that the publisher's own event loop was blocked. It could not send requests or
 * read responses meanwhile, so it waits again.
 */
const BLOCKED = 50;
/** Time between two requests to a subscriber that does not respond, in ms. */
const PROBE = 5_000;
const ACCEPTED = { type: "accepted" } as const;

/** The result of sending a message to a subscription. */
export type Outcome =
  /** The subscription accepted it. */
  | { readonly type: "accepted" }
  /** Nothing responds at the address, or the process there no longer knows the subscription. */
  | { readonly type: "gone"; readonly reason: string }
  /** The subscription has no room. */
  | { readonly type: "full"; readonly reason: string }
  /** The subscription refused it. */
  | { readonly type: "failed"; readonly reason: string; readonly tooLarge?: boolean };

/** A message for one or more subscriptions. */
export interface Posted {
  /** Encodes the delivery. Called once per window, and not at all if nothing is sent. */
  readonly encode: () => Uint8Array;
  /** Each of them cancels the requests. */
  readonly signals: readonly AbortSignal[];
}

/** Options of {@link Sender}. */
export interface SenderOptions {
  /** Sends requests and reuses connections. */
  readonly fetch: typeof globalThis.fetch;
  /** Clock. */
  readonly clock: Clock;
  /** Logs each subscriber that cannot be reached or does not respond. */
  readonly log: Logger;
  /** Maximum wait for the response to a short message, in ms. */
  readonly timeout: number;
  /** How long a publisher waits for a response, in ms. After that, the request continues in the background. */
  readonly patience: number;
}

/** Bytes that are being sent. */
interface Load {
  bytes: number;
}

/**
 * State that requests share if they start together: the body, the timeout and the signals. That is cheaper than a timer
 * and a signal for each request. Dispose it when the requests are done.
 */
export class PostWindow implements Disposable {
  /** Called when the publisher has waited for a while. Returns how many more ms it waits. 0 ends the wait. */
  slow: (() => number) | undefined;
  /** Whether the timeout passed without a response. */
  late = false;
  /** Timeout in ms. Larger messages get more time. */
  timeout = 0;
  readonly #load: Load;
  #size = 0;
  readonly #options: SenderOptions;
  readonly #what: Posted;
  #abort: AbortController | undefined;
  #timer: Timer | undefined;
  #request: RequestInit | undefined;

  /** @param options Clock and timeout. */
  constructor(options: SenderOptions, what: Posted, load: Load) {
    this.#options = options;
    this.#load = load;
    this.#what = what;
  }

  /**
   * The options of the request. The timeout starts when this is first read, with the first request.
   *
   * @throws The reason of a signal, if it is aborted. Errors of `encode`.
   */
  get request(): RequestInit {
    return this.#request ??= this.#begin();
  }

  #begin(): RequestInit {
    const body = this.#what.encode() as Uint8Array<ArrayBuffer>;
    this.throwIfAborted();
    const abort = this.#abort = new AbortController();
    const { clock, timeout } = this.#options;
    for (const one of this.#what.signals) one.addEventListener("abort", this, { once: true });
    this.#size = body.length;
    this.#load.bytes += body.length;
    this.timeout = timeout + Math.floor(this.#load.bytes / SPEED);
    const late = () => {
      this.late = true;
      abort.abort();
    };
    const wait = (patience: number, left: number) => {
      const due = clock.now() + patience;
      const ask = () =>
        wait(clock.now() - due > BLOCKED ? this.#options.patience : this.slow!(), left - patience);
      this.#timer = patience === 0 || patience >= left ? clock.after(left, late) : clock.after(patience, ask);
    };
    wait(this.slow === undefined ? 0 : this.#options.patience + this.timeout - timeout, this.timeout);
    return { method: "POST", headers: HEADERS, body, redirect: "error", signal: abort.signal };
  }

  handleEvent({ target }: Event): void {
    this.#abort?.abort((target as AbortSignal).reason);
  }

  throwIfAborted(): void {
    for (const one of this.#what.signals) one.throwIfAborted();
  }

  [Symbol.dispose](): void {
    this.#timer?.cancel();
    this.#load.bytes -= this.#size;
    this.#size = 0;
    for (const one of this.#what.signals) one.removeEventListener("abort", this);
  }
}

/** Sends messages. Remembers which subscriptions could not be reached or did not respond. */
export class Sender {
  readonly #options: SenderOptions;
  readonly #away = new Map<string, string>();
  /** Subscriptions that did not respond in time, and when each may be tried again. */
  readonly #silent = new Map<string, number>();
  /** When each subscription last responded, in ms on the steady clock. */
  readonly #heard = new WeakMap<Subscriber, number>();
  readonly #load: Load = { bytes: 0 };

  constructor(options: SenderOptions) {
    this.#options = options;
  }

  /** Whether the last message to a subscription did not reach it or got no response in time. */
  isAway(id: string): boolean {
    return this.#away.has(id);
  }

  /** Whether a subscription has recently failed to respond. Publishers do not wait for it. */
  isSilent(id: string): boolean {
    const probeAt = this.#silent.size > 0 ? this.#silent.get(id) : undefined;
    if (probeAt === undefined) return false;
    // Without messages, nothing is probed. It may be back, and would lose all but the first message of a burst.
    if (this.#options.clock.now() > probeAt + PROBE) this.#silent.delete(id);
    return this.#silent.has(id);
  }

  /** Returns how many more ms a publisher waits. A busy subscription that responds to other requests is not silent. */
  patienceFor(subscribers: readonly Subscriber[]): number {
    const heard = Math.max(...subscribers.map((subscriber) => this.#heard.get(subscriber) ?? -Infinity));
    return Math.max(0, heard + this.#options.patience - this.#options.clock.now());
  }

  /** Whether to send a silent subscription another message, to see if it responds again. */
  mayProbe(id: string): boolean {
    const now = this.#options.clock.now();
    if (now < (this.#silent.get(id) ?? 0)) return false;
    this.#silent.set(id, now + PROBE);
    return true;
  }

  /** Marks a subscription as silent after a publisher has waited long enough. */
  silent(subscriber: Subscriber, reason = `no response within ${this.#options.patience} ms`): void {
    // Old entries are useless: a restarted process has new ids.
    if (this.#silent.size >= 1_000) this.#silent.delete(this.#silent.keys().next().value!);
    if (!this.#silent.has(subscriber.id)) this.#silent.set(subscriber.id, this.#options.clock.now() + PROBE);
    this.#missed(subscriber, "subscriber does not respond, publishers do not wait for it", reason);
  }

  /** Creates the shared state of requests that start together. */
  window(what: Posted): PostWindow {
    return new PostWindow(this.#options, what, this.#load);
  }

  /**
   * Sends a message.
   *
   * @throws The reason of one of the window's signals, if it is aborted.
   */
  async post(subscriber: Subscriber, window: PostWindow): Promise<Outcome> {
    const { fetch } = this.#options;
    const { request } = window;
    for (let again = true;; again = false) {
      try {
        const response = await fetch(subscriber.url, request);
        // Read the whole body, so that the connection can be reused.
        const answer = await response.text();
        const outcome = response.ok ? ACCEPTED : outcomeOf(response.status, answer);
        this.#heard.set(subscriber, this.#options.clock.now());
        if (this.#silent.size > 0) this.#silent.delete(subscriber.id);
        if (outcome.type === "gone") this.#missed(subscriber, "subscriber cannot be reached", outcome.reason);
        else this.#away.delete(subscriber.id);
        return outcome;
      } catch (error) {
        window.throwIfAborted();
        if (window.late) {
          // The subscriber may have received the message all the same.
          const reason = `no response within ${window.timeout} ms`;
          this.silent(subscriber, reason);
          return { type: "gone", reason };
        }
        // The first failure may come from a reused connection that the other side has closed.
        if (again) continue;
        const reason = whyFetchFailed(error);
        this.#missed(subscriber, "subscriber cannot be reached", reason);
        return { type: "gone", reason };
      }
    }
  }

  #missed({ id, topic, address }: Subscriber, what: string, reason: string): void {
    if (this.#away.has(id)) return;
    this.#away.set(id, address);
    // Old entries are useless: a restarted process has new ids.
    if (this.#away.size > 1_000) this.#away.delete(this.#away.keys().next().value!);
    this.#options.log.warn(what, { topic, id, address, reason });
  }
}

function outcomeOf(status: number, text: string): Outcome {
  const reason = `HTTP ${status}: ${detailOf(text)}`;
  if (status === 404) return { type: "gone", reason };
  if (status === 429) return { type: "full", reason };
  return { type: "failed", reason, tooLarge: status === 413 };
}

/** Returns the detail of an error in Go Micro's format, or the start of the text. */
function detailOf(text: string): string {
  try {
    const { detail } = JSON.parse(text) as { detail?: unknown };
    if (typeof detail === "string") return detail;
  } catch {
    // Not JSON: return the text.
  }
  return text.slice(0, 200);
}
