/**
 * Parses the command line.
 *
 * @module
 */

import type { Written } from "./setting_source.ts";
import type { OwnFlags } from "../../base/model/custom_flags.ts";
import { withReason } from "../../base/model/errors.ts";
import { didYouMean } from "../../base/util/suggest.ts";
import { FLAGS } from "./flag_table.ts";
import { type FlagKind, type Given, isList, isSwitch, kindOf, parseValue } from "./flag_values.ts";
import { CHOICE_KINDS, type ChoiceKind, type PluginCatalog } from "../plugin_catalog.ts";
import { UsageError } from "./usage_error.ts";

/** A parsed command line. */
export interface Line {
  /** The values of the flags on the command line, by flag name. */
  readonly given: ReadonlyMap<string, Given>;
  /** Arguments that are not flags. */
  readonly words: readonly string[];
}

/** A command line without flags or arguments, for a process that does not read its real command line. */
export const EMPTY_LINE: Line = { given: new Map(), words: [] };

/**
 * Whether a command line asks for help. Help is shown even if other arguments or variables are wrong, because the user
 * may be looking for the right ones.
 */
export function asksForHelp(args: readonly string[]): boolean {
  return argsBeforeDoubleDash(args).some((word) => /^(?:-h|--help(?:=true|=1)?)$/.test(word));
}

/** Whether a command line asks a service to describe its methods and then exit. */
export function asksForDescription(args: readonly string[]): boolean {
  return argsBeforeDoubleDash(args).includes("--describe");
}

/** Whether the command line asks for the `.proto` files of the services, as `muon proto` does. */
export function asksForProto(args: readonly string[]): boolean {
  return argsBeforeDoubleDash(args).includes("--describe=proto");
}

/** Returns the arguments among which flags can be: those before `--`. */
export function argsBeforeDoubleDash(args: readonly string[]): readonly string[] {
  const doubleDashIndex = args.indexOf("--");
  return doubleDashIndex < 0 ? args : args.slice(0, doubleDashIndex);
}

/** A flag or another argument on a command line. */
export interface Token {
  /** Its position among the arguments. */
  readonly index: number;
  /** The flag as it was typed, without its value: `--registry-address`. `undefined`: this argument is no flag. */
  readonly flag?: string;
  /** The flag's name, with underscores: `registry_address`. It is empty for a flag with only one dash. */
  readonly name?: string;
  /** The flag's value, or the argument. */
  readonly value: string | undefined;
}

/**
 * Matches a flag, also a mistyped one with one dash: `-v`, `-json`. Any other word with one dash is a value, such as a
 * negative number or a random id.
 */
const FLAG_PATTERN = /^--|^-(?:[A-Z]|[a-z][a-z_-]*)(?:=|$)/;

/**
 * Splits the arguments before `--` into flags with their values, and other arguments.
 *
 * @param isFollowedByValue Whether a flag without `=` takes the next argument, unless that is a flag, too.
 */
export function tokensOf(
  args: readonly string[],
  isFollowedByValue: (name: string, index: number) => boolean,
): Token[] {
  const isFlag = (word: string): boolean => FLAG_PATTERN.test(word);
  const words = argsBeforeDoubleDash(args);
  const tokens: Token[] = [];
  for (let next = 0; next < words.length;) {
    const index = next++;
    const word = words[index]!;
    if (!isFlag(word)) {
      tokens.push({ index, value: word });
      continue;
    }
    const flag = word.split("=", 1)[0]!;
    const name = flag.startsWith("--") ? flag.slice(2).replaceAll("-", "_") : "";
    if (flag !== word) tokens.push({ index, flag, name, value: word.slice(flag.length + 1) });
    else {
      const takesNext = next < words.length && !isFlag(words[next]!) && isFollowedByValue(name, index);
      tokens.push({ index, flag, name, value: takesNext ? words[next++] : undefined });
    }
  }
  return tokens;
}

/** Returns whether one of muon's flags takes a value, or `undefined` if muon has no such flag. */
export function takesValue(name: string): boolean | undefined {
  return Object.hasOwn(FLAGS, name) ? !isSwitch(FLAGS[name]!.kind) : undefined;
}

/** Finds the first value of a flag, on a command line that has not been validated yet. */
export function findFlag(args: readonly string[], name: string): Written | undefined {
  const foundFlags = findFlags(args, name);
  return foundFlags && { value: foundFlags.values[0]!, from: foundFlags.from };
}

/** Like {@link findFlag}, for a flag that may be repeated. */
export function findFlags(args: readonly string[], name: string): Given | undefined {
  const values = tokensOf(args, () => true).flatMap((token): string | string[] =>
    token.name === name ? token.value ?? [] : []
  );
  return values.length === 0 ? undefined : { values, from: `--${name}` };
}

