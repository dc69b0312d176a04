/**
 * Warns at the start if events or data cannot pass between this process and others.
 *
 * @module
 */

import { readRegisteredServices } from "../events/other_brokers.ts";
import type { Logger } from "../system/log.ts";
import type { ServiceRecord } from "../model/record/record.ts";
import type { Registry } from "../registry/registry.ts";
import { SEPARATE_STORES_WARNING, servicesWithSeparateStores } from "./one_host.ts";

/**
 * Reads the registry once, and logs a warning for each problem.
 *
 * @param registry The registry in which the other services are looked up.
 * @param process `own`: the records of this process. `broker`: the name of its broker. `signal`: cancels the check.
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
  // Ignore a failure of the registry here, because the components that need the registry log it.
  const registeredServices = await readRegisteredServices(registry, signal).catch((): ServiceRecord[] => []);
  for (const service of servicesWithSeparateStores([...own, ...registeredServices])) {
    if (own.some(({ name }) => name === service)) log.warn(SEPARATE_STORES_WARNING, { service });
  }
  for (const [other, services] of servicesWithOtherBrokers(registeredServices, broker)) {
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
export function servicesWithOtherBrokers(
  records: readonly ServiceRecord[],
  broker: string,
): ReadonlyMap<string, ReadonlySet<string>> {
  const servicesByBroker = new Map<string, Set<string>>();
  for (const { name, nodes } of records) {
    for (const { metadata } of nodes) {
      // Look only at muon's servers: subscriptions of the http broker are in the registry, too, but are not services.
      const nodeBroker = metadata?.server === "muon" ? metadata.broker : undefined;
      if (nodeBroker !== undefined && nodeBroker !== broker) {
        servicesByBroker.set(nodeBroker, (servicesByBroker.get(nodeBroker) ?? new Set()).add(name));
      }
    }
  }
  return servicesByBroker;
}
