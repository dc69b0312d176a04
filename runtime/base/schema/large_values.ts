/**
 * Validates large values within bounded memory. Schema libraries create an issue of some hundred bytes for each invalid
 * item, so a few megabytes of invalid items fill the heap before the library returns. Standard Schema has no option to
 * limit the number of issues. A valid value is always accepted here, whatever its size.
 *
 * @module
 */

import { isPromise } from "../util/async.ts";
import { runSchema } from "./rejections.ts";
import {
  hasInnerSchemas,
  innerSchemasOf,
  isZod,
  type ZodContext,
  type ZodPayload,
  type ZodRun,
  type ZodSchema,
} from "./zod_parts.ts";

/**
 * The part of the Standard Schema interface that is used here. It is declared again, because the file that declares the
 * full interface imports this file.
 */
interface Validator {
  readonly "~standard": { readonly vendor: string; readonly validate: (value: unknown) => ValidationResult };
}

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type SettledResult = { readonly value: unknown; readonly issues?: undefined } | {
  readonly issues: readonly Issue[];
};
type ValidationResult = SettledResult | Promise<SettledResult>;

/** The number of items and fields, at any depth, above which a value counts as large. */
const LARGE_VALUE_SIZE = 1_000;
/**
 * The number of characters or bytes that count as one item. They count because a transformation may turn them into a
 * list.
 */
const CHARACTERS_PER_ITEM = 16;
/** The number of issues after which zod stops checking a large value. */
export const MAX_ISSUES = 100;
/** The number of items and fields in one piece. Libraries other than zod and valibot check a large value piece by piece. */
const PIECE_SIZE = 10_000;
/**
 * The total number of issues in all pieces above which a value is rejected. It is high because a piece may have false
 * issues, such as a reference to an item in another piece.
 */
const MAX_PIECE_ISSUES = 100_000;
/** The depth beyond which a value is not split into pieces. Only a value that contains itself is that deep. */
const MAX_SPLIT_DEPTH = 1_000;

/** Runs a schema on an untrusted value, and limits the memory that its issues can use. */
export function runBounded(schema: Validator, value: unknown): ValidationResult {
  if (weightOf(value) <= LARGE_VALUE_SIZE) return runSchema(schema, value);
  if (isZod(schema)) return runZod(schema, value);
  if (isValibot(schema)) return schema["~run"]({ value }, { abortEarly: true });
  if (sizeOf(value, PIECE_SIZE) <= PIECE_SIZE) return runSchema(schema, value);
  return runInPieces(schema, { value, pieces: piecesOf(value, 0), found: 0 });
}

/**
 * Counts the items and fields of a value, at any depth. Stops soon after the count exceeds `limit`.
 *
 * @param perItem The number of characters or bytes that count as one more item.
 */
export function sizeOf(value: unknown, limit: number, perItem = Infinity): number {
  let size = lengthOf(value) / perItem;
  let pendingContainers: object[] | undefined;
  for (let container = value; isContainer(container); container = pendingContainers?.pop()) {
    const childValues = Array.isArray(container) ? container : childValuesOf(container);
    size += childValues.length;
    if (size > limit) break;
    for (let i = 0; i < childValues.length; i++) {
      const childValue = childValues[i];
      if (typeof childValue === "string") size += childValue.length / perItem;
      else if (isContainer(childValue)) (pendingContainers ??= []).push(childValue);
      else size += lengthOf(childValue) / perItem;
    }
  }
  return size;
}

/** Returns the size of a value, in which long strings and bytes count as several items. Stops counting above `LARGE_VALUE_SIZE`. */
function weightOf(value: unknown): number {
  return sizeOf(value, LARGE_VALUE_SIZE, CHARACTERS_PER_ITEM);
}

function lengthOf(value: unknown): number {
  return typeof value === "string" ? value.length : ArrayBuffer.isView(value) ? value.byteLength : 0;
}

