/**
 * Parses the command line of a `toolkit/` command, and opens the registry, mesh or service that flags, environment
 * variables and the config file select. Only the modules that a command uses are loaded.
 *
 * @module
 */

import { BUILT_IN, system as systemOfRuntime } from "../../preset.ts";
import { flagsAsVariables, readOwnFlags, readSettings, withSettings } from "../../runtime/config/settings.ts";
import type { OwnFlags, OwnFlagValues } from "../../runtime/base/model/custom_flags.ts";
import { type MeshOptions, type ServiceOptions } from "../../runtime/config/options.ts";
import { UsageError } from "../../runtime/config/values.ts";
import { isConfigured } from "../../runtime/plugin/plugin.ts";
import type { Broker } from "../../runtime/broker/broker.ts";
import type { Registry } from "../../runtime/registry/registry.ts";
import type { Decision } from "../../runtime/base/model/selection.ts";
import type { ExplainRequest } from "../../runtime/base/model/span.ts";
import type { Mesh } from "../../runtime/mesh/mesh.ts";
import type { MeshCore } from "../../runtime/mesh/mesh_core.ts";
import { openRegistry } from "../../runtime/mesh/part_factory.ts";
import { PluginCatalog } from "../../runtime/config/plugin_catalog.ts";
import type { Service } from "../../runtime/service/service.ts";
import type { ServiceRecord } from "../../runtime/base/model/record/record.ts";
import { type Logger, loggerFor } from "../../runtime/base/log/log.ts";
import { parseAddress } from "../../runtime/base/system/host_port.ts";
import { type Exposure, exposureOfPorts } from "../../runtime/base/system/unshared_files.ts";
import type { System } from "../../runtime/base/system/platform.ts";

/** The names of command flags that a plugin may also define. The plugin's flag then takes precedence over the command's. */
const PLUGIN_OVERRIDABLE_FLAGS: readonly string[] = ["worker", "save", "against", "sidecar_concurrency"];

/** Matches the environment variables of the flags whose values `--worker` replaces. */
const WORKER_REPLACED_VARIABLES = /^MUON_(kv|db|(registry|broker|transport)(_address)?)$/i;

/** The flags with which a command opens a port of its own. */
const PORT_FLAGS: readonly string[] = [
  "api_address",
  "mcp_address",
  "sidecar_address",
  "stats_address",
  "web_address",
  "web_apps_address",
];

/** Options that override the command line. `undefined` restores the default. */
export type ServiceOverrides = { readonly [K in keyof ServiceOptions]?: ServiceOptions[K] | undefined };

/** A service that a command runs. */
export interface CommandService extends Service {
  /** The broker of the started service. */
  readonly broker: Broker;
}

/**
 * A parsed command line, with methods that open the registry, mesh and services that it configures. Disposing it closes
 * everything that was opened.
 */
export interface CommandLine<F extends OwnFlags = OwnFlags> extends AsyncDisposable {
  /** Values of the command's own flags. */
  readonly flags: OwnFlagValues<F>;
  /** The positional arguments. */
  readonly words: readonly string[];
  /** The words after `--`. */
  readonly afterDashes: readonly string[];
  /**
   * The muon flags on this command line, and the namespace, as environment variables for a child process, such as
   * `MUON_REGISTRY`.
   */
  readonly variables: Readonly<Record<string, string>>;
  /** The options that flags, variables and the config file set. */
  readonly options: ServiceOptions;
  /** The value of `--enable_tls`, if it is set. */
  readonly tlsEnabled?: boolean | undefined;
  /** Notices about settings that override other settings, and about settings that have no effect. */
  readonly notes: readonly string[];
  /** @throws {StartError} If the name of an environment variable is misspelt. */
  checkVariables(): void;
  /** The clock, the random number source, and access to the machine. */
  readonly system: System;
  /** Returns a setting of resources, such as `kv`; `undefined` if it is not set. */
  setting(name: string): string | undefined;
  /** Writes to stderr or the log file, with the level and format that the flags set. */
  readonly log: Logger;
  /**
   * Opens the registry on the first call, and then returns the same one. It does not load the code for calling
   * services.
   */
  registry(): Promise<Registry>;
  /** Opens a mesh on the first call, and then returns the same one. Only the options of the first call apply. */
  mesh(options?: Pick<MeshOptions, "callInterceptors" | "limits">): Promise<Mesh>;
  /** Opens a mesh that only makes calls, and then returns the same one. It works even while the broker's server is down. */
  caller(): Promise<Pick<Mesh, "call">>;
  /** Returns how the mesh would pick a node for a call now. Opens the mesh if necessary. */
  explain(call: ExplainRequest): Promise<Decision>;
  /** Returns the mesh's broker. Opens the mesh if necessary. */
  broker(): Promise<Broker>;
  /**
   * Creates a service that uses the same registry, broker and so on.
   *
   * @param options Options that override the command line.
   */
  service(options: ServiceOverrides): Promise<CommandService>;
  /**
   * Registers a record, and renews it until the result is disposed.
   *
   * @throws {MuonError} If the registry does not accept it.
   */
  keepRegistered(record: ServiceRecord): Promise<AsyncDisposable>;
  /**
   * Parses the command line of a command that runs within this one, with the same registry and mesh. Accepts only that
   * command's own flags and `--register_ttl`.
   *
   * @param options `flags` defines the nested command's own flags. `service` has options for the services that it
   *   creates.
   * @throws {UsageError} If a flag is unknown or a value is wrong.
   */
  nested<const G extends OwnFlags>(
    args: readonly string[],
    options: { readonly flags: G; readonly service: ServiceOverrides },
  ): CommandLine<G>;
}

