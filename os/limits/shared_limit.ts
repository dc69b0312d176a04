/**
 * The interceptor of `limit({ shared: true })`. Calls beyond the limit fail, and events are postponed.
 *
 * @module
 */

import type { ErrorReason } from "../../runtime/model/error_reason.ts";
import { MuonError, withReason } from "../../runtime/model/errors.ts";
import type { Handler, Interceptor } from "../../runtime/model/interceptor.ts";
import type { InterceptorNeeds } from "../../runtime/server/interceptor_needs.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { retryInfo } from "../../runtime/util/rate_limit.ts";
import { admit, type GateLimits, giveBack } from "./admission.ts";
import { gateStore } from "./gate_store.ts";
import { type KeyFunction, keyOf } from "./key.ts";
import { runLeased } from "./lease.ts";
import { checkOwnQueues, placeOf } from "./placement.ts";
import { rateText } from "./rate_text.ts";
import { Rechecks } from "./rechecks.ts";
import { SubscriptionLimits } from "./subscription_limits.ts";
import { bookingOf, nameOf, type Passage, type PlacedLimit, turnOfEvent } from "./turns.ts";

/** The checked options of a shared limit. */
export interface SharedLimit extends GateLimits {
  /** `undefined`: everything has the same key. */
  readonly by: KeyFunction | undefined;
  /** `undefined`: the limit is named by where it stands. */
  readonly name: string | undefined;
}

/** A call has no rechecks. */
type CallPassage = Omit<Passage, "limit" | "rechecks">;

/** The id of the errors of limits. */
export const ERROR_ID = "muon.limit";
/** How long an event waits while the store fails, in ms: as long as the outage has lasted, within these bounds. */
const OUTAGE_PAUSE = { least: 1_000, most: 30_000 } as const;

/** The postponements of limits, each with the time of its turn. After a handler's own postponement, its turn is used. */
const waits = new WeakMap<object, number>();

/** Creates the interceptor. */
export function sharedLimit({ by, name, ...limits }: SharedLimit): Interceptor {
  /** Where the limit stands, by service. */
  const places = new Map<string, string>();
  const rechecks = new Rechecks(limits.pace);
  const placedIn = (service: string): PlacedLimit => {
    // A name is not enough, as two limits may share it. Their numbers tell wrapped limits apart.
    return { limit: nameOf(name, places.get(service) ?? limits), limits, rechecks };
  };
  const interceptor: Interceptor = (next) => async (call) => {
    const key = await keyOf(call, by);
    const gates = call.use(gateStore);
    // The start does not see a limit that another interceptor wraps.
    const scope = name ?? [call.service, places.get(call.service) ?? [call.endpoint, limits]];
    const passage = {
      call,
      limits,
      gates,
      name: nameOf(scope, key),
      id: uuid(gates.system.entropy),
    };
    if (call.kind !== "event") return await passCall(passage, next, by && "limit_of_key");
    return await passEvent({ ...passage, ...placedIn(call.service) }, next);
  };
  const needs: InterceptorNeeds = {
    postponesEvents: true,
    prepareFor(definition, process) {
      checkOwnQueues(interceptor, { definition, process });
      places.set(definition.name, placeOf(interceptor, { definition, process }));
      return [gateStore];
    },
    joinSubscription: (subscription, service) =>
      void SubscriptionLimits.join(subscription, placedIn(service)),
  };
  return Object.assign(interceptor, needs);
}

async function passCall(
  passage: CallPassage,
  next: Handler,
  reason: ErrorReason | undefined,
): Promise<unknown> {
  const { gates, name, id, limits } = passage;
  const { pace, concurrency } = limits;
  const admitted = gates.change(name, (gate, now) => admit(gate, { id, waits: false }, { ...limits, now }));
  const refusal = await admitted.catch((cause) => {
    gates.failed(cause);
    const detail = "The limit of this call cannot be checked, because its store fails";
    throw new MuonError("unavailable", detail, { id: ERROR_ID, notProcessed: true, cause });
  });
  if (refusal === undefined) return await run(passage, next);
  const most = refusal.by === "rate" ? rateText(pace!) : `${concurrency} requests at a time`;
  const error = new MuonError("resource_exhausted", `more than ${most}`, {
    id: ERROR_ID,
    details: [retryInfo(Math.max(1, refusal.until - gates.system.clock.wall()))],
  });
  throw withReason(error, reason);
}

async function passEvent(passage: Passage, next: Handler): Promise<unknown> {
  const { call, gates, name, limit, limits, rechecks } = passage;
  const { clock } = gates.system;
  // A limit that another interceptor wraps joins its subscription only here.
  const { subscription } = call.context as ServerCall;
  const entry = subscription === undefined
    ? { name: undefined, stored: undefined }
    : SubscriptionLimits.join(subscription, { limit, limits, rechecks }).entryOf(call);
  const [turn, returns] = await turnOfEvent(passage, { entry }).then(
    (turn) => [turn, turn && rechecks.returnOf(turn, clock)],
    (error) => {
      gates.failed(error);
      const pause = Math.min(OUTAGE_PAUSE.most, Math.max(OUTAGE_PAUSE.least, gates.outage));
      return [Infinity, clock.wall() + pause];
    },
  );
  if (returns !== undefined) {
    const wait = { retry: Math.ceil(returns - clock.wall()), counted: false };
    waits.set(wait, turn === Infinity ? returns : turn!);
    return wait;
  }
  const result = await run(passage, next);
  const [{ pace }, laterTurn] = [limits, waits.get(result as object)];
  if (pace !== undefined && laterTurn !== undefined) {
    await gates.change(name, (gate, _, bookings) => {
      giveBack(gate, pace);
      // The event keeps its place before the others that wait here.
      const booking = bookingOf(passage);
      if (booking !== undefined) bookings.set(booking, Math.floor(laterTurn));
    }).catch((error) => gates.failed(error));
  }
  return result;
}

function run(passage: CallPassage, next: Handler): unknown {
  const { call, limits } = passage;
  return limits.concurrency === undefined ? next(call) : runLeased(call, next, passage);
}
