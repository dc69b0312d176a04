/**
 * Resolves the values of `--registry`, `--broker`, `--transport` and `--selector` to muon's built-in implementations,
 * the program's plugins, or modules given as a path or a package name.
 *
 * @module
 */

import { messageOf } from "../base/model/errors.ts";
import type { ResourcePluginKind } from "../base/model/resource.ts";
import { didYouMean } from "../base/util/suggest.ts";
import { importApart } from "../base/system/async_context.ts";
import type { Platform } from "../base/system/platform.ts";
import { redactAddress } from "../base/log/redact.ts";
import { StartError } from "../base/system/start_error.ts";
import { checkOwn } from "./internal/check_flags.ts";
import type { MeshOptions } from "./options.ts";
import { UsageError } from "./internal/usage_error.ts";
import type { OwnFlag, OwnFlags } from "../base/model/custom_flags.ts";
import {
  isConfigured,
  type PluginDefinition,
  type PluginKind,
  pluginProblem,
  splitUrl,
} from "../plugin/plugin.ts";
import { installCommand } from "../base/system/installer.ts";
import { rethrowImportError } from "../base/system/system_error.ts";

const loadedPlugins = new WeakMap<PluginLoader, PluginDefinition>();

/** Loads a built-in plugin. Later calls with the same loader return the same plugin object. */
export async function loadPlugin(load: PluginLoader): Promise<PluginDefinition> {
  let plugin = loadedPlugins.get(load);
  if (plugin === undefined) {
    loadedPlugins.set(
      load,
      plugin = (await Promise.resolve(importApart(load)).catch(rethrowImportError)).default,
    );
  }
  return plugin;
}

/** A kind of plugin that is chosen by name. A process uses one of each. */
export type ChoiceKind = Exclude<PluginKind, "codec" | ResourcePluginKind>;

/** Names that can be chosen, by kind. */
export type ImplementationNames = Readonly<Record<ChoiceKind, readonly string[]>>;

/** Imports the module of a plugin. */
export type PluginLoader = () => Promise<{ readonly default: PluginDefinition }>;

/** muon's own implementations. */
export interface BuiltIn {
  /** Loaders by kind and name. Only chosen plugins are loaded. */
  readonly plugins: Readonly<Record<Exclude<ChoiceKind, "selector">, Readonly<Record<string, PluginLoader>>>>;
  /**
   * The names that always refer to muon's built-in plugin. For any other name, a plugin of the program replaces the
   * built-in plugin. @default {all}
   */
  readonly reserved?: Readonly<Partial<Record<PluginKind, readonly string[]>>>;
  /**
   * Functions that load the client package of a broker without connecting, for each broker that external topics can
   * use. @default {none}
   */
  readonly clientLoaders?: Readonly<Record<string, ClientLoader>>;
  /** Names of the load balancing strategies. They are not plugins, because a single call can also choose a strategy. */
  readonly strategies: readonly string[];
  /** The name of the default implementation of each kind. The broker's is not always used: see `assemble.ts`. */
  readonly defaults: Readonly<Record<ChoiceKind, string>>;
  /**
   * The transports that share a service's port, in the order in which callers prefer them. A service serves either all
   * of them or none.
   */
  readonly sharedPort: readonly string[];
}

/** Loads the packages that a broker needs for an address. */
type ClientLoader = (
  options: { readonly address: string | undefined; readonly platform: Platform },
) => Promise<unknown>;

/** All kinds of plugin that are chosen by name. */
export const CHOICE_KINDS: readonly ChoiceKind[] = ["registry", "broker", "transport", "selector"];

/** Matches a file path, such as `./my_registry.ts`, `../x`, `/opt/x.js` or `C:\x.js`. */
const PATH_PATTERN = /^(?:\.{1,2}[\\/]|\/|[A-Za-z]:[\\/])/;
/** Matches a package name, such as `acme-registry`, `@acme/registry` or `@acme/muon/registry`. */
const PACKAGE_PATTERN = /^(?:@[\w.~-]+\/)?[\w~-][\w.~-]*(?:\/[\w.~/-]+)?$/;

/** The plugins that a process can use, by kind and name. */
export class PluginCatalog {
  readonly #platform: Pick<Platform, "importModule">;
  readonly #builtIn: BuiltIn;
  readonly #plugins: PluginDefinition[] = [];
  readonly #pluginFlagsByName = new Map<
    string,
    { readonly flag: OwnFlag; readonly plugin: PluginDefinition }
  >();
  readonly #programFlags: OwnFlags;

