/**
 * Converts settings to the types that their schema expects. For example, `1.10` in a variable may be a number
 * or a version string.
 *
 * @module
 */

import { dateOf } from "../../../runtime/base/schema/json_input.ts";
import type { Shape } from "../../../runtime/base/schema/json_shape.ts";
import { isPlainObject } from "../../shared/freeze.ts";

/** A setting's parsed value, and what a person has written. */
interface Setting {
  readonly value: unknown;
  /** The text of a variable, or the value in a file. `undefined` for a setting from the store. */
  readonly written: unknown;
}

/** A conversion: returns another value that a setting may mean, or `undefined` if the conversion does not apply. */
export type SettingConversion = (setting: Setting) => unknown;

const asText: SettingConversion = ({ written }) => typeof written === "string" ? written : undefined;

/** The conversions that are tried, in this order, for a setting that the schema refuses. */
export const SETTING_CONVERSIONS: readonly SettingConversion[] = [
  asText,
  // Convert to a boolean, accepting the same texts as flags do.
  ({ written }) =>
    matches(written, /^(?:true|1)$/i) ? true : matches(written, /^(?:false|0)$/i) ? false : undefined,
  ({ value }) =>
    /^-?\d{1,155}$/.test(String(value)) && typeof value !== "object" ? BigInt(String(value)) : undefined,
  // Convert to a number, but only if no digit is lost.
  ({ written }) => matches(written, /^[+-]?(?:\d{1,15}(?:\.\d*)?|\.\d+)$/) ? Number(written) : undefined,
  ({ value }) =>
    typeof value === "bigint" && String(Number(value)) === String(value) ? Number(value) : undefined,
  ({ value }) => typeof value === "string" ? dateOf(value) : undefined,
];

function matches(written: unknown, pattern: RegExp): boolean {
  return typeof written !== "object" && pattern.test(String(written));
}

/** The position of a value within the settings, and how to convert it. */
export interface ConversionContext {
  /**
   * Whether the value is in a protobuf message. Each field of a message has two names, and layers must use the same
   * name to be merged.
   */
  readonly isMessage?: boolean | undefined;
  /** The value as a person has written it. */
  readonly written: unknown;
  /** The name of the layer, for errors. */
  readonly source: string;
  /** What the schema allows at this position, if that is known. */
  readonly shape: Shape | undefined;
  /** The conversions that were chosen, by path. */
  readonly chosen: ReadonlyMap<string, SettingConversion>;
  /** The value's path. @default {""} */
  readonly path?: string;
}

/**
 * Applies the chosen conversions to a value and everything in it. Where the schema accepts only strings, the result is
 * the original text.
 *
 * @throws {Error} If a file has a number or a boolean there, whose original text is lost.
 */
export function convertSettings(
  value: unknown,
  { written, source, shape, chosen, isMessage, path = "" }: ConversionContext,
): unknown {
  const nameOf = (key: string): string => isMessage && shape !== undefined ? shape.nameOf(key) : key;
  const convertChild = (key: string | number, child: unknown, shape: Shape | undefined) =>
    convertSettings(child, {
      written: typeof written === "object" && written !== null ? Reflect.get(written, key) : undefined,
      source,
      shape,
      chosen,
      isMessage,
      path: path === "" ? nameOf(String(key)) : `${path}.${nameOf(String(key))}`,
    });
  if (Array.isArray(value)) return value.map((item, index) => convertChild(index, item, shape?.item(index)));
  if (isPlainObject(value)) {
    // If a layer has both names of a protobuf field, the name in the generated type wins.
    const entries = Object.entries(value).filter(([key]) =>
      nameOf(key) === key || !Object.hasOwn(value, nameOf(key))
    );
    return Object.fromEntries(
      entries.map((
        [key, child],
      ) => [nameOf(key), convertChild(key, child, shape?.field(key) ?? shape?.others)]),
    );
  }
  // Use the original text if the schema takes only strings. A schema that coerces to a string refuses nothing, and
  // would turn 1.10 into "1.1".
  const takesOnlyText = shape?.isAny === false &&
    [...shape.types].filter((type) => type !== "null").join() === "string";
  // A protobuf message converts nothing by itself, and its enums take numbers, too.
  if (takesOnlyText && !isMessage && ["number", "bigint", "boolean"].includes(typeof written)) {
    throw new Error(`The setting ${path} (${source}) must be a string: write it in quotes`);
  }
  const conversion = chosen.get(path) ?? (takesOnlyText ? asText : undefined);
  return conversion?.({ value, written }) ?? value;
}
