/**
 * Tells a call when to end early: at its deadline, when a signal is aborted, or when the client shuts down.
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
import type { Route } from "./target.ts";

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
  /** Whether the deadline is only that of muon's default timeout, which ends once a node has accepted a stream. */
  hasDefaultTimeout = false;
  readonly #call: EndableCall;
  readonly #plan: CallPlan;
  /** Whether the call uses the default timeout only because no node has declared the endpoint's options yet. */
  #hasProvisionalTimeout = false;

  constructor(call: EndableCall, plan: CallPlan) {
    super();
    this.began = plan.client.system.clock.now();
    this.#call = call;
    this.#plan = plan;
  }

  /**
   * Sets the call's timeout. It comes from the call's options if they have one, otherwise from the endpoint's
   * definition, otherwise from the policy.
   */
  limit(endpoint: string, definedTimeout?: number): void {
    const { client: { policy }, options, parent, target } = this.#plan;
    const ownTimeout = options?.totalTimeout ?? options?.timeout ?? definedTimeout;
    const isDefault = ownTimeout === undefined && policy.hasDefaultTimeout === true;
    // The deadline of the method that makes this call replaces muon's default timeout.
    const inheritsDeadline = isDefault && parent?.deadline !== undefined &&
      parent.invocation?.kind !== "event";
    this.hasDefaultTimeout = isDefault && !inheritsDeadline;
    this.#setTimeout(
      inheritsDeadline ? Infinity : ownTimeout ?? policy.call(target.service, endpoint).timeout,
    );
  }

  /** Sets the timeout by the route of the first attempt. */
  limitByFirstRoute({ endpoint, timeout, provisional = false }: Route): void {
    this.limit(endpoint, timeout);
    this.#hasProvisionalTimeout = provisional;
  }

  /** Corrects a provisional timeout, after a node has declared the endpoint's options or has failed to. */
  limitByResolvedRoute({ endpoint, timeout, listed }: Route): void {
    if (this.#hasProvisionalTimeout && (timeout !== undefined || endpoint !== this.#plan.target.endpoint)) {
      this.limit(endpoint, timeout);
    }
    if (listed) this.#hasProvisionalTimeout = false;
  }

  /** Removes the default timeout, for a stream that its node has accepted. Returns whether the call now has more time. */
  liftDefaultTimeout(): boolean {
    if (!this.hasDefaultTimeout) return false;
    this.hasDefaultTimeout = false;
    this.#setTimeout(Infinity);
    return this.left(this.#plan.client.system.clock.now()) > 0;
  }

  /**
   * Sets the timeout, in ms from the beginning of the call. If a handler makes this call, the timeout is capped at that
   * handler's deadline.
   */
  #setTimeout(timeout: number): void {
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

  /** Says what may have used up the call's time during an attempt, if its time is over. */
  whyLate(attempt: { readonly route: Route; readonly isSendingInput: boolean }): string | undefined {
    const { route: { kind }, isSendingInput } = attempt;
    const { client, options, pending } = this.#plan;
    if (this.left(client.system.clock.now()) > 0) return undefined;
    if (isSendingInput) {
      return "the input was still being sent, and the timeout includes the time for that: raise the option timeout";
    }
    if (kind === "server" || kind === "bidi") {
      return "a stream whose first item may be late needs the option timeout on its method or its call, as timeout: Infinity";
    }
    // Tools read plain methods in a loop, too, so this text must fit both.
    return kind === undefined && pending.iterated && options?.timeout === undefined
      ? "if the method needs longer for its first value, raise the option timeout"
      : undefined;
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
    this.#plan.client.endless.add(this.#call);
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

  /** Called by the timer wheel at the deadline. */
  fire(): void {
    this.#call.expire();
  }

  /** Called when one of the call's signals is aborted. */
  handleEvent(event: Event): void {
    this.#call.cancel(canceled((event.target as AbortSignal).reason));
  }
}
