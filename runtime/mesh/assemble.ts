/**
 * Creates the registry, selector, transports, broker and codecs that the options choose.
 *
 * @module
 */

import type { Broker } from "../broker/broker.ts";
import type { RouteOptions } from "../events/external/routed_broker.ts";
import { brokersIn, EXTERNAL, type External } from "../broker/routes.ts";
import { BalancedAddresses } from "../client/balanced_addresses.ts";
import { Compatibility } from "../client/compatibility.ts";
import type { Codec } from "../codec/codec.ts";
import { createCodecs, loadCodec } from "../codec/default_codecs.ts";
import { createPacker } from "../codec/packed/packed.ts";
import { type BuiltIn, loadPlugin } from "../config/plugin_catalog.ts";
import type { MeshOptions } from "../config/options.ts";
import { Origins } from "../config/setting_source.ts";
import { messageOf } from "../model/errors.ts";
import { type ConfiguredPlugin, isConfigured } from "../plugin/plugin.ts";
import { createSelector } from "../selector/registry_selector.ts";
import { byOwnWeight } from "../selector/weights.ts";
import { createStrategy } from "../selector/strategies.ts";
import { captureContext, importApart } from "../system/async_context.ts";
import { nameIn } from "../system/namespace.ts";
import type { Transport } from "../transport/transport.ts";
import { loadOnce } from "../util/async.ts";
import { sharedBy } from "../util/shared.ts";
import { placeName } from "../events/broker_name.ts";
import { finderOfOthers } from "../events/other_brokers.ts";
import type { Components } from "./components.ts";
import { Neighbours } from "./neighbours.ts";
import { OwnServices } from "./own_services.ts";
import { PartFactory, type PartOptions } from "./part_factory.ts";
import { closeAll } from "./phases.ts";
import { TRACE_PAYLOADS } from "../model/span.ts";
import { Payloads } from "../tracing/payloads.ts";
import { Recorder } from "../tracing/recorder.ts";
import { scopeRunner } from "../system/scopes.ts";
import { hasUnsharedFiles, spansHosts, UnsharedFiles } from "../system/unshared_files.ts";

const loadResolvedName = loadOnce(() => import("./resolved_name.ts"));

/**
 * Creates all parts of a mesh or a service.
 *
 * @param options Options with settled choices, as `readSettings` returns them.
 * @throws {TypeError} If an address is given to something without a server, or a plugin creates the wrong object.
 * @throws {StartError} If a plugin fails.
 */
