/**
 * Reads `MUON_*` and `MICRO_*` from the environment of the edge, and finds the plugins that they name.
 *
 * The precedence is the same as in a process. From the highest: an object in code, `MUON_*`, `MICRO_*`, and a name or
 * value in code.
 *
 * @module
 */

import {
  checkOptions,
  CodeSettings,
  configurePlugin,
  findSetting,
  findVariable,
  isSetByKubernetes,
  type Option,
  OPTIONS_OF_ALL,
  OPTIONS_OF_SERVERS,
  parsePlainValue,
  type PlainKind,
  type PluginByUrl,
  refuseMisspelt,
  type ResourceSettings,
  settingInCode,
  type Sources,
  VARIABLE_PREFIX,
  type Written,
} from "../../runtime/config/values.ts";
import type { PluginLoader } from "../../runtime/config/plugin_catalog.ts";
import { isError } from "../../runtime/base/model/errors.ts";
import {
  type ConfiguredPlugin,
  isConfigured,
  type PluginDefinition,
  type PluginKind,
  splitUrl,
} from "../../runtime/plugin/plugin.ts";
import { importApart } from "../../runtime/base/system/async_context.ts";
import { withoutNull } from "../../runtime/base/util/without_null.ts";
import type { EdgeEnvironment, EdgeHost, EdgeOptions, HostedOptions } from "./options.ts";
import { isBinding, STORED_SECRETS, type StoredSecrets } from "./stored_secrets.ts";
import { checkWeb } from "../../runtime/service/web.ts";

const EDGE_OPTIONS: Readonly<Record<keyof EdgeOptions, Option>> = {
  ...OPTIONS_OF_ALL,
  ...OPTIONS_OF_SERVERS,
  public: { type: ["routes", "all"] },
};

/** The built-in stores that work without a process. */
const EDGE_STORES: readonly string[] = ["muon", "deno", "etcd", "consul", "memory"];

/** The loaders of the built-in registries and brokers, which need no entry in the option `plugins`. */
export type EdgeBuiltIn = Readonly<Record<"registry" | "broker", Readonly<Record<string, PluginLoader>>>>;

/** A registry or broker that has been chosen, but not created yet. */
export interface ChosenPlugin<K extends PluginKind> {
  /** The name of the plugin. */
  readonly name: string;
  /** The address of the registry's or broker's server. */
  readonly address: string | undefined;
  /** Loads the plugin. @throws {TypeError} If there is no plugin with that name. */
  load(): Promise<ConfiguredPlugin<K>>;
}

/** The settings of a service on the edge. */
export class EdgeSettings implements ResourceSettings {
  /** The options from code, overridden by the values of environment variables. */
  readonly options: EdgeOptions;
  /** The platform that the service runs on entirely, or `undefined` if the service is part of a system with servers. */
  readonly host: EdgeHost | undefined;
  readonly #variables: EdgeEnvironment;
  readonly #plugins: readonly PluginDefinition[];
  /** The `MUON_*` variables that have been looked up, and those of the stores, which are often opened late. */
  readonly #knownNames = new Set(["MUON_KV", "MUON_DB"]);
  readonly #inCode: CodeSettings;
  readonly #sources: Sources = {
    setting: (name) => this.#inCode.get(name),
    variable: (name, kind) => {
      // A name without one of these prefixes is the `env` of a flag, with which a plugin may ask for such a variable.
      if (/^(?:MUON|MICRO)_/.test(name) && this.#isSetByKubernetes(name)) return undefined;
      return this.#readVariable(name, kind === "pairs" ? formatAsPairs : formatAsList);
    },
  };