/**
 * Parses a command line.
 *
 * @param args The arguments, without the command's name.
 * @param options `flags` defines the command's own flags. `serviceFlags` names muon's service flags that the command
 *   accepts in addition to the mesh flags. `ownVariables` matches those of the command's own flags that environment
 *   variables can also set. `timeoutFlag` names the command's flag that sets the timeout of all calls, as
 *   `--client_request_timeout` does. `repeats` says whether the first request to a Worker is retried if it fails.
 *   `code` has the options that apply if no flag, variable or file sets them. `system` provides the clock, random
 *   numbers and the machine.
 * @throws {UsageError} If a setting is invalid. The message names the flag, variable or file, and the values that it
 *   accepts.
 *
 * @example
 * ```ts
 * await using line = await readCommandLine(["--registry=memory", "users"], { flags: {} });
 * await (await line.registry()).getService(line.words[0]!);
 * ```
 */
export async function readCommandLine<const F extends OwnFlags>(
  args: readonly string[],
  { flags, serviceFlags = [], ownVariables, timeoutFlag, repeats, code = {}, system: customSystem }: {
    readonly flags: F;
    readonly serviceFlags?: readonly string[];
    readonly ownVariables?: Pick<RegExp, "test">;
    readonly timeoutFlag?: string | undefined;
    readonly repeats?: boolean;
    readonly code?: MeshOptions;
    readonly system?: System;
  },
): Promise<CommandLine<F>> {
  const system = customSystem ?? await systemOfRuntime();
  const reservedFlags = Object.fromEntries(
    Object.entries(flags).filter(([name]) => !PLUGIN_OVERRIDABLE_FLAGS.includes(name)),
  );
  const catalog = new PluginCatalog({
    platform: system.platform,
    builtIn: BUILT_IN,
    options: code,
    own: reservedFlags,
  });
  let parsedSettings = await readSettings(system.platform, {
    args,
    scope: "mesh",
    serviceFlags,
    own: flags,
    ownVariables,
    words: true,
    catalog,
    code,
  });
  for (const name of PLUGIN_OVERRIDABLE_FLAGS) {
    if (name in flags && catalog.flags.has(name)) {
      parsedSettings = { ...parsedSettings, own: { ...parsedSettings.own, [name]: undefined } };
    }
  }
  if (typeof parsedSettings.own.worker === "string") {
    const conflictingVariable = Object.keys(flagsAsVariables(args)).find((name) =>
      WORKER_REPLACED_VARIABLES.test(name)
    );
    if (conflictingVariable !== undefined || parsedSettings.own.proxy_address !== undefined) {
      const flag = conflictingVariable?.slice("MUON_".length).toLowerCase() ?? "proxy_address";
      throw new UsageError(`--worker and --${flag} name different places: leave one out`);
    }
    const { settingsForWorker } = await import("../../edge/cloudflare/remote/settings.ts");
    parsedSettings = await settingsForWorker(parsedSettings.own.worker, {
      settings: parsedSettings,
      code,
      system,
      mayRestore: true,
      repeats,
    });
  }
  const timeout = timeoutFlag === undefined ? undefined : parsedSettings.own[timeoutFlag];
  const settings = typeof timeout === "number" && timeout > 0
    ? { ...parsedSettings, policy: { ...parsedSettings.policy, timeout } }
    : parsedSettings;
  const options = withSettings(code, settings);
  const openedResources: AsyncDisposable[] = [];
  let registry: Promise<Registry> | undefined;
  let mesh: Promise<MeshCore> | undefined;
  let callerMesh: typeof mesh;
  const openMesh = async (meshOptions?: MeshOptions): Promise<MeshCore> => {
    // Reuse the registry that is already open, because a second gossip member could not listen on the same
    // `--gossip_address`.
    const openedRegistry = await (registry ?? (mesh ?? callerMesh)?.then((first) => first.registry));
    const [{ assembler }, { openMesh }] = await Promise.all([
      import("../../assembler.ts"),
      import("../../runtime/service/connect.ts"),
    ]);
    const openedMesh = await openMesh(assembler, {
      system,
      openedRegistry,
      exposure: exposureOfCommand(settings.own),
      options: { ...options, ...meshOptions },
      settings,
    });
    openedResources.unshift(openedMesh);
    return openedMesh;
  };
  /**
   * Returns the methods that create services and dispose them. The services are added to `disposables`, and are stopped
   * together with its other entries.
   */
  const createServiceOwner = (disposables: AsyncDisposable[], defaults: ServiceOverrides) => ({
    async service(overrides: ServiceOverrides) {
      const [{ assembler }, { ServiceCore }] = await Promise.all([
        import("../../assembler.ts"),
        import("../../runtime/service/service_core.ts"),
      ]);
      // If the caller overrides the registry, drop the command line's registry address, because that address belongs to
      // the command line's registry.
      const mergedOverrides = {
        ...defaults,
        ...("registry" in overrides ? { registryAddress: undefined } : {}),
        ...overrides,
      };
      const service = new ServiceCore(assembler, { ...code, system, ...mergedOverrides } as ServiceOptions, {
        ...settings,
        options: Object.fromEntries(
          Object.entries(settings.options).filter(([name]) => !(name in mergedOverrides)),
        ),
      });
      disposables.unshift(service);
      return service;
    },
    async [Symbol.asyncDispose]() {
      for (const disposable of disposables.splice(0)) await disposable[Symbol.asyncDispose]();
    },
  });
  const line: CommandLine<F> = {
    flags: settings.own as OwnFlagValues<F>,
    words: settings.words,
    afterDashes: args.includes("--") ? args.slice(args.indexOf("--") + 1) : [],
    variables: { ...flagsAsVariables(args), ...options.namespace && { MUON_NAMESPACE: options.namespace } },
    options,
    tlsEnabled: settings.tls.enabled,
    notes: settings.notes,
    checkVariables: () => settings.variables.checkSpelling(),
    log: loggerFor(system, {
      log: options.log,
      level: options.logLevel,
      format: options.logFormat,
      file: options.logFile,
    }),
    system,
    setting: (name) => settings.resources.setting(name)?.value,
    registry: () =>
      registry ??= (mesh ?? callerMesh)?.then((openedMesh) => openedMesh.registry) ??
        openRegistry(options, { system, origins: settings.origins }).then(({ registry, closing }) => {
          if (closing !== undefined) openedResources.push(closing);
          return registry;
        }),
    mesh: (own) => mesh ??= openMesh(own),
    async caller() {
      if (mesh !== undefined || !isConfigured(options.broker)) {
        return await (callerMesh ??= mesh ??= openMesh());
      }
      const { default: memory } = await import("../../runtime/broker/memory/memory.ts");
      return await (callerMesh ??= openMesh({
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
      const nestedFlags = { ...flags, register_ttl: { type: "duration", help: "" } } as const;
      const { own: values, words } = readOwnFlags(args, { own: nestedFlags, catalog });
      const { register_ttl: registerTtl } = values;
      return {
        ...line,
        ...createServiceOwner([], service),
        flags: values as OwnFlagValues<typeof flags>,
        words,
        afterDashes: [],
        options: typeof registerTtl === "number" && registerTtl > 0 ? { ...options, registerTtl } : options,
      };
    },
    ...createServiceOwner(openedResources, {}),
  };
  return line;
}

function exposureOfCommand(flags: OwnFlagValues<OwnFlags>): Exposure {
  return exposureOfPorts(PORT_FLAGS.flatMap((name) => {
    try {
      return [{ ...parseAddress(String(flags[name] ?? "")), setting: `--${name}` }];
    } catch {
      return []; // The command refuses a wrong address itself, with its own advice.
    }
  }));
}

/** The text of `--help` on the flags that choose the registry, the broker and the rest. */
export async function meshFlagsHelpText(): Promise<string> {
  const [{ helpText }, { platform }] = await Promise.all([
    import("../../runtime/config/help.ts"),
    systemOfRuntime(),
  ]);
  const catalog = new PluginCatalog({ platform, builtIn: BUILT_IN, options: {} });
  return helpText({ own: {}, catalog, options: BUILT_IN.defaults, scope: "mesh" });
}
