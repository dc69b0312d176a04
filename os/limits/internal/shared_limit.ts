/**
 * The interceptor of `limit({ shared: true })`. Calls beyond the limit fail, and events are postponed.
 *
 * @module
 */

import type { ErrorReason } from "../../../runtime/base/model/error_reason.ts";
import { MuonError, withReason } from "../../../runtime/base/model/errors.ts";
import type { Handler, Interceptor } from "../../../runtime/base/model/interceptor.ts";
import type { InterceptorNeeds } from "../../../runtime/server/guard.ts";
import type { ServerCall } from "../../../runtime/server/server_call.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import { retryInfo } from "../../../runtime/base/util/rate_limit.ts";
import { freeUnusedTimeSlot, type LimitsPerKey, tryAdmit } from "./admission.ts";
import { limiterStoreResource } from "./limiter_store.ts";
import { type LimitKeyFunction, limitKeyOf } from "./key.ts";
import { runWithLease } from "./lease.ts";
import { type LimitNumbers, limitsOf } from "../numbers.ts";
import { checkQueuesAreUnshared, limitPositionOf } from "./placement.ts";
import { rateText } from "./rate_text.ts";
import { RecheckScheduler } from "./rechecks.ts";
import { SubscriptionLimits } from "./subscription_limits.ts";
import {
  bookingNameOf,
  hashedNameOf,
  type LimitedCall,
  type LimitInService,
  tryAdmitEvent,
  type WaitEntry,
} from "./event_slots.ts";

/** The validated options of a shared limit. */
export interface SharedLimitOptions {
  /** The rate and the concurrency. */
  readonly numbers: LimitNumbers;
  /** Returns the key to count under. If `undefined`, all calls and events have the same key. */
  readonly by: LimitKeyFunction | undefined;
  /** The name of the limit. If `undefined`, the name is derived from the limit's position among the interceptors. */
  readonly name: string | undefined;
}

/** A {@link LimitedCall} without the fields that only events need, because a refused call is never rechecked. */
type LimitedCallWithoutRechecks = Omit<LimitedCall, "limit" | "rechecks">;

/** The `id` of the errors that limits throw. */
export const LIMIT_ERROR_ID = "muon.limit";
/** How long an event waits while the store fails, in ms: as long as the outage has lasted, within these bounds. */
const OUTAGE_RETRY_DELAY = { least: 1_000, most: 30_000 } as const;

/** The result with which a limit postpones an event. */
interface LimitPostponement {
  readonly retry: number;
  readonly counted: false;
  /**
   * When the event is due. By this field, an outer limit tells the result from a handler's own postponement, after which
   * the time slot counts as used.
   */
  readonly dueAtLimit: number;
}

/** Creates the interceptor that enforces a limit across all nodes that share a store. */
export function sharedLimit({ by, name, numbers }: SharedLimitOptions): Interceptor {
  /** The limit's position among the interceptors, by service name. */
  const positionsByService = new Map<string, string>();
  const fixedLimits = typeof numbers === "function" ? undefined : numbers;
  const recheckScheduler = new RecheckScheduler(fixedLimits?.pace);
  const limitInService = (service: string, limits: LimitsPerKey): LimitInService => {
    // Include the position in the id, because two limits may have the same name. A limit that another interceptor wraps
    // has no known position, so its rate and concurrency identify it.
    return {
      limit: hashedNameOf(name, positionsByService.get(service) ?? fixedLimits),
      limits,
      rechecks: recheckScheduler,
    };
  };
  const interceptor: Interceptor = (next) => async (call) => {
    const key = await limitKeyOf(call, by);
    const limits = await limitsOf(call, numbers);
    if (limits.pace === undefined && limits.concurrency === undefined) return await next(call);
    const limiterStore = call.use(limiterStoreResource);
    // Fall back to the endpoint and the limit's values if the position is unknown. The service's startup does not see a
    // limit that another interceptor wraps.
    const scope = name ??
      [call.service, positionsByService.get(call.service) ?? [call.endpoint, fixedLimits]];
    const limitedCall = {
      call,
      limits,
      gates: limiterStore,
      name: hashedNameOf(scope, key),
      id: uuid(limiterStore.system.entropy),
    };
    if (call.kind !== "event") return await handleCall(limitedCall, next, by && "limit_of_key");
    const serviceLimit = limitInService(call.service, limits);
    // Register the limit with its subscription here too, because startup does not see a limit that another interceptor
    // wraps. If the numbers are functions, each recheck passes the interceptors instead, and so finds a changed plan.
    const { subscription } = call.context as ServerCall;
    const entry = subscription === undefined || fixedLimits === undefined
      ? { name: undefined, stored: undefined }
      : SubscriptionLimits.join(subscription, serviceLimit).entryOf(call);
    return await handleEvent({ ...limitedCall, ...serviceLimit }, entry, next);
  };
  const needs: InterceptorNeeds = {
    postponesEvents: true,
    prepareFor(definition, process) {
      checkQueuesAreUnshared(interceptor, { definition, process });
      positionsByService.set(definition.name, limitPositionOf(interceptor, { definition, process }));
      return [limiterStoreResource];
    },
    joinSubscription(subscription, service) {
      if (fixedLimits !== undefined) {
        SubscriptionLimits.join(subscription, limitInService(service, fixedLimits));
      }
    },
  };
  return Object.assign(interceptor, needs);
}

