/**
 * Turns the arguments of the outbox's method `first`, which detects repeated events and keys, into a claim to record.
 * The handler names that are built here are stored in the database, so their format must never change.
 *
 * @module
 */

import { ADDITIONAL_QUEUE_METHODS } from "../../runtime/events/queue_handlers.ts";
import { findServiceInContext, meshInternalsOf } from "../../runtime/mesh/mesh_internals.ts";
import { isPattern } from "../../runtime/model/definition.ts";
import { applies } from "../../runtime/model/edition.ts";
import { valueText } from "../../runtime/model/errors.ts";
import { checkNames } from "../../runtime/model/policy.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { lastingNameOf } from "../../runtime/server/served.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { nameIn } from "../../runtime/system/namespace.ts";
import type { Claim, KeyClaim } from "./sql/handled.ts";

/** Makes `first` detect repeats by a key that the program chooses, instead of by the id of the current event. */
export interface FirstOptions {
  /** The key, such as an order number. It must not be empty. */
  readonly key: string;
  /**
   * The name of the set in which the key must be unique. All methods and services that name the same scope share their
   * keys. A service that declares an `edition` must name a scope.
   *
   * @default {the queue and the method; if the outbox does not come from `ctx.use`, the service}
   */
  readonly scope?: string | undefined;
  /**
   * Also reads and writes the keys that this method records without a scope. Set it when you add a scope to existing
   * code, and do not rename the method, its queue or its service until the old records have expired, 30 days later.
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

const AMBIGUOUS_ID_WARNING =
  "first got an id that is also the id of the event, so it returns true once for each topic of the queue. " +
  "Write first(tx) if you mean the event, or first(tx, { key }) if you mean an id of your own. " +
  "If several methods share that id, give them one scope in the same deployment: first(tx, { key, scope })";

const NOT_SHARED_WARNING =
  "first returned true for an id that another method or service has recorded, where earlier releases returned false. " +
  "If that is right, write first(tx, { key }). If they share their ids, give them all one scope in the same deployment: " +
  "first(tx, { key, scope }). A scope does not see the ids that this release has recorded without it";

const KEY_USAGE_HINT =
  'first(tx, { key, scope: "NAME" }). To keep the keys that are recorded without a scope, add adopt: true, and rename ' +
  "nothing for 30 days";

const EVENT_USAGE_HINT =
  'first(tx, { key: ctx.uniqueEventId!, scope: "NAME" }), with another scope in each method. It finds the existing ' +
  "records if you neither rename nor reorder the methods for 30 days";

/** A resource that remembers, for the whole process, whether {@link warnNotShared} has logged its warning. */
const sharingWarningResource: Resource<{ isLogged: boolean }> = {
  name: "warning of first",
  lasting: true,
  open: () => ({ isLogged: false }),
};

/** A resource that remembers which queues {@link warnIfAmbiguous} has already checked. */
const checkedQueuesResource: Resource<Set<string>> = {
  name: "queues of first",
  lasting: true,
  open: () => new Set(),
};

/**
 * Returns the claim that a call of `first` must record.
 *
 * @param args The arguments after the transaction. They are passed as a list, so that an id that is `undefined` by
 *   mistake is not treated like `first(tx)`, which means the current event.
 * @throws {TypeError} If the arguments are invalid, or the service's edition does not allow this way to call `first`.
 */
export function claimOf(args: readonly unknown[], caller: FirstCaller): Claim {
  checkEditionRules(args, caller);
  if (args.length === 0) return claimOfEvent(caller, { mayBeKey: false });
  const [id] = args;
  if (typeof id === "object" && id !== null) return claimOfKey(id as FirstOptions, caller);
  if (typeof id !== "string" || id === "") {
    throw new TypeError(
      `first cannot record ${valueText(id)}: write first(tx, { key }) for an id of your own. ` +
        "With first(tx), you need not pass ctx.eventId in a handler of events",
    );
  }
  const { call } = caller;
  if (call?.subscription === undefined) {
    return { ...claimOfKey({ key: id }, caller), onChangedResult: () => warnNotShared(caller) };
  }
  if (id !== call.eventId) return { ...baseClaimOf(id, caller), owners: [] };
  warnIfAmbiguous(call, caller.context);
  return claimOfEvent(caller, { mayBeKey: true });
}

/**
 * If the service declares an edition, rejects the ways to call `first` whose records depend on the name or the position
 * of a method.
 */
function checkEditionRules(args: readonly unknown[], caller: FirstCaller): void {
  const problem = editionProblemOf(args, caller);
  if (problem !== undefined && hasEdition(caller)) throw new TypeError(`With an edition, ${problem}`);
}

function editionProblemOf(args: readonly unknown[], { call, context }: FirstCaller): string | undefined {
  const [id] = args;
  if (typeof id === "object" && id !== null) {
    return (id as FirstOptions).scope === undefined
      ? `a key of first needs a scope: write ${KEY_USAGE_HINT}`
      : undefined;
  }
  if (args.length > 0) {
    return `first takes no text. For the current event, write first(tx). For an id of your own, write ${KEY_USAGE_HINT}`;
  }
  if (call?.subscription === undefined) return undefined;
  const { topic, queue } = call.subscription;
  if (queue === undefined) return `first(tx) needs a queue: write ${EVENT_USAGE_HINT}`;
  const methods = (meshInternalsOf(context).services ?? []).filter(({ name }) => name === call.service)
    .flatMap(({ subscriptions }) => subscriptions).filter((subscription) =>
      subscription.topic === topic && subscription.queue === queue
    );
  return methods.length > 1
    ? `first(tx) cannot tell apart the methods of the queue "${queue}" for "${topic}": write ${EVENT_USAGE_HINT}`
    : undefined;
}

/**
 * Whether the caller's edition requires scopes for `first`. If the handler is unknown, any service of the process may
 * be the caller, so all services must have such an edition.
 */
function hasEdition({ call, context }: FirstCaller): boolean {
  if (call !== undefined) return applies("scopedFirst", findServiceInContext(context, call.service));
  const { services = [] } = meshInternalsOf(context);
  return services.length > 0 && services.every((service) => applies("scopedFirst", service));
}

function claimOfEvent(caller: FirstCaller, { mayBeKey }: { readonly mayBeKey: boolean }): Claim {
  const { eventId = "", uniqueEventId, eventNotBefore = 0 } = caller.call ?? {};
  if (uniqueEventId === undefined) {
    throw new TypeError(
      "first(tx) needs an event with an id: get the outbox from ctx.use in a handler of events, or write first(tx, { key, scope })",
    );
  }
  return {
    ...baseClaimOf(eventId, caller),
    uniqueId: uniqueEventId,
    notBefore: eventNotBefore * 1_000,
    mayBeKey,
  };
}

function claimOfKey(options: FirstOptions, caller: FirstCaller): KeyClaim {
  checkNames(options, { names: ["key", "scope", "adopt"], of: "first" });
  const { key, scope, adopt = false } = options;
  checkNonEmptyString("key", key);
  if (scope !== undefined) checkNonEmptyString("scope", scope);
  if (typeof adopt !== "boolean") {
    throw new TypeError(`first: adopt must be true or false: current value is ${valueText(adopt)}`);
  }
  // List the scope first, so that the key is recorded for the scope even if the method has already recorded it.
  const owners = scope === undefined
    ? keyOwnerNamesOf(caller)
    : [`scope ${scope}`, ...adopt ? keyOwnerNamesOf(caller) : []];
  return {
    ...baseClaimOf(key, caller),
    isScope: scope !== undefined,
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
 * Returns the handler name that all releases of muon use in `muon_handled`. It distinguishes only between methods that
 * receive the same event.
 */
function commonHandlerOf(call: ServerCall | undefined): string {
  if (call === undefined) return "";
  const { service, subscription } = call;
  if (subscription?.queue === undefined) return `${service}.${subscription?.member ?? ""}`;
  // Only additional methods of a queue have their own name appended. So the first method keeps its records when a
  // second method joins the queue.
  return `queue ${subscription.queue}${
    ADDITIONAL_QUEUE_METHODS.has(subscription) ? ` ${subscription.member}` : ""
  }`;
}

/** Returns the names of the owners under which a key without a scope is recorded. */
function keyOwnerNamesOf({ call, context }: FirstCaller): readonly string[] {
  if (call === undefined) {
    // Record the key for every service of the process. Any of them may be the caller, and may later move to its own
    // process.
    const services = new Set(meshInternalsOf(context).services?.map(({ name }) => `service ${name}`));
    return services.size === 0 ? ["client"] : [...services].sort();
  }
  const { service, endpoint, subscription } = call;
  const method = subscription === undefined ? endpoint : lastingNameOf(subscription);
  const queueOrService = subscription?.queue === undefined
    ? `service ${service}`
    : `queue ${subscription.queue}`;
  return [`method ${method} of ${queueOrService}`];
}

function warnIfAmbiguous(call: ServerCall, context: ResourceContext): void {
  const queue = call.subscription?.queue;
  const checkedQueueSet = context.use(checkedQueuesResource);
  if (queue === undefined || checkedQueueSet.has(queue)) return;
  checkedQueueSet.add(queue);
  const topics = (meshInternalsOf(context).services ?? []).flatMap(({ subscriptions }) => subscriptions)
    .filter((subscription) => subscription.queue === queue).map(({ topic }) => topic);
  if (new Set(topics).size > 1 || topics.some(isPattern)) call.log.warn(AMBIGUOUS_ID_WARNING, { queue });
}

function warnNotShared({ call, context }: FirstCaller): void {
  const warningState = context.use(sharingWarningResource);
  if (warningState.isLogged) return;
  warningState.isLogged = true;
  (call ?? context).log.warn(NOT_SHARED_WARNING);
}
