/**
 * What the commands of `toolkit/` are started with: their flags, and the registry, mesh or service that the command line,
 * variables and the config file choose. Only what a command asks for is loaded.
 *
 * @module
 */

import { BUILT_IN, system as systemOfRuntime } from "../../preset.ts";
import { asVariables } from "../../runtime/config/command_line.ts";
import { readOwnFlags, readSettings, withSettings } from "../../runtime/config/flags.ts";
import type { OwnFlags, OwnFlagValues } from "../../runtime/model/custom_flags.ts";
import { type MeshOptions, type ServiceOptions } from "../../runtime/config/options.ts";
import { UsageError } from "../../runtime/config/usage_error.ts";
import { isConfigured } from "../../runtime/plugin/plugin.ts";
import type { Broker } from "../../runtime/broker/broker.ts";
import type { Registry } from "../../runtime/registry/registry.ts";
import type { Decision } from "../../runtime/model/selection.ts";
import type { ExplainRequest } from "../../runtime/model/span.ts";
import type { Mesh } from "../../runtime/mesh/mesh.ts";
import type { MeshCore } from "../../runtime/mesh/mesh_core.ts";
import { openRegistry } from "../../runtime/mesh/part_factory.ts";
import { PluginCatalog } from "../../runtime/config/plugin_catalog.ts";
import type { Service } from "../../runtime/service/service.ts";
import type { ServiceRecord } from "../../runtime/model/record/record.ts";
import { type Logger, loggerFor } from "../../runtime/system/log.ts";
import type { System } from "../../runtime/system/platform.ts";

/** A plugin may have a flag with one of these names, which then wins over that of a command. */
const YIELDING: readonly string[] = ["worker", "save", "against", "sidecar_concurrency"];

/** The variables of the flags whose values `--worker` replaces. */
const CHOSEN_BY_WORKER = /^MUON_(kv|db|(registry|broker|transport)(_address)?)$/i;

/** Options that override the command line. `undefined` restores the default. */
export type ServiceOverrides = { readonly [K in keyof ServiceOptions]?: ServiceOptions[K] | undefined };

/** A service that a command runs. */
export interface CommandService extends Service {
  /** Its broker, from the start on. */
  readonly broker: Broker;
}

/** A command line that was read. Disposing it closes what was opened. */
export interface CommandLine<F extends OwnFlags = OwnFlags> extends AsyncDisposable {
  /** Values of the command's own flags. */
  readonly flags: OwnFlagValues<F>;
  /** Words that are no flags. */
  readonly words: readonly string[];
  /** The words after `--`. */
  readonly afterDashes: readonly string[];
  /** muon's flags on this command line and the namespace, as variables for another process: `MUON_REGISTRY`. */
  readonly variables: Readonly<Record<string, string>>;
  /** The options that flags, variables and the config file set. */
  readonly options: ServiceOptions;
  /** The value of `--enable_tls`, if it is set. */
  readonly tlsEnabled?: boolean | undefined;
  /** What overrides what, and what was given without effect. */
  readonly notes: readonly string[];
  /** Warnings about variables with misspelt names. */
  readonly misspelt: readonly string[];
  /** Clock, random numbers and the machine. */
  readonly system: System;
  /** Returns a setting of resources, such as `kv`; `undefined` if it is not set. */
  setting(name: string): string | undefined;
  /** Writes to stderr or the log file, with the level and format that the flags set. */
  readonly log: Logger;
  /** Opens the registry, once. It loads nothing that calls. */
  registry(): Promise<Registry>;
  /** Opens a mesh, once. Only the options of the first call apply. */
  mesh(options?: Pick<MeshOptions, "callInterceptors" | "limits">): Promise<Mesh>;
  /** Opens a mesh for calls alone, once. It works while the broker's server is down. */
  caller(): Promise<Pick<Mesh, "call">>;
  /** Returns how the mesh would pick a node for a call now. It opens the mesh. */
  explain(call: ExplainRequest): Promise<Decision>;
  /** The broker of the mesh, which it opens. */
  broker(): Promise<Broker>;
  /**
   * Creates a service that uses the same registry, broker and so on.
   *
   * @param options Beat what the command line says.
   */
  service(options: ServiceOverrides): Promise<CommandService>;
  /**
   * Registers a record, and renews it until the result is disposed.
   *
   * @throws {MuonError} If the registry does not accept it.
   */
  keepRegistered(record: ServiceRecord): Promise<AsyncDisposable>;
  /**
   * Reads the command line of a command that runs within this one, with the same registry and mesh. It accepts only the
   * command's own flags and `--register_ttl`.
   *
   * @param options `flags`: the command's own. `service`: options of the services that it creates.
   * @throws {UsageError} If a flag is unknown or a value is wrong.
   */
  nested<const G extends OwnFlags>(
    args: readonly string[],
    options: { readonly flags: G; readonly service: ServiceOverrides },
  ): CommandLine<G>;
}

