/**
 * Gives settings the types that their schema wants. `1.10` in a file or a variable may be a number or a version.
 *
 * @module
 */

import { dateOf } from "../../runtime/model/schema/json_input.ts";
import type { Shape } from "../../runtime/model/schema/json_shape.ts";
import { isPlainObject } from "../freeze.ts";

/** A setting as its source has typed it, and as it was written if that is known. */
interface Setting {
  readonly value: unknown;
  readonly text: string | undefined;
}

/** Returns another value that a setting may mean; `undefined` if there is none. */
export type Reading = (setting: Setting) => unknown;

const asText: Reading = ({ text }) => text;

/** What is tried, in this order, for a setting that the schema refuses. */
export const READINGS: readonly Reading[] = [
  asText,
  // As for flags.
  ({ text = "" }) => /^(?:true|1)$/i.test(text) ? true : /^(?:false|0)$/i.test(text) ? false : undefined,
  ({ value }) =>
    /^-?\d{1,155}$/.test(String(value)) && typeof value !== "object" ? BigInt(String(value)) : undefined,
  // Only if no digit is lost.
  ({ text = "" }) => /^[+-]?(?:\d{1,15}(?:\.\d*)?|\.\d+)$/.test(text) ? Number(text) : undefined,
  ({ value }) =>
    typeof value === "bigint" && String(Number(value)) === String(value) ? Number(value) : undefined,
  ({ value }) => typeof value === "string" ? dateOf(value) : undefined,
];

/** Where a value is, and how to read it. */
export interface Place {
  /** Whether it is in a protobuf message. Its fields have two names, and layers are merged by one of them. */
  readonly isMessage?: boolean | undefined;
  /** What was written for it: a text, or a tree of texts. */
  readonly texts: unknown;
  /** What the schema allows, as far as it says. */
  readonly shape: Shape | undefined;
  /** The readings that were chosen, by path. */
  readonly chosen: ReadonlyMap<string, Reading>;
  /** Its path. @default {""} */
  readonly path?: string;
}

/** Returns a value in the chosen readings. Where the schema takes only text, it is the text that was written. */
export function read(value: unknown, { texts, shape, chosen, isMessage, path = "" }: Place): unknown {
  const nameOf = (key: string): string => isMessage && shape !== undefined ? shape.nameOf(key) : key;
  const inner = (key: string | number, part: unknown, shape: Shape | undefined) =>
    read(part, {
      texts: typeof texts === "object" && texts !== null ? Reflect.get(texts, key) : undefined,
      shape,
      chosen,
      isMessage,
      path: path === "" ? nameOf(String(key)) : `${path}.${nameOf(String(key))}`,
    });
  if (Array.isArray(value)) return value.map((item, at) => inner(at, item, shape?.item(at)));
  if (isPlainObject(value)) {
    // If a layer has both names of a field, that of the generated type wins.
    const entries = Object.entries(value).filter(([key]) =>
      nameOf(key) === key || !Object.hasOwn(value, nameOf(key))
    );
    return Object.fromEntries(
      entries.map(([key, part]) => [nameOf(key), inner(key, part, shape?.field(key) ?? shape?.others)]),
    );
  }
  // A schema that converts to text refuses nothing, and would turn 1.10 into "1.1".
  const takesOnlyText = shape?.isAny === false &&
    [...shape.types].filter((type) => type !== "null").join() === "string";
  const reading = chosen.get(path) ?? (takesOnlyText ? asText : undefined);
  return reading?.({ value, text: typeof texts === "string" ? texts : undefined }) ?? value;
}
