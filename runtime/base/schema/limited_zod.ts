/**
 * Makes a copy of a zod schema that stops after too many issues. zod has no option for that: its `abortEarly` does not
 * stop at failed checks such as `min`, nor in records. The program's own schema stays as it is.
 *
 * @module
 */

import { isPromise } from "../util/async.ts";
import { isContainer, LARGE_VALUE_SIZE, weightOf } from "./value_size.ts";
import {
  copyOfZod,
  hasInnerSchemas,
  isZod,
  type ZodContext,
  type ZodPayload,
  type ZodRun,
  type ZodSchema,
} from "./zod_parts.ts";

/** The number of issues after which zod stops checking a large value. */
export const MAX_ISSUES = 100;

/** A check of a whole collection, such as `max`. */
interface ZodCheck {
  readonly _zod: {
    readonly def: { readonly maximum?: number; readonly length?: number; readonly size?: number };
    check(payload: ZodPayload): unknown;
  };
}

const TOO_MANY_ISSUES = Symbol("enough issues");
const NEEDS_ASYNC = Symbol("the schema is asynchronous");
const limitedCopies = new WeakMap<ZodSchema, ZodSchema>();

/**
 * Returns a schema that gives the same results, but stops checking a value that has too many issues. It then fails in the
 * normal way, so a union goes on to its next member.
 */
export function withIssueLimit<Schema extends ZodSchema>(schema: Schema): Schema {
  if (!hasInnerSchemas(schema)) return schema;
  let copy = limitedCopies.get(schema);
  if (copy === undefined) {
    copy = copyOfZod(schema, withIssueLimit);
    copy._zod.run = limitedRunOf(copy);
    limitedCopies.set(schema, copy);
  }
  return copy as Schema;
}

function limitedRunOf(schema: ZodSchema): ZodRun {
  const { def, run } = schema._zod;
  const hasItemLoop = ["element", "valueType", "catchall", "rest"].some((key) => isZod(def[key]));
  return (payload, context) => {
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

/** Changes a list of issues so that `push` throws when there are too many. That ends zod's loop over the items. */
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
