/**
 * The text of `--help`.
 *
 * @module
 */

import { FLAG_HELP, seconds } from "./internal/flag_help.ts";
import { type Flag, FLAGS } from "./internal/flag_table.ts";
import type { FlagKind } from "./internal/flag_values.ts";
import type { ServiceOptions } from "./options.ts";
import type { OwnFlags } from "../base/model/custom_flags.ts";
import { isConfigured } from "../plugin/plugin.ts";
import type { ChoiceKind, PluginCatalog } from "./plugin_catalog.ts";

export { FLAG_HELP, seconds };

const WIDTH = 34;

/**
 * Returns the text of `--help`: first the program's own flags, then those of plugins, then muon's.
 *
 * @param what The program's flags, the plugins, and the options set in code, which are shown as defaults.
 *
 * @example
 * ```ts
 * platform.write(helpText({ own: {}, catalog, options: { registry: "memory" } }));
 * ```
 */
export function helpText(what: {
  readonly own: OwnFlags;
  readonly catalog: Pick<PluginCatalog, "names" | "plugins">;
  readonly options: ServiceOptions;
  /** `mesh`: only the flags that `connect` supports. @default {"service"} */
  readonly scope?: "mesh" | "service";
}): string {
  const { names: known, plugins } = what.catalog;
  const own = customFlags(what.own);
  const ofPlugins = plugins.flatMap(({ kind, name, flags = {} }) => {
    const lines = customFlags(flags);
    return lines.length === 0
      ? []
      : [`Flags of the ${kind} "${name}"; each is a variable, too:`, ...lines, ""];
  });
  const custom = [what.own, ...plugins.map(({ flags = {} }) => flags)].flatMap(Object.keys);
  const shown = Object.entries(FLAG_HELP).filter(([name]) =>
    (what.scope !== "mesh" || FLAGS[name]!.mesh === true) && !custom.includes(name)
  );
  const flags = shown.map(([name, [help, initial]]) => {
    const flag = FLAGS[name]!;
    const choices = Object.hasOwn(known, name) ? `: ${known[name as ChoiceKind].join(", ")}` : "";
    const value = valueInCode(flag, what.options) ?? initial;
    return line(name, placeholder(flag.kind), `${help}${choices}${defaultNote(value)}`);
  });
  return [
    ...(own.length === 0 ? [] : ["Flags of this program:", ...own, ""]),
    ...ofPlugins,
    "Flags of muon; each is a variable, too: --server_name is MUON_SERVER_NAME or MICRO_SERVER_NAME.",
    "A flag beats MUON_*, then come MICRO_*, the file of --config_file, and code. - and _ are alike.",
    "Only a flag beats a registry, broker, transport or selector that code passes as an object or plugin.",
    "A duration is 500ms, 5s, 1m30s; a bare number is seconds, but one that deletes needs a unit.",
    ...flags,
    ...(what.scope === "mesh"
      ? []
      : ["  --describe".padEnd(WIDTH) + "Print the methods and their schemas as JSON, and end"]),
    "  --help, -h".padEnd(WIDTH) + "Show this and end",
    "",
  ].join("\n");
}

function customFlags(flags: OwnFlags): readonly string[] {
  return Object.entries(flags).map(([name, { type, help, env, default: initial }]) => {
    const value = ["duration", "period", "retention"].includes(type) && typeof initial === "number"
      ? seconds(initial)
      : initial;
    const variable = env === undefined ? "" : ` [$${env}]`;
    return line(name, placeholder(type), `${help}${defaultNote(value)}${variable}`);
  });
}

/** Returns the value that code gives the flag's option, if it can be shown. */
function valueInCode({ sets, kind }: Flag, options: ServiceOptions): unknown {
  const chosen = sets && (options as Readonly<Record<string, unknown>>)[sets];
  if (typeof chosen === "number" && (kind === "duration" || kind === "interval")) return seconds(chosen);
  if (isConfigured(chosen)) return chosen.plugin.name;
  if (typeof chosen === "object" && chosen !== null && "name" in chosen) return chosen.name;
  return ["string", "number", "boolean"].includes(typeof chosen) ? chosen : undefined;
}

function defaultNote(value: unknown): string {
  return value === undefined || value === "" ? "" : ` (default: ${value})`;
}

function line(name: string, value: string, help: string): string {
  return `  --${name}${value === "" ? "" : ` ${value}`}`.padEnd(WIDTH - 1) + ` ${help}`;
}

const PLACEHOLDERS: Readonly<Record<Exclude<FlagKind, readonly string[]> | "string", string>> = {
  text: "TEXT",
  texts: "TEXT",
  string: "TEXT",
  name: "TEXT",
  names: "NAME",
  namespace: "NAME",
  scheme: "TEXT",
  address: "HOST:PORT",
  place: "HOST:PORT",
  boolean: "",
  parts: "",
  number: "N",
  count: "N",
  positive: "N",
  duration: "TIME",
  period: "TIME",
  retention: "TIME",
  interval: "TIME",
  origins: "ORIGIN",
  pairs: "K=V",
  routes: "TOPIC=URL",
  filters: "FILTER",
  weights: "WEIGHT",
  ejection: "WHEN",
  subset: "N",
};

function placeholder(kind: FlagKind | "string"): string {
  return typeof kind === "string" ? PLACEHOLDERS[kind] : kind.join("|");
}
