/**
 * Chooses the registry, broker, transport and selector of a process when several settings name one. The precedence,
 * from the highest: a flag, an object passed in code, environment variables, the config file, and a name passed in
 * code.
 *
 * @module
 */

import type { MeshOptions } from "./options.ts";
import type { Setting, Written } from "./internal/setting_source.ts";
import { UsageError } from "./internal/usage_error.ts";
import { isConfigured, splitUrl } from "../plugin/plugin.ts";
import { ALWAYS_DONE } from "../selector/strategies.ts";
import { CHOICE_KINDS, type ChoiceKind, type PluginCatalog } from "./plugin_catalog.ts";

/** Looks up a setting in one source, by the name of its flag. Returns `undefined` if the source does not set it. */
export type Lookup = (flag: string) => Written | undefined;

/** The sources of settings. */
export interface SettingSources {
  /** Looks up a setting on the command line. */
  readonly line: Lookup;
  /** Variables and the config file, in order of precedence. */
  readonly others: readonly Lookup[];
  /** Options passed in code. */
  readonly code: MeshOptions;
  /** Whether only code chooses the registry, broker and transport, as in a sandbox. */
  readonly codeOnly: boolean;
}

/** The result of {@link chooseParts}. */
export interface ChosenImplementations {
  /**
   * The chosen implementations as mesh options. Each is a plugin, an object passed in code, or the name of a load
   * balancing strategy.
   */
  readonly options: MeshOptions;
  /** The flag, variable or file that set each option. Options set in code are not listed. */
  readonly from: ReadonlyMap<Setting, string>;
  /** Messages for the log about settings that override others or have no effect. */
  readonly notes: readonly string[];
}

/** What one source of settings says about one kind of implementation, such as the registry. */
interface SourceLayer {
  readonly origin: "line" | "code" | "other";
  /** The chosen implementation: a name, or an object passed in code. */
  readonly choice?: string | object | undefined;
  readonly address?: string | undefined;
  /** Where the choice and the address were set. */
  readonly from: { readonly choice: string; readonly address: string };
}

/**
 * Chooses the registry, broker, transport and selector, and loads those that are given as a path or a package name.
 *
 * @throws {TypeError} If a name is unknown, or an address is given twice.
 * @throws {StartError} If a module cannot be loaded.
 */
export async function chooseParts(
  sources: SettingSources,
  catalog: PluginCatalog,
): Promise<ChosenImplementations> {
  const options: Record<string, unknown> = {};
  const sourcesBySetting = new Map<Setting, string>();
  const logMessages: string[] = [];
  for (const kind of CHOICE_KINDS) {
    const layers = layersOf(kind, sources, { notes: logMessages, catalog });
    const winningLayer = layers.find(({ choice }) => choice !== undefined);
    let winningChoice = winningLayer?.choice;
    // Do not load a default broker or transport yet. The default broker depends on the registry, and a tool that only
    // reads the registry needs no transport.
    const isDefaultDeferred = kind === "broker" || kind === "transport";
    if (typeof winningChoice === "string" || (winningChoice === undefined && !isDefaultDeferred)) {
      const resolvedChoice = winningChoice === undefined
        ? await catalog.findDefault(kind as "registry" | "selector")
        : await catalog.find(kind, winningChoice as string, winningLayer!.from.choice);
      winningChoice = typeof resolvedChoice === "string"
        ? resolvedChoice
        : { plugin: resolvedChoice, settings: {} };
    }
    // Ignore an address if its source names an implementation that was not chosen: the address belongs to that other
    // implementation.
    const addressLayers = layers.filter(({ address, choice }) =>
      address !== undefined &&
      (choice === undefined || winningLayer === undefined || nameOf(choice) === nameOf(winningLayer.choice))
    );
    let addressLayer = addressLayers.at(0);
    if (
      addressLayer?.origin === "other" && typeof winningChoice === "object" && !isConfigured(winningChoice)
    ) {
      logMessages.push(
        `${addressLayer.from.address} has no effect: the program passes its own ${kind}, "${
          nameOf(winningChoice)
        }"`,
      );
      addressLayer = undefined;
    }
    logMessages.push(
      ...overrideMessages(layers, winningLayer, addressLayer === undefined ? [] : addressLayers),
    );
    if (isConfigured(winningChoice)) {
      winningChoice = {
        ...winningChoice,
        settings: { ...winningChoice.settings, address: addressLayer?.address },
      };
    }
    if (winningChoice !== undefined) options[kind] = winningChoice;
    if (winningLayer !== undefined && winningLayer.origin !== "code") {
      sourcesBySetting.set(kind, winningLayer.from.choice);
    }
    if (kind !== "selector") {
      // An address from code is removed if it belongs to another implementation.
      if (addressLayer !== undefined || sources.code[`${kind}Address`] !== undefined) {
        options[`${kind}Address`] = addressLayer?.address;
      }
      if (addressLayer !== undefined && addressLayer.origin !== "code") {
        sourcesBySetting.set(`${kind}Address`, addressLayer.from.address);
      }
    } else if (addressLayer !== undefined && !isConfigured(winningChoice)) {
      throw new UsageError(
        `The selector "${nameOf(winningChoice)}" has no address (${addressLayer.from.address})`,
      );
    }
  }
  return { options, from: sourcesBySetting, notes: logMessages };
}

