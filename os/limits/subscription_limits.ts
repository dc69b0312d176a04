/**
 * Answers the rechecks of a subscription's events before its interceptors. These and `by` are the program's functions, which
 * may write or read a row each time. They run when an event first arrives, and again when it may pass.
 *
 * @module
 */

import type { SubscriptionDefinition } from "../../runtime/model/definition.ts";
import type { Handler, Invocation } from "../../runtime/model/interceptor.ts";
import { BEFORE_INTERCEPTORS } from "../../runtime/server/interceptor_needs.ts";
import { gateStore } from "./gate_store.ts";
import { type PlacedLimit, turnOfEvent, type WaitEntry, waitNameOf } from "./turns.ts";

/** The shared limits of one subscription on one node. */
export class SubscriptionLimits {
  readonly #limits = new Map<string, PlacedLimit>();
  /** By the context of a delivery. */
  readonly #entries = new WeakMap<object, WaitEntry>();

  /** Adds a limit to a subscription, whose events from then on reach {@link SubscriptionLimits.handle} first. */
  static join(subscription: SubscriptionDefinition, placed: PlacedLimit): SubscriptionLimits {
    const found = BEFORE_INTERCEPTORS.get(subscription);
    const limits = found instanceof SubscriptionLimits ? found : new SubscriptionLimits();
    BEFORE_INTERCEPTORS.set(subscription, limits);
    limits.#limits.set(placed.limit, placed);
    return limits;
  }

  /** Returns the entry of a delivery. */
  entryOf(call: Invocation): WaitEntry {
    const entry = this.#entries.get(call.context!) ?? { name: waitNameOf(call), stored: undefined };
    this.#entries.set(call.context!, entry);
    return entry;
  }

  /** Postpones an event that must go on waiting, and gives any other event to the interceptors. */
  async handle(call: Invocation, next: Handler): Promise<unknown> {
    // The limit itself deals with a store that fails. The event may not even reach a limit.
    const retry = await this.#recheck(call).catch(() => undefined);
    return retry === undefined ? await next(call) : { retry, counted: false };
  }

  /** Returns when the event is to come again, in ms from now; `undefined` if it is for the interceptors. */
  async #recheck(call: Invocation): Promise<number | undefined> {
    const entry = this.entryOf(call);
    const gates = call.use(gateStore);
    const wait = entry.stored = entry.name === undefined ? undefined : await gates.waiting(entry.name);
    const placed = wait && this.#limits.get(wait.limit);
    if (placed === undefined) return undefined;
    const passage = { ...placed, call, gates, name: wait!.gate, id: "" };
    const until = await turnOfEvent(passage, { entry, onlyAsks: true });
    const { clock } = gates.system;
    return until && Math.ceil(placed.rechecks.returnOf(until, clock) - clock.wall());
  }
}
