/**
 * Finds the durable subscribers that an event cannot reach, because they use another broker. That happens easily: on a
 * single host, it is enough to start one process without `--broker`.
 *
 * @module
 */

import { patternCovers } from "../../broker/rules.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import type { Registry } from "../../registry/registry.ts";
import { abortAfter, type Clock } from "../../base/system/clock.ts";
import { untilAborted } from "../../base/util/async.ts";

/** The metadata key, in a subscription's registry record, that names the broker which stores the subscription's events. */
export const DURABLE_BROKER_KEY = "durable_on";

/** The timeout for reading the registry, in ms. */
const REGISTRY_TIMEOUT = 1_000;

/** A durable subscriber. */
export interface DurableSubscriber {
  /** The name of the subscriber's service. */
  readonly service: string;
  /** The subscriber's broker, under the normalized name that an outbox uses. */
  readonly broker: string;
}

/**
 * Returns a durable subscriber of a topic if all its durable subscribers use another broker than this process.
 * Otherwise returns `undefined`. Never rejects.
 *
 * @param maxAge The maximum age of the cached registry records, in ms.
 */
export type FindElsewhere = (topic: string, maxAge: number) => Promise<DurableSubscriber | undefined>;

/** Creates the {@link FindElsewhere} function of a process. That function reads the registry only when it is called. */
export function createOtherBrokerFinder(
  registry: Registry,
  { clock, brokerName }: { readonly clock: Clock; readonly brokerName: () => string },
): FindElsewhere {
  let subscribers: Promise<readonly (DurableSubscriber & { readonly topic: string })[]> = Promise.resolve([]);
  let readAt = -Infinity;
  const readSubscribers = async (previous: typeof subscribers): typeof subscribers => {
    using timeout = abortAfter(clock, REGISTRY_TIMEOUT);
    try {
      const records = await untilAborted(readRegisteredServices(registry, timeout.signal), timeout.signal);
      // Keep the subscribers of services that have disappeared from the registry, because a durable subscriber also
      // gets the events that are published while it restarts.
      const absentSubscribers = (await previous).filter(({ service }) =>
        records.every(({ name }) => name !== service)
      );
      return records.flatMap(({ name: service, endpoints }) =>
        endpoints.flatMap(({ metadata: { topic = "", [DURABLE_BROKER_KEY]: broker } }) =>
          broker === undefined ? [] : [{ service, broker, topic }]
        )
      ).concat(absentSubscribers);
    } catch {
      // Keep the previous result, and log nothing. The components that depend on the registry log its failure.
      return await previous;
    }
  };
  return async (topic, maxAge) => {
    if (clock.now() - readAt > maxAge) [readAt, subscribers] = [clock.now(), readSubscribers(subscribers)];
    const topicSubscribers = (await subscribers).filter((subscriber) =>
      patternCovers(subscriber.topic, topic)
    );
    return topicSubscribers.some(({ broker }) => broker === brokerName()) ? undefined : topicSubscribers[0];
  };
}

/**
 * Returns all services with their nodes, from the first event of a watch. Malformed records are dropped, because a
 * registry from a plugin may return anything.
 */
export async function readRegisteredServices(
  registry: Registry,
  signal: AbortSignal,
): Promise<readonly ServiceRecord[]> {
  for await (const event of registry.watch({ signal })) {
    const services = event.type === "sync" ? event.services : [];
    return services.filter((record) => Array.isArray(record?.nodes) && record.nodes.every(Boolean));
  }
  return [];
}
