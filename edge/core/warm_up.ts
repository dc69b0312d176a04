/**
 * Warms up an isolate: while the Worker's module loads, a throwaway service handles one request. V8 compiles a function
 * when it first runs, which would otherwise be most of the CPU time of the isolate's first request. On the free plan,
 * Cloudflare allows 10 ms of CPU time for a request, but one second for the global scope.
 *
 * None of the user's code runs here, and nothing is sent, logged or stored.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import type { Handled, ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { hasHttpRoutes } from "./site.ts";
import type { AnySchema } from "../../runtime/base/schema/schema.ts";
import { SILENT } from "../../runtime/base/log/log.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { EdgeCore, type EdgeCoreOptions } from "./core.ts";
import { WatchedEnvironment } from "./environment.ts";
import type { EdgeEnvironment, HostWarmUp } from "./options.ts";

/** Options of {@link warmUp}. */
export interface WarmUpOptions extends Pick<EdgeCoreOptions, "loaders" | "headOf"> {
  /** Creates the system for an environment. */
  readonly system: (environment: EdgeEnvironment) => System;
  /** What the platform adds to the warm-up. @default {no resource is used} */
  readonly host?: HostWarmUp | undefined;
  /** The real services. Only the code that they need is compiled. */
  readonly definitions: readonly ServiceDefinition[];
}

/**
 * Starts a throwaway service and sends it one request, so that this code is compiled. Returns the status of the
 * response.
 *
 * @throws At the last step if the services have no routes, because workerd cannot create a response with a body in
 *   global scope.
 */
export async function warmUp({ definitions, host, system, loaders, headOf }: WarmUpOptions): Promise<number> {
  // Import the recorder but do not use it, because it would report the warm-up request to the user's OpenTelemetry.
  const { recorder, ...otherLoaders } = loaders;
  await recorder?.();
  const waitUntil = (): void => {};
  const hasRoutes = hasHttpRoutes(definitions);
  const environment = host?.environment ?? {};
  const core = await EdgeCore.start({
    services: [createWarmUpService(hasRoutes, host)],
    options: { ...host?.options, log: SILENT, public: "all" },
    environment: new WatchedEnvironment(environment, new Map()),
    system: () => forGlobalScope(system(environment)),
    loaders: otherLoaders,
    headOf,
    acceptsSockets: false,
  }, waitUntil);
  const path = hasRoutes ? "/warm/up" : "/warm.Warm/Up?encoding=json&message={}";
  const request = new Request(`http://self.invalid${path}`, {
    method: hasRoutes ? "HEAD" : "GET",
    headers: { accept: "*/*", "x-warm": "up" },
  });
  return (await core.answer({ request, head: headOf(request), peer: { address: "edge" }, waitUntil })).status;
}

function createWarmUpService(hasRoutes: boolean, host: HostWarmUp | undefined): Handled {
  const createJsonSchema = (): Record<string, unknown> => ({
    type: "object",
    properties: { id: { type: "string" } },
  });
  const schema: AnySchema = {
    "~standard": {
      version: 1,
      vendor: "muon",
      validate: (value) => ({ value }),
      jsonSchema: { input: createJsonSchema, output: createJsonSchema },
    },
  };
  const endpoint = {
    name: "Warm.Up",
    member: "up",
    input: schema,
    output: schema,
    idempotent: true,
    readOnly: true,
  };
  return {
    definition: {
      name: "warm",
      version: "1.0.0",
      handler: "Warm",
      metadata: {},
      forward: [],
      endpoints: [hasRoutes ? { ...endpoint, http: "GET /warm/:id" } : endpoint],
      subscriptions: [],
    },
    implementation: {
      async up(input: unknown, ctx: Context): Promise<unknown> {
        await host?.handle(ctx);
        return input;
      },
    },
  };
}

/** Returns a system with fake timers and random values, because workerd provides neither in global scope. */
function forGlobalScope(system: System): System {
  return {
    ...system,
    clock: { ...system.clock, after: () => ({ cancel() {} }) },
    random: { next: () => 0.5 },
    entropy: { fill: (bytes) => bytes.fill(1) },
  };
}
