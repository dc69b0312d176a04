/**
 * Handles the rechecks (early redeliveries) of a subscription's postponed events before its interceptors run. The
 * interceptors and `by` are the program's functions, and may read or write a row each time. So they run only when an
 * event first arrives, and again when the limit can admit it.
 *
 * @module
 */

import type { Handler, Invocation } from "../../../runtime/base/model/interceptor.ts";
import type { ServedSubscription } from "../../../runtime/server/server_call.ts";
import { limiterStoreResource } from "./limiter_store.ts";
import { type LimitInService, tryAdmitEvent, type WaitEntry, waitEntryNameOf } from "./event_slots.ts";

/** The shared limits of one subscription on one node. */
export class SubscriptionLimits {
  readonly #limits = new Map<string, LimitInService>();
  /** The wait entry of each delivery, keyed by the delivery's context. */
  readonly #waitEntries = new WeakMap<object, WaitEntry>();

  /**
   * Adds a limit to a subscription. From then on, the subscription's events reach {@link SubscriptionLimits.handle}
   * before the interceptors.
   */
  static join(subscription: ServedSubscription, serviceLimit: LimitInService): SubscriptionLimits {
    const { beforeInterceptors: existing } = subscription;
    const limits = existing instanceof SubscriptionLimits ? existing : new SubscriptionLimits();
    subscription.beforeInterceptors = limits;
    limits.#limits.set(serviceLimit.limit, serviceLimit);
    return limits;
  }

  /** Returns the {@link WaitEntry} of a delivery, and creates it on first use. */
  entryOf(call: Invocation): WaitEntry {
    const entry = this.#waitEntries.get(call.context!) ?? { name: waitEntryNameOf(call), stored: undefined };
    this.#waitEntries.set(call.context!, entry);
    return entry;
  }

  /** Postpones an event that must go on waiting, and gives any other event to the interceptors. */
  async handle(call: Invocation, next: Handler): Promise<unknown> {
    // If the recheck fails, pass the event on. The limit's interceptor handles store failures, and the event may not
    // even reach a limit.
    const retryDelay = await this.#recheck(call).catch(() => undefined);
    return retryDelay === undefined ? await next(call) : { retry: retryDelay, counted: false };
  }

  /**
   * Returns the delay until the event should be redelivered, in ms, or `undefined` if the event should go to the
   * interceptors now.
   */
  async #recheck(call: Invocation): Promise<number | undefined> {
    const entry = this.entryOf(call);
    const limiterStore = call.use(limiterStoreResource);
    const waitRecord = entry.stored = entry.name === undefined
      ? undefined
      : await limiterStore.getWaitRecord(entry.name);
    const serviceLimit = waitRecord && this.#limits.get(waitRecord.limit);
    if (serviceLimit === undefined) return undefined;
    const limitedCall = { ...serviceLimit, call, gates: limiterStore, name: waitRecord!.gate, id: "" };
    const dueAt = await tryAdmitEvent(limitedCall, { entry, isDryRun: true });
    const { clock } = limiterStore.system;
    return dueAt && Math.ceil(serviceLimit.rechecks.returnOf(dueAt, clock) - clock.wall());
  }
}
