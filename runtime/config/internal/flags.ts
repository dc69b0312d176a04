/**
 * Reads flags, environment variables and the config file. `--server_name`, `MUON_SERVER_NAME`, `MICRO_SERVER_NAME`, and
 * `"server_name"` in the file that `--config_file` names, set the same option.
 *
 * A flag overrides `MUON_*`, then come `MICRO_*`, the file, and code. If code passes a registry, broker, transport or
 * selector as an object, only a flag overrides it. Nothing overrides code for the flags in the option `overrideFlags`.
 *
 * @module
 */

import { debuggerDefaults } from "./debugger_defaults.ts";
import type { Platform } from "../../base/system/platform.ts";
import { StartProblems } from "../../base/system/start_problems.ts";
import type { CallPolicy } from "../../base/model/policy.ts";
import { fixedPolicy, type PolicyProvider } from "../../base/model/policy_provider.ts";
import { chooseParts, ignoredInSandbox, type Lookup } from "../choices.ts";
import { CodeSettings } from "./code_settings.ts";
import { EMPTY_LINE, findFlag, findFlags, type Line, parseLine } from "./command_line.ts";
import { checkConfig, readConfig, readPem, textIn } from "./config_file.ts";
import { FLAGS, SERVICE_OPTIONS } from "./flag_table.ts";
import { type Given, kindOf, parseValue } from "./flag_values.ts";
import type { MeshOptions, MeshTls, ServiceOptions, ServiceTls } from "../options.ts";
import { overriddenFlags } from "./overridden_flags.ts";
import {
  configurePlugin,
  customValue,
  findSetting,
  Origins,
  type Setting,
  type Sources,
  type Written,
} from "./setting_source.ts";
import { TrackedVariables, variableOf } from "./unknown_variables.ts";
import { UsageError } from "./usage_error.ts";
import type { OwnFlags, OwnFlagValues } from "../../base/model/custom_flags.ts";
import { type ConfiguredPlugin, isConfigured, type PluginDefinition } from "../../plugin/plugin.ts";
import type { PluginCatalog } from "../plugin_catalog.ts";
import { type ResourceSettings, resourceSettings } from "./resource_settings.ts";
import { NODE_NAME } from "../../base/http/fetch.ts";

/** Options of {@link readSettings}. */
export interface ReadOptions {
  /** Command-line arguments; `true`: those of this process; `false`: none. */
  readonly args: boolean | readonly string[];
  /** `mesh`: read only the flags that `connect` supports. */
  readonly scope: "mesh" | "service";
  /** Service flags to read in addition, with the scope `mesh`. @default {[]} */
  readonly serviceFlags?: readonly string[];
  /** The user's own flags. @default {{}} */
  readonly own?: OwnFlags;
  /** Matches the names of own flags that `MUON_*` and `MICRO_*` set, too. @default {none} */
  readonly ownVariables?: Pick<RegExp, "test"> | undefined;
  /** Plugins that can be chosen by name. */
  readonly catalog: PluginCatalog;
  /** Options passed in code. @default {{}} */
  readonly code?: MeshOptions;
  /** Whether arguments that are not flags are allowed. @default {false: they are an error} */
  readonly words?: boolean;
}

/** Settings from flags, environment variables and the config file. */
export interface Settings {
  /** Options they set. They override options passed in code. */
  readonly options: ServiceOptions;
  /** Says which flag, variable or file set an option, for errors. */
  readonly origins: Origins;
  /** Timeout and retries for every call. */
  readonly policy: Partial<Pick<CallPolicy, "timeout" | "retries">>;
  /** Settings and plugins for resources. */
  readonly resources: ResourceSettings;
  /** Contents of the key and certificate files; `enabled` is the value of `--enable_tls`. */
  readonly tls: ServiceTls & { readonly enabled?: boolean };
  /** Reads the key and certificate files again; `undefined`: no flag names one. */
  readonly readTls?: (() => Promise<ServiceTls>) | undefined;
  /** Values of the user's own flags. */
  readonly own: OwnFlagValues<OwnFlags>;
  /** Arguments that are not flags. */
  readonly words: readonly string[];
  /** Messages for the log about settings that have no effect or override others. */
  readonly notes: readonly string[];
  /** Finds the variables that have no effect. */
  readonly variables: TrackedVariables;
  /** Finds the keys of the option `settings` that have no effect. */
  readonly inCode: CodeSettings;
}

