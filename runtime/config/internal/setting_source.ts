/**
 * The sources of settings, in a process and on the edge: which of them wins, and which has set an option.
 *
 * @module
 */

import type { OwnFlag } from "../../base/model/custom_flags.ts";
import type { ConfiguredPlugin, PluginKind } from "../../plugin/plugin.ts";
import type { Extra } from "./flag_table.ts";
import { type FlagKind, type Given, given, kindOf, parsePlainValue } from "./flag_values.ts";
import type { FlagRules } from "./option_table.ts";
import type { ServiceOptions } from "../options.ts";
import { UsageError } from "./usage_error.ts";

/** The text of a setting, and where it was set. */
export interface Written {
  /** The value of the setting, as text that is not parsed yet. */
  readonly value: string;
  /** Where it was set: `--registry`, `MICRO_REGISTRY`, `"registry" in muon.json`. */
  readonly from: string;
}

/** Where flags get their values, besides code. The edge has only variables. */
export interface Sources {
  /** The command line, by flag. */
  readonly line?: ReadonlyMap<string, Given> | undefined;
  /** Reads a variable, or returns `undefined` if it is unset or empty. `kind` is the type of value that is expected. */
  readonly variable: (name: string, kind?: FlagKind) => Written | undefined;
  /** The config file, by flag. */
  readonly file?: ReadonlyMap<string, Given> | undefined;
  /** Reads a key of `--setting` or of the option `settings`, which may set the flag of a plugin. */
  readonly setting?: (name: string) => Written | undefined;
}

/** Returns the text of a flag from the first source that has one: the command line, its variables, the config file. */
export function findSetting(name: string, flag: FlagRules, sources: Sources): Given | undefined {
  const onLine = sources.line?.get(name);
  if (onLine !== undefined) return onLine;
  const variable = findVariable(name, flag, sources);
  return variable === undefined ? sources.file?.get(name) : given(flag, variable.value, variable.from);
}

/** Returns the first variable of a flag that is set: `MUON_*`, `MICRO_*`, its alias. */
export function findVariable(
  name: string,
  { kind, foreign, alias }: Partial<FlagRules>,
  { variable }: Sources,
): Written | undefined {
  const suffix = name.toUpperCase().replaceAll("-", "_");
  return variable(`MUON_${suffix}`, kind) ??
    (foreign ? undefined : variable(`MICRO_${suffix}`, kind)) ??
    (alias === undefined ? undefined : variable(alias, kind));
}

/** Returns the value of a program's or a plugin's flag. Only the command line overrides a value in code. */
export function customValue(
  name: string,
  flag: OwnFlag,
  { sources, inCode }: { readonly sources: Sources; readonly inCode?: unknown },
): unknown {
  const kind = kindOf(flag);
  // Look these up even if something overrides them, so that they are known, and not taken for misspellings.
  const setting = sources.setting?.(name);
  const found = findSetting(name, { kind, alias: flag.env }, sources) ??
    (setting && given({ kind }, setting.value, setting.from));
  const isSetInCode = inCode !== undefined && inCode !== null;
  if (isSetInCode && !sources.line?.has(name)) return inCode;
  if (found !== undefined) return parsePlainValue(kind, found.values, found.from);
  return flag.default ?? (kind === "boolean" ? false : undefined);
}

/** Returns a plugin with the values of its flags added to its settings. */
export function configurePlugin<K extends PluginKind>(
  { plugin, settings }: ConfiguredPlugin<K>,
  sources: Sources,
): ConfiguredPlugin<K> {
  const values = Object.entries(plugin.flags ?? {}).map((
    [name, flag],
  ) => [name, customValue(name, flag, { sources, inCode: settings[name] })]);
  return { plugin, settings: { ...settings, ...Object.fromEntries(values), address: settings.address } };
}

/** An option or another setting that a flag sets. */
export type Setting = keyof ServiceOptions | Extra;

/** Names of options in code that differ from the setting's. */
const IN_CODE: Partial<Record<Setting, string>> = {
  tlsCertFile: "tls.cert",
  tlsKeyFile: "tls.key",
  tlsCaFile: "tls.ca",
  tlsClientCaFile: "tls.clientCa",
};

/** The flag, variable or config file that set each option. Options set in code are not listed. */
export class Origins {
  readonly #from: ReadonlyMap<Setting, string>;

  /** @param from The place that set each option. */
  constructor(from: ReadonlyMap<Setting, string> = new Map()) {
    this.#from = from;
  }

  /** Whether a flag, variable or file set the option. */
  has(setting: Setting): boolean {
    return this.#from.has(setting);
  }

  /** The name for messages: `--registry`, `MICRO_REGISTRY`, or `the option registry`. */
  nameOf(setting: Setting): string {
    return this.#from.get(setting) ?? `the option ${IN_CODE[setting] ?? setting}`;
  }

  /** Creates an error about settings: a {@link UsageError} if a flag, variable or file set one of them. */
  wrong(settings: readonly Setting[], message: string): TypeError {
    const text = message[0]!.toUpperCase() + message.slice(1);
    return settings.some((setting) => this.has(setting)) ? new UsageError(text) : new TypeError(text);
  }
}
