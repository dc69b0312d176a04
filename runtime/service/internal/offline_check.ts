/**
 * Finds the problems of a start without a server, a port or a write. This is for `muon check`, and for a start that
 * cannot go on, but should still name its other problems. Other processes do not load this file.
 *
 * @module
 */

import { SILENT } from "../../base/log/log.ts";
import { limitsOf } from "../../base/model/policy.ts";
import { closeAll } from "../../base/system/phases.ts";
import type { Platform, System } from "../../base/system/platform.ts";
import type { StartProblems } from "../../base/system/start_problems.ts";
import type { Broker } from "../../broker/broker.ts";
import { BROKER_ABILITIES } from "../../broker/rules.ts";
import type { ServiceOptions } from "../../config/options.ts";
import type { PluginCatalog } from "../../config/plugin_catalog.ts";
import { readSettings, type Settings } from "../../config/settings.ts";
import type { ResourceSettings } from "../../config/values.ts";
import type { Assembler } from "../../mesh/components.ts";
import { offlineError } from "../../mesh/process.ts";
import { isConfigured } from "../../plugin/plugin.ts";
import { createMemoryRegistry } from "../../registry/memory/memory.ts";
import type { Registry } from "../../registry/registry.ts";
import { checkGuards, prepareInterceptors } from "../../server/guard.ts";
import { createMemoryTransport } from "../../transport/memory/memory.ts";
import type { CheckRequest } from "../check_request.ts";
import { checkProjectNamespace } from "../project_namespace.ts";
import { ServiceRuntime } from "./service_runtime.ts";
import { type ServiceDeclarations, type StartOptions, startOptions } from "./start_options.ts";

/** The plugins of resources that reach no server. `store` is the provider of tokens, which only uses the store. */
const LOCAL_PLUGINS: readonly string[] = ["memory", "sqlite", "store"];

/** The options that would make a check write or send, or that belong to a part which a stand-in replaces. */
const UNUSED_OPTIONS: readonly string[] = ["logFile", "onError", "registryAddress", "transportAddress"];

/** What all checks of this file need. */
interface CheckContext {
  readonly system: System;
  /** Gets the problems. */
  readonly problems: StartProblems;
}

/** Finds the problems that `muon check` reports. */
export async function checkForCommand(
  declared: ServiceDeclarations,
  { variables }: CheckRequest,
  { assembler, catalog, ...context }: CheckContext & {
    readonly assembler: Assembler;
    readonly catalog: PluginCatalog;
  },
): Promise<void> {
  const { problems } = context;
  const system = { ...context.system, platform: withVariables(context.system.platform, variables ?? {}) };
  // A program without a name gets it, and perhaps its classes, only from its flags and its action.
  const isNamed = declared.handled.length > 0 || declared.options.name !== undefined;
  const settings = variables === undefined || !isNamed
    ? undefined
    : await readSettings(system.platform, { args: false, scope: "service", catalog, code: declared.options })
      .catch((error): undefined => void problems.add(error));
  if (settings === undefined) return checkCode(declared, context);
  const start = startOptions(declared, { system, settings, problems });
  const { options, open, hasFetchHandler } = start.runtimeOptions;
  await problems.passes(checkProjectNamespace(system.platform, { options, settings }));
  await problems.passes(checkOffline(start, { assembler, settings, system, problems }));
  if (open === undefined && !hasFetchHandler) checkCode(declared, context);
}

/** Finds the problems that no setting can change: those of the guards, the interceptors and the site. */
export function checkCode(
  { handled, options }: ServiceDeclarations,
  { system, problems }: CheckContext,
): void {
  const definitions = handled.map(({ definition }) => definition);
  problems.check(() => checkGuards(definitions, options));
  problems.check(() => prepareInterceptors(definitions, { ...options, log: SILENT }));
  problems.check(() =>
    options.web?.open(definitions, {
      clock: system.clock,
      log: SILENT,
      limits: limitsOf(options.limits),
      accept() {},
      origins: [],
      interceptors: options.interceptors,
      // A gateway may serve this site, with the services of other processes.
      mayLackServices: true,
    })
  );
}

/** Runs the checks of a start with stand-ins for the registry, the transport, the broker and the stores. */
export async function checkOffline(
  { runtimeOptions, exposure }: StartOptions,
  { assembler, settings, system, problems }: CheckContext & {
    readonly assembler: Assembler;
    readonly settings: Settings;
  },
): Promise<void> {
  const { options, origins, onlySite } = runtimeOptions;
  const components = await assembler.assemble({
    ...Object.fromEntries(Object.entries(options).filter(([name]) => !UNUSED_OPTIONS.includes(name))),
    log: SILENT,
    registry: registryStandIn(options, system),
    transport: createMemoryTransport({ system }),
    ...brokerStandIn(options),
  }, { system, origins, exposure, storesEvents: onlySite !== undefined });
  const runtime = problems.check(() =>
    new ServiceRuntime({
      ...runtimeOptions,
      system,
      optional: assembler.optional,
      components: { ...components, resources: withoutServers(settings.resources), isOffline: true },
      health: () => "starting",
    }, problems)
  );
  if (runtime === undefined) return void await closeAll(components.owned.toReversed());
  try {
    await runtime.open(new AbortController().signal, { settings, problems });
  } finally {
    await runtime.close();
  }
}

/** Returns an empty registry with the name of the chosen one, because the default broker depends on that name. */
function registryStandIn({ registry, namespace }: ServiceOptions, system: System): Registry {
  const name = isConfigured(registry) ? registry.plugin.name : (registry as Registry).name;
  return Object.defineProperties(createMemoryRegistry({ system }), {
    name: { value: name },
    namespace: { value: namespace },
  });
}

/** Returns the options for a broker with the abilities of the chosen one. The local brokers open nothing by themselves. */
function brokerStandIn({ broker, namespace }: ServiceOptions): Record<string, unknown> {
  const chosen = isConfigured(broker) ? broker.plugin : broker as Broker | undefined;
  if (chosen === undefined || isConfigured(broker) && LOCAL_PLUGINS.includes(chosen.name)) return {};
  // A plugin need not declare its abilities. Assume those about which it is silent.
  const can = isConfigured(broker)
    ? BROKER_ABILITIES[chosen.name] ?? { ...BROKER_ABILITIES.sqlite!, ...chosen.can }
    : chosen.can;
  const refuse = () => Promise.reject(offlineError());
  return {
    broker: { name: chosen.name, can, namespace, publish: refuse, subscribe: refuse },
    brokerAddress: undefined,
  };
}

/** Returns settings whose plugins count as unreachable, unless they are local. A wrong name is still found. */
function withoutServers(settings: ResourceSettings): ResourceSettings {
  return {
    ...settings,
    async plugin(choice) {
      const configured = await settings.plugin(choice);
      if (!LOCAL_PLUGINS.includes(configured.plugin.name)) throw offlineError();
      return configured;
    },
  };
}

function withVariables(platform: Platform, variables: NonNullable<CheckRequest["variables"]>): Platform {
  const env = (name: string) =>
    Object.hasOwn(variables, name) ? variables[name] ?? undefined : platform.env(name);
  const envNames = () => [...new Set([...platform.envNames?.() ?? [], ...Object.keys(variables)])];
  return Object.create(platform, { env: { value: env }, envNames: { value: envNames } });
}
