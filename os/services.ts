/**
 * The services of the OS, which `muon os` runs: `muon.kv`, `muon.discovery` and so on.
 *
 * @module
 */

import type { Service } from "../runtime/service/service.ts";
import { oauthRoutes } from "./auth/oauth_routes.ts";
import { authDefinition, authService } from "./auth/service.ts";
import { configDefinition, configService } from "./config/service.ts";
import { dbDefinition, dbService } from "./db/service.ts";
import { discoveryDefinition, discoveryService } from "./discovery/service.ts";
import { eventDefinition, eventService } from "./event/service.ts";
import { kvDefinition, kvService } from "./kv/service.ts";
import { logDefinition, logService } from "./log/service.ts";
import { monitorDefinition, monitorRoutes, monitorService } from "./monitor/service.ts";
import { serveRing } from "./ring/service.ts";
import { routerDefinition, routerService } from "./router/service.ts";
import { syncDefinition, syncService } from "./sync/service.ts";
import { traceDefinition, traceService } from "./trace/service.ts";

/** The name of one of the OS's services, without the prefix `muon.`. */
export type OsPart =
  | "auth"
  | "config"
  | "db"
  | "discovery"
  | "event"
  | "kv"
  | "log"
  | "monitor"
  | "ring"
  | "router"
  | "sync"
  | "trace";

/** For each part of the OS, the function that adds its service `muon.<part>` to a process. */
const SERVICE_INSTALLERS: Record<OsPart, (service: Service) => unknown> = {
  auth: (service) => service.handle(authDefinition, authService).app(oauthRoutes(service)),
  config: (service) => service.handle(configDefinition, configService),
  db: (service) => service.handle(dbDefinition, dbService),
  discovery: (service) => service.handle(discoveryDefinition, discoveryService(service)),
  event: (service) => service.handle(eventDefinition, eventService),
  kv: (service) => service.handle(kvDefinition, kvService),
  log: (service) => service.handle(logDefinition, logService),
  monitor: (service) => service.handle(monitorDefinition, monitorService).app(monitorRoutes),
  ring: (service) => serveRing(service),
  router: (service) => service.handle(routerDefinition, routerService),
  sync: (service) => service.handle(syncDefinition, syncService),
  trace: (service) => service.handle(traceDefinition, traceService),
};

/** The names of all parts of the OS. */
export const OS_PARTS: readonly OsPart[] = Object.keys(SERVICE_INSTALLERS) as OsPart[];

/**
 * Adds services of the OS to a service that has not started yet, and returns that service.
 *
 * @param parts The parts to add; by default all.
 * @throws {TypeError} If a part is unknown.
 *
 * @example
 * ```ts
 * await serveOs(createService(), ["kv"]).run();
 * ```
 */
export function serveOs(service: Service, parts: readonly OsPart[] = OS_PARTS): Service {
  for (const part of new Set(parts)) {
    if (!OS_PARTS.includes(part)) {
      throw new TypeError(`The OS has no part ${JSON.stringify(part)}; it has ${OS_PARTS.join(", ")}`);
    }
    SERVICE_INSTALLERS[part](service);
  }
  return service;
}

export type { Introspection, ServiceAccount, TokenRequest, TokenResponse } from "./auth/accounts.ts";
export { authDefinition, type AuthMethods } from "./auth/service.ts";
export { serveDiscoveryReader } from "./discovery/reader.ts";
export { type RingOptions, serveRing } from "./ring/service.ts";
export { configDefinition, type ConfigMethods, remoteConfigStore } from "./config/service.ts";

// Loads the names that declaration files need for inferred types.
export type {} from "./inferred.ts";