function isContainer(value: unknown): value is object {
  return typeof value === "object" && value !== null && !ArrayBuffer.isView(value);
}

function childValuesOf(value: object): readonly unknown[] {
  return value instanceof Map || value instanceof Set ? [...value] : Object.values(value);
}

/** A schema of valibot. */
interface ValibotSchema {
  "~run"(dataset: { readonly value: unknown }, config: { readonly abortEarly: true }): ValidationResult;
}

function isValibot(schema: Validator): schema is Validator & ValibotSchema {
  return schema["~standard"].vendor === "valibot" && "~run" in schema;
}

/** A check of a whole collection, such as `max`. */
interface ZodCheck {
  readonly _zod: {
    readonly def: { readonly maximum?: number; readonly length?: number; readonly size?: number };
    check(payload: ZodPayload): unknown;
  };
}

const TOO_MANY_ISSUES = Symbol("enough issues");
const NEEDS_ASYNC = Symbol("the schema is asynchronous");
/**
 * The key that marks the zod context of a large value. In validations without this mark, a patched schema behaves as
 * before.
 */
const LARGE_VALUE_MARK = Symbol("bounded");
const patchedSchemas = new WeakSet<ZodSchema>();
/** The root schema whose validation of a large value is just starting. */
let startingSchema: ZodSchema | undefined;

/**
 * Runs a zod schema with a limit on its issues. zod's own `abortEarly` is not enough: it does not stop at failed checks
 * such as `min`, nor in records.
 */
function runZod(schema: Validator & ZodSchema, value: unknown): ValidationResult {
  patchToLimitIssues(schema);
  const outerSchema = startingSchema;
  startingSchema = schema;
  try {
    return runSchema(schema, value);
  } finally {
    startingSchema = outerSchema;
  }
}

/**
 * Patches a schema so that it stops checking a value that has too many issues. The schema still fails in the normal
 * way, so a union goes on to its next member.
 */
function patchToLimitIssues(schema: ZodSchema): void {
  const { _zod: zod } = schema;
  const { def, run } = zod;
  if (patchedSchemas.has(schema) || !hasInnerSchemas(schema)) return;
  patchedSchemas.add(schema);
  const hasItemLoop = ["element", "valueType", "catchall", "rest"].some((key) => isZod(def[key]));
  let isInnerPatched = false;
  zod.run = (payload, context) => {
    if (startingSchema === schema) context[LARGE_VALUE_MARK] = true;
    else if (context[LARGE_VALUE_MARK] !== true) return run(payload, context);
    // Patch the inner schemas only on the first run, because a function may create a new schema for each level.
    if (!isInnerPatched) {
      for (const innerSchema of innerSchemasOf(schema)) patchToLimitIssues(innerSchema);
      isInnerPatched = true;
    }
    const collection = context.async === true ? collectionOf(schema, payload.value) : undefined;
    if (collection !== undefined) return runInSlices(schema, { collection, run, payload, context });
    const issues = hasItemLoop ? payload.issues = withLimitedPush(payload.issues) : undefined;
    try {
      const result = run(payload, context);
      if (!isPromise(result)) return withLimitedIssues(result);
      if (context.async !== false) return result.then(withLimitedIssues);
      // Throw at the first promise. zod first tries a synchronous run, and starts again asynchronously after a throw.
      // The synchronous run must not start the checks of every item.
      result.catch(() => {});
      throw NEEDS_ASYNC;
    } catch (error) {
      if (error !== TOO_MANY_ISSUES) throw error;
      return stopChecking(payload);
    } finally {
      if (issues !== undefined) issues.push = Array.prototype.push;
    }
  };
}

/** A large list, set, map or record. */
interface Collection {
  /** The items or entries of the collection. */
  readonly items: readonly unknown[];
  /** Builds a collection of the same type from some of the items or entries. */
  readonly withItems: (items: unknown[]) => unknown;
}

