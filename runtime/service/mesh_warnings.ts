/**
 * Warns at the start if events or data cannot pass between this process and others.
 *
 * @module
 */

import { servicesOf } from "../events/other_brokers.ts";
import type { Logger } from "../system/log.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import type { Registry } from "../registry/registry.ts";
import { losesEvents, SEPARATE_STORES, UNSTORED_QUEUES, withSeparateStores } from "./one_host.ts";

/**
 * Reads the registry once, and logs a warning for each problem.
 *
 * @param registry Lists the services.
 * @param process `own`: its records. `broker`: the name of its broker. `signal`: cancels the check.
 */
export async function warnOfMesh(
  registry: Registry,
  { own, broker, log, signal }: {
    readonly own: readonly ServiceRecord[];
    readonly broker: string;
    readonly log: Logger;
    readonly signal: AbortSignal;
  },
): Promise<void> {
  for (const { name } of own.filter(losesEvents)) log.warn(UNSTORED_QUEUES, { service: name });
  // The parts that need the registry log its failure.
  const all = await servicesOf(registry, signal).catch((): ServiceRecord[] => []);
  for (const service of withSeparateStores([...own, ...all])) {
    if (own.some(({ name }) => name === service)) log.warn(SEPARATE_STORES, { service });
  }
  for (const [other, services] of withOtherBrokers(all, broker)) {
    log.warn(
      "other services use another broker: events do not pass between them and this one; start all with the same --broker",
      {
        broker,
        other,
        services: [...services].slice(0, 10).join(", "),
      },
    );
  }
}

/** Returns the names of the services that use another broker than `broker`, by the name of their broker. */
export function withOtherBrokers(
  records: readonly ServiceRecord[],
  broker: string,
): ReadonlyMap<string, ReadonlySet<string>> {
  const others = new Map<string, Set<string>>();
  for (const { name, nodes } of records) {
    for (const { metadata } of nodes) {
      // Subscriptions of the http broker are in the registry, too, but are not services.
      const other = metadata?.server === "muon" ? metadata.broker : undefined;
      if (other !== undefined && other !== broker) {
        others.set(other, (others.get(other) ?? new Set()).add(name));
      }
    }
  }
  return others;
}
