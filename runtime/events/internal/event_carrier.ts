/**
 * The timeout of event handlers, and the signal that is aborted when it expires.
 *
 * @module
 */

import type { Delivery } from "../../broker/broker.ts";
import { notBeforeOf, TIME_HEADER, uniqueIdOf } from "../../broker/rules.ts";
import type { Clock } from "../../base/system/clock.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Carrier, EventIdentity } from "../../server/server_call.ts";
import { TimerWheel, WheelTimer } from "../../base/util/timer_wheel.ts";
import { eventTraceparent } from "../../base/model/trace.ts";
import { headersOf } from "./event_codec.ts";

/** Default timeout of event handlers, in ms. */
export const EVENT_TIMEOUT = 300_000;

const BROKER_PEER = { address: "broker" };

/** Options of {@link RunningEvents}. */
export interface RunningEventsOptions {
  /** The clock that measures the timeout. */
  readonly clock: Clock;
  /** The timeout of each handler, in ms. `Infinity` means no limit. */
  readonly timeout: number;
  /** Called when a handler finishes after its timeout has expired. */
  readonly onLate: (delivery: Delivery) => void;
}

/**
 * The state that the running handlers of one subscription share: a timer wheel for their timeouts, and one listener for
 * the closing of the subscription.
 */
export class RunningEvents {
  readonly options: RunningEventsOptions;
  readonly wheel: TimerWheel;
  /**
   * The deliveries whose handler has read its abort signal. They share one listener, because with a listener for each
   * delivery, some versions of Node warn of a memory leak.
   */
  readonly #listeningCarriers = new Set<EventCarrier>();
  #closeSignal: AbortSignal | undefined;

  constructor(options: RunningEventsOptions) {
    this.options = options;
    this.wheel = new TimerWheel(options.clock);
  }

  /** Arranges for a carrier's signal to be aborted when its subscription is closed. */
  listen(carrier: EventCarrier): void {
    const closeSignal = carrier.delivery.signal;
    if (closeSignal.aborted) return carrier.abort(closeSignal.reason);
    // Add a listener whenever the signal differs from the last signal, because a custom broker may use a new signal for
    // each delivery.
    if (closeSignal !== this.#closeSignal) {
      closeSignal.addEventListener("abort", () => this.#abortCarriers(closeSignal), { once: true });
      this.#closeSignal = closeSignal;
    }
    this.#listeningCarriers.add(carrier);
  }

  /** Stops tracking a carrier whose handler has finished. */
  forget(carrier: EventCarrier): void {
    this.#listeningCarriers.delete(carrier);
  }

  #abortCarriers(closeSignal: AbortSignal): void {
    for (const carrier of [...this.#listeningCarriers]) {
      if (carrier.delivery.signal === closeSignal) carrier.abort(closeSignal.reason);
    }
  }
}

/**
 * Provides a handler's context with the details, the deadline and the abort signal of one delivery. The signal is
 * created when it is first read.
 */
export class EventCarrier extends WheelTimer implements Carrier, EventIdentity {
  readonly peer = BROKER_PEER;
  readonly deadline: number | undefined;
  readonly delivery: Delivery;
  readonly #runningEvents: RunningEvents;
  #controller: AbortController | undefined = undefined;
  #abortState: { readonly reason: unknown } | undefined = undefined;
  #hasEnded = false;
  #uniqueId: string | undefined = undefined;
  /** The error with which the delivery fails. It is set when the timeout expires. */
  #failure: MuonError | undefined = undefined;
  #reject: ((error: MuonError) => void) | undefined = undefined;

  constructor(delivery: Delivery, events: RunningEvents) {
    super();
    const { clock, timeout } = events.options;
    this.delivery = delivery;
    this.deadline = timeout === Infinity ? undefined : clock.now() + timeout;
    this.#runningEvents = events;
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
    const timeHeader = this.delivery.message.header[TIME_HEADER];
    return timeHeader === undefined ? undefined : Number(timeHeader);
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
      if (this.#abortState !== undefined) this.#controller.abort(this.#abortState.reason);
      else if (!this.#hasEnded) this.#runningEvents.listen(this);
    }
    return this.#controller.signal;
  }

  abort(reason: unknown): void {
    this.#abortState ??= { reason };
    this.#controller?.abort(reason);
  }

  /** Marks the delivery as finished. After that, closing the subscription no longer aborts the signal. */
  end(): void {
    this.#hasEnded = true;
    this.#runningEvents.forget(this);
  }

  /**
   * Returns the handler's result if the handler finishes before its timeout. Otherwise the signal is aborted and the
   * delivery fails, whatever the handler does afterwards.
   *
   * The failure is reported when the handler ends, or after a second timeout. If it were reported at once, the broker
   * could deliver the event again while the first handler is still running.
   *
   * @throws {MuonError} `deadline_exceeded`, if the handler does not end before its timeout.
   */
  withTimeout(result: Promise<unknown>): Promise<unknown> {
    const { deadline } = this;
    if (deadline === undefined) return result;
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      this.#runningEvents.wheel.set(this, deadline);
      result.then(
        (value) => this.#finishedInTime() && resolve(value),
        (error) => this.#finishedInTime() && reject(error),
      );
    });
  }

  /**
   * Called by the timer wheel when the timeout expires. The first expiry aborts the signal and starts a second timeout.
   * The second expiry fails the delivery.
   */
  fire(): void {
    const { clock, timeout } = this.#runningEvents.options;
    if (this.#failure !== undefined) return this.#reject!(this.#failure);
    this.#failure = new MuonError(
      "deadline_exceeded",
      `the handler did not finish within ${timeout} ms, the subscription's timeout`,
      { id: "muon.service" },
    );
    this.#runningEvents.wheel.set(this, clock.now() + timeout);
    this.abort(this.#failure);
  }

  /**
   * Cancels the timeout, and returns whether the handler finished before it expired. If the handler finished too late,
   * the delivery fails now.
   */
  #finishedInTime(): boolean {
    this.#runningEvents.wheel.cancel(this);
    if (this.#failure === undefined) return true;
    this.#reject!(this.#failure);
    this.#runningEvents.options.onLate(this.delivery);
    return false;
  }
}
