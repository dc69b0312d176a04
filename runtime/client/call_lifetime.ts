/**
 * Ends a call early: at its deadline, when a signal is aborted, or when the caller cancels it.
 *
 * @module
 */

import { endedContext } from "../model/ended_context.ts";
import type { MuonError } from "../model/errors.ts";
import { MAX_DELAY } from "../system/clock.ts";
import { WheelTimer } from "../util/timer_wheel.ts";
import type { CallPlan } from "./client_core.ts";
import { canceled } from "./pending_call.ts";
import { SignalCalls } from "./signal_calls.ts";

/** The call that a {@link CallLifetime} ends. */
export interface EndableCall {
  /** Called when the deadline has passed. */
  expire(): void;
  /** Called when a signal is aborted, or at the end of a stop. */
  cancel(error: MuonError): void;
  /** Called when the client begins to stop, after {@link CallLifetime.endAtStop}. */
  disconnect(): void;
}

/** The time that a call has, and the signals that cancel it. */
export class CallLifetime extends WheelTimer {
  /** When the call began, in ms on the steady clock. */
  readonly began: number;
  /** Time from the beginning to the deadline, in ms. */
  timeout = Infinity;
  /** Latest end of the call, in ms on the steady clock; `undefined`: none. */
  deadline: number | undefined = undefined;
  /** Whether the call watches its deadline itself. Otherwise the connection does. */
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

  /** Sets the timeout, in ms from the beginning. The deadline of the call whose handler makes this one can shorten it. */
  limit(timeout: number): void {
    const latest = this.#plan.parent?.deadline;
    if (latest !== undefined) timeout = Math.min(timeout, Math.ceil(latest - this.began));
    if (timeout === this.timeout) return;
    this.timeout = timeout === Infinity ? timeout : Math.min(timeout, MAX_DELAY);
    this.deadline = timeout === Infinity ? undefined : this.began + this.timeout;
    if (this.watched) this.watch();
  }

  /** Returns the time until the deadline, in ms. */
  left(now: number): number {
    if (this.deadline === undefined) return Infinity;
    // A call that did not wait has its full timeout left, so the next call can reuse the request header.
    return now === this.began ? this.timeout : Math.ceil(this.deadline - now);
  }

  /** Ends the call at its deadline, also if it waits for something other than the response. */
  watch(): void {
    this.watched = true;
    if (this.deadline === undefined) this.#plan.client.wheel.cancel(this);
    else this.#plan.client.wheel.set(this, this.deadline);
  }

  /** Lets signals cancel the call: the caller's own, and that of the call whose handler makes this one. */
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

  /** Lets the stop of the client end the call, which would never end by itself. */
  endAtStop(): void {
    if (this.error === undefined) this.#plan.client.endless.add(this.#call);
  }

  /** The response has begun: the deadline no longer applies. */
  unwatch(): void {
    this.#plan.client.wheel.cancel(this);
  }

  /** The call is over. */
  end(): void {
    const { options, parent, client: { wheel, endless } } = this.#plan;
    wheel.cancel(this);
    if (endless.size > 0) endless.delete(this.#call);
    if (options?.signal !== undefined) SignalCalls.of(options.signal).delete(this);
    parent?.calls?.delete(this);
  }

  /** Notes why the call ends early. Returns `false` if that is known already. */
  abort(error: MuonError): boolean {
    if (this.error !== undefined) return false;
    this.error = error;
    this.#controller?.abort(error);
    return true;
  }

  /** Called by the timer. */
  fire(): void {
    this.#call.expire();
  }

  /** Called by the signals. */
  handleEvent(event: Event): void {
    this.#call.cancel(canceled((event.target as AbortSignal).reason));
  }
}