/**
 * Reads the config file, the environment and, if `args` is set, the command line.
 *
 * @param platform Provides all three.
 * @throws {UsageError} If a flag is unknown or a value is wrong. The message names the flag, variable or file, and what
 * the value must be.
 * @throws {StartError} If a file that they name cannot be read.
 */
export async function readSettings(platform: Platform, options: ReadOptions): Promise<Settings> {
  const { own = {}, catalog, code = {}, serviceFlags = [] } = options;
  const sandboxed = code.sandbox !== undefined;
  // The flags, variables and files of a virtual machine are the test's own.
  const codeOnly = sandboxed && platform.runtime !== "virtual";
  const variables = TrackedVariables.of(code.environment ?? !sandboxed ? platform : { env: () => undefined });
  const variable: Sources["variable"] = (from) => {
    const value = variables.env(from);
    // An empty value is how a shell unsets a variable for one command.
    return value === undefined || value === "" ? undefined : { value, from };
  };
  const args = options.args === true ? platform.args : options.args === false ? undefined : options.args;
  const early = (name: string) => args === undefined ? undefined : findFlag(args, name);
  const isReplaced = (name: string) =>
    FLAGS[name]?.yields === true && (Object.hasOwn(own, name) || catalog.flags.has(name));
  const isRead = (name: string) =>
    !isReplaced(name) &&
    (options.scope === "service" || FLAGS[name]!.mesh === true || serviceFlags.includes(name));
  const overridden = overriddenFlags(code.overrideFlags);
  const unlessOverridden = (lookup: Lookup): Lookup => (name) =>
    overridden.has(name.replaceAll("-", "_")) ? undefined : lookup(name);
  const config = overridden.has("config_file")
    ? undefined
    : findFlags(args ?? [], "config_file") ?? findSetting("config_file", FLAGS.config_file!, { variable });
  const environment = variables.env("MUON_ENVIRONMENT") || variables.env("MICRO_ENVIRONMENT");
  const content = config === undefined ? undefined : await readConfig(config, { platform, environment });
  // The chosen plugins may add flags, which must be known before the command line is checked.
  const choices = await chooseParts({
    line: unlessOverridden(early),
    others: [
      (name: string) => variable(`MUON_${name.toUpperCase()}`),
      (name: string) => variable(`MICRO_${name.toUpperCase()}`),
      (name: string) => textIn(content, name),
    ].map(unlessOverridden),
    code,
    codeOnly,
  }, catalog);
  // Without `run()`, a program's own flags are only in its options.
  expectFlags(variables, { ...(code as ServiceOptions).flags, ...own });
  for (const [name, { flag }] of catalog.flags) expectFlags(variables, { [name]: flag });
  for (const name of Object.keys(code.settings ?? {})) variables.expect(variableOf(name));
  const known = Object.keys(FLAGS).filter(isRead);
  const line = args === undefined ? EMPTY_LINE : parseLine(args, { options, known });
  const file = content === undefined ? undefined : checkConfig(content, catalog);
  const inCode = new CodeSettings(code.settings, {
    optionFlags: Object.keys(FLAGS).filter((name) => FLAGS[name]!.sets !== undefined && !isReplaced(name)),
    known: Object.keys(FLAGS).filter((name) => FLAGS[name]!.sets === undefined && !FLAGS[name]!.unused),
  });
  const setting: Lookup = (name) => {
    // Read the option first, so that its key counts as known even if `--setting` overrides it.
    const fromCode = inCode.get(name);
    if (overridden.has("setting") || isReplaced("setting")) return fromCode;
    return pairOf(findSetting("setting", FLAGS.setting!, sources), name) ?? fromCode;
  };
  const sources: Sources = { line: line.given, variable, file, setting };
  const configure = (plugin: ConfiguredPlugin) => configurePlugin(plugin, sources);
  const plugins = withPluginFlags(choices.options, { code, catalog, line, configure });

  const found: Partial<Record<Setting, unknown>> = { ...debuggerDefaults(variables, code) };
  const from = new Map<Setting, string>(choices.from);
  const notes = [...choices.notes, ...plugins.notes];
  const problems = new StartProblems();
  for (const [name, flag] of Object.entries(FLAGS)) {
    if (!isRead(name) || flag.chosen === true && !overridden.has(name)) continue;
    const given = findSetting(name, flag, sources);
    if (overridden.has(name)) {
      const isUnset = flag.sets !== undefined && flag.sets in SERVICE_OPTIONS &&
        Object(code)[flag.sets] === undefined;
      const instead = isUnset && !flag.chosen
        ? `, and has no option ${flag.sets}, so the default applies`
        : "";
      if (given !== undefined) notes.push(`${given.from} has no effect: the program overrides it${instead}`);
      continue;
    }
    if (given === undefined) {
      const foreign = flag.foreign && variable(`MICRO_${name.toUpperCase()}`);
      if (foreign) {
        notes.push(
          `${foreign.from} has no effect: it means something else to Go Micro; ` +
            `set ${variableOf(name)} for a ${name} of muon`,
        );
      }
      continue;
    }
    const value = problems.check(() => parseValue(flag.kind, given.values, given.from));
    if (flag.unused !== undefined) notes.push(`${given.from} has no effect: ${flag.unused}`);
    else if (flag.sets !== undefined && (value !== 0 || flag.zeroIsDefault !== true)) {
      found[flag.sets] = value;
      from.set(flag.sets, given.from);
    }
  }
  const origins = new Origins(from);
  const { tlsEnabled, tlsCertFile, tlsKeyFile, tlsCaFile, tlsClientCaFile, tlsServerName, ...rest } = found;
  const { timeout, retries, settings: _, ...plain } = rest;
  if (timeout === 0) problems.add(new UsageError(`${origins.nameOf("timeout")} must be more than 0`));
  const pem = (path: unknown, setting: Setting) => {
    if (path === undefined) return undefined;
    const said = origins.nameOf(setting);
    if (!said.endsWith(`(${path})`)) from.set(setting, `${said} (${path})`);
    return readPem(String(path), { platform, from: said });
  };
  const readTls = async (): Promise<ServiceTls> => {
    // One after the other: if several files are missing, the error always names the same one.
    const cert = await pem(tlsCertFile, "tlsCertFile");
    const key = await pem(tlsKeyFile, "tlsKeyFile");
    const ca = await pem(tlsCaFile, "tlsCaFile");
    const clientCa = await pem(tlsClientCaFile, "tlsClientCaFile");
    return defined({ cert, key, ca, clientCa });
  };
  const files = [tlsCertFile, tlsKeyFile, tlsCaFile, tlsClientCaFile].some((path) => path !== undefined);
  const outside = settingLookups(sources, { own, pairs: !overridden.has("setting") }).map(
    unlessOverridden,
  );
  if (codeOnly) notes.push(...ignoredInSandbox(STORES, outside));
  const tls = await readTls().catch((error): undefined => void problems.add(error));
  problems.throwAny();
  return {
    options: { ...plain as ServiceOptions, ...plugins.options },
    origins,
    policy: defined({ timeout, retries }),
    tls: {
      ...tls,
      ...defined({ enabled: tlsEnabled }),
      ...tlsServerName ? { [NODE_NAME]: tlsServerName } : {},
    },
    ...(files ? { readTls } : {}),
    own: valuesOf(own, { line: line.given, variable }, options.ownVariables),
    resources: resourceSettings({
      lookups: [
        ...codeOnly ? outside.map(withoutStores) : outside,
        (name) => inCode.get(name),
        (name) => sandboxed && name === "kv" ? { value: "memory:", from: "inMemory()" } : undefined,
      ],
      catalog,
      configure,
      variables,
      asked(name) {
        // Mark the name as known in both places, even if a flag overrides them.
        variables.expect(variableOf(name));
        inCode.get(name);
      },
      isReplaced,
    }),
    words: line.words,
    notes,
    variables,
    inCode,
  };
}

