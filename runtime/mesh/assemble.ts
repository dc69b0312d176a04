/**
 * Creates the registry, selector, transports, broker and codecs that the options select.
 *
 * @module
 */

import type { Broker } from "../broker/broker.ts";
import noBroker from "../broker/no_broker.ts";
import type { TopicRouteOptions } from "../events/external/routed_broker.ts";
import { allBrokersOf } from "../broker/routes.ts";
import { BalancedAddresses, Compatibility } from "../client/client.ts";
import type { Codec } from "../codec/codec.ts";
import { createCodecs } from "../codec/default_codecs.ts";
import { createPacker } from "../codec/packed/packed.ts";
import { type BuiltIn, loadPlugin } from "../config/plugin_catalog.ts";
import type { MeshOptions } from "../config/options.ts";
import { Origins } from "../config/settings.ts";
import { messageOf } from "../base/model/errors.ts";
import { NO_BROKER } from "../base/model/event.ts";
import { type ConfiguredPlugin, isConfigured, type PluginDefinition } from "../plugin/plugin.ts";
import type { Registry } from "../registry/registry.ts";
import { createSelector } from "../selector/registry_selector.ts";
import { byOwnWeight } from "../selector/weights.ts";
import { createStrategy } from "../selector/strategies.ts";
import { captureContext, importApart } from "../base/system/async_context.ts";
import { nameIn } from "../base/system/namespace.ts";
import type { Transport } from "../transport/transport.ts";
import { loadOnce } from "../base/util/async.ts";
import { sharedBy } from "../base/util/shared.ts";
import { normalizedServerName } from "../events/operator.ts";
import { createOtherBrokerFinder } from "../events/events.ts";
import type { Assembler, Components } from "./components.ts";
import { Neighbours } from "./internal/neighbours.ts";
import { InProcessServices } from "./internal/own_services.ts";
import { ComponentFactory, type PartOptions } from "./part_factory.ts";
import { closeAll } from "../base/system/phases.ts";
import { TRACE_PAYLOADS } from "../base/model/span.ts";
import { Payloads } from "../tracing/payloads.ts";
import { Recorder } from "../tracing/recorder.ts";
import { createScopeRunner } from "../base/system/scopes.ts";
import { UNDER_DEV } from "../base/system/under_dev.ts";
import { losesDefaultFiles, markMultiHost, spansHosts } from "../base/system/unshared_files.ts";

const loadResolvedName = loadOnce(() => import("./resolved_name.ts"));

/**
 * Creates all components of a mesh or a service.
 *
 * @param options The options as `readSettings` returns them, with all choices of plugins resolved.
 * @throws {TypeError} If an address is given for a component that has no server, or a plugin creates an invalid object.
 * @throws {StartError} If a plugin fails.
 */
