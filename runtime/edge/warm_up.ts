/**
 * Lets a service that is then thrown away answer one request, while the Worker's module loads. V8 compiles a function
 * when it first runs, which would be most of the CPU time of an isolate's first request. Cloudflare allows a request on
 * the free plan 10 ms, and the global scope a second.
 *
 * No code of the user runs here, and nothing is sent, logged or kept.
 *
 * @module
 */

import type { Context } from "../model/context.ts";
import type { ServiceDefinition } from "../model/definition.ts";
import { declareRoutes } from "../model/http_route.ts";
import type { AnySchema } from "../model/schema/schema.ts";
import type { Handled } from "../server/served.ts";
import { SILENT } from "../system/log.ts";
import type { System } from "../system/platform.ts";
import { EdgeCore, type EdgeCoreOptions } from "./core.ts";
import { WatchedEnvironment } from "./environment.ts";
import type { EdgeEnvironment, HostedOptions } from "./options.ts";

/** What the entry of a platform adds to the warm-up. */
export interface HostWarmUp {
  /** Its drivers, and the resources to open. */
  readonly options: HostedOptions;
  /** Stand-ins for its bindings. */
  readonly environment: EdgeEnvironment;
  /** Uses the resources. */
  readonly handle: (ctx: Context) => Promise<unknown>;
}

/** The key under which the entry of a platform adds a {@link HostWarmUp} to its function for the options. */
export const WARM_UP: unique symbol = Symbol.for("muon.edge.warmUp");

/** Options of {@link warmUp}. */
export interface WarmUpOptions extends Pick<EdgeCoreOptions, "loaders" | "headOf"> {
  /** Creates the system for an environment. */
  readonly system: (environment: EdgeEnvironment) => System;
  /** @default {no resource is used} */
  readonly host?: HostWarmUp | undefined;
  /** The real services. Only the code that they need is compiled. */
  readonly definitions: readonly ServiceDefinition[];
}

/**
 * Compiles the code of a start and of a request. Returns the status of the response.
 *
 * @throws At its last step if there are no routes, because workerd creates no response with a body in global scope.
 */
export async function warmUp({ definitions, host, system, loaders, headOf }: WarmUpOptions): Promise<number> {
  // A recorder would give the request to the user's OpenTelemetry.
  const { recorder, ...others } = loaders;
  await recorder?.();
  const waitUntil = (): void => {};
  const hasRoutes = declareRoutes(definitions);
  const environment = host?.environment ?? {};
  const core = await EdgeCore.start({
    services: [standIn(hasRoutes, host)],
    options: { ...host?.options, log: SILENT, public: "all" },
    environment: new WatchedEnvironment(environment, new Map()),
    system: () => forGlobalScope(system(environment)),
    loaders: others,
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

function standIn(hasRoutes: boolean, host: HostWarmUp | undefined): Handled {
  const describe = (): Record<string, unknown> => ({
    type: "object",
    properties: { id: { type: "string" } },
  });
  const schema: AnySchema = {
    "~standard": {
      version: 1,
      vendor: "muon",
      validate: (value) => ({ value }),
      jsonSchema: { input: describe, output: describe },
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

/** In global scope, workerd has no timers and no random values. */
function forGlobalScope(system: System): System {
  return {
    ...system,
    clock: { ...system.clock, after: () => ({ cancel() {} }) },
    random: { next: () => 0.5 },
    entropy: { fill: (bytes) => bytes.fill(1) },
  };
}