/**
 * Reads a command line.
 *
 * @param args Its words, without the command's name.
 * @param options `flags`: the command's own. `serviceFlags`: names of muon's flags for services that it knows beside those
 * of a mesh. `ownVariables`: matches its own flags that variables set, too. `timeoutFlag`: its own flag that sets the timeout
 * of all calls, as `--client_request_timeout` does.
 * `repeats`: whether the first request to a Worker is repeated if it fails.
 * `code`: options for where nothing is said. `system`: time, chance and the machine.
 * @throws {UsageError} That names the flag, variable or file, and what it must be.
 *
 * @example
 * ```ts
 * await using line = await readCommandLine(["--registry=memory", "users"], { flags: {} });
 * await (await line.registry()).getService(line.words[0]!);
 * ```
 */
export async function readCommandLine<const F extends OwnFlags>(
  args: readonly string[],
  { flags, serviceFlags = [], ownVariables, timeoutFlag, repeats, code = {}, system: given }: {
    readonly flags: F;
    readonly serviceFlags?: readonly string[];
    readonly ownVariables?: Pick<RegExp, "test">;
    readonly timeoutFlag?: string | undefined;
    readonly repeats?: boolean;
    readonly code?: MeshOptions;
    readonly system?: System;
  },
): Promise<CommandLine<F>> {
  const system = given ?? await systemOfRuntime();
  const reserved = Object.fromEntries(Object.entries(flags).filter(([name]) => !YIELDING.includes(name)));
  const catalog = new PluginCatalog({
    platform: system.platform,
    builtIn: BUILT_IN,
    options: code,
    own: reserved,
  });
  let read = await readSettings(system.platform, {
    args,
    scope: "mesh",
    serviceFlags,
    own: flags,
    ownVariables,
    words: true,
    catalog,
    code,
  });
  for (const name of YIELDING) {
    if (name in flags && catalog.flags.has(name)) read = { ...read, own: { ...read.own, [name]: undefined } };
  }
  if (typeof read.own.worker === "string") {
    const other = Object.keys(asVariables(args)).find((name) => CHOSEN_BY_WORKER.test(name));
    if (other !== undefined || read.own.proxy_address !== undefined) {
      const flag = other?.slice("MUON_".length).toLowerCase() ?? "proxy_address";
      throw new UsageError(`--worker and --${flag} name different places: leave one out`);
    }
    const { settingsAt } = await import("../../runtime/service/worker/settings.ts");
    read = await settingsAt(read.own.worker, { settings: read, code, system, mayRestore: true, repeats });
  }
  const timeout = timeoutFlag === undefined ? undefined : read.own[timeoutFlag];
  const settings = typeof timeout === "number" && timeout > 0
    ? { ...read, policy: { ...read.policy, timeout } }
    : read;
  const options = withSettings(code, settings);
  const opened: AsyncDisposable[] = [];
  let registry: Promise<Registry> | undefined;
  let mesh: Promise<MeshCore> | undefined;
  let caller: typeof mesh;
  const openMesh = async (own?: MeshOptions): Promise<MeshCore> => {
    // A second member of gossip could not listen on the same --gossip_address.
    const openedRegistry = await (registry ?? (mesh ?? caller)?.then((first) => first.registry));
    const [{ assembler }, { openMesh }] = await Promise.all([
      import("../../assembler.ts"),
      import("../../runtime/service/connect.ts"),
    ]);
    const made = await openMesh(assembler, {
      system,
      openedRegistry,
      options: { ...options, ...own },
      settings,
    });
    opened.unshift(made);
    return made;
  };
  /** Creates services, and stops them together with the other parts. */
  const owner = (parts: AsyncDisposable[], defaults: ServiceOverrides) => ({
    async service(given: ServiceOverrides) {
      const [{ assembler }, { ServiceCore }] = await Promise.all([
        import("../../assembler.ts"),
        import("../../runtime/service/service_core.ts"),
      ]);
      // The address on the command line belongs to the registry on the command line.
      const own = { ...defaults, ...("registry" in given ? { registryAddress: undefined } : {}), ...given };
      const service = new ServiceCore(assembler, { ...code, system, ...own } as ServiceOptions, {
        ...settings,
        options: Object.fromEntries(Object.entries(settings.options).filter(([name]) => !(name in own))),
      });
      parts.unshift(service);
      return service;
    },
    async [Symbol.asyncDispose]() {
      for (const part of parts.splice(0)) await part[Symbol.asyncDispose]();
    },
  });
  const line: CommandLine<F> = {
    flags: settings.own as OwnFlagValues<F>,
    words: settings.words,
    afterDashes: args.includes("--") ? args.slice(args.indexOf("--") + 1) : [],
    variables: { ...asVariables(args), ...options.namespace && { MUON_NAMESPACE: options.namespace } },
    options,
    tlsEnabled: settings.tls.enabled,
    notes: settings.notes,
    misspelt: settings.variables.takeMisspelt(),
    log: loggerFor(system, {
      log: options.log,
      level: options.logLevel,
      format: options.logFormat,
      file: options.logFile,
    }),
    system,
    setting: (name) => settings.resources.setting(name)?.value,
    registry: () =>
      registry ??= (mesh ?? caller)?.then((made) => made.registry) ??
        openRegistry(options, { system, origins: settings.origins }).then(({ registry, closing }) => {
          if (closing !== undefined) opened.push(closing);
          return registry;
        }),
    mesh: (own) => mesh ??= openMesh(own),
    async caller() {
      if (mesh !== undefined || !isConfigured(options.broker)) return await (caller ??= mesh ??= openMesh());
      const { default: memory } = await import("../../runtime/broker/memory.ts");
      return await (caller ??= openMesh({
        broker: memory(),
        brokerAddress: undefined,
      }));
    },
    broker: async () => (await (mesh ??= openMesh())).broker,
    explain: async (call) => await (await (mesh ??= openMesh())).explain(call),
    async keepRegistered(record) {
      const { Registration, timesOf } = await import("../../runtime/service/registration.ts");
      const registration = new Registration({
        registry: await line.registry(),
        records: [record],
        ...timesOf(options),
        clock: system.clock,
        random: system.random,
        log: line.log,
      });
      await registration.start();
      return { [Symbol.asyncDispose]: () => registration.stop(AbortSignal.abort()) };
    },
    nested(args, { flags, service }) {
      const own = { ...flags, register_ttl: { type: "duration", help: "" } } as const;
      const { own: values, words } = readOwnFlags(args, { own, catalog });
      const { register_ttl: registerTtl } = values;
      return {
        ...line,
        ...owner([], service),
        flags: values as OwnFlagValues<typeof flags>,
        words,
        afterDashes: [],
        options: typeof registerTtl === "number" && registerTtl > 0 ? { ...options, registerTtl } : options,
      };
    },
    ...owner(opened, {}),
  };
  return line;
}

/** The text of `--help` on the flags that choose the registry, the broker and the rest. */
export async function flagsHelp(): Promise<string> {
  const [{ helpText }, { platform }] = await Promise.all([
    import("../../runtime/config/help.ts"),
    systemOfRuntime(),
  ]);
  const catalog = new PluginCatalog({ platform, builtIn: BUILT_IN, options: {} });
  return helpText({ own: {}, catalog, options: BUILT_IN.defaults, scope: "mesh" });
}