/** Returns one layer for each source of settings, in order of precedence. */
function layersOf(
  kind: ChoiceKind,
  { line, others, code, codeOnly }: SettingSources,
  { notes: logMessages, catalog }: { readonly notes: string[]; readonly catalog: PluginCatalog },
): readonly SourceLayer[] {
  const isPlugin = (name: string) => catalog.has(kind, name);
  const readLayer = (lookup: Lookup, place: SourceLayer["origin"]): SourceLayer => {
    const choice = lookup(kind);
    const address = kind === "selector" ? undefined : lookup(`${kind}_address`);
    const unusedReason = kind === "selector" && choice !== undefined ? ALWAYS_DONE[choice.value] : undefined;
    if (unusedReason !== undefined) {
      logMessages.push(`${choice!.from} ${choice!.value} has no effect: ${unusedReason}`);
    }
    return layerOf(place, { choice: unusedReason === undefined ? choice : undefined, address, isPlugin });
  };
  const codeOption = code[kind];
  const address = isConfigured(codeOption) && codeOption.settings.address !== undefined
    ? { value: String(codeOption.settings.address), from: `the address of the option ${kind}` }
    : kind === "selector" || code[`${kind}Address`] === undefined
    ? undefined
    : { value: code[`${kind}Address`]!, from: `the option ${kind}Address` };
  const choice = codeOption === undefined ? undefined : { value: codeOption, from: `the option ${kind}` };
  const codeLayer = layerOf("code", { choice, address, isPlugin });
  if (codeOnly && kind !== "selector") {
    logMessages.push(...ignoredInSandbox([kind, `${kind}_address`], [line, ...others]));
    return [codeLayer];
  }
  const commandLineLayer = readLayer(line, "line");
  const otherLayers = others.map((lookup) => readLayer(lookup, "other"));
  return typeof codeOption === "object"
    ? [commandLineLayer, codeLayer, ...otherLayers]
    : [commandLineLayer, ...otherLayers, codeLayer];
}

/** Returns a message for each source that sets one of these flags, which a sandbox ignores. */
export function ignoredInSandbox(flags: readonly string[], sources: readonly Lookup[]): readonly string[] {
  return flags.flatMap((flag) => sources.flatMap((lookup): Written | [] => lookup(flag) ?? []))
    .map(({ from }) => `${from} has no effect: the program uses inMemory()`);
}

/** Matches a host with a port, such as `consul:8500`, which must not be read as the name `consul` with an address. */
const HOST_AND_PORT = /^[^:]+:\d+(?:,[^{]*)?$/;

/** Creates a layer. The choice can be a URL: `consul://10.0.0.2:8500` is the name `consul` with an address. */
function layerOf(
  place: SourceLayer["origin"],
  { choice, address, isPlugin }: {
    readonly isPlugin: (name: string) => boolean;
    readonly choice: { readonly value: string | object; readonly from: string } | undefined;
    readonly address: Written | undefined;
  },
): SourceLayer {
  const sources = { choice: choice?.from ?? "", address: address?.from ?? choice?.from ?? "" };
  if (typeof choice?.value !== "string" || HOST_AND_PORT.test(choice.value)) {
    return { origin: place, choice: choice?.value, address: address?.value, from: sources };
  }
  const url = splitUrl(choice.value, isPlugin);
  if (url.address !== undefined && address !== undefined) {
    const message = `${choice.from} and ${address.from} both have an address: leave one out`;
    throw place === "code" ? new TypeError(message) : new UsageError(message);
  }
  return { origin: place, choice: url.name, address: url.address ?? address?.value, from: sources };
}

/** Returns log messages about the choices and addresses that were overridden by a source with a higher precedence. */
function overrideMessages(
  layers: readonly SourceLayer[],
  winner: SourceLayer | undefined,
  [addressLayer, ...others]: readonly SourceLayer[],
): readonly string[] {
  const logMessages: string[] = [];
  const describeChoice = ({ choice, from }: SourceLayer) => `${from.choice} ("${nameOf(choice)}")`;
  const overriddenLayers = layers.filter(({ choice }) =>
    winner !== undefined && choice !== undefined && nameOf(choice) !== nameOf(winner.choice)
  );
  if (overriddenLayers.length > 0) {
    logMessages.push(
      `${describeChoice(winner!)} overrides ${overriddenLayers.map(describeChoice).join(" and ")}`,
    );
  }
  const ignoredLayers = others.filter(({ address }) => address !== addressLayer!.address);
  if (ignoredLayers.length > 0) {
    logMessages.push(
      `${addressLayer!.from.address} overrides ${
        ignoredLayers.map(({ from }) => from.address).join(" and ")
      }`,
    );
  }
  return logMessages;
}

function nameOf(choice: string | object | undefined): string {
  if (typeof choice === "string") return choice;
  return isConfigured(choice) ? choice.plugin.name : String((choice as { readonly name?: unknown }).name);
}
