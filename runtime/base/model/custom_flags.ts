/**
 * Flags that programs and plugins add to muon's own.
 *
 * @module
 */

/** A flag of a program or a plugin. */
export interface OwnFlag {
  /**
   * Type of the value. A `duration` is written as `500ms` or `5s` and returned in ms, at most what a timer takes (24
   * days). A `period` is the same without a limit. A `retention` is a period after which data is deleted, so it needs
   * a unit. `pairs` are written as `key=value`, can be repeated, and are returned as an object.
   */
  readonly type: "boolean" | "string" | "number" | "duration" | "period" | "retention" | "pairs";
  /** Text for `--help`. */
  readonly help: string;
  /** Environment variable that also sets it. Unlike muon's flags, it has no variable `MUON_…` by itself. @default {none} */
  readonly env?: string;
  /** Value if the flag is not set. @default {false for a boolean, else undefined} */
  readonly default?: boolean | string | number | Readonly<Record<string, string>>;
}

/** Flags by name: lower case, with `_`. */
export type OwnFlags = Readonly<Record<string, OwnFlag>>;

type Types = {
  readonly boolean: boolean;
  readonly string: string;
  readonly number: number;
  readonly duration: number;
  readonly period: number;
  readonly retention: number;
  readonly pairs: Readonly<Record<string, string>>;
};

type Absent<F extends OwnFlag> = F["type"] extends "boolean" ? never
  : F extends { readonly default: NonNullable<OwnFlag["default"]> } ? never
  : undefined;

/** The values of flags, by name. */
export type OwnFlagValues<F extends OwnFlags> = {
  readonly [K in keyof F]: Types[F[K]["type"]] | Absent<F[K]>;
};

/** Returns the JavaScript type of a flag's value, as `typeof` does. */
export function typeOfFlag({ type }: OwnFlag): "boolean" | "string" | "number" | "object" {
  if (type === "duration" || type === "period" || type === "retention") return "number";
  return type === "pairs" ? "object" : type;
}
