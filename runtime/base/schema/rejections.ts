/**
 * Runs a schema so that a rejected promise from one of its functions fails only this validation. zod drops promises: it
 * first tries a run without awaiting, a union ignores its earlier options once a later option matches, and checks are
 * awaited one by one. A dropped promise that rejects ends the process. So the schema parts that call a program's
 * functions are patched: they give zod only promises that never reject, and send their errors straight to the
 * validation.
 *
 * @module
 */

import {
  hasInnerSchemas,
  innerSchemasOf,
  type ZodContext,
  type ZodPayload,
  type ZodRun,
  type ZodSchema,
  zodVersionProblem,
} from "./zod_parts.ts";

/**
 * The part of the Standard Schema interface that is used here. It is declared again, because the file that declares the
 * full interface imports this file.
 */
interface Validator<Result> {
  readonly "~standard": { readonly vendor: string; readonly validate: (value: unknown) => Result };
}

/** The state of one validation that muon has started. */
interface Validation {
  /** A promise that rejects with the first error of the validation. It is created when zod begins its asynchronous run. */
  failure?: PromiseWithResolvers<never>;
}

/**
 * The key of {@link Validation.failure} in zod's context. A program's own call of `parseAsync` does not have this key,
 * so the patches do not affect it.
 */
const FAILURE_KEY = Symbol("failure");

const preparedSchemas = new WeakSet<object>();
const visitedObjects = new WeakSet<object>();
const guardedObjects = new WeakSet<object>();
/** The validation that is just starting. It is set from the call of zod's `validate` until zod runs the schema. */
let startingValidation: Validation | undefined;

/**
 * Runs the `validate` function of a schema safely. muon must always use this function instead of calling `validate`
 * directly.
 */
export function runSchema<Result>(schema: Validator<Result>, value: unknown): Result {
  const standardSchemaProps = schema["~standard"];
  if (standardSchemaProps.vendor !== "zod") return standardSchemaProps.validate(value);
  if (!preparedSchemas.has(schema)) prepareSchema(schema);
  const outerValidation = startingValidation;
  const validation: Validation = startingValidation = {};
  try {
    const result = standardSchemaProps.validate(value);
    const { failure } = validation;
    return failure === undefined ? result : Promise.race([failure.promise, result]) as Result;
  } finally {
    startingValidation = outerValidation;
  }
}

function prepareSchema(schema: Validator<unknown>): void {
  const problem = zodVersionProblem(schema);
  if (problem !== undefined) throw new TypeError(`The schema ${problem}`);
  preparedSchemas.add(schema);
  redirectErrors(schema as typeof schema & ZodSchema);
  patchPart(schema as typeof schema & ZodSchema);
}

/**
 * Patches a schema part if it calls the program's functions. Its inner parts are patched only on its first run, because
 * a function may create an endless number of levels.
 */
function patchPart(schema: ZodSchema): void {
  if (visitedObjects.has(schema)) return;
  visitedObjects.add(schema);
  const { _zod: zod } = schema;
  const checks = [schema, ...(zod.def.checks ?? []) as readonly ZodSchema[]].filter(mayAwait);
  for (const check of checks) markHandled(check._zod, "check");
  markHandled(zod.def, "transform");
  if (checks.length > 0 || "transform" in zod.def || zod.def.type === "promise") redirectErrors(schema);
  if (!hasInnerSchemas(schema)) return;
  const { run } = zod;
  let isEntered = false;
  const runAfterPatchingInner: ZodRun = (payload, context) => {
    if (!isEntered) { for (const innerSchema of innerSchemasOf(schema)) patchPart(innerSchema); }
    isEntered = true;
    if (zod.run === runAfterPatchingInner) zod.run = run;
    return run(payload, context);
  };
  zod.run = runAfterPatchingInner;
}

function mayAwait({ _zod: { def } }: ZodSchema): boolean {
  return def.check === "custom" || def.check === "property" || def.check === "properties";
}

/** Patches a schema part so that it sends its errors to the validation instead of rejecting. */
function redirectErrors(schema: ZodSchema): void {
  if (guardedObjects.has(schema)) return;
  guardedObjects.add(schema);
  const { _zod: zod } = schema;
  const originalRun = zod.run;
  // Restore the original `run` during the first synchronous run: zod may then replace `run` with a faster function, and
  // expects to find its own function there.
  let run: ZodRun = (payload, context) => {
    if (context.async === true || zod.run !== guardedRun) return originalRun(payload, context);
    zod.run = originalRun;
    try {
      return originalRun(payload, context);
    } finally {
      [run, zod.run] = [zod.run, guardedRun];
    }
  };
  const guardedRun: ZodRun = (payload, context) => {
    const validation = startingValidation;
    if (validation === undefined) return runGuarded(run, payload, context);
    if (context.async === true) context[FAILURE_KEY] = validation.failure ??= Promise.withResolvers<never>();
    startingValidation = undefined;
    try {
      return runGuarded(run, payload, context);
    } finally {
      startingValidation = validation;
    }
  };
  zod.run = guardedRun;
}

/**
 * Runs a schema part, and replaces a rejection with a promise that never settles. zod then waits forever, and so calls
 * no further function for that part.
 */
function runGuarded(run: ZodRun, payload: ZodPayload, context: ZodContext): ReturnType<ZodRun> {
  if (context.async === false) {
    const result = run(payload, context);
    return isNativePromise(result) ? (result.catch(ignore), neverSettles()) : result;
  }
  const failureResolvers = context[FAILURE_KEY] as Validation["failure"];
  if (failureResolvers === undefined) return run(payload, context);
  const rejectValidation = (
    error: unknown,
  ): Promise<never> => (failureResolvers.reject(error), neverSettles());
  try {
    const result = run(payload, context);
    return isNativePromise(result) ? result.catch(rejectValidation) : result;
  } catch (error) {
    return rejectValidation(error);
  }
}

/**
 * Wraps the function `holder[name]` so that its rejected promises do not count as unhandled. Code that awaits such a
 * promise still gets its error.
 */
function markHandled(holder: object, name: string): void {
  const originalFunction = Reflect.get(holder, name);
  if (typeof originalFunction !== "function" || guardedObjects.has(originalFunction)) return;
  function callWithHandledRejection(this: unknown, value: unknown, context: unknown): unknown {
    const result = originalFunction.call(this, value, context);
    if (isNativePromise(result)) result.catch(ignore);
    return result;
  }
  guardedObjects.add(callWithHandledRejection);
  Reflect.set(holder, name, callWithHandledRejection);
}

/**
 * Detects a promise with `instanceof`, as zod does. Calling `then` on any other object may start work, as it does on a
 * query builder.
 */
function isNativePromise(result: unknown): result is Promise<ZodPayload> {
  // deno-lint-ignore muon/realms
  return result instanceof Promise;
}

/**
 * Returns a promise that never settles. It is a new promise each time, because a shared promise would keep everything
 * that waits for it in memory.
 */
function neverSettles(): Promise<never> {
  return new Promise(ignore);
}

function ignore(): void {}
