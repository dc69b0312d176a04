/**
 * Reads `MUON_*` and `MICRO_*` from the environment of the edge, and finds the plugins that they name.
 *
 * The order is that of a process: an object in code, `MUON_*`, `MICRO_*`, a name or value in code.
 *
 * @module
 */

import { checkOptions } from "../config/check_options.ts";
import type { Written } from "../config/choices.ts";
import { given, parsePlainValue, type PlainKind } from "../config/flag_values.ts";
import type { PluginLoader } from "../config/plugin_catalog.ts";
import { type PluginByUrl, type ResourceSettings, settingInCode } from "../config/resource_settings.ts";
import { isError } from "../model/errors.ts";
import {
  type ConfiguredPlugin,
  isConfigured,
  type PluginDefinition,
  type PluginKind,
  splitUrl,
} from "../plugin/plugin.ts";
import { importApart } from "../system/async_context.ts";
import { LOG_FORMATS, LOG_LEVELS } from "../system/log.ts";
import { withoutNull } from "../util/without_null.ts";
import {
  EDGE_OPTIONS,
  type EdgeEnvironment,
  type EdgeHost,
  type EdgeOptions,
  HOST,
  type HostedOptions,
} from "./options.ts";
import { isBinding, STORED_SECRETS, type StoredSecrets } from "./stored_secrets.ts";
import { checkWeb } from "../rest/web.ts";

/** The options that a variable sets, with the name and kind of its flag. */
const VARIABLES: Partial<Record<keyof EdgeOptions, readonly [flag: string, kind: PlainKind]>> = {
  advertise: ["server_advertise", "text"],
  id: ["server_id", "text"],
  cors: ["server_cors", "origins"],
  metadata: ["server_metadata", "pairs"],
  registerTtl: ["register_ttl", "period"],
  namespace: ["namespace", "namespace"],
  logLevel: ["log_level", LOG_LEVELS],
  logFormat: ["log_format", LOG_FORMATS],
};

/** The built-in stores that work without a process. */
const STORES: readonly string[] = ["muon", "deno", "etcd", "consul", "memory"];

/** The registries and brokers that need no entry in `plugins`. */
export type EdgeBuiltIn = Readonly<Record<"registry" | "broker", Readonly<Record<string, PluginLoader>>>>;

/** A registry or broker that is not created yet. */
export interface Choice<K extends PluginKind> {
  /** Name of its plugin. */
  readonly name: string;
  /** Where its server is. */
  readonly address: string | undefined;
  /** Finds the plugin. @throws {TypeError} If there is none. */
  load(): Promise<ConfiguredPlugin<K>>;
}

/** The settings of a service on the edge. */
export class EdgeSettings implements ResourceSettings {
  /** The options, with what variables set. */
  readonly options: EdgeOptions;
  /** The platform; `undefined`: the service runs beside servers. */
  readonly host: EdgeHost | undefined;
  readonly #variables: EdgeEnvironment;
  readonly #plugins: readonly PluginDefinition[];

  /** @throws {TypeError | RangeError | UsageError} If an option or a variable is invalid. */
  constructor(inCode: HostedOptions, environment: EdgeEnvironment) {
    this.host = inCode?.[HOST];
    const options: Record<string, unknown> & EdgeOptions = { ...withoutNull(inCode) };
    checkOptions(withoutNull(inCode), { of: "edge", names: EDGE_OPTIONS });
    this.options = options;
    this.#variables = options.environment === false ? {} : environment;
    this.#plugins = [...options.plugins ?? [], ...this.host?.plugins ?? []];
    for (const [option, [flag, kind]] of Object.entries(VARIABLES)) {
      // Go Micro's tools set MICRO_NAMESPACE for another purpose.
      const found = flag === "namespace"
        ? this.#variable("MUON_NAMESPACE")
        : this.#variableOf(flag, kind === "pairs" ? asPairs : asList);
      const value = found && parsed(kind, found);
      if (value) options[option] = value;
    }
    const { registerTtl = 1 } = options;
    if (!(registerTtl > 0 && registerTtl !== Infinity)) {
      throw new RangeError(`registerTtl must be above 0 ms and finite: current value is ${registerTtl}`);
    }
    if (options.onError !== undefined && typeof options.onError !== "function") {
      throw new TypeError('Option "onError" of edge must be a function');
    }
    checkWeb(options.web);
    if (options.web !== undefined) {
      if (options.public === "all") {
        throw new TypeError('With public: "all", calls would bypass the guards of web');
      }
      Object.assign(options, { public: options.public ?? "routes" });
    }
    if (![undefined, "routes", "all"].includes(options.public)) {
      throw new TypeError(
        `Option "public" of edge must be "routes" or "all": current value is ${options.public}`,
      );
    }
  }

  setting(name: string): Written | undefined {
    return this.#variableOf(name) ?? settingInCode(this.options.settings ?? {}, name) ??
      settingInCode(this.host?.defaults ?? {}, name);
  }