  /** @throws {TypeError | RangeError | UsageError} If an option or a variable is invalid. */
  constructor(hostedOptions: HostedOptions, environment: EdgeEnvironment) {
    const codeOptions = withoutNull(hostedOptions);
    const { edgeHost, ...ownOptions } = codeOptions;
    checkOptions(edgeHost === undefined ? codeOptions : ownOptions, { of: "edge", names: EDGE_OPTIONS });
    const options: Record<string, unknown> & EdgeOptions = ownOptions;
    this.host = edgeHost;
    this.options = options;
    this.#inCode = new CodeSettings(options.settings, {
      optionFlags: Object.values(EDGE_OPTIONS).flatMap(({ flag }): string | never[] => flag ?? []),
      known: ["kv", "db"],
    });
    this.#variables = options.environment === false ? {} : environment;
    this.#plugins = [...options.plugins ?? [], ...this.host?.plugins ?? []];
    for (const [name, option] of Object.entries(EDGE_OPTIONS)) {
      if (!("edge" in option) || option.edge === undefined) continue;
      const kind = option.edge === true ? option.kind as PlainKind : option.edge;
      const found = findSetting(option.flag, option, this.#sources);
      const value = found && parsePlainValue(kind, found.values, found.from);
      if (value !== undefined && !(value === 0 && option.zeroIsDefault)) options[name] = value;
    }
    const { registerTtl = 1 } = options;
    if (!(registerTtl > 0 && registerTtl !== Infinity)) {
      throw new RangeError(`registerTtl must be above 0 ms and finite: current value is ${registerTtl}`);
    }
    checkWeb(options.web);
  }

  setting(name: string): Written | undefined {
    // Look the name up even if a variable overrides it, so that it is known.
    const inCode = this.#inCode.get(name);
    return this.#variableForFlag(name) ?? inCode ??
      settingInCode(this.host?.defaults ?? {}, name);
  }

  variables(prefix: string): Readonly<Record<string, string>> {
    return Object.fromEntries(
      Object.keys(this.#variables).flatMap((name) => {
        const foundSetting = name.startsWith(prefix) && !this.#isSetByKubernetes(name)
          ? this.#readVariable(name, JSON.stringify)
          : undefined;
        return foundSetting === undefined ? [] : [[name, foundSetting.value]];
      }),
    );
  }

  /**
   * @throws {StartError} If a variable looks like a misspelling of one that has been looked up, and is not set. The same
   *   holds for a key of the option `settings`, which also must not be the flag of an option.
   */
  checkSpelling(): void {
    this.#inCode.check();
    const setNames = Object.keys(this.#variables).filter((name) =>
      name.startsWith(VARIABLE_PREFIX) && this.#variables[name] !== ""
    );
    refuseMisspelt(
      setNames.filter((name) => !this.#knownNames.has(name) && !this.#isSetByKubernetes(name)),
      [...this.#knownNames].filter((name) => !setNames.includes(name)),
    );
  }

  plugin({ kind, url, builtIn }: PluginByUrl): Promise<ConfiguredPlugin> {
    return this.#loadPlugin(kind, this.#splitPluginUrl(kind, url), builtIn);
  }

  /** Returns the chosen registry or broker, or `undefined` if none is chosen or the options contain a ready-made object. */
  choice<K extends keyof EdgeBuiltIn>(
    kind: K,
    builtIn: EdgeBuiltIn,
    fallback?: string,
  ): ChosenPlugin<K> | undefined {
    const codeOption: unknown = this.options[kind];
    if (isConfigured(codeOption)) {
      const load = (): Promise<ConfiguredPlugin<K>> =>
        Promise.resolve(this.configure(codeOption) as ConfiguredPlugin<K>);
      return {
        name: codeOption.plugin.name,
        address: codeOption.settings.address as string | undefined,
        load,
      };
    }
    if (typeof codeOption === "object") return undefined;
    const url = this.#variableForFlag(kind)?.value ?? codeOption as string | undefined ??
      this.host?.defaults?.[kind] ?? fallback;
    if (url === undefined) return undefined;
    const { name, address = this.#variableForFlag(`${kind}_address`)?.value } = this.#splitPluginUrl(
      kind,
      url,
    );
    return { name, address, load: () => this.#loadPlugin(kind, { name, address }, builtIn[kind]) };
  }

  /** Returns a plugin with the values of its flags added to its settings. */
  configure<K extends PluginKind>(plugin: ConfiguredPlugin<K>): ConfiguredPlugin<K> {
    return configurePlugin(plugin, this.#sources);
  }

  #splitPluginUrl(kind: PluginKind, url: string): ReturnType<typeof splitUrl> {
    return splitUrl(
      url,
      (name) => this.#plugins.some((plugin) => plugin.kind === kind && plugin.name === name),
    );
  }

  async #loadPlugin<K extends PluginKind>(
    kind: K,
    { name, address }: Pick<ChosenPlugin<K>, "name" | "address">,
    builtIn: Readonly<Record<string, PluginLoader>>,
  ): Promise<ConfiguredPlugin<K>> {
    const pluginsOfKind = this.#plugins.filter((plugin) => plugin.kind === kind);
    const plugin = pluginsOfKind.find((candidate) => candidate.name === name) ??
      (Object.hasOwn(builtIn, name) ? (await importApart(builtIn[name]!)).default : undefined);
    if (plugin !== undefined) {
      return this.configure({ plugin: plugin as unknown as PluginDefinition<K>, settings: { address } });
    }
    const usableNames = Object.keys(builtIn).filter((candidate) =>
      (kind !== "kv" && kind !== "db") || EDGE_STORES.includes(candidate)
    );
    const availableNames = new Set([...pluginsOfKind.map((candidate) => candidate.name), ...usableNames]);
    throw new TypeError(
      `The edge has no ${kind} "${name}": set MUON_${kind.toUpperCase()} to ${
        [...availableNames].join(" or ")
      }, or add a ` +
        'plugin to the option "plugins"',
    );
  }

  #variableForFlag(flag: string): Written | undefined {
    return findVariable(flag, {}, this.#sources);
  }

  #isSetByKubernetes(name: string): boolean {
    return isSetByKubernetes(name, (other) => this.#variables[other]);
  }

  /**
   * Reads a variable as text. A value in wrangler's `vars` may be any JSON, which is converted to text. Bindings are
   * ignored, except bindings to Cloudflare's Secrets Store.
   *
   * @throws {Error} If the variable is a secret that cannot be read. Continuing without the secret might expose what it
   *   protects.
   */
  #readVariable(from: string, formatJson: (json: object) => string): Written | undefined {
    if (from.startsWith(VARIABLE_PREFIX)) this.#knownNames.add(from);
    const { [STORED_SECRETS]: secrets } = this.#variables as { readonly [STORED_SECRETS]?: StoredSecrets };
    const value = secrets?.get(from) ?? this.#variables[from] ?? "";
    if (isError(value)) throw value;
    if (isBinding(value)) return undefined;
    const text = typeof value === "object" ? formatJson(value) : String(value);
    return text === "" ? undefined : { value: text, from };
  }
}

/** Formats an array of plain values as a comma-separated list, as in a flag. Any other value is formatted as JSON. */
function formatAsList(json: object): string {
  const isList = Array.isArray(json) && json.every((item) => typeof item !== "object");
  return isList ? json.join(",") : JSON.stringify(json);
}

function formatAsPairs(json: object): string {
  return formatAsList(
    Array.isArray(json) ? json : Object.entries(json).map(([key, value]) => `${key}=${value}`),
  );
}
