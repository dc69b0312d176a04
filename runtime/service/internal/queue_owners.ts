/**
 * Refuses a queue that another service has, because each of the two would get only some of its events.
 *
 * @module
 */

import { foreignQueueError } from "../../broker/queue_records.ts";
import { brokerOf } from "../../broker/routes.ts";
import { until } from "../../base/system/phases.ts";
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

type CheckComponents = Pick<Components, "broker" | "brokerName" | "registry" | "system" | "log">;

/**
 * Checks the queues whose broker stores their owners. The owner always passes. A queue without an owner is compared with
 * the running services.
 *
 * @throws {StartError} If another service has one of the queues.
 */
export async function checkStoredOwners(
  services: readonly ServiceDefinition[],
  components: CheckComponents,
  signal: AbortSignal,
): Promise<void> {
  const unownedQueues: OwnQueue[] = [];
  for (const ownQueue of declaredQueuesOf(services)) {
    const { owners } = brokerOf(components.broker, ownQueue.topic);
    if (owners === undefined) continue;
    const owner = await until(signal, owners.get(ownQueue.topic, ownQueue.queue));
    if (owner === undefined) unownedQueues.push(ownQueue);
    else if (owner !== ownQueue.service) {
      throw new StartError(foreignQueueError({ ...ownQueue, owner }).detail);
    }
  }
  await compareWithRegistry(unownedQueues, components, signal);
}

/**
 * Checks that no two services of this process have a topic's queue, and no service in the registry, as far as that can be
 * read. A subscription with `sharedQueue` conflicts with none.
 *
 * @param options With `all`, the registry also counts for the queues that {@link checkStoredOwners} decides.
 * @throws {StartError} If another service has one of the queues.
 */
export async function checkRunningOwners(
  services: readonly ServiceDefinition[],
  components: CheckComponents,
  { signal, all = false }: { readonly signal: AbortSignal; readonly all?: boolean },
): Promise<void> {
  const ownQueues = declaredQueuesOf(services);
  compare(ownQueues, ownQueues, components);
  await compareWithRegistry(
    ownQueues.filter(({ topic }) => all || brokerOf(components.broker, topic).owners === undefined),
    components,
    signal,
  );
}

async function compareWithRegistry(
  ownQueues: readonly OwnQueue[],
  components: CheckComponents,
  signal: AbortSignal,
): Promise<void> {
  if (ownQueues.length === 0) return;
  compare(ownQueues, (await registeredServices(components, signal)).flatMap(ownQueuesOf), components);
}

function compare(
  ownQueues: readonly OwnQueue[],
  otherQueues: readonly OwnQueue[],
  components: CheckComponents,
): void {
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

function declaredQueuesOf(services: readonly ServiceDefinition[]): OwnQueue[] {
  return services.flatMap(({ name: service, subscriptions }) =>
    subscriptions.flatMap(({ topic, queue, sharedQueue }): OwnQueue[] =>
      queue === undefined || sharedQueue ? [] : [{ service, topic, queue }]
    )
  );
}

function ownQueuesOf({ name: service, endpoints = [] }: ServiceRecord): OwnQueue[] {
  return endpoints.flatMap(({ metadata }) => {
    const { topic = "", [OWN_QUEUE_KEY]: queue, [DURABLE_BROKER_KEY]: broker } = metadata ?? {};
    return queue === undefined ? [] : [{ service, topic, queue, broker }];
  });
}
