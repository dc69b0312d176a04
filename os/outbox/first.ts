/**
 * What a call of `first` asks for, and who asks. The names of handlers are stored, so they must never change.
 *
 * @module
 */

import { FURTHER_METHODS } from "../../runtime/events/queue_handlers.ts";
import { partsOf, serviceIn } from "../../runtime/mesh/own_parts.ts";
import { isPattern } from "../../runtime/model/definition.ts";
import { applies } from "../../runtime/model/edition.ts";
import { valueText } from "../../runtime/model/errors.ts";
import { checkNames } from "../../runtime/model/policy.ts";
import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import { lastingNameOf } from "../../runtime/server/served.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { nameIn } from "../../runtime/system/namespace.ts";
import type { Claim, KeyClaim } from "./sql/handled.ts";

/** Makes `first` recognize a repeat by an id of the program. */
export interface FirstOptions {
  /** The id, such as an order number. It must not be empty. */
  readonly key: string;
  /**
   * All methods and services that name the same scope share their keys. A service with the edition must name one.
   *
   * @default {the queue and the method; without a context, the service}
   */
  readonly scope?: string | undefined;
  /**
   * Also reads and writes the keys that this method has without a scope. Set it when you add a scope, and rename nothing
   * until the old records have expired, 30 days later.
   *
   * @default {false}
   */
  readonly adopt?: boolean | undefined;
}

/** Who calls `first`. */
export interface Asker {
  /** The context of the handler; `undefined` if the outbox does not come from `ctx.use`. */
  readonly call: ServerCall | undefined;
  /** The context of the outbox. */
  readonly context: ResourceContext;
}

const AMBIGUOUS =
  "first got an id that is also the id of the event, so it returns true once for each topic of the queue. " +
  "Write first(tx) if you mean the event, or first(tx, { key }) if you mean an id of your own. " +
  "If several methods share that id, give them one scope in the same deployment: first(tx, { key, scope })";

const NOT_SHARED =
  "first returned true for an id that another method or service has recorded, where earlier releases returned false. " +
  "If that is right, write first(tx, { key }). If they share their ids, give them all one scope in the same deployment: " +
  "first(tx, { key, scope }). A scope does not see the ids that this release has recorded without it";

const KEY_FORM =
  'first(tx, { key, scope: "NAME" }). To keep the keys that are recorded without a scope, add adopt: true, and rename ' +
  "nothing for 30 days";

const EVENT_FORM =
  'first(tx, { key: ctx.uniqueEventId!, scope: "NAME" }), with another scope in each method. It finds the existing ' +
  "records if you neither rename nor reorder the methods for 30 days";

/** Whether {@link warnNotShared} has logged its warning. */
const sharingWarning: Resource<{ isLogged: boolean }> = {
  name: "warning of first",
  lasting: true,
  open: () => ({ isLogged: false }),
};

/** The queues that {@link warnIfAmbiguous} has looked at. */
const checkedQueues: Resource<Set<string>> = {
  name: "queues of first",
  lasting: true,
  open: () => new Set(),
};

/**
 * Returns the claim for a call of `first`.
 *
 * @param given The arguments after the transaction. An id that is `undefined` by mistake must not stand for the event.
 * @throws {TypeError} If they are invalid, or the edition refuses their form.
 */
export function claimOf(given: readonly unknown[], asker: Asker): Claim {
  checkForm(given, asker);
  if (given.length === 0) return claimOfEvent(asker, { mayBeKey: false });
  const [id] = given;
  if (typeof id === "object" && id !== null) return claimOfKey(id as FirstOptions, asker);
  if (typeof id !== "string" || id === "") {
    throw new TypeError(
      `first cannot record ${valueText(id)}: write first(tx, { key }) for an id of your own. ` +
        "With first(tx), you need not pass ctx.eventId in a handler of events",
    );
  }
  const { call } = asker;
  if (call?.subscription === undefined) {
    return { ...claimOfKey({ key: id }, asker), onChangedResult: () => warnNotShared(asker) };
  }
  if (id !== call.eventId) return { ...baseOf(id, asker), owners: [] };
  warnIfAmbiguous(call, asker.context);
  return claimOfEvent(asker, { mayBeKey: true });
}

/** With the edition, refuses the forms whose records depend on the name or the position of a method. */
function checkForm(given: readonly unknown[], asker: Asker): void {
  const problem = problemOf(given, asker);
  if (problem !== undefined && hasEdition(asker)) throw new TypeError(`With an edition, ${problem}`);
}

