/**
 * Validates large values within bounded memory. Schema libraries keep an issue of some hundred bytes for each wrong
 * item, so a few megabytes of wrong items fill the heap before the library returns. Standard Schema cannot ask for
 * fewer issues. A value that is valid stays valid here, whatever its size.
 *
 * @module
 */

import { isPromise } from "../../util/async.ts";
import { runSchema } from "./rejections.ts";
import {
  hasInner,
  innerOf,
  isZod,
  type ZodContext,
  type ZodPayload,
  type ZodRun,
  type ZodSchema,
} from "./zod_parts.ts";

/** What is used of Standard Schema, whose own file imports this one. */
interface Validator {
  readonly "~standard": { readonly vendor: string; readonly validate: (value: unknown) => Result };
}

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Settled = { readonly value: unknown; readonly issues?: undefined } | {
  readonly issues: readonly Issue[];
};
type Result = Settled | Promise<Settled>;

/** Items and fields, at any depth, above which a value counts as large. */
const LARGE = 1_000;
/** Characters or bytes that weigh as much as an item: a transformation may make a list of them. */
const PER_ITEM = 16;
/** Issues of a large value after which zod checks no more of it. */
export const MAX_ISSUES = 100;
/** Items and fields that other libraries check at a time. */
const PIECE = 10_000;
/** Issues of all pieces that refuse a value. A piece may have false ones, such as a reference to another piece. */
const PIECE_ISSUES = 100_000;
/** Levels below which a value is not split. Only a value that contains itself is that deep. */
const DEEPEST = 1_000;

/** Runs a schema on a value from outside. */
export function runBounded(schema: Validator, value: unknown): Result {
  if (weightOf(value) <= LARGE) return runSchema(schema, value);
  if (isZod(schema)) return runZod(schema, value);
  if (isValibot(schema)) return schema["~run"]({ value }, { abortEarly: true });
  if (sizeOf(value, PIECE) <= PIECE) return runSchema(schema, value);
  return runInPieces(schema, { value, pieces: piecesOf(value, 0), found: 0 });
}

/**
 * Counts the items and fields of a value. Stops soon after `most`.
 *
 * @param perItem Characters or bytes that count as one more item.
 */
export function sizeOf(value: unknown, most: number, perItem = Infinity): number {
  let size = lengthOf(value) / perItem;
  let open: object[] | undefined;
  for (let next = value; isContainer(next); next = open?.pop()) {
    const parts = Array.isArray(next) ? next : partsOf(next);
    size += parts.length;
    if (size > most) break;
    for (let i = 0; i < parts.length; i++) {
      const part = parts[i];
      if (typeof part === "string") size += part.length / perItem;
      else if (isContainer(part)) (open ??= []).push(part);
      else size += lengthOf(part) / perItem;
    }
  }
  return size;
}

/** The size up to `LARGE`, with long texts and bytes. */
function weightOf(value: unknown): number {
  return sizeOf(value, LARGE, PER_ITEM);
}

function lengthOf(value: unknown): number {
  return typeof value === "string" ? value.length : ArrayBuffer.isView(value) ? value.byteLength : 0;
}

function isContainer(value: unknown): value is object {
  return typeof value === "object" && value !== null && !ArrayBuffer.isView(value);
}

function partsOf(value: object): readonly unknown[] {
  return value instanceof Map || value instanceof Set ? [...value] : Object.values(value);
}