function collectionOf({ _zod: { def } }: ZodSchema, value: unknown): Collection | undefined {
  type Entries = [string, unknown][];
  const collectionIfLarge = (withItems: Collection["withItems"]) =>
    weightOf(value) > LARGE_VALUE_SIZE ? { items: entriesOf(value as object), withItems } : undefined;
  if (def.type === "array" && Array.isArray(value)) return collectionIfLarge((items) => items);
  if (def.type === "set" && value instanceof Set) return collectionIfLarge((items) => new Set(items));
  if (def.type === "map" && value instanceof Map) {
    return collectionIfLarge((items) => new Map(items as Entries));
  }
  // Do not slice a record with a fixed set of keys, because its schema needs all keys at once.
  const isRecord = def.type === "record" && (def.keyType as ZodSchema)._zod.values === undefined &&
    isContainer(value) && Object.getPrototypeOf(value) === Object.prototype;
  return isRecord ? collectionIfLarge((items) => Object.fromEntries(items as Entries)) : undefined;
}

function entriesOf(value: object): readonly unknown[] {
  if (Array.isArray(value)) return value;
  return value instanceof Map || value instanceof Set ? [...value] : Object.entries(value);
}

/**
 * Validates a large collection asynchronously, one slice at a time. zod would start all asynchronous items at once, and
 * their promises alone can fill the heap.
 */
async function runInSlices(
  { _zod: zod }: ZodSchema,
  { collection: { items, withItems }, run, payload, context }: {
    readonly collection: Collection;
    readonly run: ZodRun;
    readonly payload: ZodPayload;
    readonly context: ZodContext;
  },
): Promise<ZodPayload> {
  const checks = (zod.def.checks ?? []) as readonly ZodCheck[];
  // If the collection is too long, fail without checking any item, as zod does.
  const exceededCheck = checks.find(({ _zod: { def } }) =>
    items.length > (def.maximum ?? def.length ?? def.size ?? Infinity)
  );
  if (exceededCheck !== undefined) {
    exceededCheck._zod.check(payload);
    for (const issue of payload.issues) Object.assign(issue as object, { continue: false });
    return payload;
  }
  const parsedItems: unknown[] = [];
  for (let sliceStart = 0, sliceEnd = 0; sliceStart < items.length; sliceStart = sliceEnd) {
    for (let weight = 0; sliceEnd < items.length && weight < LARGE_VALUE_SIZE; sliceEnd++) {
      weight += 1 + weightOf(items[sliceEnd]);
    }
    const parsedSlice = await zod.parse(
      { value: withItems(items.slice(sliceStart, sliceEnd)), issues: [] },
      context,
    );
    for (const issue of parsedSlice.issues as { path?: unknown[] }[]) {
      if (zod.def.type === "array" && typeof issue.path?.[0] === "number") issue.path[0] += sliceStart;
      if (payload.issues.push(issue) > MAX_ISSUES + 1) return stopChecking(payload);
    }
    for (const part of entriesOf(parsedSlice.value as object)) parsedItems.push(part);
  }
  payload.value = withItems(parsedItems);
  if (checks.length === 0) return payload;
  // Call `run` for the checks of the whole collection, which cannot be reached in any other way. Replace `parse` for
  // that one call, so that the items are not parsed again.
  const { parse } = zod;
  zod.parse = (same) => (zod.parse = parse, same);
  return run(payload, context);
}

function withLimitedIssues(payload: ZodPayload): ZodPayload {
  return payload.issues.length <= MAX_ISSUES + 1 ? payload : stopChecking(payload);
}

/** Patches a list of issues so that `push` throws when there are too many. That ends zod's loop over the items. */
function withLimitedPush(issues: unknown[]): unknown[] {
  issues.push = pushOrThrow;
  return issues;
}

function pushOrThrow(this: unknown[], ...issues: readonly unknown[]): number {
  if (Array.prototype.push.apply(this, issues as unknown[]) > MAX_ISSUES + 1) throw TOO_MANY_ISSUES;
  return this.length;
}