function problemOf(given: readonly unknown[], { call, context }: Asker): string | undefined {
  const [id] = given;
  if (typeof id === "object" && id !== null) {
    return (id as FirstOptions).scope === undefined
      ? `a key of first needs a scope: write ${KEY_FORM}`
      : undefined;
  }
  if (given.length > 0) {
    return `first takes no text. For the current event, write first(tx). For an id of your own, write ${KEY_FORM}`;
  }
  if (call?.subscription === undefined) return undefined;
  const { topic, queue } = call.subscription;
  if (queue === undefined) return `first(tx) needs a queue: write ${EVENT_FORM}`;
  const methods = (partsOf(context).services ?? []).filter(({ name }) => name === call.service)
    .flatMap(({ subscriptions }) => subscriptions).filter((one) =>
      one.topic === topic && one.queue === queue
    );
  return methods.length > 1
    ? `first(tx) cannot tell apart the methods of the queue "${queue}" for "${topic}": write ${EVENT_FORM}`
    : undefined;
}

/** Without a context, any service of the process may be the one that asks. */
function hasEdition({ call, context }: Asker): boolean {
  if (call !== undefined) return applies("scopedFirst", serviceIn(context, call.service));
  const { services = [] } = partsOf(context);
  return services.length > 0 && services.every((service) => applies("scopedFirst", service));
}

function claimOfEvent(asker: Asker, { mayBeKey }: { readonly mayBeKey: boolean }): Claim {
  const { eventId = "", uniqueEventId, eventNotBefore = 0 } = asker.call ?? {};
  if (uniqueEventId === undefined) {
    throw new TypeError(
      "first(tx) needs an event with an id: get the outbox from ctx.use in a handler of events, or write first(tx, { key, scope })",
    );
  }
  return { ...baseOf(eventId, asker), uniqueId: uniqueEventId, notBefore: eventNotBefore * 1_000, mayBeKey };
}

function claimOfKey(options: FirstOptions, asker: Asker): KeyClaim {
  checkNames(options, { names: ["key", "scope", "adopt"], of: "first" });
  const { key, scope, adopt = false } = options;
  checkText("key", key);
  if (scope !== undefined) checkText("scope", scope);
  if (typeof adopt !== "boolean") {
    throw new TypeError(`first: adopt must be true or false: current value is ${valueText(adopt)}`);
  }
  // The scope comes first, so that it also gets a key that the method has already.
  const owners = scope === undefined ? ownersOf(asker) : [`scope ${scope}`, ...adopt ? ownersOf(asker) : []];
  return {
    ...baseOf(key, asker),
    isScope: scope !== undefined,
    owners: owners.map((owner) => nameIn(asker.context.namespace, owner)),
  };
}

function checkText(name: string, value: unknown): void {
  if (typeof value === "string" && value !== "") return;
  throw new TypeError(
    `first: ${name} must be a text that is not empty: current value is ${valueText(value)}`,
  );
}

function baseOf(id: string, { call, context: { namespace, system } }: Asker): Pick<Claim, "common" | "now"> {
  return {
    common: { id, handler: nameIn(namespace, commonHandlerOf(call)) },
    now: Math.floor(system.clock.wall()) * 1_000,
  };
}

/** Returns the name that all releases give a handler. It tells apart only the methods that get the same event. */
function commonHandlerOf(call: ServerCall | undefined): string {
  if (call === undefined) return "";
  const { service, subscription } = call;
  if (subscription?.queue === undefined) return `${service}.${subscription?.member ?? ""}`;
  // The first method keeps what it has handled when the queue gets a second.
  return `queue ${subscription.queue}${FURTHER_METHODS.has(subscription) ? ` ${subscription.member}` : ""}`;
}

/** Returns whom a key without a scope belongs to. */
function ownersOf({ call, context }: Asker): readonly string[] {
  if (call === undefined) {
    // Any service of the process may be the one that asks, and may later move to a process of its own.
    const services = new Set(partsOf(context).services?.map(({ name }) => `service ${name}`));
    return services.size === 0 ? ["client"] : [...services].sort();
  }
  const { service, endpoint, subscription } = call;
  const method = subscription === undefined ? endpoint : lastingNameOf(subscription);
  const place = subscription?.queue === undefined ? `service ${service}` : `queue ${subscription.queue}`;
  return [`method ${method} of ${place}`];
}

function warnIfAmbiguous(call: ServerCall, context: ResourceContext): void {
  const queue = call.subscription?.queue;
  const checked = context.use(checkedQueues);
  if (queue === undefined || checked.has(queue)) return;
  checked.add(queue);
  const topics = (partsOf(context).services ?? []).flatMap(({ subscriptions }) => subscriptions)
    .filter((subscription) => subscription.queue === queue).map(({ topic }) => topic);
  if (new Set(topics).size > 1 || topics.some(isPattern)) call.log.warn(AMBIGUOUS, { queue });
}

function warnNotShared({ call, context }: Asker): void {
  const warning = context.use(sharingWarning);
  if (warning.isLogged) return;
  warning.isLogged = true;
  (call ?? context).log.warn(NOT_SHARED);
}