async function handleCall(
  limitedCall: LimitedCallWithoutRechecks,
  next: Handler,
  reason: ErrorReason | undefined,
): Promise<unknown> {
  const { gates: limiterStore, name, id, limits } = limitedCall;
  const { pace, concurrency } = limits;
  const pendingAdmission = limiterStore.change(
    name,
    (limiter, now) => tryAdmit(limiter, { id, waits: false }, { ...limits, now }),
  );
  const refusal = await pendingAdmission.catch((cause) => {
    limiterStore.recordFailure(cause);
    const detail = "The limit of this call cannot be checked, because its store fails";
    throw new MuonError("unavailable", detail, { id: LIMIT_ERROR_ID, notProcessed: true, cause });
  });
  if (refusal === undefined) return await runAdmitted(limitedCall, next);
  const limitText = refusal.by === "rate" ? rateText(pace!) : `${concurrency} requests at a time`;
  const error = new MuonError("resource_exhausted", `more than ${limitText}`, {
    id: LIMIT_ERROR_ID,
    details: [retryInfo(Math.max(1, refusal.until - limiterStore.system.clock.wall()))],
  });
  throw withReason(error, reason);
}

async function handleEvent(limitedCall: LimitedCall, entry: WaitEntry, next: Handler): Promise<unknown> {
  const { gates: limiterStore, name, limits, rechecks: recheckScheduler } = limitedCall;
  const { clock } = limiterStore.system;
  const [dueAt, redeliverAt] = await tryAdmitEvent(limitedCall, { entry }).then(
    (dueAt) => [dueAt, dueAt && recheckScheduler.returnOf(dueAt, clock)],
    (error) => {
      limiterStore.recordFailure(error);
      const delay = Math.min(
        OUTAGE_RETRY_DELAY.most,
        Math.max(OUTAGE_RETRY_DELAY.least, limiterStore.outageDuration),
      );
      return [Infinity, clock.wall() + delay];
    },
  );
  if (redeliverAt !== undefined) {
    const retry = Math.ceil(redeliverAt - clock.wall());
    return {
      retry,
      counted: false,
      dueAtLimit: dueAt === Infinity ? redeliverAt : dueAt!,
    } satisfies LimitPostponement;
  }
  const result = await runAdmitted(limitedCall, next);
  const [{ pace }, innerLimitDueAt] = [
    limits,
    (result as Partial<LimitPostponement> | undefined)?.dueAtLimit,
  ];
  if (pace !== undefined && innerLimitDueAt !== undefined) {
    await limiterStore.change(name, (limiter, _, bookings) => {
      freeUnusedTimeSlot(limiter, pace);
      // An inner limit has postponed the event. Book its new time here too, so that it stays ahead of the other events
      // that wait at this limit.
      const bookingName = bookingNameOf(limitedCall);
      if (bookingName !== undefined) bookings.set(bookingName, Math.floor(innerLimitDueAt));
    }).catch((error) => limiterStore.recordFailure(error));
  }
  return result;
}

function runAdmitted(limitedCall: LimitedCallWithoutRechecks, next: Handler): unknown {
  const { call, limits } = limitedCall;
  return limits.concurrency === undefined ? next(call) : runWithLease(call, next, limitedCall);
}
