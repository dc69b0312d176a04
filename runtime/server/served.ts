/**
 * Collects what a service serves: the definitions passed to `handle`, and one more for functions passed to `subscribe`.
 *
 * @module
 */

import {
  checkServiceName,
  DEFAULT_VERSION,
  type Handled,
  handlerOf,
  type ServiceDefinition,
  type SubscriptionDefinition,
} from "../base/model/definition.ts";
import type { ServiceOptions } from "../config/options.ts";
import type { Origins } from "../config/settings.ts";

/** A function that handles the events of a topic. */
export interface Subscribed extends Omit<SubscriptionDefinition, "member"> {
  /** The function. It receives the event and a context. */
  readonly handler: unknown;
}

/**
 * Returns a name for the handler of a subscription that can be stored. The `member` of a function cannot, because it
 * changes when a subscription to any topic is added before it.
 */
export function lastingNameOf(subscription: SubscriptionDefinition): string {
  return subscription.functionName ?? subscription.member;
}

/** Warning for a definition that {@link servesNothing}. */
export const NOTHING_SERVED =
  "the service has nothing to call: none of its members has @Method or @Subscribe";

/** Whether a definition has no endpoints, subscriptions or jobs, such as that of a class without `@Method`. */
export function servesNothing({ endpoints, subscriptions, jobs = [] }: ServiceDefinition): boolean {
  return endpoints.length === 0 && subscriptions.length === 0 && jobs.length === 0;
}

/**
 * Returns everything that a service serves.
 *
 * @param given The arguments of `handle` and `subscribe`.
 * @param options `name` and `version` are for services that set none themselves. `named` is the value of
 * `--server_name`, which overrides the name of a class. `origins` says which flag or variable set it.
 * @throws {TypeError} If there is nothing to serve, or if `named` is set and there are several services.
 */
export function servedBy(
  given: { readonly handled: readonly Handled[]; readonly subscribed: readonly Subscribed[] },
  options: Pick<ServiceOptions, "name" | "version"> & {
    readonly named: string | undefined;
    readonly origins: Origins;
  },
): readonly Handled[] {
  const { named, version } = options;
  if (named !== undefined) checkServiceName(named);
  const handled = given.handled.map(({ definition, implementation }) => ({
    definition: version === undefined || definition.version !== DEFAULT_VERSION
      ? definition
      : { ...definition, version },
    implementation,
  }));
  if (named !== undefined && handled.length > 0) {
    if (handled.some(({ definition }) => definition.name !== handled[0]!.definition.name)) {
      throw options.origins.wrong(
        ["name"],
        `${options.origins.nameOf("name")} names one service, and this process serves ${
          handled.map(({ definition }) => definition.name).join(", ")
        }`,
      );
    }
    for (const one of handled) one.definition = { ...one.definition, name: named };
  }
  if (given.subscribed.length === 0) {
    if (handled.length > 0) return handled;
    if (options.name === undefined) {
      throw new TypeError(
        "The service has nothing to serve: give it a name, or call handle with a decorated class",
      );
    }
  }
  return withSubscriptions(handled, given.subscribed, options);
}

function withSubscriptions(
  handled: readonly Handled[],
  subscribed: readonly Subscribed[],
  options: Pick<ServiceOptions, "name" | "version">,
): readonly Handled[] {
  const [first] = handled;
  if (options.name === undefined && first === undefined) {
    throw new TypeError(
      `The subscription to ${
        subscribed[0]!.topic
      } has no service to belong to: give the service a name, or call ` +
        `handle with a decorated class`,
    );
  }
  const members: Record<string, unknown> = {};
  const subscriptions = subscribed.map(({ handler, ...subscription }, index) => {
    const member = `on${index + 1}`;
    members[member] = handler;
    return { ...subscription, member, functionName: nameOfFunction(subscribed[index]!, subscribed) };
  });
  const name = options.name ?? `${first!.definition.name}.events`;
  const owner = handled.find(({ definition }) => definition.name === name);
  if (owner === undefined) {
    return [...handled, {
      definition: {
        name,
        version: options.version ?? DEFAULT_VERSION,
        handler: handlerOf(name),
        metadata: {},
        forward: [],
        endpoints: [],
        subscriptions,
      },
      implementation: members,
    }];
  }
  // A class has this name already: its record gets these subscriptions, too.
  return handled.map((one) =>
    one === owner
      ? {
        definition: {
          ...one.definition,
          subscriptions: [...one.definition.subscriptions, ...subscriptions],
        },
        implementation: withMembers(one.implementation, members),
      }
      : one
  );
}

/** Names a function by its first topic in its queue, and its place among the functions there. Minifiers change its own name. */
function nameOfFunction({ handler, queue }: Subscribed, all: readonly Subscribed[]): string {
  const inQueue = all.filter((other) => other.queue === queue);
  const first = inQueue.find((other) => other.handler === handler)!;
  return `${first.topic}#${inQueue.filter(({ topic }) => topic === first.topic).indexOf(first) + 1}`;
}

/** Returns a proxy that adds members to an object. The object itself does not change. */
export function withMembers(implementation: object, members: Record<string, unknown>): object {
  return new Proxy(implementation, {
    get(target, member) {
      if (typeof member === "string" && Object.hasOwn(members, member)) return members[member];
      const value = Reflect.get(target, member, target);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
