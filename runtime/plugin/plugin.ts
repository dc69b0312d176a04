/**
 * Plugins: implementations of muon's concepts that are chosen by name and created when a service starts.
 *
 * @module
 */

import type { DataRisks } from "../base/system/data_risks.ts";
import { withoutSlashBeforeDrive } from "../base/system/file_path.ts";
import type { ConnectionTimes } from "../base/http/connection_times.ts";
import type { Broker, BrokerAbilities, ExternalState } from "../broker/broker.ts";
import type { Codec } from "../codec/codec.ts";
import type { Caller } from "../base/model/context.ts";
import { textOf } from "../base/model/errors.ts";
import type { ResourceContext, ResourcePluginKind } from "../base/model/resource.ts";
import type { Logger } from "../base/log/log.ts";
import { didYouMean } from "../base/util/suggest.ts";
import type { DialTlsOptions, System } from "../base/system/platform.ts";
import type { Limits } from "../base/model/policy.ts";
import type { Registry } from "../registry/registry.ts";
import type { Strategy } from "../selector/selector.ts";
import type { Transport } from "../transport/transport.ts";
import { type OwnFlags, type OwnFlagValues, typeOfFlag } from "../base/model/custom_flags.ts";
import { checkOptionNames } from "../base/util/unknown_options.ts";

/** What a plugin of each kind creates. */
export interface PluginKinds {
  /** Finds services: `--registry`. */
  readonly registry: Registry;
  /** Carries events: `--broker`. */
  readonly broker: Broker;
  /** Carries calls: `--transport`. */
  readonly transport: Transport;
  /** Chooses the node for a call: `--selector`. */
  readonly selector: Strategy;
  /** Reads and writes values of one content type. */
  readonly codec: Codec;
  /** Stores values by key: `--kv`. Its interface is `Kv` of `@muon/muon/os`. */
  readonly kv: object;
  /** Stores values that can be searched: `--db`. Its interface is `Db` of `@muon/muon/os`. */
  readonly db: object;
  /** Checks who calls: `--auth`. Its interface is `AuthProvider` of `@muon/muon/os`. */
  readonly auth: object;
}

/** A kind of plugin. */
export type PluginKind = keyof PluginKinds;

/** How other processes can reach this process. */
export interface Advertised {
  /**
   * Returns the `host:port` of this process. It is `undefined` before the process listens, and in a process that only
   * makes calls.
   */
  address(): string | undefined;
  /** Whether this process is reached over TLS. */
  readonly secure: boolean;
  /** Origins whose pages may call from a browser. */
  readonly cors: readonly string[];
}

/** The context that a plugin's `create` function receives. */
export interface PluginContext<F extends OwnFlags = OwnFlags, K extends PluginKind = PluginKind> {
  /**
   * The address of the plugin's server, from a flag such as `--registry_address`, or from the URL after the plugin's
   * name. @default {not said}
   */
  readonly address: string | undefined;
  /** The value of `--namespace`: up to 32 lower-case letters, digits and `-`. @default {none} */
  readonly namespace?: string | undefined;
  /**
   * The name of the service, which a registry, broker or transport can report to its server.
   * @default {there is no service}
   */
  readonly service?: string | undefined;
  /** Values of the plugin's flags. */
  readonly options: OwnFlagValues<F>;
  /** The service's logger. */
  readonly log: Logger;
  /** The clock, random numbers and access to the machine. */
  readonly system: System;
  /** Keys and certificates that this process uses to call others. */
  readonly tls: DialTlsOptions | undefined;
  /** The largest messages and metadata that this process accepts. */
  readonly limits: Limits;
  /** Whether the user accepts that this plugin's server can lose confirmed data. @default {false} */
  readonly acceptDataLoss?: boolean | undefined;
  /** @internal Gets the risks that a service does not refuse. @default {they are not reported} */
  readonly dataRisks?: DataRisks | undefined;
  /** The settings for keepalive and for the age of connections. @default {none is set} */
  readonly connectionTimes?: ConnectionTimes | undefined;
  /** The registry that the process uses; `undefined` for a registry plugin. */
  readonly registry: K extends "registry" ? undefined : Registry;
  /**
   * Calls services without running interceptors. It is set for the kinds `kv`, `db` and `auth`, and `undefined` for the
   * other kinds.
   */
  readonly caller: K extends ResourcePluginKind ? Caller : undefined;
  /**
   * Reads settings and creates other plugins. It is set only for the kinds `kv`, `db` and `auth`.
   * @default {for the others, nothing}
   */
  readonly resources?: Pick<ResourceContext, "setting" | "plugin" | "isolate">;
  /** How other processes can reach this process. */
  readonly advertised: Advertised;
  /** Codecs that the program added to muon's own. */
  readonly codecs: readonly Codec[];
  /** Whether the user chose this plugin. It is `false` if muon uses the plugin as a default. */
  readonly chosen: boolean;
  /** @internal Set for the broker of a service, which opens its broker itself. @default {false} */
  readonly opensLater?: boolean | undefined;
  /** @internal Set for a broker whose topics are all external. @default {it is the process's own broker} */
  readonly external?: ExternalState | undefined;
}

