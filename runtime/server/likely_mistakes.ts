/**
 * Warns of likely mistakes in the code of a service, when the service starts.
 *
 * @module
 */

import { takeChangeableDefaults } from "../model/context.ts";
import type { ServiceDefinition } from "../model/definition.ts";
import type { Logger } from "../system/log.ts";

/**
 * Logs warnings about likely mistakes: interceptors that a subclass drops, and value keys whose mutable default all
 * calls share.
 */
export function warnOfMistakes(
  { name, droppedInterceptors = [] }: ServiceDefinition,
  log: Logger,
): void {
  for (const key of takeChangeableDefaults()) {
    log.warn(
      "all calls share the default of a valueKey; use undefined or a frozen array, and set a value for each call",
      { key },
    );
  }
  for (const member of droppedInterceptors) {
    log.warn(
      "a subclass drops the interceptors of a method, including its guards: repeat them, or write interceptors: []",
      { service: name, member },
    );
  }
}
