/**
 * Refuses a queue that another service has, because each of the two would get only some of its events.
 *
 * @module
 */

import { brokerNameOf } from "../../events/operator.ts";
import { DURABLE_BROKER_KEY } from "../../events/events.ts";
import type { Components } from "../../mesh/components.ts";
import { registeredServices } from "../../mesh/mesh_core.ts";
import type { ServiceDefinition, SubscriptionDefinition } from "../../base/model/definition.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import { StartError } from "../../base/system/start_error.ts";

/** The metadata key, in a subscription's registry record, that names a queue which the service does not share. */
const OWN_QUEUE_KEY = "own_queue";

/** A queue that a service does not share. */
interface OwnQueue {
  readonly service: string;
  readonly topic: string;
  readonly queue: string;
  /** The broker that stores the queue, if that is known. */
  readonly broker?: string | undefined;
}

/** Returns the metadata with which a subscription's registry record claims its queue. */
export function ownQueueMetadata({ queue, sharedQueue }: SubscriptionDefinition): Record<string, string> {
  return queue === undefined || sharedQueue ? {} : { [OWN_QUEUE_KEY]: queue };
}

/**
 * Checks that no two services have a topic's queue, in this process or in the registry. A subscription with
 * `sharedQueue` conflicts with none. If the registry cannot be read, only the services of this process are compared.
 *
 * @throws {StartError} If another service has one of the queues.
 */
export async function checkQueueOwners(
  services: readonly ServiceDefinition[],
  components: Pick<Components, "broker" | "brokerName" | "registry" | "system" | "log">,
  signal: AbortSignal,
): Promise<void> {
  const ownQueues = services.flatMap(({ name: service, subscriptions }) =>
    subscriptions.flatMap(({ topic, queue, sharedQueue }): OwnQueue[] =>
      queue === undefined || sharedQueue ? [] : [{ service, topic, queue }]
    )
  );
  if (ownQueues.length === 0) return;
  const otherQueues = [...ownQueues, ...(await registeredServices(components, signal)).flatMap(ownQueuesOf)];
  for (const { service, topic, queue } of ownQueues) {
    const other = otherQueues.find((candidate) =>
      candidate.service !== service && candidate.topic === topic && candidate.queue === queue &&
      (candidate.broker === undefined || candidate.broker === brokerNameOf(topic, components))
    );
    if (other === undefined) continue;
    throw new StartError(
      `The services "${service}" and "${other.service}" both have the queue "${queue}" of "${topic}", so each would ` +
        "get only some of its events. Give each service its own queue. If they are meant to share it, as while a " +
        "service is renamed, add sharedQueue: true to the subscription",
    );
  }
}

function ownQueuesOf({ name: service, endpoints = [] }: ServiceRecord): OwnQueue[] {
  return endpoints.flatMap(({ metadata }) => {
    const { topic = "", [OWN_QUEUE_KEY]: queue, [DURABLE_BROKER_KEY]: broker } = metadata ?? {};
    return queue === undefined ? [] : [{ service, topic, queue, broker }];
  });
}