  /**
   * Adds the plugins in the option `plugins`, and those that other options use.
   *
   * @param sources `builtIn`: muon's built-in implementations. `own`: the program's custom flags.
   * @throws {TypeError} If two plugins have the same name or the same flag.
   */
  constructor(sources: {
    readonly platform: Pick<Platform, "importModule">;
    readonly builtIn: BuiltIn;
    readonly options: MeshOptions;
    readonly own?: OwnFlags;
  }) {
    this.#platform = sources.platform;
    this.#builtIn = sources.builtIn;
    this.#programFlags = sources.own ?? {};
    const { options } = sources;
    for (const plugin of options.plugins ?? []) {
      const kind = CHOICE_KINDS.find((candidate) => candidate === plugin.kind);
      if (kind !== undefined && this.#isReserved(kind, plugin.name)) {
        throw new TypeError(
          `The ${plugin.kind} plugin "${plugin.name}" has the name of one of muon's own; give it another name`,
        );
      }
      this.#add(plugin);
    }
    const optionValues = [...CHOICE_KINDS.map((kind) => options[kind]), ...options.codecs ?? []];
    for (const candidate of optionValues) if (isConfigured(candidate)) this.#add(candidate.plugin);
  }

  /** All plugins added so far. */
  get plugins(): readonly PluginDefinition[] {
    return this.#plugins;
  }

  /** The flags of all plugins. */
  get flags(): ReadonlyMap<string, { readonly flag: OwnFlag; readonly plugin: PluginDefinition }> {
    return this.#pluginFlagsByName;
  }

  /** All names that can be chosen, by kind. */
  get names(): ImplementationNames {
    const namesOfKind = (kind: ChoiceKind) => {
      const { strategies, plugins } = this.#builtIn;
      const builtInNames = kind === "selector" ? strategies : Object.keys(plugins[kind]);
      return [
        ...new Set([
          ...builtInNames,
          ...this.#plugins.filter((plugin) => plugin.kind === kind).map(({ name }) => name),
        ]),
      ];
    };
    return {
      registry: namesOfKind("registry"),
      broker: namesOfKind("broker"),
      transport: namesOfKind("transport"),
      selector: namesOfKind("selector"),
    };
  }

  /** Whether a plugin of this name was added. */
  has(kind: PluginKind, name: string): boolean {
    return this.#plugins.some((plugin) => plugin.kind === kind && plugin.name === name);
  }

  /**
   * Finds the plugin or strategy with a name, and loads it.
   *
   * @param from The flag, variable or option that contains the name, for errors.
   * @returns A plugin, or the name of a built-in strategy.
   * @throws {TypeError} If the name is unknown, or the module does not export a plugin of this kind.
   * @throws {StartError} If loading the module fails.
   */
  async find(kind: ChoiceKind, name: string, from: string): Promise<PluginDefinition | string> {
    if (this.#isBuiltIn(kind, name) && (this.#isReserved(kind, name) || !this.has(kind, name))) {
      if (kind === "selector") return name;
      const plugin = this.#withoutConflictingFlags(await loadPlugin(this.#builtIn.plugins[kind][name]!));
      this.#add(plugin);
      return plugin;
    }
    return await this.#findCustomPlugin(kind, { name, from, names: () => this.names[kind] });
  }

