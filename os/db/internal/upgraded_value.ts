/**
 * Computes the value that `rewrite` stores: the given JSON, plus the fields that the schema adds. No stored value is
 * replaced by another, such as the fallback of a `catch`.
 *
 * @module
 */

import type { StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";
import { readValueOf, withAlternatives } from "../../kv/alternatives.ts";
import {
  foldText,
  isPlainObjectOrArray,
  isRecord,
  isSameValue,
  type StoredValue,
} from "../../kv/stored_value.ts";

/** The path that all added fields share in the first round. Random defaults read the same only if all are stored. */
const ADDED_FIELDS = "added";

/**
 * Returns a stored value with the schema's defaults.
 *
 * @param options `respells`: whether to also store the schema's spelling of a value, such as its lower case.
 * @throws {MuonError} `invalid_argument`, if the value does not fit the schema.
 */
export async function upgradeStoredValue(
  schema: StandardSchemaV1,
  json: string,
  { key, respells }: { readonly key: string; readonly respells: boolean },
): Promise<StoredValue> {
  const read = await readValueOf(schema, json, `value of ${key}`);
  let value: StoredValue = { json, stored: JSON.parse(json), read };
  for (const round of [ADDED_FIELDS, "each"]) {
    const { stored } = value;
    value = await withAlternatives(
      schema,
      value,
      (takes) =>
        withReadParts(
          { stored, read, path: "" },
          (path, isAdded) =>
            round === ADDED_FIELDS ? isAdded && takes(ADDED_FIELDS) : (isAdded || respells) && takes(path),
        ),
    );
  }
  return { ...value, isInput: !isSameValue(value.stored, read) };
}

/** Returns a stored part with those of its missing fields and other spellings that `takes` accepts. */
function withReadParts(
  { stored, read, path }: { readonly stored: unknown; readonly read: unknown; readonly path: string },
  takes: (path: string, isAdded: boolean) => boolean,
): unknown {
  if (Array.isArray(stored) && Array.isArray(read) && stored.length === read.length) {
    return stored.map((item, index) =>
      withReadParts({ stored: item, read: read[index], path: `${path}[]` }, takes)
    );
  }
  if (isRecord(stored) && isRecord(read)) {
    // Never store `$typeName`: it would suggest that a stored protobuf message has all its fields.
    const fields = Object.keys(read).filter((name) => name !== "$typeName").map((name) => {
      const field = Object.hasOwn(stored, name) ? stored[name] : undefined;
      return [name, withReadParts({ stored: field, read: read[name], path: `${path}.${name}` }, takes)];
    });
    return { ...stored, ...Object.fromEntries(fields) };
  }
  const isAdded = stored === undefined;
  return isStorable(read) && (isAdded || isOtherSpelling(stored, read)) && takes(path, isAdded)
    ? read
    : stored;
}

/** Whether the schema's output is the stored value in another spelling, as 5 is for "5", or "ann" for "Ann". */
function isOtherSpelling(stored: unknown, read: unknown): boolean {
  if (stored === read || typeof stored === "object") return false;
  if (!(read instanceof Date)) {
    return typeof read !== "object" && foldText(`${stored}`) === foldText(`${read}`);
  }
  return read.toJSON() !== stored && read.getTime() === new Date(stored as string).getTime();
}

/**
 * Whether a value consists only of plain JSON data and valid dates. Other class instances are not stored, because their
 * JSON may omit their state, as the JSON of a secret does.
 */
function isStorable(value: unknown): boolean {
  if (isPlainObjectOrArray(value)) {
    return Object.values(value).every((part) => part === undefined || isStorable(part));
  }
  return value === null || typeof value === "string" || typeof value === "boolean" ||
    Number.isFinite(value instanceof Date ? value.getTime() : value);
}