/** The definition of a plugin, which its author passes to `definePlugin`. */
export interface PluginDefinition<K extends PluginKind = PluginKind, F extends OwnFlags = OwnFlags> {
  /** The kind of component that the plugin implements. */
  readonly kind: K;
  /** The name that selects the plugin: `--registry consul`, or `--registry consul://10.0.0.2:8500`. */
  readonly name: string;
  /**
   * The plugin's own flags. Each is also a variable (`MUON_…`, `MICRO_…`), a key of the config file, and an option in
   * code.
   *
   * @default {{}}
   */
  readonly flags?: F;
  /**
   * Whether the plugin accepts an address. Set it to `false` if the plugin has no server: an address is then an error.
   * @default {true}
   */
  readonly takesAddress?: boolean;
  /**
   * Whether the plugin isolates namespaces: an instance for one `namespace` shares nothing with instances for another
   * namespace, or for none. Without this, a registry, broker, kv or db plugin is rejected if a namespace is set.
   *
   * @default {false}
   */
  readonly namespaces?: boolean;
  /**
   * The abilities of a broker plugin. Error messages use them to recommend this broker to programs that need one of
   * these abilities. @default {not said}
   */
  readonly can?: Partial<BrokerAbilities>;
  /**
   * Creates the implementation when the service starts. muon disposes it when the service stops. If this throws, or takes
   * longer than 30 seconds, the start fails.
   */
  create(context: PluginContext<F, K>): PluginKinds[K] | Promise<PluginKinds[K]>;
}

/** Options of a plugin in code: its address, and values of its flags. They override variables and the config file. */
export type PluginSettings<F extends OwnFlags> =
  & { readonly address?: string | undefined }
  & { readonly [K in keyof F]?: OwnFlagValues<F>[K] | undefined };

/** A plugin with its options, for `createService({ registry: consul({ address }) })`. */
export interface ConfiguredPlugin<K extends PluginKind = PluginKind> {
  /** The plugin. */
  readonly plugin: PluginDefinition<K>;
  /** The options of the plugin, by name. */
  readonly settings: Readonly<Record<string, unknown>>;
}

/** A plugin: call it with options to use it in code, or pass it to `plugins` so that flags and variables can name it. */
export interface Plugin<K extends PluginKind = PluginKind, F extends OwnFlags = OwnFlags>
  extends PluginDefinition<K, F> {
  /**
   * Returns the plugin with these options. The implementation is not created until the service starts.
   *
   * @throws {TypeError} If the plugin has no such option, or its value has the wrong type.
   */
  (settings?: PluginSettings<F>): ConfiguredPlugin<K>;
}

/**
 * Defines a plugin.
 *
 * @throws {TypeError} If the definition lacks a member.
 *
 * @example
 * ```ts
 * export default definePlugin({
 *   kind: "registry",
 *   name: "consul",
 *   flags: { consul_token: { type: "string", help: "Token for Consul" } },
 *   create: ({ address, options, system }) => new ConsulRegistry(address, options.consul_token, system),
 * });
 * ```
 */
export function definePlugin<const K extends PluginKind, const F extends OwnFlags = Record<never, never>>(
  definition: PluginDefinition<K, F>,
): Plugin<K, F> {
  checkOptionNames(definition, {
    names: ["kind", "name", "flags", "takesAddress", "namespaces", "can", "create"],
    of: "definePlugin",
  });
  const problem = pluginProblem(definition);
  if (problem !== undefined) throw new TypeError(`definePlugin: ${problem}`);
  const { name, flags = {} as F } = definition;
  const configurePlugin = (settings: PluginSettings<F> = {}): ConfiguredPlugin<K> => {
    checkSettings(settings, { name, flags });
    return { plugin: configurePlugin as unknown as PluginDefinition<K>, settings };
  };
  // Use `defineProperty`, because the `name` of a function is read-only.
  Object.defineProperty(configurePlugin, "name", { value: name });
  return Object.assign(configurePlugin, {
    kind: definition.kind,
    flags,
    ...(definition.takesAddress === undefined ? {} : { takesAddress: definition.takesAddress }),
    ...(definition.namespaces === undefined ? {} : { namespaces: definition.namespaces }),
    ...(definition.can === undefined ? {} : { can: definition.can }),
    create: (context: PluginContext<F, K>) => definition.create(context),
  }) as unknown as Plugin<K, F>;
}

const PLUGIN_KIND_SET: Readonly<Record<PluginKind, true>> = {
  registry: true,
  broker: true,
  transport: true,
  selector: true,
  codec: true,
  kv: true,
  db: true,
  auth: true,
};

/**
 * Returns why a value is not a valid plugin, or `undefined` if it is. The check is structural, so that one copy of muon
 * accepts the plugins of another copy.
 */
