/**
 * Finds the position of a shared limit among the interceptors of a service. All nodes derive the same name for the
 * limit from that position.
 *
 * @module
 */

import type { ServiceDefinition } from "../../../runtime/base/model/definition.ts";
import type { Interceptor } from "../../../runtime/base/model/interceptor.ts";
import { type Intercepted, interceptorsOf } from "../../../runtime/server/guard.ts";

/** A service, and the options of its process. */
interface ServiceInProcess {
  readonly definition: ServiceDefinition;
  readonly process: Intercepted;
}

/**
 * Returns the name of a shared limit within its service. The name consists of the alphabetically first interceptor list
 * that contains the limit, and the limit's index among the shared limits of that list. So adding or removing other
 * methods and interceptors does not change the name.
 */
export function limitPositionOf(limit: Interceptor, { definition, process }: ServiceInProcess): string {
  const positionsIn = (holder: Intercepted, label: string): string[] => {
    const index = interceptorsOf(holder).filter((item) => item.postponesEvents).indexOf(limit);
    return index < 0 ? [] : [`${label} ${index}`];
  };
  return [
    ...positionsIn(process, "process"),
    ...positionsIn(definition, "service"),
    ...definition.endpoints.flatMap((item) => positionsIn(item, `method ${item.name}`)),
    ...definition.subscriptions.flatMap((item) =>
      positionsIn(item, `topic ${item.topic} ${item.queue ?? item.member}`)
    ),
  ].sort()[0]!;
}

/**
 * @throws {TypeError} If a method with the limit shares its queue with another method. The other method would run again
 *   each time the limit postpones an event.
 */
export function checkQueuesAreUnshared(limit: Interceptor, { definition, process }: ServiceInProcess): void {
  const { name, subscriptions } = definition;
  for (const subscription of subscriptions) {
    const { topic, queue } = subscription;
    if (queue === undefined || ![process, subscription].flatMap(interceptorsOf).includes(limit)) continue;
    if (subscriptions.filter((item) => item.topic === topic && item.queue === queue).length === 1) continue;
    throw new TypeError(
      `Cannot subscribe "${name}" to "${topic}": several methods have the queue "${queue}", ` +
        "and a method with a shared limit needs a queue of its own",
    );
  }
}
