/**
 * Shortcuts: interceptors that may respond in place of a method, such as a cache.
 *
 * @module
 */

import type { EndpointDefinition, Handled } from "../../base/model/definition.ts";
import type { Interceptor } from "../../base/model/interceptor.ts";

/** The service and method in whose interceptors a {@link Shortcut} is listed. */
export interface ShortcutTarget extends Handled {
  /** The method. */
  readonly endpoint: EndpointDefinition;
  /** Whether the node is on the edge, where it consists of isolates that share no memory. */
  readonly edge: boolean;
}

/** An interceptor that may respond in place of a method, and must inspect that method before the service starts. */
export interface Shortcut extends Interceptor {
  /**
   * Returns the service with the shortcut installed: with the interceptor that does the work, and with what that
   * interceptor needs.
   *
   * @throws {TypeError} If the shortcut cannot work for that method.
   */
  installShortcut(site: ShortcutTarget): Handled;
}

/** Installs the shortcuts of all methods of a service, and returns the resulting service. */
export function withShortcuts(handled: Handled, environment: Pick<ShortcutTarget, "edge">): Handled {
  for (const endpoint of handled.definition.endpoints) {
    // Tolerate an invalid list here. The server reports it later.
    for (const interceptor of [endpoint.interceptors].flat() as (Partial<Shortcut> | undefined)[]) {
      handled = interceptor?.installShortcut?.({ ...handled, endpoint, ...environment }) ?? handled;
    }
  }
  return handled;
}