  variables(prefix: string): Readonly<Record<string, string>> {
    return Object.fromEntries(
      Object.keys(this.#variables).flatMap((name) => {
        const found = name.startsWith(prefix) ? this.#variable(name, JSON.stringify) : undefined;
        return found === undefined ? [] : [[name, found.value]];
      }),
    );
  }

  plugin({ kind, url, builtIn }: PluginByUrl): Promise<ConfiguredPlugin> {
    return this.#load(kind, this.#split(kind, url), builtIn);
  }

  /** Returns the registry or broker that is chosen; `undefined`: none is, or the options have an object. */
  choice<K extends keyof EdgeBuiltIn>(
    kind: K,
    builtIn: EdgeBuiltIn,
    fallback?: string,
  ): Choice<K> | undefined {
    const inCode: unknown = this.options[kind];
    if (isConfigured(inCode)) {
      const load = (): Promise<ConfiguredPlugin<K>> =>
        Promise.resolve(this.configure(inCode) as ConfiguredPlugin<K>);
      return { name: inCode.plugin.name, address: inCode.settings.address as string | undefined, load };
    }
    if (typeof inCode === "object") return undefined;
    const url = this.#variableOf(kind)?.value ?? inCode as string | undefined ??
      this.host?.defaults?.[kind] ?? fallback;
    if (url === undefined) return undefined;
    const { name, address = this.#variableOf(`${kind}_address`)?.value } = this.#split(kind, url);
    return { name, address, load: () => this.#load(kind, { name, address }, builtIn[kind]) };
  }

  /** Adds the values of its flags to a plugin. */
  configure<K extends PluginKind>({ plugin, settings }: ConfiguredPlugin<K>): ConfiguredPlugin<K> {
    const values = Object.entries(plugin.flags ?? {}).map(([name, flag]) => {
      const found = this.#variableOf(name) ?? (flag.env === undefined ? undefined : this.#variable(flag.env));
      const written = found && parsed(flag.type === "string" ? "text" : flag.type, found);
      return [
        name,
        settings[name] ?? written ?? flag.default ?? (flag.type === "boolean" ? false : undefined),
      ];
    });
    return { plugin, settings: { ...settings, ...Object.fromEntries(values) } };
  }

  #split(kind: PluginKind, url: string): ReturnType<typeof splitUrl> {
    return splitUrl(
      url,
      (name) => this.#plugins.some((plugin) => plugin.kind === kind && plugin.name === name),
    );
  }

  async #load<K extends PluginKind>(
    kind: K,
    { name, address }: Pick<Choice<K>, "name" | "address">,
    builtIn: Readonly<Record<string, PluginLoader>>,
  ): Promise<ConfiguredPlugin<K>> {
    const own = this.#plugins.filter((plugin) => plugin.kind === kind);
    const plugin = own.find((one) => one.name === name) ??
      (Object.hasOwn(builtIn, name) ? (await importApart(builtIn[name]!)).default : undefined);
    if (plugin !== undefined) {
      return this.configure({ plugin: plugin as unknown as PluginDefinition<K>, settings: { address } });
    }
    const usable = Object.keys(builtIn).filter((one) =>
      (kind !== "kv" && kind !== "db") || STORES.includes(one)
    );
    const known = new Set([...own.map((one) => one.name), ...usable]);
    throw new TypeError(
      `The edge has no ${kind} "${name}": set MUON_${kind.toUpperCase()} to ${
        [...known].join(" or ")
      }, or add a ` +
        'plugin to the option "plugins"',
    );
  }

  #variableOf(flag: string, write?: (json: object) => string): Written | undefined {
    const name = flag.toUpperCase().replaceAll("-", "_");
    return this.#variable(`MUON_${name}`, write) ?? this.#variable(`MICRO_${name}`, write);
  }

  /**
   * wrangler's `vars` may be any JSON. Of the bindings, only those to Secrets Store are variables.
   *
   * @throws {Error} If it is a secret that cannot be read. To go on without the secret might open what it protects.
   */
  #variable(from: string, write: (json: object) => string = asList): Written | undefined {
    const { [STORED_SECRETS]: secrets } = this.#variables as { readonly [STORED_SECRETS]?: StoredSecrets };
    const value = secrets?.get(from) ?? this.#variables[from] ?? "";
    if (isError(value)) throw value;
    if (isBinding(value)) return undefined;
    const text = typeof value === "object" ? write(value) : String(value);
    return text === "" ? undefined : { value: text, from };
  }
}

/** Writes a list of plain values as flags have it. */
function asList(json: object): string {
  const isList = Array.isArray(json) && json.every((item) => typeof item !== "object");
  return isList ? json.join(",") : JSON.stringify(json);
}

function asPairs(json: object): string {
  return asList(Array.isArray(json) ? json : Object.entries(json).map(([key, value]) => `${key}=${value}`));
}

function parsed(kind: PlainKind, { value, from }: Written): unknown {
  return parsePlainValue(kind, given({ kind }, value, from).values, from);
}
