/**
 * Tracks the events of a subscription whose retry or dead letter the server refuses to store, for example because the
 * account lacks a permission. These events stay reserved, but free their concurrency slots for other events.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { RefusedMessage } from "../broker.ts";

/**
 * How many refused events a subscription may hold in addition to its `concurrency`, and the maximum total size of their
 * bodies.
 */
export const MAX_REFUSED = { events: 1_000, bytes: 32 * 1_024 * 1_024 } as const;

/** What the server was asked to store. */
export type FailureOutcome = "retry" | "dead letter";

/**
 * The error for a dead letter that the server will never accept, whatever an operator does. The event goes back to its
 * queue instead of being held.
 */
export class ImpossibleLetter extends RefusedMessage {}

interface Refusal {
  readonly outcome: FailureOutcome;
  readonly error: unknown;
}

/**
 * Whether a request has failed because the server is unreachable. Unlike a refusal, an outage ends without an
 * operator's help.
 */
export function isOutage(error: unknown): boolean {
  const { status } = MuonError.from(error);
  return status !== "failed_precondition" && status !== "resource_exhausted" &&
    status !== "permission_denied";
}

/**
 * Tracks the refused events of one subscription, and provides warnings that explain the refusals. `E` is the type of an
 * event.
 */
export class Refusals<E> {
  readonly #now: () => number;
  readonly #refusals = new Map<E, Refusal>();
  /** The body sizes of the refused events that have freed their concurrency slots. */
  readonly #bodySizesByEvent = new Map<E, number>();
  #bytes = 0;
  #parkedRefusal: Refusal & { readonly until: number } | undefined;

  /** @param now Returns the time in ms. */
  constructor(now: () => number) {
    this.#now = now;
  }

  /** Number of refused events that occupy no concurrency slot. */
  get countWithoutSlot(): number {
    return this.#bodySizesByEvent.size;
  }

  /** Whether no event is currently refused. */
  get isEmpty(): boolean {
    return this.#refusals.size === 0;
  }

  /** One warning for each kind of request (retry or dead letter) that the server refuses. */
  get warnings(): readonly string[] {
    const parkedRefusals = this.#parkedRefusal !== undefined && this.#parkedRefusal.until > this.#now()
      ? [this.#parkedRefusal]
      : [];
    const byOutcome = Map.groupBy([...this.#refusals.values(), ...parkedRefusals], ({ outcome }) => outcome);
    const warnings = Array.from(byOutcome, ([outcome, [first]]) => {
      const { detail } = MuonError.from(first!.error);
      return `a ${outcome} cannot be stored, so its event stays in the queue: ${detail}`;
    });
    const isFull = this.#refusals.size > this.#bodySizesByEvent.size;
    return isFull ? [...warnings, "so many events are refused that other events have to wait"] : warnings;
  }

  /** Whether an event can be held without a concurrency slot, within the limits of {@link MAX_REFUSED}. */
  hasRoomFor(event: E): boolean {
    return this.#bodySizesByEvent.has(event) ||
      (this.countWithoutSlot < MAX_REFUSED.events && this.#bytes < MAX_REFUSED.bytes);
  }

  /** Records a refusal. The event frees its concurrency slot if {@link MAX_REFUSED} allows that. */
  add(event: E, { bytes, ...refusal }: Refusal & { readonly bytes: number }): void {
    this.#refusals.set(event, refusal);
    if (this.#bodySizesByEvent.has(event) || !this.hasRoomFor(event)) return;
    this.#bodySizesByEvent.set(event, bytes);
    this.#bytes += bytes;
  }

  /** Records that an event whose dead letter was refused has gone back to its queue for `delay` ms. */
  recordRequeued(error: unknown, delay: number): void {
    this.#parkedRefusal = { outcome: "dead letter", error, until: this.#now() + delay };
  }

  /**
   * Records that an event's dead letter was stored, and clears the warning about a parked event if the cause is gone.
   * Any stored dead letter proves that a missing permission was granted. But only a dead letter that was refused before
   * proves that a size limit was raised.
   */
  recordDeadLetter(event: E): void {
    if (this.#refusals.has(event) || !(this.#parkedRefusal?.error instanceof RefusedMessage)) {
      this.#parkedRefusal = undefined;
    }
  }

  /** Forgets an event that the subscription no longer holds. */
  delete(event: E): void {
    this.#refusals.delete(event);
    this.#bytes -= this.#bodySizesByEvent.get(event) ?? 0;
    this.#bodySizesByEvent.delete(event);
  }
}
