/**
 * Lets a command run a service without the usual registration. The command registers the service's record in its own
 * way, or not at all.
 *
 * @module
 */

import { BROKER_SERVICE } from "../../runtime/base/model/record/record.ts";
import type { Registry, ServiceRecord } from "../../plugin.ts";

/**
 * Returns a view of a registry that does not register services. Subscriptions of the `http` broker are still
 * registered. Disposing the view leaves the registry open.
 *
 * @param onSkippedRecord Receives each record that a service tried to register.
 */
export function withoutOwnRecord(
  registry: Registry,
  onSkippedRecord?: (record: ServiceRecord) => void,
): Registry {
  return new Proxy(registry, {
    get(target, key) {
      const value = Reflect.get(target, key, target);
      if (typeof value !== "function") return value;
      if (key === Symbol.asyncDispose) return () => Promise.resolve();
      if (key !== "register" && key !== "renew" && key !== "deregister") return value.bind(target);
      return (record: ServiceRecord, options: unknown) => {
        if (record.name === BROKER_SERVICE) return value.call(target, record, options);
        if (key === "register") onSkippedRecord?.(record);
        return Promise.resolve(key === "renew" ? true : undefined);
      };
    },
  });
}
