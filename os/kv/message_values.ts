/**
 * How a bucket stores protobuf messages: as JSON in the shape of their generated types. JSON lacks three kinds of their
 * values. A 64-bit integer is stored as a number if that is exact, and otherwise as a string of digits. Bytes are
 * stored as base64, and a non-finite number as its name. The schema of a message reads all of these.
 *
 * @module
 */

import { typeOf } from "../../runtime/codec/codec.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { decodedJson, parseStored, StoredValueValidator } from "../../runtime/base/schema/converted_json.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { isBytes, toBase64 } from "../../runtime/base/util/bytes.ts";
import { isJsonOrDates } from "../../runtime/base/util/json.ts";

type Fields = Readonly<Record<string, unknown>>;
type Path = readonly string[];

/** Whether a value is a complete message of protobuf-es. */
export function isProtobufMessage(value: unknown): value is Fields {
  return typeof value === "object" && typeof (value as Fields | null)?.$typeName === "string";
}

/**
 * Whether two protobuf messages, or two parts of messages, have the same values. A field that is `undefined` counts as
 * not set.
 */
export function isSameMessagePart(a: unknown, b: unknown): boolean {
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return Object.is(a, b);
  if (isBytes(a) || isBytes(b)) return isBytes(a) && isBytes(b) && toBase64(a) === toBase64(b);
  return Array.isArray(a) === Array.isArray(b) &&
    Object.keys({ ...a, ...b }).every((key) => isSameMessagePart((a as Fields)[key], (b as Fields)[key]));
}

/**
 * Serializes a value as JSON for a bucket with this schema. Returns `undefined` where `JSON.stringify` does.
 *
 * @param key The full key, including the bucket's name, for error messages.
 * @throws {MuonError} `invalid_argument`, if the schema refuses a `NaN` or an infinity, which JSON would turn into `null`.
 * @throws {TypeError} For a bigint outside of a protobuf message.
 */
export function toStoredJson(
  schema: StandardSchemaV1,
  value: unknown,
  key: string,
): string | Promise<string> {
  const convert = typeOf(schema)?.objectForm;
  if (convert !== undefined) {
    const json = losslessJsonOf(value);
    if (json === undefined) return json;
    // Convert a message that was given in protobuf's JSON format to the shape of its generated type, so that queries
    // find it.
    const givenValue = JSON.parse(json);
    const convertedValue = convert(givenValue);
    return convertedValue === givenValue ? json : losslessJsonOf(convertedValue);
  }
  const unsupportedPaths = isJsonOrDates(value, LIMITS.maxDepth) ? [] : pathsTo(isUnsupportedByJson, value);
  return unsupportedPaths.length === 0
    ? JSON.stringify(value)
    : jsonWithMessages(schema, value, { paths: unsupportedPaths, key });
}

/**
 * Serializes a value that contains bigints, bytes or non-finite numbers. Their special encodings are used only inside
 * protobuf messages. Any schema may contain a message's schema, and only the schema's output shows whether and where it
 * does.
 */
async function jsonWithMessages(
  schema: StandardSchemaV1,
  value: unknown,
  { paths, key }: { readonly paths: readonly Path[]; readonly key: string },
): Promise<string> {
  const parts = paths.map((path) => ({ path, part: partAt(value, path) }));
  // Serialize both versions of the JSON now, because the caller may change the value while the schema runs.
  const plainJson = new Promise<string>((resolve) => resolve(JSON.stringify(value)));
  plainJson.catch(() => {});
  try {
    const json = losslessJsonOf(value);
    const result = await parseStored(schema, decodedJson(json));
    if (
      result.issues === undefined && "value" in result &&
      paths.every((path) => isRestored(result.value, path))
    ) return json;
  } catch {
    // Fall back to plain JSON, because a transform may throw for an encoding that it does not know.
  }
  const json = await plainJson.catch((cause) => {
    const path = parts.find(({ part }) => typeof part === "bigint")?.path;
    if (path === undefined) throw cause;
    const problem = `${path.join(".") || "it"} is a bigint, which JSON lacks. Store it as a text or a number`;
    throw new TypeError(`Cannot store the value of ${key}: ${problem}`, { cause });
  });
  const nonFiniteNumbers = parts.filter(({ part }) => typeof part === "number");
  if (nonFiniteNumbers.length === 0) return json;
  // Check only the non-finite numbers that do not read back. A schema may itself turn `null` into an infinity, which
  // `update` then writes back.
  const parsedValue = Object(await parseStored(schema, decodedJson(json))).value;
  const lostNumbers = nonFiniteNumbers.filter(({ path, part }) =>
    !Object.is(partAt(parsedValue, path), part)
  );
  const parseAgain = (): unknown => lostNumbers.reduce(withPart, JSON.parse(json));
  if (lostNumbers.length > 0) {
    await new StoredValueValidator(schema, `value of ${key}`).validate({
      value: parseAgain(),
      again: parseAgain,
    });
  }
  return json;
}