function expectFlags(variables: TrackedVariables, flags: OwnFlags): void {
  for (const [name, { env }] of Object.entries(flags)) {
    variables.expect(variableOf(name));
    if (env !== undefined) variables.expect(env);
  }
}

/**
 * Reads a command line that may only have the flags in `own`. It reads no variable and no file, and loads no plugin, so
 * the arguments may come from a stranger.
 *
 * @throws {UsageError} If a flag is unknown or a value is wrong.
 */
export function readOwnFlags(
  args: readonly string[],
  { own, catalog: { names } }: { readonly own: OwnFlags; readonly catalog: PluginCatalog },
): Pick<Settings, "own" | "words"> {
  const line = parseLine(args, {
    known: [],
    options: { own, catalog: { names, flags: new Map() }, words: true },
  });
  return { own: valuesOf(own, { line: line.given, variable: () => undefined }), words: line.words };
}

/** Returns the options passed in code, overridden by the settings. */
export function withSettings(options: ServiceOptions, settings: Settings): ServiceOptions {
  const { enabled: _, ...tls } = settings.tls;
  const { filters = [], weights = [], externalTopics, ...plain } = settings.options;
  return {
    ...options,
    ...plain,
    // A topic that only the code lists must stay external.
    ...externalTopics && { externalTopics: { ...options.externalTopics, ...externalTopics } },
    // Filters and weights from flags are added to those from code.
    ...(filters.length === 0 ? {} : { filters: [...options.filters ?? [], ...filters] }),
    ...(weights.length === 0 ? {} : { weights: [...options.weights ?? [], ...weights] }),
    // A copy: renewed certificates are written into it.
    ...(options.tls === undefined && Reflect.ownKeys(tls).length === 0
      ? {}
      : { tls: { ...options.tls, ...tls } }),
    ...(Object.keys(settings.policy).length === 0
      ? {}
      : { policy: policyOver(options.policy, settings.policy) }),
  };
}

