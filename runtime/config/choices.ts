/**
 * Chooses the registry, broker, transport and selector of a process if several settings name one. A flag comes first,
 * then an object passed in code, variables, the config file, and a name passed in code.
 *
 * @module
 */

import { FLAGS } from "./flag_table.ts";
import type { MeshOptions } from "./options.ts";
import type { Setting } from "./setting_source.ts";
import { UsageError } from "./usage_error.ts";
import { isConfigured, splitUrl } from "../plugin/plugin.ts";
import { CHOICE_KINDS, type ChoiceKind, type PluginCatalog } from "./plugin_catalog.ts";

/** The text of a setting, and where it was set. */
export interface Written {
  /** The text. */
  readonly value: string;
  /** Where it was set: `--registry`, `MICRO_REGISTRY`, `"registry" in muon.json`. */
  readonly from: string;
}

/** Returns a setting from one source, by the name of its flag. */
export type Lookup = (flag: string) => Written | undefined;

/** The sources of settings. */
export interface Places {
  /** The command line. */
  readonly line: Lookup;
  /** Variables and the config file, in order of precedence. */
  readonly others: readonly Lookup[];
  /** Options passed in code. */
  readonly code: MeshOptions;
  /** Whether only code chooses the registry, broker and transport, as in a sandbox. */
  readonly codeOnly: boolean;
}

/** The result of {@link chooseParts}. */
export interface Choices {
  /** Options with the choices: plugins, objects passed in code, and names of strategies. */
  readonly options: MeshOptions;
  /** The flag, variable or file that set each option. Options set in code are not listed. */
  readonly from: ReadonlyMap<Setting, string>;
  /** Messages for the log about settings that override others or have no effect. */
  readonly notes: readonly string[];
}

/** The settings for one kind of implementation from one source. */
interface Layer {
  readonly place: "line" | "code" | "other";
  /** A name, or an object passed in code. */
  readonly choice?: string | object | undefined;
  readonly address?: string | undefined;
  /** Where the choice and the address were set. */
  readonly from: { readonly choice: string; readonly address: string };
}

/**
 * Chooses the implementations, and loads those that are given by path or package.
 *
 * @throws {TypeError} If a name is unknown, or an address is given twice.
 * @throws {StartError} If a module cannot be loaded.
 */
export async function chooseParts(places: Places, catalog: PluginCatalog): Promise<Choices> {
  const options: Record<string, unknown> = {};
  const from = new Map<Setting, string>();
  const notes: string[] = [];
  for (const kind of CHOICE_KINDS) {
    const layers = layersOf(kind, places, { notes, catalog });
    const winner = layers.find(({ choice }) => choice !== undefined);
    let chosen = winner?.choice;
    // The default broker depends on the registry, and a tool that only reads the registry needs no transport.
    const isLater = kind === "broker" || kind === "transport";
    if (typeof chosen === "string" || (chosen === undefined && !isLater)) {
      const found = chosen === undefined
        ? await catalog.findDefault(kind as "registry" | "selector")
        : await catalog.find(kind, chosen as string, winner!.from.choice);
      chosen = typeof found === "string" ? found : { plugin: found, settings: {} };
    }
    // An address that is set together with another name belongs to that implementation.
    const addressed = layers.filter(({ address, choice }) =>
      address !== undefined &&
      (choice === undefined || winner === undefined || nameOf(choice) === nameOf(winner.choice))
    );
    let at = addressed.at(0);
    if (at?.place === "other" && typeof chosen === "object" && !isConfigured(chosen)) {
      notes.push(`${at.from.address} has no effect: the program passes its own ${kind}, "${nameOf(chosen)}"`);
      at = undefined;
    }
    notes.push(...overridden(layers, winner, at === undefined ? [] : addressed));
    if (isConfigured(chosen)) chosen = { ...chosen, settings: { ...chosen.settings, address: at?.address } };
    if (chosen !== undefined) options[kind] = chosen;
    if (winner !== undefined && winner.place !== "code") from.set(kind, winner.from.choice);
    if (kind !== "selector") {
      // An address from code is removed if it belongs to another implementation.
      if (at !== undefined || places.code[`${kind}Address`] !== undefined) {
        options[`${kind}Address`] = at?.address;
      }
      if (at !== undefined && at.place !== "code") from.set(`${kind}Address`, at.from.address);
    } else if (at !== undefined && !isConfigured(chosen)) {
      throw new UsageError(`The selector "${nameOf(chosen)}" has no address (${at.from.address})`);
    }
  }
  return { options, from, notes };
}