/** Converts muon's flags on a validated command line into the equivalent `MUON_*` environment variables. */
export function flagsAsVariables(args: readonly string[]): Readonly<Record<string, string>> {
  const variables: Record<string, string> = {};
  for (const { name = "", value = "true" } of tokensOf(args, (name) => takesValue(name) === true)) {
    if (!Object.hasOwn(FLAGS, name)) continue;
    const variableName = `MUON_${name.toUpperCase()}`;
    variables[variableName] = variables[variableName] === undefined
      ? value
      : `${variables[variableName]},${value}`;
  }
  return variables;
}

/** Parses all flags of a command line, and checks their names. */
export function parseLine(
  args: readonly string[],
  { options, known: builtInFlags }: {
    readonly options: {
      readonly own?: OwnFlags;
      readonly catalog: Pick<PluginCatalog, "flags" | "names">;
      readonly words?: boolean;
    };
    readonly known: readonly string[];
  },
): Line {
  const kindsByFlag = new Map<string, FlagKind>([["help", "boolean"]]);
  for (const name of builtInFlags) kindsByFlag.set(name, FLAGS[name]!.kind);
  for (const [name, flag] of Object.entries(options.own ?? {})) kindsByFlag.set(name, kindOf(flag));
  for (const [name, { flag }] of options.catalog.flags) kindsByFlag.set(name, kindOf(flag));

  const flagArguments = argsBeforeDoubleDash(args);
  const valuesByFlag = new Map<string, string[]>();
  const words: string[] = [];
  const tokens = tokensOf(args, (name) => !isSwitch(kindsByFlag.get(name)));
  for (const { index, flag: flagAsTyped, name = "", value } of tokens) {
    if (flagAsTyped === undefined) {
      words.push(value!);
      continue;
    }
    const flagKind = kindsByFlag.get(name);
    if (flagKind === undefined) {
      if (name.startsWith("no_") && isSwitch(kindsByFlag.get(name.slice(3)))) {
        throw unknownFlagError(`${flagAsTyped}: write --${name.slice(3)}=false`);
      }
      const suggestion = didYouMean(
        flagAsTyped.replace(/^-+/, "--"),
        [...kindsByFlag.keys()].map((one) => `--${one}`),
      );
      const [choiceKind] = name.split("_");
      const pluginHint =
        suggestion === "" && kindsByFlag.has(choiceKind!) && CHOICE_KINDS.includes(choiceKind as ChoiceKind)
          ? ` If it belongs to a ${choiceKind}, name that, too: --${choiceKind} NAME ${flagAsTyped}.`
          : "";
      throw unknownFlagError(`${flagAsTyped}${suggestion || "."}${pluginHint} See --help`);
    }
    const values = valuesByFlag.get(name) ?? [];
    valuesByFlag.set(name, values);
    const nextWord = flagArguments[index + 1];
    if (value !== undefined) values.push(value);
    else if (!isSwitch(flagKind)) {
      const { names } = options.catalog;
      const choices = Object.hasOwn(names, name) ? names[name as ChoiceKind] : flagKind;
      throw new UsageError(missingValueMessage(flagAsTyped, { choices, next: nextWord }));
    } else if (nextWord === "true" || nextWord === "false") {
      // Reject `--flag false`: the flag would be set to true, and `false` would be a separate argument.
      throw new UsageError(`The value of ${flagAsTyped} comes after "=": write --${name}=${nextWord}`);
    } else values.push("true");
  }
  words.push(...args.slice(flagArguments.length + 1));

  if (words.length > 0 && options.words !== true) {
    throw new UsageError(
      `Unexpected ${JSON.stringify(words[0])} on the command line: only flags are known; see --help`,
    );
  }
  const flagValues = new Map<string, Given>();
  for (const [name, flagKind] of kindsByFlag) {
    const values = valuesByFlag.get(name);
    if (values === undefined) continue;
    if (values.length > 1 && !isList(flagKind)) {
      const quotedValues = values.map((value) => JSON.stringify(value)).join(", then ");
      throw new UsageError(`--${name} is given ${values.length} times: ${quotedValues}`);
    }
    flagValues.set(name, { values, from: `--${name}` });
  }
  // A valid `--help` was handled before parsing. Parse its value only to reject an invalid one, such as `--help=x`.
  const helpFlagValue = flagValues.get("help");
  if (helpFlagValue !== undefined) parseValue("boolean", helpFlagValue.values, helpFlagValue.from);
  return { given: flagValues, words };
}

function missingValueMessage(
  flag: string,
  { choices, next }: { readonly choices: FlagKind | undefined; readonly next: string | undefined },
): string {
  const valueHint = Array.isArray(choices) ? `it must be one of ${choices.join(", ")}` : "see --help";
  const dashHint = next === undefined || next.startsWith("--")
    ? ""
    : `; a value that starts with "-" is written ${flag}=${next}`;
  return `${flag} has no value: ${valueHint}${dashHint}`;
}

function unknownFlagError(flagAndAdvice: string): UsageError {
  return withReason(new UsageError(`Unknown flag ${flagAndAdvice}`), "unknown_flag");
}
