/**
 * How a bucket keeps protobuf messages. They are stored as JSON in the form of their generated types. JSON lacks three kinds
 * of their values: a 64-bit integer is a number if that is exact and otherwise its digits, bytes are base64, and a number that
 * is not finite is its name. The schema of a message reads all of these.
 *
 * @module
 */

import { typeOf } from "../../runtime/codec/codec.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { LIMITS } from "../../runtime/model/policy.ts";
import { decodedJson, parseStored, StoredForms } from "../../runtime/model/schema/converted_json.ts";
import type { StandardSchemaV1 } from "../../runtime/model/schema/schema.ts";
import { isBytes, toBase64 } from "../../runtime/util/bytes.ts";
import { isJsonValue } from "../../runtime/util/json.ts";

type Parts = Readonly<Record<string, unknown>>;
type Path = readonly string[];

/** Whether a value is a complete message of protobuf-es. */
export function isMessage(value: unknown): value is Parts {
  return typeof value === "object" && typeof (value as Parts | null)?.$typeName === "string";
}

/** Whether two messages, or two parts of messages, have the same values. A field that is `undefined` is not set. */
export function isSamePart(a: unknown, b: unknown): boolean {
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return Object.is(a, b);
  if (isBytes(a) || isBytes(b)) return isBytes(a) && isBytes(b) && toBase64(a) === toBase64(b);
  return Array.isArray(a) === Array.isArray(b) &&
    Object.keys({ ...a, ...b }).every((key) => isSamePart((a as Parts)[key], (b as Parts)[key]));
}

/**
 * Returns the JSON of a value for a bucket with a schema; `undefined` as `JSON.stringify` does.
 *
 * @param key The key with its bucket, for errors.
 * @throws {MuonError} `invalid_argument`, if the schema refuses a `NaN` or an infinity, which JSON would turn into `null`.
 * @throws {TypeError} For a bigint outside of a message.
 */
export function jsonFor(schema: StandardSchemaV1, value: unknown, key: string): string | Promise<string> {
  const convert = typeOf(schema)?.objectForm;
  if (convert !== undefined) {
    const json = exactJson(value);
    if (json === undefined) return json;
    // Queries then find a message that has come in protobuf's JSON form.
    const given = JSON.parse(json);
    const converted = convert(given);
    return converted === given ? json : exactJson(converted);
  }
  const paths = isJsonValue(value, LIMITS.maxDepth) ? [] : pathsTo(isLacking, value);
  return paths.length === 0 ? JSON.stringify(value) : jsonWithMessages(schema, value, { paths, key });
}

/** Another schema may contain that of a message. Only its result shows that, and where. */
async function jsonWithMessages(
  schema: StandardSchemaV1,
  value: unknown,
  { paths, key }: { readonly paths: readonly Path[]; readonly key: string },
): Promise<string> {
  const parts = paths.map((path) => ({ path, part: partAt(value, path) }));
  // Both texts are made now, because the caller may change the value while the schema runs.
  const plain = new Promise<string>((resolve) => resolve(JSON.stringify(value)));
  plain.catch(() => {});
  try {
    const json = exactJson(value);
    const result = await parseStored(schema, decodedJson(json));
    if (result.issues === undefined && paths.every((path) => isRestored(result.value, path))) return json;
  } catch {
    // A transform may throw for a form that it does not know.
  }
  const json = await plain.catch((cause) => {
    const path = parts.find(({ part }) => typeof part === "bigint")?.path;
    if (path === undefined) throw cause;
    const problem = `${path.join(".") || "it"} is a bigint, which JSON lacks. Store it as a text or a number`;
    throw new TypeError(`Cannot store the value of ${key}: ${problem}`, { cause });
  });
  const numbers = parts.filter(({ part }) => typeof part === "number");
  if (numbers.length === 0) return json;
  // A schema may itself turn `null` into an infinity, which `update` then writes back.
  const read = Object(await parseStored(schema, decodedJson(json))).value;
  const lost = numbers.filter(({ path, part }) => !Object.is(partAt(read, path), part));
  const again = (): unknown => lost.reduce(withPart, JSON.parse(json));
  if (lost.length > 0) await new StoredForms(schema, `value of ${key}`).validate({ value: again(), again });
  return json;
}