function partAt(value: unknown, path: Path): unknown {
  return path.reduce((parentObject, name) => Object(parentObject)[name], value);
}

/** Puts an original part back into a value that has been through JSON. */
function withPart(value: unknown, { path, part }: { readonly path: Path; readonly part: unknown }): unknown {
  if (path.length === 0) return part;
  const parentObject = Object(partAt(value, path.slice(0, -1)));
  if (Object.hasOwn(parentObject, path.at(-1)!)) parentObject[path.at(-1)!] = part;
  return value;
}

/** Works like `JSON.stringify`, but also encodes bigints, bytes and non-finite numbers. */
export function losslessJsonOf(value: unknown): string {
  // Avoid the replacer if possible, because it makes `JSON.stringify` several times slower.
  if (isJsonOrDates(value, LIMITS.maxDepth)) return JSON.stringify(value);
  return JSON.stringify(value, function (this: Fields, key: string, part: unknown): unknown {
    // Read the original value from its holder, because `toJSON` of a `Buffer` has already been applied to `part`.
    const originalValue = this[key];
    if (isBytes(originalValue)) return toBase64(originalValue);
    if (typeof part === "bigint") return Number.isSafeInteger(Number(part)) ? Number(part) : String(part);
    return typeof part === "number" && !Number.isFinite(part) ? String(part) : part;
  });
}

function isUnsupportedByJson(value: unknown): boolean {
  return typeof value === "bigint" || isBytes(value) || typeof value === "number" && !Number.isFinite(value);
}

/**
 * Returns a hint for the error message about a value that contains bytes, which JSON has turned into objects. Returns
 * "" if there are no bytes.
 */
export function bytesErrorHintOf(value: unknown): string {
  return pathsTo(isBytes, value).length === 0 ? "" : " without its bytes (store them as base64 text),";
}

/** Returns the paths at which a value has an invalid `Date`, which JSON turns into `null`. */
export function invalidDatePathsOf(value: unknown): Path[] {
  if (isJsonOrDates(value, LIMITS.maxDepth)) return [];
  return pathsTo((part) => part instanceof Date && Number.isNaN(part.getTime()), value);
}

/**
 * Checks what a read would return at the paths from {@link invalidDatePathsOf}. A coercing schema turns `null` into 1970,
 * which is refused. Any other date is a fallback that the program has chosen.
 *
 * @throws {MuonError} `invalid_argument`, if an invalid date would be read back as 1970.
 */
export function checkInvalidDates(paths: readonly Path[], parsedValue: unknown, key: string): void {
  for (const path of paths) {
    const part = partAt(parsedValue, path);
    if (!(part instanceof Date) || part.getTime() !== 0) continue;
    const problem = `${path.join(".") || "it"} is an invalid Date, which would read back as ${part.toJSON()}`;
    throw new MuonError("invalid_argument", `Cannot store the value of ${key}: ${problem}`, {
      id: "muon.kv",
    });
  }
}

/**
 * Returns the paths of all parts of a value that satisfy a test. `ancestors` has the enclosing objects, because a value
 * may contain itself.
 */
function pathsTo(
  isWanted: (part: unknown) => boolean,
  value: unknown,
  ancestors: readonly unknown[] = [],
): Path[] {
  if (isWanted(value)) return [[]];
  if (typeof value !== "object" || value === null || ancestors.includes(value)) return [];
  // Do not look inside an object with `toJSON`, because that method decides what is stored.
  if (typeof (value as Fields).toJSON === "function") return [];
  const ancestorsOfParts = [...ancestors, value];
  return Object.entries(value).flatMap(([key, part]) =>
    pathsTo(isWanted, part, ancestorsOfParts).map((path) => [key, ...path])
  );
}

/** Whether the part at a path is inside a protobuf message, and the schema has restored its original type. */
function isRestored(parsedValue: unknown, path: Path): boolean {
  let isInMessage = false;
  for (const key of path) {
    isInMessage ||= isProtobufMessage(parsedValue);
    parsedValue = Object(parsedValue)[key];
  }
  return isInMessage && isUnsupportedByJson(parsedValue);
}
