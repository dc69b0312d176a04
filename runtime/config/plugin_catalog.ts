/**
 * The values of `--registry`, `--broker`, `--transport` and `--selector`: muon's own implementations, the program's
 * plugins, and modules given by path or package.
 *
 * @module
 */

import { messageOf } from "../model/errors.ts";
import type { ResourcePluginKind } from "../model/resource.ts";
import { didYouMean } from "../util/suggest.ts";
import type { Registry } from "../registry/registry.ts";
import { importApart } from "../system/async_context.ts";
import type { Platform } from "../system/platform.ts";
import { withoutLogin } from "../system/redact.ts";
import { StartError } from "../system/start_error.ts";
import { checkOwn } from "./check_flags.ts";
import type { MeshOptions } from "./options.ts";
import { UsageError } from "./usage_error.ts";
import type { OwnFlag, OwnFlags } from "../model/custom_flags.ts";
import {
  isConfigured,
  type PluginDefinition,
  type PluginKind,
  pluginProblem,
  splitUrl,
} from "../plugin/plugin.ts";
import { installCommand } from "../system/installer.ts";
import { failedImport } from "../system/system_error.ts";

const loaded = new WeakMap<PluginLoader, PluginDefinition>();

/** Loads a built-in plugin. Later calls return the same one. */
export async function loadPlugin(load: PluginLoader): Promise<PluginDefinition> {
  let plugin = loaded.get(load);
  if (plugin === undefined) {
    loaded.set(load, plugin = (await Promise.resolve(importApart(load)).catch(failedImport)).default);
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
  /** The names that always mean muon's own plugin. Over any other built-in one, a program's plugin wins. @default {all} */
  readonly reserved?: Readonly<Partial<Record<PluginKind, readonly string[]>>>;
  /** Names that still work and are not listed. A program's own plugin wins over them. @default {none} */
  readonly deprecated?: Readonly<Partial<Record<PluginKind, Readonly<Record<string, PluginLoader>>>>>;
  /** Load the packages of the brokers that external topics can use, without connecting. @default {none} */
  readonly clientLoaders?: Readonly<Record<string, ClientLoader>>;
  /** Names of the load balancing strategies. They are not plugins, because a single call can choose one, too. */
  readonly strategies: readonly string[];
  /** Default names. The default broker depends on the registry: see `brokerFor`. */
  readonly defaults: Readonly<Record<ChoiceKind, string>>;
  /** Returns the name of the default broker for a registry. */
  brokerFor(registry: Registry, platform: Platform): string;
  /** Transports that share a service's port, in the order in which callers prefer them. A service has all or none. */
  readonly sharedPort: readonly string[];
}

/** Loads the packages that a broker needs for an address. */
type ClientLoader = (
  options: { readonly address: string | undefined; readonly platform: Platform },
) => Promise<unknown>;

/** All kinds of plugin that are chosen by name. */
export const CHOICE_KINDS: readonly ChoiceKind[] = ["registry", "broker", "transport", "selector"];

/** `./my_registry.ts`, `../x`, `/opt/x.js`, `C:\x.js`. */
const PATH = /^(?:\.{1,2}[\\/]|\/|[A-Za-z]:[\\/])/;
/** `acme-registry`, `@acme/registry`, `@acme/muon/registry`. */
const PACKAGE = /^(?:@[\w.~-]+\/)?[\w~-][\w.~-]*(?:\/[\w.~/-]+)?$/;

/** The plugins that a process can use, by kind and name. */
export class PluginCatalog {
  readonly #platform: Pick<Platform, "importModule">;
  readonly #builtIn: BuiltIn;
  readonly #plugins: PluginDefinition[] = [];
  readonly #flags = new Map<string, { readonly flag: OwnFlag; readonly plugin: PluginDefinition }>();
  readonly #own: OwnFlags;

  /**
   * Adds the plugins in the option `plugins`, and those that other options use.
   *
   * @param from `builtIn`: muon's own implementations. `own`: the program's flags.
   * @throws {TypeError} If two plugins have the same name or the same flag.
   */
  constructor(from: {
    readonly platform: Pick<Platform, "importModule">;
    readonly builtIn: BuiltIn;
    readonly options: MeshOptions;
    readonly own?: OwnFlags;
  }) {
    this.#platform = from.platform;
    this.#builtIn = from.builtIn;
    this.#own = from.own ?? {};
    const { options } = from;
    for (const plugin of options.plugins ?? []) {
      const kind = CHOICE_KINDS.find((one) => one === plugin.kind);
      if (kind !== undefined && this.#isReserved(kind, plugin.name)) {
        throw new TypeError(
          `The ${plugin.kind} plugin "${plugin.name}" has the name of one of muon's own; give it another name`,
        );
      }
      this.#add(plugin);
    }
    const used = [...CHOICE_KINDS.map((kind) => options[kind]), ...options.codecs ?? []];
    for (const one of used) if (isConfigured(one)) this.#add(one.plugin);
  }

  /** All plugins added so far. */
  get plugins(): readonly PluginDefinition[] {
    return this.#plugins;
  }

  /** The flags of all plugins. */
  get flags(): ReadonlyMap<string, { readonly flag: OwnFlag; readonly plugin: PluginDefinition }> {
    return this.#flags;
  }

  /** All names that can be chosen, by kind. */
  get names(): ImplementationNames {
    const names = (kind: ChoiceKind) => {
      const { strategies, plugins } = this.#builtIn;
      const own = kind === "selector" ? strategies : Object.keys(plugins[kind]);
      return [
        ...new Set([
          ...own,
          ...this.#plugins.filter((plugin) => plugin.kind === kind).map(({ name }) => name),
        ]),
      ];
    };
    return {
      registry: names("registry"),
      broker: names("broker"),
      transport: names("transport"),
      selector: names("selector"),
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
      const plugin = this.#withFreeFlags(await loadPlugin(this.#builtIn.plugins[kind][name]!));
      this.#add(plugin);
      return plugin;
    }
    return await this.#findOther(kind, { name, from, names: () => this.names[kind] });
  }

  /**
   * Finds and loads a plugin of a kind whose built-in ones are not part of muon's core.
   *
   * @param builtIn Loaders by name.
   * @throws As {@link PluginCatalog.find}.
   */
  async findIn(
    builtIn: Readonly<Record<string, PluginLoader>>,
    { kind, name, from }: { readonly kind: PluginKind; readonly name: string; readonly from: string },
  ): Promise<PluginDefinition> {
    const isReplaced = this.has(kind, name) && this.#builtIn.reserved?.[kind]?.includes(name) === false;
    if (Object.hasOwn(builtIn, name) && !isReplaced) return await loadPlugin(builtIn[name]!);
    const added = () => this.#plugins.filter((plugin) => plugin.kind === kind).map((plugin) => plugin.name);
    return await this.#findOther(kind, {
      name,
      from,
      names: () => [...new Set([...Object.keys(builtIn), ...added()])],
    });
  }

  /** Finds a plugin of the program, or loads one by path or package. */
  async #findOther(
    kind: PluginKind,
    { name, from, names }: {
      readonly name: string;
      readonly from: string;
      readonly names: () => readonly string[];
    },
  ): Promise<PluginDefinition> {
    const known = this.#plugins.find((plugin) => plugin.kind === kind && plugin.name === name);
    if (known !== undefined) return known;
    const deprecated = this.#builtIn.deprecated?.[kind] ?? {};
    if (Object.hasOwn(deprecated, name)) return await loadPlugin(deprecated[name]!);
    const isPath = PATH.test(name);
    if (name === "https" || (!isPath && !PACKAGE.test(name))) {
      throw unknown(kind, { name, from, names: names() });
    }
    const what = isPath ? `the file ${name}` : `the package ${name}`;
    let module: Readonly<Record<string, unknown>> | undefined;
    try {
      module = await this.#platform.importModule?.(name);
    } catch (cause) {
      throw new StartError(`Cannot load ${what} (${from}): ${messageOf(cause)}`, { cause });
    }
    if (module === undefined) {
      throw isPath && this.#platform.importModule !== undefined
        ? new UsageError(
          `Cannot load ${what} (${from}): there is none, neither in the working directory nor beside the program`,
        )
        : unknown(kind, { name, from, names: names() });
    }
    const plugin = module.default as PluginDefinition;
    const problem = plugin === undefined
      ? "it has no default export"
      : pluginProblem(plugin) ?? (plugin.kind === kind ? undefined : `its kind is ${plugin.kind}`);
    if (problem !== undefined) {
      throw new UsageError(
        `Cannot use ${what} as ${kind} (${from}): ${problem}. Its default export must be ` +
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
  async load(args: (name: string) => string | undefined): Promise<void> {
    for (const kind of CHOICE_KINDS) {
      const url = args(kind);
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

  /** Returns a built-in plugin without the flags that the program or its plugins have, too. */
  #withFreeFlags(plugin: PluginDefinition): PluginDefinition {
    const all = Object.entries(plugin.flags ?? {});
    const free = all.filter(([name, flag]) =>
      !Object.hasOwn(this.#own, name) && (this.#flags.get(name)?.flag ?? flag) === flag
    );
    if (free.length === all.length) return plugin;
    return this.#plugins.find((known) => Object.getPrototypeOf(known) === plugin) ??
      Object.create(plugin, { flags: { value: Object.fromEntries(free) } });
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
      const known = this.#flags.get(flag);
      // Plugins may share a flag, such as the retention of brokers: they declare the same object.
      if (known?.flag === spec) continue;
      const other = known?.plugin;
      if (other !== undefined || Object.hasOwn(this.#own, flag)) {
        const owner = other === undefined ? "this program" : `the ${other.kind} plugin "${other.name}"`;
        throw new TypeError(`The flag --${flag} of the ${kind} plugin "${name}" is also a flag of ${owner}`);
      }
      this.#flags.set(flag, { flag: spec, plugin });
    }
    this.#plugins.push(plugin);
  }
}

function unknown(
  kind: PluginKind,
  { name, from, names }: { readonly name: string; readonly from: string; readonly names: readonly string[] },
): TypeError {
  const meant = didYouMean(name, names);
  // A plain word, such as "consul", is most likely an unrelated package on npm.
  const install = /^@|muon/.test(name) ? `: ${installCommand([name])}` : "";
  const hint = name === "https"
    ? `. "https:" is reserved: muon loads no code from the network`
    : PACKAGE.test(name)
    ? `. If it is the package of a plugin, install it${install}. Otherwise pass the plugin to the option ` +
      "plugins, or write the path of its file instead of its name"
    : "";
  const message = `Unknown ${kind} ${JSON.stringify(withoutLogin(name))} (${from}); there is ${
    names.join(", ")
  }${meant || hint}`;
  return from.startsWith("the option ") ? new TypeError(message) : new UsageError(message);
}