/** Returns the settings from each source, in order of precedence. */
function layersOf(
  kind: ChoiceKind,
  { line, others, code, codeOnly }: Places,
  { notes, catalog }: { readonly notes: string[]; readonly catalog: PluginCatalog },
): readonly Layer[] {
  const isPlugin = (name: string) => catalog.has(kind, name);
  const written = (lookup: Lookup, place: Layer["place"]): Layer => {
    const choice = lookup(kind);
    const address = kind === "selector" ? undefined : lookup(`${kind}_address`);
    const unused = choice === undefined ? undefined : FLAGS[kind]!.unusedValues?.[choice.value];
    if (unused !== undefined) notes.push(`${choice!.from} ${choice!.value} has no effect: ${unused}`);
    return layerOf(place, { choice: unused === undefined ? choice : undefined, address, isPlugin });
  };
  const given = code[kind];
  const address = isConfigured(given) && given.settings.address !== undefined
    ? { value: String(given.settings.address), from: `the address of the option ${kind}` }
    : kind === "selector" || code[`${kind}Address`] === undefined
    ? undefined
    : { value: code[`${kind}Address`]!, from: `the option ${kind}Address` };
  const choice = given === undefined ? undefined : { value: given, from: `the option ${kind}` };
  const inCode = layerOf("code", { choice, address, isPlugin });
  if (codeOnly && kind !== "selector") {
    notes.push(...ignoredInSandbox([kind, `${kind}_address`], [line, ...others]));
    return [inCode];
  }
  const first = written(line, "line");
  const rest = others.map((lookup) => written(lookup, "other"));
  return typeof given === "object" ? [first, inCode, ...rest] : [first, ...rest, inCode];
}

/** Returns a message for each source that sets one of these flags, which a sandbox ignores. */
export function ignoredInSandbox(flags: readonly string[], sources: readonly Lookup[]): readonly string[] {
  return flags.flatMap((flag) => sources.flatMap((lookup): Written | [] => lookup(flag) ?? []))
    .map(({ from }) => `${from} has no effect: the program uses inMemory()`);
}

/** `consul:8500` is a host with its port, and not the name `consul` with an address. */
const HOST_AND_PORT = /^[^:]+:\d+(?:,[^{]*)?$/;

/** Creates a layer. The choice can be a URL: `consul://10.0.0.2:8500` is the name `consul` with an address. */
function layerOf(
  place: Layer["place"],
  { choice, address, isPlugin }: {
    readonly isPlugin: (name: string) => boolean;
    readonly choice: { readonly value: string | object; readonly from: string } | undefined;
    readonly address: Written | undefined;
  },
): Layer {
  const from = { choice: choice?.from ?? "", address: address?.from ?? choice?.from ?? "" };
  if (typeof choice?.value !== "string" || HOST_AND_PORT.test(choice.value)) {
    return { place, choice: choice?.value, address: address?.value, from };
  }
  const url = splitUrl(choice.value, isPlugin);
  if (url.address !== undefined && address !== undefined) {
    const message = `${choice.from} and ${address.from} both have an address: leave one out`;
    throw place === "code" ? new TypeError(message) : new UsageError(message);
  }
  return { place, choice: url.name, address: url.address ?? address?.value, from };
}

/** Returns messages about choices and addresses that override others. */
function overridden(
  layers: readonly Layer[],
  winner: Layer | undefined,
  [at, ...others]: readonly Layer[],
): readonly string[] {
  const notes: string[] = [];
  const shown = ({ choice, from }: Layer) => `${from.choice} ("${nameOf(choice)}")`;
  const losers = layers.filter(({ choice }) =>
    winner !== undefined && choice !== undefined && nameOf(choice) !== nameOf(winner.choice)
  );
  if (losers.length > 0) notes.push(`${shown(winner!)} overrides ${losers.map(shown).join(" and ")}`);
  const ignored = others.filter(({ address }) => address !== at!.address);
  if (ignored.length > 0) {
    notes.push(`${at!.from.address} overrides ${ignored.map(({ from }) => from.address).join(" and ")}`);
  }
  return notes;
}

function nameOf(choice: string | object | undefined): string {
  if (typeof choice === "string") return choice;
  return isConfigured(choice) ? choice.plugin.name : String((choice as { readonly name?: unknown }).name);
}