/** A schema of valibot. */
interface ValibotSchema {
  "~run"(dataset: { readonly value: unknown }, config: { readonly abortEarly: true }): Result;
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

const ENOUGH = Symbol("enough issues");
const AWAITS = Symbol("the schema is asynchronous");
/** Marks the context of a large value. In other validations, a watched schema does what it did before. */
const BOUNDED = Symbol("bounded");
const watched = new WeakSet<ZodSchema>();
/** The schema that is being started on a large value. */
let starting: ZodSchema | undefined;

/** zod's own `abortEarly` does not stop at failed checks such as `min`, nor in records. */
function runZod(schema: Validator & ZodSchema, value: unknown): Result {
  watch(schema);
  const before = starting;
  starting = schema;
  try {
    return runSchema(schema, value);
  } finally {
    starting = before;
  }
}

/** Makes a schema give up on a value with too many issues. It fails as it would have, so a union tries its next member. */
function watch(schema: ZodSchema): void {
  const { _zod: zod } = schema;
  const { def, run } = zod;
  if (watched.has(schema) || !hasInner(schema)) return;
  watched.add(schema);
  const loops = ["element", "valueType", "catchall", "rest"].some((key) => isZod(def[key]));
  let entered = false;
  zod.run = (payload, context) => {
    if (starting === schema) context[BOUNDED] = true;
    else if (context[BOUNDED] !== true) return run(payload, context);
    // Not before: a function may create a new schema for each level.
    if (!entered) {
      for (const one of innerOf(schema)) watch(one);
      entered = true;
    }
    const collection = context.async === true ? collectionOf(schema, payload.value) : undefined;
    if (collection !== undefined) return runInSlices(schema, { collection, run, payload, context });
    const issues = loops ? payload.issues = limited(payload.issues) : undefined;
    try {
      const result = run(payload, context);
      if (!isPromise(result)) return withFewIssues(result);
      if (context.async !== false) return result.then(withFewIssues);
      // zod tries without awaiting first, and starts again after a throw. That try must not start every item.
      result.catch(() => {});
      throw AWAITS;
    } catch (error) {
      if (error !== ENOUGH) throw error;
      return givenUp(payload);
    } finally {
      if (issues !== undefined) issues.push = Array.prototype.push;
    }
  };
}

/** A large list, set, map or record. */
interface Collection {
  /** Its items or entries. */
  readonly parts: readonly unknown[];
  /** Makes a value of its type from some of them. */
  readonly of: (parts: unknown[]) => unknown;
}

function collectionOf({ _zod: { def } }: ZodSchema, value: unknown): Collection | undefined {
  type Entries = [string, unknown][];
  const large = (of: Collection["of"]) =>
    weightOf(value) > LARGE ? { parts: entriesOf(value as object), of } : undefined;
  if (def.type === "array" && Array.isArray(value)) return large((parts) => parts);
  if (def.type === "set" && value instanceof Set) return large((parts) => new Set(parts));
  if (def.type === "map" && value instanceof Map) return large((parts) => new Map(parts as Entries));
  // A record with a fixed set of keys needs all of them at once.
  const isRecord = def.type === "record" && (def.keyType as ZodSchema)._zod.values === undefined &&
    isContainer(value) && Object.getPrototypeOf(value) === Object.prototype;
  return isRecord ? large((parts) => Object.fromEntries(parts as Entries)) : undefined;
}

function entriesOf(value: object): readonly unknown[] {
  if (Array.isArray(value)) return value;
  return value instanceof Map || value instanceof Set ? [...value] : Object.entries(value);
}

/** zod starts all asynchronous items at once, and their promises alone can fill the heap. */
async function runInSlices(
  { _zod: zod }: ZodSchema,
  { collection: { parts, of }, run, payload, context }: {
    readonly collection: Collection;
    readonly run: ZodRun;
    readonly payload: ZodPayload;
    readonly context: ZodContext;
  },
): Promise<ZodPayload> {
  const checks = (zod.def.checks ?? []) as readonly ZodCheck[];
  // As in zod, no item of a collection that is too long is checked.
  const exceeded = checks.find(({ _zod: { def } }) =>
    parts.length > (def.maximum ?? def.length ?? def.size ?? Infinity)
  );
  if (exceeded !== undefined) {
    exceeded._zod.check(payload);
    for (const issue of payload.issues) Object.assign(issue as object, { continue: false });
    return payload;
  }
  const parsed: unknown[] = [];
  for (let from = 0, to = 0; from < parts.length; from = to) {
    for (let weight = 0; to < parts.length && weight < LARGE; to++) weight += 1 + weightOf(parts[to]);
    const slice = await zod.parse({ value: of(parts.slice(from, to)), issues: [] }, context);
    for (const issue of slice.issues as { path?: unknown[] }[]) {
      if (zod.def.type === "array" && typeof issue.path?.[0] === "number") issue.path[0] += from;
      if (payload.issues.push(issue) > MAX_ISSUES + 1) return givenUp(payload);
    }
    for (const part of entriesOf(slice.value as object)) parsed.push(part);
  }
  payload.value = of(parsed);
  if (checks.length === 0) return payload;
  // Only `run` reaches the checks of the whole, and it must not parse the parts again.
  const { parse } = zod;
  zod.parse = (same) => (zod.parse = parse, same);
  return run(payload, context);
}

function withFewIssues(payload: ZodPayload): ZodPayload {
  return payload.issues.length <= MAX_ISSUES + 1 ? payload : givenUp(payload);
}

/** Makes a list of issues end the loop that fills it. */
function limited(issues: unknown[]): unknown[] {
  issues.push = pushFew;
  return issues;
}

function pushFew(this: unknown[], ...issues: readonly unknown[]): number {
  if (Array.prototype.push.apply(this, issues as unknown[]) > MAX_ISSUES + 1) throw ENOUGH;
  return this.length;
}

/** The last issue keeps refinements from running on what was not checked. */
function givenUp(payload: ZodPayload): ZodPayload {
  const last = { code: "custom", message: "the rest was not checked", continue: false };
  payload.issues = [...payload.issues.slice(0, MAX_ISSUES), last];
  return payload;
}

/** Checks the pieces of a value. Only if they have few issues does the library get the whole, which decides. */
function runInPieces(
  schema: Validator,
  state: { readonly value: unknown; readonly pieces: Iterator<unknown>; found: number },
): Result {
  const refusal = (result: Settled | undefined) =>
    (state.found += result?.issues?.length ?? 0) > PIECE_ISSUES
      ? { issues: result!.issues!.slice(0, MAX_ISSUES).map(withoutPositions) }
      : undefined;
  for (let piece = state.pieces.next(); piece.done !== true; piece = state.pieces.next()) {
    let result: Result | undefined;
    try {
      result = runSchema(schema, piece.value);
    } catch {
      // A refinement may need what is in another piece.
    }
    if (isPromise(result)) {
      return Promise.resolve(result).then(refusal, (): undefined => undefined)
        .then((refused) => refused ?? runInPieces(schema, state));
    }
    const refused = refusal(result);
    if (refused !== undefined) return refused;
  }
  return runSchema(schema, state.value);
}

/** Positions in a piece are not those in the whole. */
function withoutPositions({ message, path = [] }: Issue): Issue {
  const keys = Array.from(path, (part) => typeof part === "object" ? part.key : part);
  return { message, path: keys.map((key) => typeof key === "number" ? "*" : key) };
}

/** Yields values of the same form that together have everything of a value. */
function* piecesOf(value: unknown, depth: number): Generator<unknown, void> {
  if (!isContainer(value) || depth > DEEPEST) return yield value;
  const isList = Array.isArray(value) || value instanceof Set;
  const keys = isList ? [] : value instanceof Map ? [...value.keys()] : Object.keys(value);
  const parts = Array.isArray(value) ? value : value instanceof Map ? [...value.values()] : partsOf(value);
  // Each piece of an object has its plain fields: one of them may select the member of a union.
  const plain = keys.length > LARGE ? [] : keys.map((key, at) => [key, parts[at]] as const)
    .filter(([, part]) => !isContainer(part));
  const piece = (from: number, some: readonly unknown[]): unknown => {
    if (isList) return Array.isArray(value) ? some : new Set(some);
    const entries = [...plain, ...some.map((part, at) => [keys[from + at], part] as const)];
    return value instanceof Map ? new Map(entries) : Object.fromEntries(entries);
  };
  let from = 0;
  let size = 0;
  for (let at = 0; at < parts.length; at++) {
    const own = 1 + sizeOf(parts[at], PIECE);
    if (size + own > PIECE) {
      if (at > from) yield piece(from, parts.slice(from, at));
      [from, size] = [at, 0];
    }
    size += own;
    if (own <= PIECE) continue;
    for (const inner of piecesOf(parts[at], depth + 1)) yield piece(at, [inner]);
    [from, size] = [at + 1, 0];
  }
  if (from < parts.length) yield piece(from, parts.slice(from));
}
