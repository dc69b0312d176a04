/**
 * An edge for tests whose subject is neither its site nor who may call.
 *
 * @module
 */

import { type Edge, edge, type EdgeOptions, type EdgeSettings, system } from "../../edge/mod.ts";
import { createMemoryRegistry, MemoryRegistryStore } from "../../runtime/registry/memory/memory.ts";
import { defineWeb } from "../../web/site/mod.ts";
import type { System } from "../../plugin.ts";

/** Options with which strangers reach all methods, and the routes under any host name. */
export const OPEN_EDGE: EdgeOptions = { public: "all", web: defineWeb({ hosts: ["*"] }) };

/** Like `edge`, with {@link OPEN_EDGE} as its defaults. */
export function openEdge(services: object, settings: EdgeSettings = {}): Edge {
  return edge(
    services as never,
    typeof settings === "function"
      ? (environment) => ({ ...OPEN_EDGE, ...settings(environment) })
      : { ...OPEN_EDGE, ...settings },
  );
}

/** Returns the options that a class with `@Subscribe` needs to start. No event arrives. */
export function subscriberOptions(settings: EdgeOptions["settings"] = {}): EdgeOptions {
  const edgeSystem = system();
  return {
    registry: createMemoryRegistry({ system: edgeSystem, store: new MemoryRegistryStore(edgeSystem.clock) }),
    advertise: "https://edge.example",
    settings: { edge_secret: "0123456789abcdef", ...settings },
  };
}

/** Lets the platform of a system route by host name, as workerd does, so that it has the default site. */
export function hosted(edgeSystem: System): System {
  Object.assign(edgeSystem.platform, { routesByHost: true });
  return edgeSystem;
}