export async function assembleComponents(
  options: MeshOptions,
  context: PartOptions & Pick<Assembler, "builtIn" | "optional">,
): Promise<Components> {
  const { system, builtIn, withScope } = context;
  // Treat any value other than `true` or `1` as off and not as an error, because a program may have its own setting
  // with this name.
  const hasPayloads = /^(?:true|1)$/i.test(system.platform.env(TRACE_PAYLOADS) ?? "");
  const recorder = new Recorder(system, hasPayloads ? new Payloads() : undefined);
  const factory = new ComponentFactory(options, { ...context, record: (line) => recorder.line(line) });
  const { log, limits } = factory;
  try {
    await recorder.useTelemetry(log, { hasScopes: withScope !== undefined });
    const registry = await factory.create("registry", options.registry);
    const codecs: Codec[] = [];
    for (const codec of options.codecs ?? []) {
      const { maxDepth } = limits;
      const chosen = typeof codec === "string" ? await context.optional.codecs[codec]({ maxDepth }) : codec;
      codecs.push(await factory.create("codec", chosen));
    }
    const balancingOptions = {
      system,
      strategy: typeof options.selector === "string"
        ? createStrategy(options.selector, system.random)
        : await factory.create("selector", options.selector),
      log,
      ...(options.ejection === undefined ? {} : { ejection: options.ejection }),
      ...(options.subset === undefined ? {} : { subset: options.subset }),
    };
    const selector = factory.addOwned(createSelector({
      ...balancingOptions,
      registry,
      filters: options.filters ?? [],
      weights: registry.weighted
        ? [...new Set([byOwnWeight(), ...options.weights ?? []])]
        : options.weights ?? [],
    }));
    const runInMeshContext = captureContext(system.platform);
    const balancedAddresses = system.platform.lookUpHost && factory.addOwned(
      new BalancedAddresses(async () => {
        const { createNameSelector } = await importApart(loadResolvedName, system.clock);
        // Pass the strategy's name, so that each address gets its own instance. A strategy keeps its state by service,
        // and several addresses may have the same service.
        const strategy = typeof options.selector === "string" ? options.selector : balancingOptions.strategy;
        // Create the selector in the mesh's async context. It outlives the call that first needs it, and must not
        // inherit that call's context.
        return (namedNode) =>
          runInMeshContext(createNameSelector, namedNode, { ...balancingOptions, strategy });
      }),
    );
    // `muon dev` chooses the default files for its processes, and a sandbox has files of its own.
    const isExempt = options.sandbox !== undefined || Boolean(system.platform.env(UNDER_DEV));
    const exposure = isExempt ? undefined : context.exposure;
    const broker = options.broker ?? {
      plugin: await defaultBroker(registry, { ...context, exposure, address: options.brokerAddress }),
      settings: { address: options.brokerAddress },
    };
    const transport = options.transport ?? {
      plugin: await loadPlugin(builtIn.plugins.transport[builtIn.defaults.transport]!),
      settings: { address: options.transportAddress },
    };
    const transports = await createTransports(transport, { parts: factory, builtIn });
    const ownBroker = await factory.create("broker", broker, { chosen: options.broker !== undefined });
    const routedBroker = await withExternalTopics(ownBroker, { options, parts: factory, context });
    const isMultiHost = losesDefaultFiles(system.platform) || spansHosts(registry);
    if (isMultiHost) [ownBroker, routedBroker, ...allBrokersOf(routedBroker)].forEach(markMultiHost);
    // The key has a version, because another copy of muon in the process may store an object with other members.
    const neighbours = sharedBy(
      system.clock,
      nameIn(options.namespace, "neighbours.v3"),
      () => new Neighbours(),
    );
    let cachedBrokerName: string | undefined;
    const brokerName = (): string =>
      cachedBrokerName ??= ownBroker.name === NO_BROKER ? NO_BROKER : ownBroker.name === "http"
        // The `http` broker is named after the registry, because its subscribers are those in the registry. A gossip
        // registry's address is left out, because each node lists different peers.
        ? `http+${
          normalizedServerName(
            registry.name,
            registry.name === "gossip" ? undefined : addressOf(options.registry),
            options.namespace,
          )
        }`
        : normalizedServerName(ownBroker.name, ownBroker.address ?? addressOf(broker), options.namespace);
    return {
      system,
      log,
      recorder,
      inScope: withScope && createScopeRunner(withScope, { platform: system.platform, log }),
      registry,
      selector,
      balanced: balancedAddresses,
      transports,
      broker: routedBroker,
      brokerName,
      dataRisks: factory.dataRisks,
      isMultiHost,
      exposure,
      // Do not search a custom registry for subscribers on other brokers: publishing an event must not read a program's
      // own registry.
      findElsewhere: !Object.hasOwn(builtIn.plugins.registry, registry.name)
        ? undefined
        : createOtherBrokerFinder(registry, { clock: system.clock, broker: ownBroker, brokerName }),
      timerStores: loadOnce(() => importApart(context.optional.timerStores, system.clock)),
      codecs: createCodecs(codecs, limits, createPacker),
      own: new InProcessServices({ system, registry, selector, neighbours, filters: options.filters ?? [] }),
      within: {
        neighbours,
        transport: async () =>
          (await import("../transport/memory/memory.ts")).createMemoryTransport({ system, limits }),
      },
      compatibility: (from) => new Compatibility(from),
      owned: factory.owned,
    };
  } catch (error) {
    for (const closeError of await closeAll(factory.owned.toReversed())) {
      log.warn("failed while closing", { error: closeError });
    }
    throw error;
  }
}