  /**
   * Finds and loads a plugin of a kind whose built-in plugins are not part of muon's core, so the caller passes their
   * loaders.
   *
   * @param builtIn The loaders of the built-in plugins, by name.
   * @throws The same errors as {@link PluginCatalog.find}.
   */
  async findIn(
    builtIn: Readonly<Record<string, PluginLoader>>,
    { kind, name, from }: { readonly kind: PluginKind; readonly name: string; readonly from: string },
  ): Promise<PluginDefinition> {
    const isReplaced = this.has(kind, name) && this.#builtIn.reserved?.[kind]?.includes(name) === false;
    if (Object.hasOwn(builtIn, name) && !isReplaced) return await loadPlugin(builtIn[name]!);
    const listAddedNames = () =>
      this.#plugins.filter((plugin) => plugin.kind === kind).map((plugin) => plugin.name);
    return await this.#findCustomPlugin(kind, {
      name,
      from,
      names: () => [...new Set([...Object.keys(builtIn), ...listAddedNames()])],
    });
  }

  /** Finds a plugin of the program, or loads one by path or package. */
  async #findCustomPlugin(
    kind: PluginKind,
    { name, from, names }: {
      readonly name: string;
      readonly from: string;
      readonly names: () => readonly string[];
    },
  ): Promise<PluginDefinition> {
    const addedPlugin = this.#plugins.find((plugin) => plugin.kind === kind && plugin.name === name);
    if (addedPlugin !== undefined) return addedPlugin;
    const isPath = PATH_PATTERN.test(name);
    if (name === "https" || (!isPath && !PACKAGE_PATTERN.test(name))) {
      throw unknownPluginError(kind, { name, from, names: names() });
    }
    const moduleDescription = isPath ? `the file ${name}` : `the package ${name}`;
    let module: Readonly<Record<string, unknown>> | undefined;
    try {
      module = await this.#platform.importModule?.(name);
    } catch (cause) {
      throw new StartError(`Cannot load ${moduleDescription} (${from}): ${messageOf(cause)}`, { cause });
    }
    if (module === undefined) {
      throw isPath && this.#platform.importModule !== undefined
        ? new UsageError(
          `Cannot load ${moduleDescription} (${from}): there is none, neither in the working directory nor beside the program`,
        )
        : unknownPluginError(kind, { name, from, names: names() });
    }
    const plugin = module.default as PluginDefinition;
    const problem = plugin === undefined
      ? "it has no default export"
      : pluginProblem(plugin) ?? (plugin.kind === kind ? undefined : `its kind is ${plugin.kind}`);
    if (problem !== undefined) {
      throw new UsageError(
        `Cannot use ${moduleDescription} as ${kind} (${from}): ${problem}. Its default export must be ` +
          `definePlugin({ kind: "${kind}", name, create })`,
      );
    }
    this.#add(plugin);
    return plugin;
  }

  /** Finds the default implementation. */
  async findDefault(kind: "registry" | "selector"): Promise<PluginDefinition | string> {
    return await this.find(kind, this.#builtIn.defaults[kind], "the default");
  }

  /** Loads the plugins that a command line names, so that `--help` shows their flags. Ignores errors. */
  async load(flagValueOf: (name: string) => string | undefined): Promise<void> {
    for (const kind of CHOICE_KINDS) {
      const url = flagValueOf(kind);
      if (url !== undefined) await this.find(kind, splitUrl(url).name, `--${kind}`).catch(() => {});
    }
  }

  #isBuiltIn(kind: ChoiceKind, name: string): boolean {
    const { strategies, plugins } = this.#builtIn;
    return kind === "selector" ? strategies.includes(name) : Object.hasOwn(plugins[kind], name);
  }

  #isReserved(kind: ChoiceKind, name: string): boolean {
    return this.#builtIn.reserved?.[kind]?.includes(name) ??
      this.#isBuiltIn(kind, name);
  }

  /** Returns a built-in plugin without those of its flags whose names the program or another plugin already uses. */
  #withoutConflictingFlags(plugin: PluginDefinition): PluginDefinition {
    const allFlags = Object.entries(plugin.flags ?? {});
    const nonConflictingFlags = allFlags.filter(([name, flag]) =>
      !Object.hasOwn(this.#programFlags, name) && (this.#pluginFlagsByName.get(name)?.flag ?? flag) === flag
    );
    if (nonConflictingFlags.length === allFlags.length) return plugin;
    return this.#plugins.find((addedPlugin) => Object.getPrototypeOf(addedPlugin) === plugin) ??
      Object.create(plugin, { flags: { value: Object.fromEntries(nonConflictingFlags) } });
  }

  #add(plugin: PluginDefinition): void {
    if (this.#plugins.includes(plugin)) return;
    const { kind, name, flags = {} } = plugin;
    if (this.has(kind, name)) {
      throw new TypeError(`Two ${kind} plugins have the name "${name}"; give one of them another name`);
    }
    try {
      checkOwn(flags);
    } catch (error) {
      throw new TypeError(`The ${kind} plugin "${name}": ${messageOf(error)}`);
    }
    for (const [flag, spec] of Object.entries(flags)) {
      const existingFlag = this.#pluginFlagsByName.get(flag);
      // Plugins may share a flag by declaring the same flag object. For example, brokers share the flag for retention.
      if (existingFlag?.flag === spec) continue;
      const otherPlugin = existingFlag?.plugin;
      if (otherPlugin !== undefined || Object.hasOwn(this.#programFlags, flag)) {
        const ownerText = otherPlugin === undefined
          ? "this program"
          : `the ${otherPlugin.kind} plugin "${otherPlugin.name}"`;
        throw new TypeError(
          `The flag --${flag} of the ${kind} plugin "${name}" is also a flag of ${ownerText}`,
        );
      }
      this.#pluginFlagsByName.set(flag, { flag: spec, plugin });
    }
    this.#plugins.push(plugin);
  }
}

function unknownPluginError(
  kind: PluginKind,
  { name, from, names }: { readonly name: string; readonly from: string; readonly names: readonly string[] },
): TypeError {
  const suggestion = didYouMean(name, names);
  // Suggest an install command only for a scoped name or a name with "muon": a plain word, such as "consul", is most
  // likely an unrelated package on npm.
  const installHint = /^@|muon/.test(name) ? `: ${installCommand([name])}` : "";
  const hint = name === "https"
    ? `. "https:" is reserved: muon loads no code from the network`
    : PACKAGE_PATTERN.test(name)
    ? `. If it is the package of a plugin, install it${installHint}. Otherwise pass the plugin to the option ` +
      "plugins, or write the path of its file instead of its name"
    : "";
  const message = `Unknown ${kind} ${JSON.stringify(redactAddress(name))} (${from}); there is ${
    names.join(", ")
  }${suggestion || hint}`;
  return from.startsWith("the option ") ? new TypeError(message) : new UsageError(message);
}
