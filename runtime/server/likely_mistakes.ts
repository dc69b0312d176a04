/**
 * Warns of likely mistakes in the code of a service, when the service starts.
 *
 * @module
 */

import type { ServiceDefinition } from "../model/definition.ts";
import type { Logger } from "../system/log.ts";

/** Logs a warning for each method whose interceptors a subclass drops. */
export function warnOfMistakes(
  { name, droppedInterceptors = [] }: ServiceDefinition,
  log: Logger,
): void {
  for (const member of droppedInterceptors) {
    log.warn(
      "a subclass drops the interceptors of a method, including its guards: repeat them, or write interceptors: []",
      { service: name, member },
    );
  }
}