/**
 * Ends the validation of a value with a final issue that says that the rest was not checked. That issue also keeps
 * refinements from running on unchecked data.
 */
function stopChecking(payload: ZodPayload): ZodPayload {
  const finalIssue = { code: "custom", message: "the rest was not checked", continue: false };
  payload.issues = [...payload.issues.slice(0, MAX_ISSUES), finalIssue];
  return payload;
}

/**
 * Checks a value piece by piece. If the pieces have few issues, the library then checks the whole value, and that
 * result is returned.
 */
function runInPieces(
  schema: Validator,
  state: { readonly value: unknown; readonly pieces: Iterator<unknown>; found: number },
): ValidationResult {
  const failureIfTooManyIssues = (result: SettledResult | undefined) =>
    (state.found += result?.issues?.length ?? 0) > MAX_PIECE_ISSUES
      ? { issues: result!.issues!.slice(0, MAX_ISSUES).map(withoutIndexes) }
      : undefined;
  for (let piece = state.pieces.next(); piece.done !== true; piece = state.pieces.next()) {
    let result: ValidationResult | undefined;
    try {
      result = runSchema(schema, piece.value);
    } catch {
      // Ignore an error that is thrown for a piece, because a refinement may need data from another piece.
    }
    if (isPromise(result)) {
      return Promise.resolve(result).then(failureIfTooManyIssues, (): undefined => undefined)
        .then((failure) => failure ?? runInPieces(schema, state));
    }
    const failure = failureIfTooManyIssues(result);
    if (failure !== undefined) return failure;
  }
  return runSchema(schema, state.value);
}

/**
 * Replaces the indexes in the path of an issue with `*`, because the indexes in a piece differ from those in the whole
 * value.
 */
function withoutIndexes({ message, path = [] }: Issue): Issue {
  const keys = Array.from(path, (part) => typeof part === "object" ? part.key : part);
  return { message, path: keys.map((key) => typeof key === "number" ? "*" : key) };
}

/** Splits a value into pieces that have the same structure, and together contain all of the value. */
function* piecesOf(value: unknown, depth: number): Generator<unknown, void> {
  if (!isContainer(value) || depth > MAX_SPLIT_DEPTH) return yield value;
  const isList = Array.isArray(value) || value instanceof Set;
  const keys = isList ? [] : value instanceof Map ? [...value.keys()] : Object.keys(value);
  const parts = Array.isArray(value)
    ? value
    : value instanceof Map
    ? [...value.values()]
    : childValuesOf(value);
  // Put the primitive fields of an object into each of its pieces, because one of them may select the member of a
  // union.
  const primitiveFields = keys.length > LARGE_VALUE_SIZE
    ? []
    : keys.map((key, index) => [key, parts[index]] as const)
      .filter(([, part]) => !isContainer(part));
  const createPiece = (from: number, slice: readonly unknown[]): unknown => {
    if (isList) return Array.isArray(value) ? slice : new Set(slice);
    const entries = [...primitiveFields, ...slice.map((part, index) => [keys[from + index], part] as const)];
    return value instanceof Map ? new Map(entries) : Object.fromEntries(entries);
  };
  let from = 0;
  let size = 0;
  for (let index = 0; index < parts.length; index++) {
    const partSize = 1 + sizeOf(parts[index], PIECE_SIZE);
    if (size + partSize > PIECE_SIZE) {
      if (index > from) yield createPiece(from, parts.slice(from, index));
      [from, size] = [index, 0];
    }
    size += partSize;
    if (partSize <= PIECE_SIZE) continue;
    for (const innerPiece of piecesOf(parts[index], depth + 1)) yield createPiece(index, [innerPiece]);
    [from, size] = [index + 1, 0];
  }
  if (from < parts.length) yield createPiece(from, parts.slice(from));
}