/** Returns the policy passed in code, with timeout and retries overridden by flags. */
function policyOver(policy: ServiceOptions["policy"], over: Settings["policy"]): PolicyProvider {
  if (policy === undefined || policy === null || !("call" in policy)) {
    return fixedPolicy({ ...policy, ...over });
  }
  const provider = policy as PolicyProvider;
  // The provider is called for every call and mostly returns the same object, so merged policies are cached.
  const merged = new WeakMap<CallPolicy, CallPolicy>();
  return {
    call(service, endpoint, mesh) {
      const inner: CallPolicy | null | undefined = provider.call(service, endpoint, mesh);
      if (inner === undefined || inner === null) return over as CallPolicy;
      let all = merged.get(inner);
      if (all === undefined) merged.set(inner, all = { ...inner, ...over });
      return all;
    },
  };
}

/**
 * The sources of a resource's setting besides code, in order of precedence. A setting may have a flag of its own, one of muon's or of
 * the program, or be a pair of `--setting`.
 */
function settingLookups(
  { line, variable, file }: Sources,
  { own, pairs: readsPairs }: { readonly own: OwnFlags; readonly pairs: boolean },
): readonly Lookup[] {
  const flagOf = (name: string) => name.replaceAll("-", "_");
  const single = (found: Given | undefined): Written | undefined =>
    found === undefined ? undefined : { value: found.values.join(","), from: found.from };
  const pairIn = (found: Given | undefined): Lookup => (name) => readsPairs ? pairOf(found, name) : undefined;
  return [
    pairIn(line?.get("setting")),
    (name) => single(line?.get(flagOf(name))),
    (name) => {
      const env = Object.hasOwn(own, flagOf(name)) ? own[flagOf(name)]!.env : undefined;
      return env === undefined ? undefined : variable(env);
    },
    (name) => variable(`MUON_${flagOf(name).toUpperCase()}`),
    (name) => variable(`MICRO_${flagOf(name).toUpperCase()}`),
    pairIn(findSetting("setting", FLAGS.setting!, { variable })),
    pairIn(file?.get("setting")),
    (name) => single(file?.get(flagOf(name))),
  ];
}

