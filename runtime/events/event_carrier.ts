/**
 * The timeout of event handlers, and the signal that is aborted when it expires.
 *
 * @module
 */

import type { Delivery } from "../broker/broker.ts";
import { notBeforeOf, uniqueIdOf } from "../broker/event_identity.ts";
import { TIME_HEADER } from "../broker/headers.ts";
import type { Clock } from "../system/clock.ts";
import { MuonError } from "../model/errors.ts";
import type { Carrier, EventIdentity } from "../server/server_call.ts";
import { TimerWheel, WheelTimer } from "../util/timer_wheel.ts";
import { eventTraceparent } from "../model/trace.ts";
import { headersOf } from "./event_codec.ts";

/** Default timeout of event handlers, in ms. */
export const EVENT_TIMEOUT = 300_000;

const BROKER = { address: "broker" };

/** Options of {@link RunningEvents}. */
export interface RunningEventsOptions {
  /** Clock. */
  readonly clock: Clock;
  /** Timeout of each handler in ms; `Infinity`: no limit. */
  readonly timeout: number;
  /** Called when a handler ends after its timeout. */
  readonly onLate: (delivery: Delivery) => void;
}

/** What the handlers of one subscription share: a timer, and a listener for the end of the subscription. */
export class RunningEvents {
  readonly options: RunningEventsOptions;
  readonly wheel: TimerWheel;
  /**
   * Deliveries whose handler uses the signal. They share one listener: with a listener for each, some versions of Node
   * warn of a memory leak.
   */
  readonly #listening = new Set<EventCarrier>();
  #closing: AbortSignal | undefined;

  constructor(options: RunningEventsOptions) {
    this.options = options;
    this.wheel = new TimerWheel(options.clock);
  }

  /** Aborts a carrier's signal when its subscription is closed. */
  listen(carrier: EventCarrier): void {
    const closing = carrier.delivery.signal;
    if (closing.aborted) return carrier.abort(closing.reason);
    // A custom broker may use a new signal for each delivery.
    if (closing !== this.#closing) {
      closing.addEventListener("abort", () => this.#abort(closing), { once: true });
      this.#closing = closing;
    }
    this.#listening.add(carrier);
  }

  /** Forgets a carrier whose handler has ended. */
  forget(carrier: EventCarrier): void {
    this.#listening.delete(carrier);
  }

  #abort(closing: AbortSignal): void {
    for (const carrier of [...this.#listening]) {
      if (carrier.delivery.signal === closing) carrier.abort(closing.reason);
    }
  }
}

/** What a handler's context knows about a delivery. The signal is created when it is first read. */
export class EventCarrier extends WheelTimer implements Carrier, EventIdentity {
  readonly peer = BROKER;
  readonly deadline: number | undefined;
  readonly delivery: Delivery;
  readonly #events: RunningEvents;
  #controller: AbortController | undefined = undefined;
  #aborted: { readonly reason: unknown } | undefined = undefined;
  #ended = false;
  #uniqueId: string | undefined = undefined;
  /** The error of the delivery, once its timeout has expired. */
  #failure: MuonError | undefined = undefined;
  #fail: ((error: MuonError) => void) | undefined = undefined;

  constructor(delivery: Delivery, events: RunningEvents) {
    super();
    const { clock, timeout } = events.options;
    this.delivery = delivery;
    this.deadline = timeout === Infinity ? undefined : clock.now() + timeout;
    this.#events = events;
  }

  get event(): EventIdentity {
    return this;
  }

  get id(): string {
    return this.delivery.message.id;
  }

  get uniqueId(): string | undefined {
    return this.#uniqueId ??= uniqueIdOf(this.delivery.topic, this.delivery.message);
  }

  get attempt(): number {
    return this.delivery.attempt;
  }

  get key(): string | undefined {
    return this.delivery.message.key;
  }

  get headers(): Readonly<Record<string, string>> {
    return headersOf(this.delivery.message);
  }

  get time(): number | undefined {
    const time = this.delivery.message.header[TIME_HEADER];
    return time === undefined ? undefined : Number(time);
  }

  get notBefore(): number | undefined {
    return notBeforeOf(this.delivery.message);
  }

  get traceparent(): string | undefined {
    return eventTraceparent(this.id);
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#aborted !== undefined) this.#controller.abort(this.#aborted.reason);
      else if (!this.#ended) this.#events.listen(this);
    }
    return this.#controller.signal;
  }

  abort(reason: unknown): void {
    this.#aborted ??= { reason };
    this.#controller?.abort(reason);
  }

  /** Called when the delivery is over. After that, closing the subscription does not abort the signal. */
  end(): void {
    this.#ended = true;
    this.#events.forget(this);
  }

  /**
   * Returns the handler's result if the handler ends before its timeout. Otherwise the signal is aborted and the
   * delivery fails, whatever the handler does then.
   *
   * The failure is reported when the handler ends, or after a second timeout. If it were reported at once, the broker
   * could deliver the event again while the first handler is still running.
   *
   * @throws {MuonError} `deadline_exceeded`, if the handler does not end before its timeout.
   */
  inTime(result: Promise<unknown>): Promise<unknown> {
    const { deadline } = this;
    if (deadline === undefined) return result;
    return new Promise((resolve, reject) => {
      this.#fail = reject;
      this.#events.wheel.set(this, deadline);
      result.then(
        (value) => this.#inTime() && resolve(value),
        (error) => this.#inTime() && reject(error),
      );
    });
  }

  /** The timeout has expired. The first time, the signal is aborted; the second time, the delivery fails. */
  fire(): void {
    const { clock, timeout } = this.#events.options;
    if (this.#failure !== undefined) return this.#fail!(this.#failure);
    this.#failure = new MuonError(
      "deadline_exceeded",
      `the handler did not finish within ${timeout} ms, the subscription's timeout`,
      { id: "muon.service" },
    );
    this.#events.wheel.set(this, clock.now() + timeout);
    this.abort(this.#failure);
  }

  /** Returns whether the handler ended before its timeout. If not, the delivery fails now. */
  #inTime(): boolean {
    this.#events.wheel.cancel(this);
    if (this.#failure === undefined) return true;
    this.#fail!(this.#failure);
    this.#events.options.onLate(this.delivery);
    return false;
  }
}
