/**
 * Lists flags for `--help`.
 *
 * @module
 */

import type { OwnFlags } from "../../../plugin.ts";
import { FLAG_HELP, seconds } from "../../../runtime/config/help.ts";
import { FLAGS } from "../../../runtime/config/settings.ts";
import { type Command, COMMON_FLAGS } from "../command.ts";

const VALUE_PLACEHOLDERS = {
  boolean: "",
  string: " TEXT",
  number: " N",
  duration: " TIME",
  period: " TIME",
  retention: " TIME",
  pairs: " K=V",
} as const;

/** Returns a help line for each flag that a command has in addition to those of `muon help flags`. */
export function commandFlagLines({ flags, serviceFlags = [] }: Command): readonly string[] {
  return flagLines({ ...flags, ...asOwnFlags(serviceFlags), ...COMMON_FLAGS });
}

/** Returns a help line for each flag. */
export function flagLines(flags: OwnFlags): readonly string[] {
  const usageTexts = Object.entries(flags).map(([name, { type }]) => `--${name}${VALUE_PLACEHOLDERS[type]}`);
  const usageWidth = Math.max(...usageTexts.map((usage) => usage.length));
  return Object.values(flags).map(({ help: helpText, type, default: defaultValue }, index) => {
    const shownDefault = type === "duration" && typeof defaultValue === "number"
      ? seconds(defaultValue)
      : defaultValue;
    const defaultText = defaultValue === undefined || helpText.includes("(default")
      ? ""
      : ` (default: ${shownDefault})`;
    return `${usageTexts[index]!.padEnd(usageWidth)}  ${helpText}${defaultText}`;
  });
}

/** Converts service flags to the format of a command's own flags. */
function asOwnFlags(serviceFlagNames: readonly string[]): OwnFlags {
  return Object.fromEntries(serviceFlagNames.map((name) => {
    const { kind } = FLAGS[name]!;
    const [helpText] = FLAG_HELP[name]!;
    return [name, {
      type: kind === "parts"
        ? "boolean"
        : kind === "boolean" || kind === "duration" || kind === "pairs"
        ? kind
        : "string",
      help: helpText,
    }];
  }));
}