/**
 * Returns the broker of a process that has named none. That is the one which all processes of its registry share, so
 * that processes which find each other get each other's events. Most registries have no such broker, and neither has a
 * process that other machines may reach.
 *
 * @param process `address`: the broker's address, which names a file.
 */
async function defaultBroker(
  { name }: Registry,
  { builtIn, system: { platform }, exposure, address, storesEvents }:
    & Pick<PartOptions, "system" | "exposure" | "storesEvents">
    & { readonly builtIn: BuiltIn; readonly address: string | undefined },
): Promise<PluginDefinition> {
  if (name === "memory" && !storesEvents) {
    return exposure === undefined ? await loadPlugin(builtIn.plugins.broker.memory!) : noBroker;
  }
  const mayUseFile = address !== undefined || exposure === undefined && !losesDefaultFiles(platform);
  const isOnOneHost = name === "file" || name === "memory";
  return isOnOneHost && mayUseFile && platform.openDatabase !== undefined
    ? await loadPlugin(builtIn.plugins.broker[builtIn.defaults.broker]!)
    : noBroker;
}

/** Returns the broker for all topics. That is `ownBroker` itself, unless the options list external topics. */
async function withExternalTopics(
  ownBroker: Broker,
  { options: { externalTopics: urls = {}, sandbox }, parts: factory, context }: {
    readonly options: MeshOptions;
    readonly parts: ComponentFactory;
    readonly context: PartOptions & { readonly builtIn: BuiltIn };
  },
): Promise<Broker> {
  if (Object.keys(urls).length === 0) return ownBroker;
  const { system: { clock, platform }, builtIn, origins = new Origins() } = context;
  const { routeTopics } = await importApart(() => import("../events/external/routed_broker.ts"), clock);
  const external = new Map<string, unknown>();
  // Connect in the mesh's async context, because a connection outlives the call that first needs it.
  const runInMeshContext = captureContext(platform);
  const connect: TopicRouteOptions["connect"] = ({ name, address }, signal) =>
    runInMeshContext(async () => {
      const plugin = await loadPlugin(builtIn.plugins.broker[name]!);
      const configured = { plugin, settings: { address } } as ConfiguredPlugin<"broker">;
      return await factory.open(configured, { chosen: true, signal, external });
    });
  const loadClient: TopicRouteOptions["loadClient"] = ({ name, address }) =>
    importApart(async () => await builtIn.clientLoaders?.[name]?.({ address, platform }), clock);
  const isTest = sandbox !== undefined || platform.runtime === "virtual";
  try {
    return factory.addOwned(
      routeTopics(ownBroker, { urls, clock, ...isTest ? { connect: undefined } : { connect, loadClient } }),
    );
  } catch (error) {
    throw origins.wrong(["externalTopics"], messageOf(error));
  }
}

function addressOf(choice: unknown): string | undefined {
  return isConfigured(choice) ? choice.settings.address as string | undefined : undefined;
}

/**
 * Creates the selected transport. If that transport can share the service's port, all other transports that can share
 * the port are created as well.
 */
async function createTransports(
  choice: unknown,
  { parts: factory, builtIn: { plugins, sharedPort } }: {
    readonly parts: ComponentFactory;
    readonly builtIn: BuiltIn;
  },
): Promise<readonly Transport[]> {
  const selectedTransport = factory.create("transport", choice);
  const selectedTransportName = isConfigured(choice) ? choice.plugin.name : "";
  if (!sharedPort.includes(selectedTransportName)) return [await selectedTransport];
  const otherTransports = sharedPort.filter((other) => other !== selectedTransportName).map(async (other) => {
    const plugin = await loadPlugin(plugins.transport[other]!);
    return await factory.create("transport", { plugin, settings: {} }, { chosen: false });
  });
  return await Promise.all([selectedTransport, ...otherTransports]);
}
