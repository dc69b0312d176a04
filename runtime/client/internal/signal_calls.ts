/**
 * Cancels calls when an AbortSignal is aborted.
 *
 * @module
 */

const callsBySignal = new WeakMap<AbortSignal, SignalCalls>();

/**
 * The calls that one signal cancels. They share one listener, because a signal scans all its listeners whenever a
 * listener is added or removed, which is slow with thousands of calls.
 */
export class SignalCalls {
  readonly #signal: AbortSignal;
  readonly #calls = new Set<EventListenerObject>();

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  /** Returns the shared instance for a signal that a caller passed, and creates it on first use. */
  static of(signal: AbortSignal): SignalCalls {
    let calls = callsBySignal.get(signal);
    if (calls === undefined) callsBySignal.set(signal, calls = new SignalCalls(signal));
    return calls;
  }

  /** Adds a call. Its `handleEvent` is called when the signal is aborted. */
  add(call: EventListenerObject): void {
    if (this.#calls.size === 0) this.#signal.addEventListener("abort", this);
    this.#calls.add(call);
  }

  /**
   * Removes a call. After the last call, it also removes the listener: some runtimes keep signals with listeners in
   * memory.
   */
  delete(call: EventListenerObject): void {
    if (this.#calls.delete(call) && this.#calls.size === 0) this.#signal.removeEventListener("abort", this);
  }

  /** Called when the signal is aborted. Cancels all calls. */
  handleEvent(event: Event): void {
    for (const call of this.#calls) call.handleEvent(event);
  }
}
