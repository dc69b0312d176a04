/**
 * Settings of resources, and the plugins that they choose by URL.
 *
 * @module
 */

import type { Written } from "./setting_source.ts";
import type { ResourcePluginKind } from "../../base/model/resource.ts";
import { type ConfiguredPlugin, splitUrl } from "../../plugin/plugin.ts";
import type { Platform } from "../../base/system/platform.ts";
import type { PluginCatalog, PluginLoader } from "../plugin_catalog.ts";
import type { MeshOptions } from "../options.ts";
import { UsageError } from "./usage_error.ts";

/** The plugin that a resource asks for, named by a URL. */
export interface PluginByUrl {
  /** Kind of the plugin. */
  readonly kind: ResourcePluginKind;
  /** The name of the plugin, followed by an address if there is one: `redis://10.0.0.2`. */
  readonly url: string;
  /** The loaders of the built-in plugins of this kind, by name. */
  readonly builtIn: Readonly<Record<string, PluginLoader>>;
  /** The loader of the plugin for the store of a Worker. @default {none} */
  readonly workerStore?: PluginLoader | undefined;
}

/** Finds settings and plugins for the resources of a mesh. */
export interface ResourceSettings {
  /** Returns a setting and where it was set, or `undefined` if it is not set. */
  setting(name: string): Written | undefined;
  /** Whether a flag of the program or of a plugin replaces muon's flag of this name. @default {none does} */
  isReplaced?(flag: string): boolean;
  /** Returns the environment variables with a prefix. @default {there are none} */
  variables?(prefix: string): Readonly<Record<string, string>>;
  /**
   * Finds and loads a plugin, with the values of its flags.
   *
   * @throws {UsageError | TypeError} If there is no such plugin.
   * @throws {StartError} If the plugin cannot be loaded.
   */
  plugin(choice: PluginByUrl): Promise<ConfiguredPlugin>;
}

/**
 * Returns resource settings that come only from the options passed in code, for a mesh that reads no flags, variables
 * or files.
 */
export function settingsOfCode({ settings = {} }: Pick<MeshOptions, "settings">): ResourceSettings {
  return {
    setting: (name) => settingInCode(settings, name),
    async plugin({ kind, url, builtIn }) {
      const { name, address } = splitUrl(url);
      if (!Object.hasOwn(builtIn, name)) {
        throw new TypeError(`Unknown ${kind} "${name}"; there is ${Object.keys(builtIn).join(", ")}`);
      }
      return { plugin: (await builtIn[name]!()).default, settings: { address } };
    },
  };
}

/** Looks up a setting in the option `settings`, which is passed in code. */
export function settingInCode(
  settings: NonNullable<MeshOptions["settings"]>,
  name: string,
): Written | undefined {
  return Object.hasOwn(settings, name) && settings[name] !== undefined
    ? { value: settings[name], from: `the option settings.${name}` }
    : undefined;
}

/**
 * Creates the {@link ResourceSettings} of a process.
 *
 * @param dependencies `lookups`: the sources of settings, in order of precedence. `configure`: returns a plugin
 *   together with the values of its flags. `asked`: is called with the name of each setting that is looked up.
 */
export function resourceSettings(dependencies: {
  readonly lookups: readonly ((name: string) => Written | undefined)[];
  readonly variables: Pick<Platform, "env" | "envNames">;
  readonly asked?: (name: string) => void;
  readonly catalog: PluginCatalog;
  readonly configure: (plugin: ConfiguredPlugin) => ConfiguredPlugin;
  readonly isReplaced: (flag: string) => boolean;
}): ResourceSettings {
  const findSetting = (name: string) => {
    dependencies.asked?.(name);
    for (const lookup of dependencies.lookups) {
      const foundSetting = lookup(name);
      if (foundSetting !== undefined) return foundSetting;
    }
    return undefined;
  };
  return {
    setting: findSetting,
    isReplaced: dependencies.isReplaced,
    variables(prefix) {
      const variableNames = dependencies.variables.envNames?.().filter((name) => name.startsWith(prefix)) ??
        [];
      return Object.fromEntries(
        variableNames.map((name) => [name, dependencies.variables.env(name)]).filter(([, value]) => value),
      );
    },
    async plugin({ kind, url, builtIn }) {
      const { name, address } = splitUrl(url, (name) => dependencies.catalog.has(kind, name));
      const kindSetting = findSetting(kind);
      const sourceDescription = kindSetting?.value === url ? kindSetting.from : `the URL of the ${kind}`;
      const plugin = await dependencies.catalog.findIn(builtIn, { kind, name, from: sourceDescription });
      if (address !== undefined && plugin.takesAddress === false) {
        throw new UsageError(`The ${kind} "${name}" takes no address (${sourceDescription})`);
      }
      return dependencies.configure({ plugin, settings: { address } });
    },
  };
}
