/**
 * Where a limit stands in a service. All nodes derive the same name for a shared limit from that.
 *
 * @module
 */

import type { ServiceDefinition } from "../../runtime/model/definition.ts";
import type { Interceptor } from "../../runtime/model/interceptor.ts";
import { type Intercepted, interceptorsOf } from "../../runtime/server/interceptor_needs.ts";

/** A service, and the options of its process. */
interface Placement {
  readonly definition: ServiceDefinition;
  readonly process: Intercepted;
}

/**
 * Names a shared limit within its service: by the first list that has it, in the order of the alphabet, and by its position
 * among the shared limits of that list. Other methods and interceptors can come and go without changing the name.
 */
export function placeOf(limit: Interceptor, { definition, process }: Placement): string {
  const placesIn = (holder: Intercepted, label: string): string[] => {
    const index = interceptorsOf(holder).filter((one) => one.postponesEvents).indexOf(limit);
    return index < 0 ? [] : [`${label} ${index}`];
  };
  return [
    ...placesIn(process, "process"),
    ...placesIn(definition, "service"),
    ...definition.endpoints.flatMap((one) => placesIn(one, `method ${one.name}`)),
    ...definition.subscriptions.flatMap((one) =>
      placesIn(one, `topic ${one.topic} ${one.queue ?? one.member}`)
    ),
  ].sort()[0]!;
}

/** @throws {TypeError} If a limited method shares its queue with another, which would run again whenever an event has waited. */
export function checkOwnQueues(limit: Interceptor, { definition, process }: Placement): void {
  const { name, subscriptions } = definition;
  for (const subscription of subscriptions) {
    const { topic, queue } = subscription;
    if (queue === undefined || ![process, subscription].flatMap(interceptorsOf).includes(limit)) continue;
    if (subscriptions.filter((one) => one.topic === topic && one.queue === queue).length === 1) continue;
    throw new TypeError(
      `Cannot subscribe "${name}" to "${topic}": several methods have the queue "${queue}", ` +
        "and a method with a shared limit needs a queue of its own",
    );
  }
}
