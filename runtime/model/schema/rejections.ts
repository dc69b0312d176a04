/**
 * Runs a schema so that a function in it that rejects fails only this validation. zod drops promises: it first tries a run
 * without awaiting, a union ignores its earlier options once a later one fits, and checks are awaited one by one. A dropped
 * promise that rejects ends the process. So the parts that call a program's functions hand zod only promises that never reject,
 * and their errors go straight to the validation.
 *
 * @module
 */

import {
  ENDLESS,
  hasInner,
  innerOf,
  isZod,
  type ZodContext,
  type ZodPayload,
  type ZodRun,
  type ZodSchema,
} from "./zod_parts.ts";

/** What is used of Standard Schema, whose own file imports this one. */
interface Validator<Result> {
  readonly "~standard": { readonly vendor: string; readonly validate: (value: unknown) => Result };
}

/** What is used of the definition of a part of zod 3. */
interface Zod3Definition {
  readonly typeName: string;
  readonly effect?: object;
  readonly shape?: () => object;
  getter?: (() => unknown) | undefined;
}

/** One validation by muon. */
interface Validation {
  /** Rejects with the first error. It exists once zod has begun the run that awaits. */
  failure?: PromiseWithResolvers<never>;
}

/** The key of {@link Validation.failure} in zod's context. A program's own `parseAsync` has none, and works as before. */
const FAILURE = Symbol("failure");

const prepared = new WeakSet<object>();
const visited = new WeakSet<object>();
const guarded = new WeakSet<object>();
/** The validation that has called zod, until zod calls the schema. */
let starting: Validation | undefined;

/** As the `validate` of a schema, which muon must not call directly. */
export function runSchema<Result>(schema: Validator<Result>, value: unknown): Result {
  const standard = schema["~standard"];
  if (standard.vendor !== "zod") return standard.validate(value);
  if (!prepared.has(schema)) prepare(schema);
  if (!isZod(schema)) return standard.validate(value);
  const outer = starting;
  const validation: Validation = starting = {};
  try {
    const result = standard.validate(value);
    const { failure } = validation;
    return failure === undefined ? result : Promise.race([failure.promise, result]) as Result;
  } finally {
    starting = outer;
  }
}

function prepare(schema: object): void {
  prepared.add(schema);
  if (!isZod(schema)) return void visitZod3(schema);
  guard(schema);
  visit(schema);
}

/** Guards a part if it calls functions, and the parts inside of it at its first run. A function may create endless levels. */
function visit(schema: ZodSchema): void {
  if (visited.has(schema)) return;
  visited.add(schema);
  const { _zod: zod } = schema;
  const checks = [schema, ...(zod.def.checks ?? []) as readonly ZodSchema[]].filter(mayAwait);
  for (const check of checks) markHandled(check._zod, "check");
  markHandled(zod.def, "transform");
  if (checks.length > 0 || "transform" in zod.def || zod.def.type === "promise") guard(schema);
  if (!hasInner(schema)) return;
  const { run } = zod;
  let isEntered = false;
  const enter: ZodRun = (payload, context) => {
    if (!isEntered) { for (const inner of innerOf(schema)) visit(inner); }
    isEntered = true;
    if (zod.run === enter) zod.run = run;
    return run(payload, context);
  };
  zod.run = enter;
}

function mayAwait({ _zod: { def } }: ZodSchema): boolean {
  return def.check === "custom" || def.check === "property" || def.check === "properties";
}

/** Makes a part pass its errors to the validation. */
function guard(schema: ZodSchema): void {
  if (guarded.has(schema)) return;
  guarded.add(schema);
  const { _zod: zod } = schema;
  const original = zod.run;
  // At its first run that does not await, zod may replace `run` by a faster one, and must find its own function there.
  let run: ZodRun = (payload, context) => {
    if (context.async === true || zod.run !== guardedRun) return original(payload, context);
    zod.run = original;
    try {
      return original(payload, context);
    } finally {
      [run, zod.run] = [zod.run, guardedRun];
    }
  };
  const guardedRun: ZodRun = (payload, context) => {
    const validation = starting;
    if (validation === undefined) return runGuarded(run, payload, context);
    if (context.async === true) context[FAILURE] = validation.failure ??= Promise.withResolvers<never>();
    starting = undefined;
    try {
      return runGuarded(run, payload, context);
    } finally {
      starting = validation;
    }
  };
  zod.run = guardedRun;
}

/** After an error, zod waits forever, and so calls no further function for that part. */
function runGuarded(run: ZodRun, payload: ZodPayload, context: ZodContext): ReturnType<ZodRun> {
  if (context.async === false) {
    const result = run(payload, context);
    return isAwaited(result) ? (result.catch(ignore), never()) : result;
  }
  const failure = context[FAILURE] as Validation["failure"];
  if (failure === undefined) return run(payload, context);
  const fail = (error: unknown): Promise<never> => (failure.reject(error), never());
  try {
    const result = run(payload, context);
    return isAwaited(result) ? result.catch(fail) : result;
  } catch (error) {
    // `runBounded` ends a loop by throwing a symbol.
    if (typeof error === "symbol") throw error;
    return fail(error);
  }
}

/**
 * Guards the effects of a schema, because zod 3 drops only what their functions return. Returns `false` if the schema is
 * endless: then only its upper levels are guarded.
 */
function visitZod3(schema: unknown): boolean {
  const depths = new Map([[schema, 0]]);
  for (const [part, depth] of depths) {
    if (depths.size > ENDLESS.parts || depth > ENDLESS.depth) return false;
    const def = definitionOfZod3(part);
    if (def === undefined || visited.has(def)) continue;
    visited.add(def);
    for (const name of ["refinement", "transform"]) markHandled(def.effect ?? {}, name);
    const { getter } = def;
    if (def.typeName === "ZodLazy") {
      def.getter = (): unknown => {
        const inner = getter!();
        // Otherwise each validation would create thousands of parts.
        if (!visitZod3(inner)) def.getter = getter;
        return inner;
      };
    }
    for (const inner of innerOfZod3(def)) if (!depths.has(inner)) depths.set(inner, depth + 1);
  }
  return true;
}

function definitionOfZod3(schema: unknown): Zod3Definition | undefined {
  const def = Object(schema)._def;
  return typeof def?.typeName === "string" ? def : undefined;
}

function innerOfZod3(def: Zod3Definition): unknown[] {
  try {
    return [...Object.values(def), ...Object.values(def.shape?.() ?? {})].flat().filter(definitionOfZod3);
  } catch {
    return []; // zod throws the same error if a value reaches this part.
  }
}

/** Keeps a function's promises from counting as unhandled. Code that awaits such a promise gets its error. */
function markHandled(holder: object, name: string): void {
  const original = Reflect.get(holder, name);
  if (typeof original !== "function" || guarded.has(original)) return;
  function handled(this: unknown, value: unknown, context: unknown): unknown {
    const result = original.call(this, value, context);
    if (isAwaited(result)) result.catch(ignore);
    return result;
  }
  guarded.add(handled);
  Reflect.set(holder, name, handled);
}

/** Tells promises as zod does. A call of another object's `then` may start work, as that of a query builder does. */
function isAwaited(result: unknown): result is Promise<ZodPayload> {
  // deno-lint-ignore muon/realms
  return result instanceof Promise;
}

/** A new promise each time: a shared one would keep all that waits for it. */
function never(): Promise<never> {
  return new Promise(ignore);
}

function ignore(): void {}
