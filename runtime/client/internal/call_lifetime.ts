/**
 * Ends a call early: at its deadline, when a signal is aborted, or when the caller cancels it.
 *
 * @module
 */

import { endedContext } from "../../base/model/ended_context.ts";
import type { MuonError } from "../../base/model/errors.ts";
import { MAX_DELAY } from "../../base/system/clock.ts";
import { WheelTimer } from "../../base/util/timer_wheel.ts";
import type { CallPlan } from "./client_core.ts";
import { canceled } from "../pending_call.ts";
import { SignalCalls } from "./signal_calls.ts";

/** The call that a {@link CallLifetime} ends. */
export interface EndableCall {
  /** Called when the deadline has passed. */
  expire(): void;
  /** Called when a signal is aborted, or at the end of the client's shutdown. */
  cancel(error: MuonError): void;
  /** Called when the client begins to shut down, if {@link CallLifetime.endAtStop} was called before. */
  disconnect(): void;
}

/** The deadline of a call, and the signals that cancel the call. */
export class CallLifetime extends WheelTimer {
  /** When the call began, in ms on the monotonic clock. */
  readonly began: number;
  /** Time from the beginning to the deadline, in ms. */
  timeout = Infinity;
  /** The deadline, in ms on the monotonic clock, or `undefined` if the call has none. */
  deadline: number | undefined = undefined;
  /** Whether the call has its own timer for its deadline. Otherwise the connection enforces the deadline. */
  watched = false;
  /** Why the call ended early, if it did. */
  error: MuonError | undefined = undefined;
  readonly #call: EndableCall;
  readonly #plan: CallPlan;
  #controller: AbortController | undefined = undefined;

  constructor(call: EndableCall, plan: CallPlan) {
    super();
    this.began = plan.client.system.clock.now();
    this.#call = call;
    this.#plan = plan;
  }

  /** Aborted when the call ends early. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.error !== undefined) this.#controller.abort(this.error);
    }
    return this.#controller.signal;
  }

  /**
   * Sets the timeout, in ms from the beginning of the call. If a handler makes this call, the timeout is capped at that
   * handler's deadline.
   */
  limit(timeout: number): void {
    const parentDeadline = this.#plan.parent?.deadline;
    if (parentDeadline !== undefined) timeout = Math.min(timeout, Math.ceil(parentDeadline - this.began));
    if (timeout === this.timeout) return;
    this.timeout = timeout === Infinity ? timeout : Math.min(timeout, MAX_DELAY);
    this.deadline = timeout === Infinity ? undefined : this.began + this.timeout;
    if (this.watched) this.watch();
  }

  /** Returns the time until the deadline, in ms. */
  left(now: number): number {
    if (this.deadline === undefined) return Infinity;
    // If no time has passed, return exactly the full timeout, so that the next call can reuse the request header.
    return now === this.began ? this.timeout : Math.ceil(this.deadline - now);
  }

  /** Starts a timer that ends the call at its deadline, even while the call waits for something other than the response. */
  watch(): void {
    this.watched = true;
    if (this.deadline === undefined) this.#plan.client.wheel.cancel(this);
    else this.#plan.client.wheel.set(this, this.deadline);
  }

  /**
   * Subscribes to the signals that cancel the call: the signal in its options, and the signal of the handler that makes
   * the call.
   */
  listen(): void {
    const { options, parent } = this.#plan;
    const signal = options?.signal;
    if (signal?.aborted) return this.#call.cancel(canceled(signal.reason));
    if (parent !== undefined && (parent.signal.aborted || (parent.deadline ?? Infinity) <= this.began)) {
      const reason = parent.signal.aborted ? canceled(parent.signal.reason) : undefined;
      return this.#call.cancel(endedContext(reason, "muon.client"));
    }
    if (signal !== undefined) SignalCalls.of(signal).add(this);
    if (parent !== undefined) (parent.calls ??= new SignalCalls(parent.signal)).add(this);
  }

  /** Registers an endless call, so that the client's shutdown ends it. Such a call would never end by itself. */
  endAtStop(): void {
    if (this.error === undefined) this.#plan.client.endless.add(this.#call);
  }

  /** Stops the deadline timer. Call it when the response has begun, because the deadline then no longer applies. */
  unwatch(): void {
    this.#plan.client.wheel.cancel(this);
  }

  /** Stops the timer and unsubscribes from the signals. Call it when the call is over. */
  end(): void {
    const { options, parent, client: { wheel, endless } } = this.#plan;
    wheel.cancel(this);
    if (endless.size > 0) endless.delete(this.#call);
    if (options?.signal !== undefined) SignalCalls.of(options.signal).delete(this);
    parent?.calls?.delete(this);
  }

  /** Records why the call ends early, and aborts its signal. Returns `false` if a reason is already recorded. */
  abort(error: MuonError): boolean {
    if (this.error !== undefined) return false;
    this.error = error;
    this.#controller?.abort(error);
    return true;
  }

  /** Called by the timer wheel at the deadline. */
  fire(): void {
    this.#call.expire();
  }

  /** Called when one of the call's signals is aborted. */
  handleEvent(event: Event): void {
    this.#call.cancel(canceled((event.target as AbortSignal).reason));
  }
}