function partAt(value: unknown, path: Path): unknown {
  return path.reduce((outer, name) => Object(outer)[name], value);
}

/** Puts a part back into a value that JSON has changed. */
function withPart(value: unknown, { path, part }: { readonly path: Path; readonly part: unknown }): unknown {
  if (path.length === 0) return part;
  const outer = Object(partAt(value, path.slice(0, -1)));
  if (Object.hasOwn(outer, path.at(-1)!)) outer[path.at(-1)!] = part;
  return value;
}

/** As `JSON.stringify`, with the forms for the values that JSON lacks. */
export function exactJson(value: unknown): string {
  // A replacer makes `JSON.stringify` several times slower.
  if (isJsonValue(value, LIMITS.maxDepth)) return JSON.stringify(value);
  return JSON.stringify(value, function (this: Parts, key: string, part: unknown): unknown {
    // `toJSON` of a `Buffer` has already run.
    const original = this[key];
    if (isBytes(original)) return toBase64(original);
    if (typeof part === "bigint") return Number.isSafeInteger(Number(part)) ? Number(part) : String(part);
    return typeof part === "number" && !Number.isFinite(part) ? String(part) : part;
  });
}

function isLacking(value: unknown): boolean {
  return typeof value === "bigint" || isBytes(value) || typeof value === "number" && !Number.isFinite(value);
}

/** Returns what an error about a value's JSON says of its bytes, which JSON has turned into objects. */
export function noteOnBytes(value: unknown): string {
  return pathsTo(isBytes, value).length === 0 ? "" : " without its bytes (store them as base64 text),";
}

/** Returns where a value has an invalid `Date`, which JSON turns into `null`. */
export function invalidDates(value: unknown): Path[] {
  if (isJsonValue(value, LIMITS.maxDepth)) return [];
  return pathsTo((part) => part instanceof Date && Number.isNaN(part.getTime()), value);
}

/**
 * Checks what a read would return at the places of {@link invalidDates}. A schema that coerces makes 1970 of `null`. Any
 * other date is a fallback that the program has chosen.
 *
 * @throws {MuonError} `invalid_argument`, if that is 1970.
 */
export function checkInvalidDates(paths: readonly Path[], read: unknown, key: string): void {
  for (const path of paths) {
    const part = partAt(read, path);
    if (!(part instanceof Date) || part.getTime() !== 0) continue;
    const problem = `${path.join(".") || "it"} is an invalid Date, which would read back as ${part.toJSON()}`;
    throw new MuonError("invalid_argument", `Cannot store the value of ${key}: ${problem}`, {
      id: "muon.kv",
    });
  }
}

/** Returns where a value has certain parts. `outer` has the objects around it, as it may contain itself. */
function pathsTo(
  isWanted: (part: unknown) => boolean,
  value: unknown,
  outer: readonly unknown[] = [],
): Path[] {
  if (isWanted(value)) return [[]];
  if (typeof value !== "object" || value === null || outer.includes(value)) return [];
  // `toJSON` decides what is stored of such an object.
  if (typeof (value as Parts).toJSON === "function") return [];
  const within = [...outer, value];
  return Object.entries(value).flatMap(([key, part]) =>
    pathsTo(isWanted, part, within).map((path) => [key, ...path])
  );
}

/** Whether the schema has restored the part at a path, within a message. */
function isRestored(read: unknown, path: Path): boolean {
  let isInMessage = false;
  for (const key of path) {
    isInMessage ||= isMessage(read);
    read = Object(read)[key];
  }
  return isInMessage && isLacking(read);
}
