/**
 * Reads the services with which a node compares itself at its start.
 *
 * @module
 */

import { readRegisteredServices } from "../../events/events.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import type { Components } from "../components.ts";
import { deadlineIn, until } from "../../base/system/phases.ts";

/** How long the start waits for the registry's services, in ms. */
const LOOKUP_TIMEOUT = 2_000;

/** Returns all registered services, or none if the registry cannot be read in time. */
export async function registeredServices(
  { registry, system: { clock }, log }: Pick<Components, "registry" | "system" | "log">,
  signal: AbortSignal,
): Promise<readonly ServiceRecord[]> {
  using deadline = deadlineIn(clock, LOOKUP_TIMEOUT);
  const lookupSignal = AbortSignal.any([signal, deadline.signal]);
  try {
    return await until(lookupSignal, readRegisteredServices(registry, lookupSignal));
  } catch (error) {
    signal.throwIfAborted();
    log.debug("the other services are not known", { error });
    return [];
  }
}
