/**
 * Turns the arguments of the outbox's method `first`, which detects repeated events and keys, into a claim to record.
 * The handler names that are built here are stored in the database, so their format must never change.
 *
 * @module
 */

import { processOf } from "../../runtime/mesh/process.ts";
import { valueText } from "../../runtime/base/model/errors.ts";
import { checkNames } from "../../runtime/base/model/policy.ts";
import type { ResourceContext } from "../../runtime/base/model/resource.ts";
import { lastingNameOf } from "../../runtime/server/served.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { nameIn } from "../../runtime/base/system/namespace.ts";
import type { Claim, KeyClaim } from "./sql/handled.ts";

/** Makes `first` detect repeats by a key that the program chooses, instead of by the id of the current event. */
export interface FirstOptions {
  /** The key, such as an order number. It must not be empty. */
  readonly key: string;
  /**
   * The name of the set in which the key must be unique. All methods and services that name the same scope share their
   * keys.
   */
  readonly scope: string;
  /**
   * Also reads and writes the keys that this method has recorded without a scope. Set it when you add a scope to such
   * a method, and do not rename the method, its queue or its service until those records have expired, 30 days later.
   *
   * @default {false}
   */
  readonly adopt?: boolean | undefined;
}

/** The caller of `first`. */
export interface FirstCaller {
  /** The context of the handler; `undefined` if the outbox does not come from `ctx.use`. */
  readonly call: ServerCall | undefined;
  /** The resource context with which the outbox was opened. */
  readonly context: ResourceContext;
}

const KEY_USAGE_HINT =
  'first(tx, { key, scope: "NAME" }). To keep the keys that are recorded without a scope, add adopt: true, and rename ' +
  "nothing for 30 days";

const EVENT_USAGE_HINT =
  'first(tx, { key: ctx.uniqueEventId!, scope: "NAME" }), with another scope in each method. To keep the records of ' +
  "first(tx), add adopt: true, and neither rename nor reorder the methods for 30 days";

/**
 * Returns the claim that a call of `first` must record.
 *
 * @param args The arguments after the transaction. They are passed as a list, so that an id that is `undefined` by
 *   mistake is not treated like `first(tx)`, which means the current event.
 * @throws {TypeError} If the arguments are invalid, or the records would depend on the name or the position of a method.
 */
export function claimOf(args: readonly unknown[], caller: FirstCaller): Claim {
  if (args.length === 0) return claimOfEvent(caller);
  const [options] = args;
  if (typeof options === "object" && options !== null) return claimOfKey(options as FirstOptions, caller);
  throw new TypeError(
    `first cannot record ${valueText(options)}. For the current event, write first(tx). ` +
      `For an id of your own, write ${KEY_USAGE_HINT}`,
  );
}

function claimOfEvent(caller: FirstCaller): Claim {
  const { eventId = "", uniqueEventId, eventNotBefore = 0 } = caller.call ?? {};
  if (uniqueEventId === undefined) {
    throw new TypeError(
      "first(tx) needs an event with an id: get the outbox from ctx.use in a handler of events, or write first(tx, { key, scope })",
    );
  }
  checkOnlyMethodOfQueue(caller);
  return { ...baseClaimOf(eventId, caller), uniqueId: uniqueEventId, notBefore: eventNotBefore * 1_000 };
}

/** Checks that the queue alone identifies the handler, so that its records survive a rename or a new order of methods. */
function checkOnlyMethodOfQueue({ call, context }: FirstCaller): void {
  if (call?.subscription === undefined) return;
  const { topic, queue } = call.subscription;
  if (queue === undefined) throw new TypeError(`first(tx) needs a queue: write ${EVENT_USAGE_HINT}`);
  const methods = (processOf(context).services ?? []).filter(({ name }) => name === call.service)
    .flatMap(({ subscriptions }) => subscriptions).filter((subscription) =>
      subscription.topic === topic && subscription.queue === queue
    );
  if (methods.length > 1) {
    throw new TypeError(
      `first(tx) cannot tell apart the methods of the queue "${queue}" for "${topic}": write ${EVENT_USAGE_HINT}`,
    );
  }
}

function claimOfKey(options: FirstOptions, caller: FirstCaller): KeyClaim {
  checkNames(options, { names: ["key", "scope", "adopt"], of: "first" });
  const { key, scope, adopt = false } = options;
  checkNonEmptyString("key", key);
  if (scope === undefined) throw new TypeError(`A key of first needs a scope: write ${KEY_USAGE_HINT}`);
  checkNonEmptyString("scope", scope);
  if (typeof adopt !== "boolean") {
    throw new TypeError(`first: adopt must be true or false: current value is ${valueText(adopt)}`);
  }
  // List the scope first, so that the key is recorded for the scope even if the method has already recorded it.
  const owners = [`scope ${scope}`, ...adopt ? keyOwnerNamesOf(caller) : []];
  return {
    ...baseClaimOf(key, caller),
    adopt,
    owners: owners.map((owner) => nameIn(caller.context.namespace, owner)),
  };
}

function checkNonEmptyString(name: string, value: unknown): void {
  if (typeof value === "string" && value !== "") return;
  throw new TypeError(
    `first: ${name} must be a text that is not empty: current value is ${valueText(value)}`,
  );
}

function baseClaimOf(
  id: string,
  { call, context: { namespace, system } }: FirstCaller,
): Pick<Claim, "common" | "now"> {
  return {
    common: { id, handler: nameIn(namespace, commonHandlerOf(call)) },
    now: Math.floor(system.clock.wall()) * 1_000,
  };
}

/**
 * Returns the handler name of an event's row and of a common row in `muon_handled`. It distinguishes only between
 * methods that receive the same event.
 */
function commonHandlerOf(call: ServerCall | undefined): string {
  if (call === undefined) return "";
  const { service, subscription } = call;
  if (subscription?.queue === undefined) return `${service}.${subscription?.member ?? ""}`;
  // Only additional methods of a queue have their own name appended. So the first method keeps its records when a
  // second method joins the queue.
  return `queue ${subscription.queue}${subscription.isAdditional ? ` ${subscription.member}` : ""}`;
}

/** Returns the names of the owners under which a key without a scope is stored. */
function keyOwnerNamesOf({ call, context }: FirstCaller): readonly string[] {
  if (call === undefined) {
    // Record the key for every service of the process. Any of them may be the caller, and may later move to its own
    // process.
    const services = new Set(processOf(context).services?.map(({ name }) => `service ${name}`));
    return services.size === 0 ? ["client"] : [...services].sort();
  }
  const { service, endpoint, subscription } = call;
  const method = subscription === undefined ? endpoint : lastingNameOf(subscription);
  const queueOrService = subscription?.queue === undefined
    ? `service ${service}`
    : `queue ${subscription.queue}`;
  return [`method ${method} of ${queueOrService}`];
}