export async function assemble(
  options: MeshOptions,
  context: PartOptions & { readonly builtIn: BuiltIn },
): Promise<Components> {
  const { system, builtIn, withScope } = context;
  // Any other value is no error, as a program may have a setting of that name.
  const hasPayloads = /^(?:true|1)$/i.test(system.platform.env(TRACE_PAYLOADS) ?? "");
  const recorder = new Recorder(system, hasPayloads ? new Payloads() : undefined);
  const parts = new PartFactory(options, { ...context, record: (line) => recorder.line(line) });
  const { log, limits } = parts;
  try {
    await recorder.useTelemetry(log, { hasScopes: withScope !== undefined });
    const registry = await parts.create("registry", options.registry);
    const codecs: Codec[] = [];
    for (const codec of options.codecs ?? []) {
      codecs.push(
        await parts.create("codec", typeof codec === "string" ? await loadCodec(codec, limits) : codec),
      );
    }
    const balancing = {
      system,
      strategy: typeof options.selector === "string"
        ? createStrategy(options.selector, system.random)
        : await parts.create("selector", options.selector),
      log,
      ...(options.ejection === undefined ? {} : { ejection: options.ejection }),
      ...(options.subset === undefined ? {} : { subset: options.subset }),
    };
    const selector = parts.own(createSelector({
      ...balancing,
      registry,
      filters: options.filters ?? [],
      weights: registry.weighted
        ? [...new Set([byOwnWeight(), ...options.weights ?? []])]
        : options.weights ?? [],
    }));
    const run = captureContext(system.platform);
    const balanced = system.platform.lookUpHost && parts.own(
      new BalancedAddresses(async () => {
        const { createNameSelector } = await importApart(loadResolvedName, system.clock);
        // A strategy keeps its state by service, and several addresses may have the same service.
        const strategy = typeof options.selector === "string" ? options.selector : balancing.strategy;
        // A selector outlives the call that needs it first, and must not inherit its async context.
        return (named) => run(createNameSelector, named, { ...balancing, strategy });
      }),
    );
    const broker = options.broker ?? {
      plugin: await loadPlugin(builtIn.plugins.broker[builtIn.brokerFor(registry, system.platform)]!),
      settings: { address: options.brokerAddress },
    };
    const transport = options.transport ?? {
      plugin: await loadPlugin(builtIn.plugins.transport[builtIn.defaults.transport]!),
      settings: { address: options.transportAddress },
    };
    const transports = await createTransports(transport, { parts, builtIn });
    const made = await parts.create("broker", broker, { chosen: options.broker !== undefined });
    const routed = await withExternalTopics(made, { options, parts, context });
    const isUnshared = hasUnsharedFiles(system.platform, { registry, listensOn: context.listensOn });
    const unsharedFiles = isUnshared || spansHosts(registry)
      ? new UnsharedFiles(isUnshared ? log : undefined, system.platform)
      : undefined;
    for (const part of [registry, made, routed, ...brokersIn(routed)]) unsharedFiles?.attachTo(part);
    // Earlier releases in the same process keep objects with other members under other names.
    const neighbours = sharedBy(
      system.clock,
      nameIn(options.namespace, "neighbours.v3"),
      () => new Neighbours(),
    );
    let place: string | undefined;
    const brokerName = (): string =>
      place ??= made.name === "http"
        // Its subscribers are those in the registry. Each node of a gossip names other peers.
        ? `http+${
          placeName(
            registry.name,
            registry.name === "gossip" ? undefined : addressOf(options.registry),
            options.namespace,
          )
        }`
        : placeName(made.name, made.address ?? addressOf(broker), options.namespace);
    return {
      system,
      log,
      recorder,
      inScope: withScope && scopeRunner(withScope, { platform: system.platform, log }),
      registry,
      selector,
      balanced,
      transports,
      broker: routed,
      brokerName,
      unsharedFiles,
      // A program's own registry is not read for a publication.
      findElsewhere: made.can?.uncounted || !Object.hasOwn(builtIn.plugins.registry, registry.name)
        ? undefined
        : finderOfOthers(registry, { clock: system.clock, brokerName }),
      codecs: createCodecs(codecs, limits, createPacker),
      own: new OwnServices({ system, registry, selector, neighbours, filters: options.filters ?? [] }),
      within: {
        neighbours,
        transport: async () =>
          (await import("../transport/memory/memory.ts")).createMemoryTransport({ system, limits }),
      },
      compatibility: (from) => new Compatibility(from),
      owned: parts.owned,
    };
  } catch (error) {
    for (const further of await closeAll(parts.owned.toReversed())) {
      log.warn("failed while closing", { error: further });
    }
    throw error;
  }
}

/** Returns the broker for all topics: `own` itself, unless the options list external topics. */
async function withExternalTopics(
  own: Broker,
  { options: { externalTopics: urls = {}, sandbox }, parts, context }: {
    readonly options: MeshOptions;
    readonly parts: PartFactory;
    readonly context: PartOptions & { readonly builtIn: BuiltIn };
  },
): Promise<Broker> {
  if (Object.keys(urls).length === 0) return own;
  const { system: { clock, platform }, builtIn, origins = new Origins() } = context;
  const { routeTopics } = await importApart(() => import("../events/external/routed_broker.ts"), clock);
  const external: External = {};
  // A connection outlives the call that needs it first.
  const run = captureContext(platform);
  const connect: RouteOptions["connect"] = ({ name, address }, signal) =>
    run(async () => {
      const plugin = await loadPlugin(builtIn.plugins.broker[name]!);
      const settings = { address, [EXTERNAL]: external };
      return await parts.open({ plugin, settings } as ConfiguredPlugin<"broker">, { chosen: true, signal });
    });
  const loadClient: RouteOptions["loadClient"] = ({ name, address }) =>
    importApart(async () => await builtIn.clientLoaders?.[name]?.({ address, platform }), clock);
  const isTest = sandbox !== undefined || platform.runtime === "virtual";
  try {
    return parts.own(
      routeTopics(own, { urls, clock, ...isTest ? { connect: undefined } : { connect, loadClient } }),
    );
  } catch (error) {
    throw origins.wrong(["externalTopics"], messageOf(error));
  }
}

function addressOf(choice: unknown): string | undefined {
  return isConfigured(choice) ? choice.settings.address as string | undefined : undefined;
}

/** Creates the chosen transport. If it can share the service's port, the others that can are created as well. */
async function createTransports(
  choice: unknown,
  { parts, builtIn: { plugins, sharedPort } }: { readonly parts: PartFactory; readonly builtIn: BuiltIn },
): Promise<readonly Transport[]> {
  const first = parts.create("transport", choice);
  const name = isConfigured(choice) ? choice.plugin.name : "";
  if (!sharedPort.includes(name)) return [await first];
  const others = sharedPort.filter((other) => other !== name).map(async (other) => {
    const plugin = await loadPlugin(plugins.transport[other]!);
    return await parts.create("transport", { plugin, settings: {} }, { chosen: false });
  });
  return await Promise.all([first, ...others]);
}
