/**
 * The interceptor of `limit({ shared: true })`. Calls beyond the limit fail, and events are postponed.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import type { Handler, Interceptor, Invocation } from "../../runtime/model/interceptor.ts";
import type { InterceptorNeeds } from "../../runtime/server/interceptor_needs.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { uuid } from "../../runtime/system/entropy.ts";
import { retryInfo } from "../../runtime/util/rate_limit.ts";
import { digest } from "../responses/digest.ts";
import { admit, type Arrival, type GateLimits, giveBack, type Refusal, UNRECOGNIZED } from "./admission.ts";
import { gateStore } from "./gate_store.ts";
import { type KeyFunction, keyOf } from "./key.ts";
import { type LeaseAddress, runLeased } from "./lease.ts";
import { checkOwnQueues, placeOf } from "./placement.ts";
import { Rechecks } from "./rechecks.ts";

/** The checked options of a shared limit. */
export interface SharedLimit extends GateLimits {
  /** `undefined`: everything has the same key. */
  readonly by: KeyFunction | undefined;
  /** `undefined`: the limit is named by where it stands. */
  readonly name: string | undefined;
}

/** A call or an event, and its gate. */
interface Passage extends LeaseAddress {
  readonly call: Invocation;
  readonly limits: GateLimits;
  readonly rechecks: Rechecks;
}

/** The id of the errors of limits. */
export const ERROR_ID = "muon.limit";
/** How long an event waits while the store fails, in ms: as long as the outage has lasted, within these bounds. */
const OUTAGE_PAUSE = { least: 1_000, most: 30_000 } as const;

/** The postponements of limits. After a handler's own postponement, its turn is used. */
const waits = new WeakSet<object>();

/** Creates the interceptor. */
export function sharedLimit({ by, name, ...limits }: SharedLimit): Interceptor {
  /** Where the limit stands, by service. */
  const places = new Map<string, string>();
  const rechecks = new Rechecks(limits.pace);
  const interceptor: Interceptor = (next) => async (call) => {
    const key = await keyOf(call, by);
    const gates = call.use(gateStore);
    // The start does not see a limit that another interceptor wraps.
    const scope = name ?? [call.service, places.get(call.service) ?? [call.endpoint, limits]];
    const passage = {
      call,
      limits,
      rechecks,
      gates,
      name: nameOf(scope, key),
      id: uuid(gates.system.entropy),
    };
    return await (call.kind === "event" ? passEvent(passage, next) : passCall(passage, next));
  };
  const needs: InterceptorNeeds = {
    postponesEvents: true,
    prepareFor(definition, process) {
      checkOwnQueues(interceptor, { definition, process });
      places.set(definition.name, placeOf(interceptor, { definition, process }));
      return [gateStore];
    },
  };
  return Object.assign(interceptor, needs);
}

async function passCall(passage: Passage, next: Handler): Promise<unknown> {
  const { gates, limits: { pace, concurrency } } = passage;
  const refusal = await ask(passage, { waits: false }).catch((cause) => {
    gates.failed(cause);
    const detail = "The limit of this call cannot be checked, because its store fails";
    throw new MuonError("unavailable", detail, { id: ERROR_ID, notProcessed: true, cause });
  });
  if (refusal === undefined) return await run(passage, next);
  const most = refusal.by === "rate"
    ? `${Number(pace!.rate.toPrecision(6))} requests a second`
    : `${concurrency} requests at a time`;
  throw new MuonError("resource_exhausted", `more than ${most}`, {
    id: ERROR_ID,
    details: [retryInfo(Math.max(1, refusal.until - gates.system.clock.wall()))],
  });
}

async function passEvent(passage: Passage, next: Handler): Promise<unknown> {
  const { gates, name, rechecks, limits: { pace } } = passage;
  const { clock } = gates.system;
  const until = await turnOfEvent(passage).then(
    (turn) => turn && rechecks.returnOf(turn, clock),
    (error) => {
      gates.failed(error);
      return clock.wall() + Math.min(OUTAGE_PAUSE.most, Math.max(OUTAGE_PAUSE.least, gates.outage));
    },
  );
  if (until !== undefined) {
    const wait = { retry: Math.ceil(until - clock.wall()), counted: false };
    waits.add(wait);
    return wait;
  }
  const result = await run(passage, next);
  if (pace !== undefined && waits.has(result as object)) {
    await gates.change(name, (gate, now, bookings) => {
      giveBack(gate, pace);
      // The event keeps its place before the others that wait here.
      const booking = bookingOf(passage);
      if (booking !== undefined) bookings.set(booking, now + (result as { readonly retry: number }).retry);
    }).catch((error) => gates.failed(error));
  }
  return result;
}

/** Returns until when an event has to wait; `undefined` if it has passed. */
async function turnOfEvent(passage: Passage): Promise<number | undefined> {
  const { gates, name, id, limits, rechecks } = passage;
  const booking = bookingOf(passage);
  const horizon = rechecks.horizon(gates.system.clock);
  if (limits.pace === undefined || booking === undefined) {
    return (await ask(passage, { waits: true, booked: UNRECOGNIZED, horizon }))?.until;
  }
  const booked = await gates.booked(booking);
  return await gates.change(name, (gate, now, bookings) => {
    const until = admit(gate, { id, waits: true, booked, horizon }, { ...limits, now })?.until;
    // An event that waits only for a lease stays due.
    const turn = until === Infinity ? Math.min(booked ?? now, now) : until;
    if (turn !== booked) bookings.set(booking, turn);
    return until;
  });
}

/** Returns the name under which an event books a turn; `undefined` if the event has no id. */
function bookingOf({ call, name }: Passage): string | undefined {
  const { uniqueEventId, subscription } = call.context as ServerCall;
  if (uniqueEventId === undefined) return undefined;
  return `${name}/${nameOf(call.service, subscription?.queue ?? subscription?.member, uniqueEventId)}`;
}

function ask(
  { gates, name, id, limits }: Passage,
  arrival: Omit<Arrival, "id">,
): Promise<Refusal | undefined> {
  return gates.change(name, (gate, now) => admit(gate, { ...arrival, id }, { ...limits, now }));
}

function run(passage: Passage, next: Handler): unknown {
  const { call, limits } = passage;
  return limits.concurrency === undefined ? next(call) : runLeased(call, next, passage);
}

/** Keys may be long or secret, so the store gets only their hash. */
function nameOf(...parts: readonly unknown[]): string {
  return digest(...parts).slice(0, 32);
}
