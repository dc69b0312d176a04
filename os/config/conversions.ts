/**
 * Converts settings to the types that their schema expects. For example, `1.10` in a file or a variable may be a number
 * or a version string.
 *
 * @module
 */

import { dateOf } from "../../runtime/model/schema/json_input.ts";
import type { Shape } from "../../runtime/model/schema/json_shape.ts";
import { isPlainObject } from "../freeze.ts";

/** A setting's parsed value, and its original text if that is known. */
interface Setting {
  readonly value: unknown;
  readonly text: string | undefined;
}

/** A conversion: returns another value that a setting may mean, or `undefined` if the conversion does not apply. */
export type SettingConversion = (setting: Setting) => unknown;

const asText: SettingConversion = ({ text }) => text;

/** The conversions that are tried, in this order, for a setting that the schema refuses. */
export const SETTING_CONVERSIONS: readonly SettingConversion[] = [
  asText,
  // Convert to a boolean, accepting the same texts as flags do.
  ({ text = "" }) => /^(?:true|1)$/i.test(text) ? true : /^(?:false|0)$/i.test(text) ? false : undefined,
  ({ value }) =>
    /^-?\d{1,155}$/.test(String(value)) && typeof value !== "object" ? BigInt(String(value)) : undefined,
  // Convert to a number, but only if no digit is lost.
  ({ text = "" }) => /^[+-]?(?:\d{1,15}(?:\.\d*)?|\.\d+)$/.test(text) ? Number(text) : undefined,
  ({ value }) =>
    typeof value === "bigint" && String(Number(value)) === String(value) ? Number(value) : undefined,
  ({ value }) => typeof value === "string" ? dateOf(value) : undefined,
];

/** The position of a value within the settings, and how to convert it. */
export interface ConversionContext {
  /**
   * Whether the value is in a protobuf message. Each field of a message has two names, and layers must use the same
   * name to be merged.
   */
  readonly isMessage?: boolean | undefined;
  /** The value's original text, or a tree of texts if the value is nested. */
  readonly texts: unknown;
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
 */
export function convertSettings(
  value: unknown,
  { texts, shape, chosen, isMessage, path = "" }: ConversionContext,
): unknown {
  const nameOf = (key: string): string => isMessage && shape !== undefined ? shape.nameOf(key) : key;
  const convertChild = (key: string | number, child: unknown, shape: Shape | undefined) =>
    convertSettings(child, {
      texts: typeof texts === "object" && texts !== null ? Reflect.get(texts, key) : undefined,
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
  const conversion = chosen.get(path) ?? (takesOnlyText ? asText : undefined);
  return conversion?.({ value, text: typeof texts === "string" ? texts : undefined }) ?? value;
}
