/**
 * Finds the durable subscribers that an event cannot reach, because they use another broker. The registry changes the default
 * broker, so one process without `--broker` is enough for that.
 *
 * @module
 */

import { covers } from "../broker/patterns.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import type { Registry } from "../registry/registry.ts";
import { abortAfter, type Clock } from "../system/clock.ts";
import { untilAborted } from "../util/async.ts";

/** The key in the metadata of a subscription's record that names the broker which keeps its events. */
export const DURABLE_ON = "durable_on";

/** How long the registry may take, in ms. */
const PATIENCE = 1_000;

/** A durable subscriber. */
export interface DurableSubscriber {
  /** The name of its service. */
  readonly service: string;
  /** Its broker, as an outbox names it. */
  readonly broker: string;
}

/**
 * Returns a durable subscriber of a topic, if all of those use other brokers than this process. Never rejects.
 *
 * @param maxAge How old the records may be, in ms.
 */
export type FindElsewhere = (topic: string, maxAge: number) => Promise<DurableSubscriber | undefined>;

/** Creates the {@link FindElsewhere} of a process. It reads the registry only when it is called. */
export function finderOfOthers(
  registry: Registry,
  { clock, brokerName }: { readonly clock: Clock; readonly brokerName: () => string },
): FindElsewhere {
  let subscribers: Promise<readonly (DurableSubscriber & { readonly topic: string })[]> = Promise.resolve([]);
  let readAt = -Infinity;
  const read = async (before: typeof subscribers): typeof subscribers => {
    using late = abortAfter(clock, PATIENCE);
    try {
      const records = await untilAborted(servicesOf(registry, late.signal), late.signal);
      // A durable subscriber also gets the events from while it restarts.
      const away = (await before).filter(({ service }) => records.every(({ name }) => name !== service));
      return records.flatMap(({ name: service, endpoints }) =>
        endpoints.flatMap(({ metadata: { topic = "", [DURABLE_ON]: broker } }) =>
          broker === undefined ? [] : [{ service, broker, topic }]
        )
      ).concat(away);
    } catch {
      // The parts that need the registry log its failure.
      return await before;
    }
  };
  return async (topic, maxAge) => {
    if (clock.now() - readAt > maxAge) [readAt, subscribers] = [clock.now(), read(subscribers)];
    const found = (await subscribers).filter((subscriber) => covers(subscriber.topic, topic));
    return found.some(({ broker }) => broker === brokerName()) ? undefined : found[0];
  };
}

/** Returns all services with their nodes, from the first event of a watch. A registry of a plugin may return anything. */
export async function servicesOf(registry: Registry, signal: AbortSignal): Promise<readonly ServiceRecord[]> {
  for await (const event of registry.watch({ signal })) {
    const services = event.type === "sync" ? event.services : [];
    return services.filter((record) => Array.isArray(record?.nodes) && record.nodes.every(Boolean));
  }
  return [];
}
