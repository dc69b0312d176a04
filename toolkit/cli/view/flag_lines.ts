/**
 * Lists flags for `--help`.
 *
 * @module
 */

import type { OwnFlags } from "../../../plugin.ts";
import { FLAGS, seconds } from "../../../runtime/config/flag_table.ts";
import { type Command, COMMON_FLAGS } from "../command.ts";

const VALUES = {
  boolean: "",
  string: " TEXT",
  number: " N",
  duration: " TIME",
  period: " TIME",
  pairs: " K=V",
} as const;

/** Returns a line for each flag that a command has beside those of `muon help flags`. */
export function commandFlagLines({ flags, serviceFlags = [] }: Command): readonly string[] {
  return flagLines({ ...flags, ...asOwnFlags(serviceFlags), ...COMMON_FLAGS });
}

/** Returns a line for each flag. */
export function flagLines(flags: OwnFlags): readonly string[] {
  const heads = Object.entries(flags).map(([name, { type }]) => `--${name}${VALUES[type]}`);
  const width = Math.max(...heads.map((head) => head.length));
  return Object.values(flags).map(({ help, type, default: initial }, at) => {
    const shown = type === "duration" && typeof initial === "number" ? seconds(initial) : initial;
    const note = initial === undefined || help.includes("(default") ? "" : ` (default: ${shown})`;
    return `${heads[at]!.padEnd(width)}  ${help}${note}`;
  });
}

/** Describes flags of services like a command's own. */
function asOwnFlags(names: readonly string[]): OwnFlags {
  return Object.fromEntries(names.map((name) => {
    const { kind, help } = FLAGS[name]!;
    return [name, {
      type: kind === "boolean" || kind === "duration" || kind === "pairs" ? kind : "string",
      help,
    }];
  }));
}