/** Returns one value of `--setting`. */
function pairOf(found: Given | undefined, name: string): Written | undefined {
  if (found === undefined) return undefined;
  const pairs = parseValue("pairs", found.values, found.from) as Readonly<Record<string, string>>;
  return Object.hasOwn(pairs, name) ? { value: pairs[name]!, from: found.from } : undefined;
}

/** The settings that choose a store. */
const STORES: readonly string[] = ["kv", "db"];

function withoutStores(lookup: Lookup): Lookup {
  return (name) => STORES.includes(name) ? undefined : lookup(name);
}

/** Returns the values of a program's own flags. `MUON_*` and `MICRO_*` set only those that `prefixed` matches. */
function valuesOf(
  flags: OwnFlags,
  { line, variable }: Sources,
  prefixed?: ReadOptions["ownVariables"],
): OwnFlagValues<OwnFlags> {
  const values = Object.entries(flags).map(([name, flag]) => {
    const ownVariable = (from: string) =>
      from === flag.env || prefixed?.test(name) ? variable(from) : undefined;
    return [name, customValue(name, flag, { sources: { line, variable: ownVariable } })];
  });
  return Object.fromEntries(values);
}

/** Adds the values of their flags to the chosen plugins. */
function withPluginFlags(chosen: MeshOptions, from: {
  readonly code: MeshOptions;
  readonly catalog: PluginCatalog;
  readonly line: Line;
  readonly configure: (plugin: ConfiguredPlugin) => ConfiguredPlugin;
}): { readonly options: MeshOptions; readonly notes: readonly string[] } {
  const { code, catalog, line } = from;
  const used = new Set<PluginDefinition>();
  const configure = <T>(option: T): T => {
    if (!isConfigured(option)) return option;
    used.add(option.plugin);
    return from.configure(option) as T;
  };
  const options = Object.fromEntries(
    Object.entries(chosen).map(([name, option]) => [name, configure(option)]),
  );
  const codecs = (code.codecs ?? []).map(configure);
  for (const plugin of catalog.plugins) {
    if (plugin.kind === "codec" && !used.has(plugin)) {
      codecs.push(configure({ plugin, settings: {} } as never));
    }
  }
  const notes: string[] = [];
  for (const [name, { flag, plugin }] of catalog.flags) {
    const written = line.given.get(name);
    if (written === undefined || [...used].some(({ flags }) => flags?.[name] === flag)) continue;
    if (plugin.kind === "kv" || plugin.kind === "db" || plugin.kind === "auth") continue; // It may be used later.
    parseValue(kindOf(flag), written.values, written.from);
    notes.push(`--${name} has no effect: the ${plugin.kind} "${plugin.name}" is not in use`);
  }
  return { options: codecs.length === 0 ? options : { ...options, codecs }, notes };
}

/** Removes undefined entries. */
function defined(entries: MeshTls | Record<string, unknown>): Record<string, never> {
  return Object.fromEntries(
    Object.entries(entries).filter(([, value]) => value !== undefined),
  ) as Record<string, never>;
}