export function pluginProblem(value: unknown): string | undefined {
  if ((typeof value !== "object" && typeof value !== "function") || value === null) {
    return `expected { kind, name, create }, got ${textOf(value)}`;
  }
  const { kind, name, create, flags } = value as Readonly<Record<string, unknown>>;
  const missingFields = [
    ...(typeof kind === "string" ? [] : ["kind"]),
    ...(typeof name === "string" && name !== "" ? [] : ["name"]),
    ...(typeof create === "function" ? [] : ["create"]),
  ];
  if (missingFields.length > 0) return `it has no ${missingFields.join(", no ")}`;
  if (!Object.hasOwn(PLUGIN_KIND_SET, kind as string)) {
    return `kind must be one of ${Object.keys(PLUGIN_KIND_SET).join(", ")}: current value is ${
      JSON.stringify(kind)
    }`;
  }
  if (!/^[a-z][a-z0-9+._-]*$/.test(name as string) || name === "https") {
    return `name must be lower-case letters, digits, "-", "_" or ".", and not https: current value is ${
      JSON.stringify(name)
    }`;
  }
  if (flags !== undefined && (typeof flags !== "object" || flags === null)) {
    return `flags must be an object: current value is ${textOf(flags)}`;
  }
  return undefined;
}

/** Whether an option is a plugin with its settings, as opposed to a ready-made implementation. */
export function isConfigured(value: unknown): value is ConfiguredPlugin {
  if (typeof value !== "object" || value === null) return false;
  const { plugin, settings } = value as Partial<ConfiguredPlugin>;
  return plugin !== undefined && pluginProblem(plugin) === undefined && typeof settings === "object";
}

function checkSettings(
  settings: Readonly<Record<string, unknown>>,
  { name, flags }: { readonly name: string; readonly flags: OwnFlags },
): void {
  if (typeof settings !== "object" || settings === null) {
    throw new TypeError(
      `Options of the plugin "${name}" must be an object: current value is ${textOf(settings)}`,
    );
  }
  const optionNames = ["address", ...Object.keys(flags)];
  for (const [option, value] of Object.entries(settings)) {
    if (!optionNames.includes(option)) {
      throw new TypeError(
        `Unknown option "${option}" of the plugin "${name}"; there is ${optionNames.join(", ")}${
          didYouMean(option, optionNames)
        }`,
      );
    }
    const expectedType = option === "address" ? "string" : typeOfFlag(flags[option]!);
    if (value === undefined || typeof value === expectedType) continue;
    throw new TypeError(
      `Option "${option}" of the plugin "${name}" must be ${
        expectedType === "object" ? "an" : "a"
      } ${expectedType}: current value is ${textOf(value)}`,
    );
  }
}

/**
 * Matches a plugin name followed by an address: `redis://10.0.0.2`, `sqlite:./dev.db`, `memory:`. A name needs two
 * characters, because a single letter before the colon is a Windows drive.
 */
const NAME_AND_ADDRESS = /^([a-z][\w+.-]+):(?:\/\/)?(.*)$/is;
/**
 * Matches a path or package followed by an address: `./own.ts://host`, `@acme/dns:{service}`. A path may contain a
 * colon itself, so only an unmistakable address is split off.
 */
const PATH_AND_ADDRESS = /^(?![A-Z]:)([^:]+):(?:\/\/|(?=\?|.*\{|[a-z]+:\/\/))(.*)$/s;
/**
 * Maps URL schemes that hosting providers use, most of them for TLS, to the plugin that takes the whole URL as its
 * address.
 */
const SCHEME_ALIASES: Readonly<Record<string, string>> = {
  amqp: "rabbitmq",
  amqps: "rabbitmq",
  kafkas: "kafka",
  postgresql: "postgres",
  rediss: "redis",
};

/**
 * Splits the URL of a registry, a broker, a transport or a store into the name of a plugin and its address.
 *
 * @param isPlugin Returns whether the program has a plugin with a name. Such a name is never treated as an alias of
 *   another plugin.
 *
 * @example
 * ```ts
 * splitUrl("redis://10.0.0.2:6379"); // { name: "redis", address: "10.0.0.2:6379" }
 * splitUrl("rediss://10.0.0.2"); // { name: "redis", address: "rediss://10.0.0.2" }
 * splitUrl("sqlite:./dev.db"); // { name: "sqlite", address: "./dev.db" }
 * splitUrl("memory:"); // { name: "memory", address: undefined }
 * ```
 */
export function splitUrl(
  url: string,
  isPlugin?: (name: string) => boolean,
): { readonly name: string; readonly address: string | undefined } {
  const nameMatch = NAME_AND_ADDRESS.exec(url);
  const [, scheme = url, rest = ""] = nameMatch ?? PATH_AND_ADDRESS.exec(url) ?? [];
  const name = nameMatch === null ? scheme : scheme.toLowerCase();
  if (rest === "") return { name, address: undefined };
  if (!Object.hasOwn(SCHEME_ALIASES, name) || isPlugin?.(name)) {
    return { name, address: withoutSlashBeforeDrive(rest) };
  }
  // A URL without `//` is mistyped. Return all of it as the name, so that the error message shows the whole URL.
  return url.startsWith("://", name.length)
    ? { name: SCHEME_ALIASES[name]!, address: url }
    : { name: url, address: undefined };
}
