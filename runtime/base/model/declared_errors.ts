/**
 * Errors that a method declares. They count as results of the method, not as failures of its service. The browser's
 * client uses this file, too, so it must stay small.
 *
 * @module
 */

import { declaredOf } from "./declared_detail.ts";
import type { AnySchema, StandardSchemaV1 } from "../schema/schema.ts";

/** The statuses that a declared error can have. All other statuses mean that a node or the network has failed. */
export const DECLARABLE_STATUSES = [
  "invalid_argument",
  "not_found",
  "already_exists",
  "permission_denied",
  "resource_exhausted",
  "failed_precondition",
  "aborted",
  "out_of_range",
  "unauthenticated",
] as const;

/** Declares one error that a method may throw. */
export interface ErrorDeclaration {
  /** The status of the error, which also determines the HTTP status. */
  readonly status: typeof DECLARABLE_STATUSES[number];
  /** The schema of the error's data. The schema must not be asynchronous. @default {it has no data} */
  readonly data?: AnySchema;
  /** The human-readable message of the error. @default {its name} */
  readonly message?: string;
}

/** The errors of a method, by name. */
export type ErrorDeclarations = Readonly<Record<string, ErrorDeclaration>>;

/**
 * Tells the compiler which errors a method declares. Add it to the type of the method's context.
 *
 * @example
 * ```ts
 * const errors = { SeatTaken: { status: "already_exists", data: z.object({ seat: z.string() }) } } as const;
 *
 * @Method({ input: z.string(), errors })
 * hold(seat: string, ctx: Context & Throws<typeof errors>) {
 *   throw ctx.error("SeatTaken", { seat });
 * }
 * ```
 */
export interface Throws<E> {
  /** Exists only for the type checker, and never has a value at runtime. */
  readonly "~declares"?: DataOf<E>;
  /**
   * Creates a declared error, which the handler then throws.
   *
   * @throws {MuonError} `internal`, if the data does not match its schema, or is larger than 4 kB as ASCII JSON.
   */
  error<K extends keyof E & string>(
    type: K,
    ...data: DataArgument<E[K]>
  ): Error;
}

/** The parameter list for the data of a declared error: one argument if the declaration has a schema, otherwise none. */
export type DataArgument<D> = [D] extends [{ readonly data: StandardSchemaV1<infer I, unknown> }] ? [data: I]
  : [];

/** Maps the name of each declared error to the type of its data. `muon types` generates the same mapping. */
export type DataOf<E> = {
  [K in keyof E]: E[K] extends { readonly data: StandardSchemaV1<unknown, infer O> } ? O : undefined;
};

/** The declared errors as a caller receives them: a union that is discriminated by `type`. */
export type ErrorsOf<Data, Base> = {
  [K in keyof Data & string]: Base & {
    /** The name of the error. */
    readonly type: K;
    /** The data of the error, as its schema has returned it. */
    readonly data: Data[K];
  };
}[keyof Data & string];

/** The {@link DataOf} mapping of the errors that the method type `F` declares, or `never` if it declares none. */
export type DeclaredBy<F> = F extends (input: never, ctx: infer C) => unknown ? 0 extends 1 & C ? never
  : "~declares" extends keyof NonNullable<C> ? NonNullable<NonNullable<C>["~declares"]>
  : never
  : never;

/** Marks the type of a call with the union of its declared errors. */
export interface MayFailWith<E> {
  /** Exists only for the type checker, and never has a value at runtime. */
  readonly "~errors"?: readonly [E];
}

/** The marker that is added to the type of a call if its method `F` declares errors. `Base` is the class of the errors. */
export type Declared<F, Base> = [DeclaredBy<F>] extends [never] ? unknown
  : MayFailWith<ErrorsOf<DeclaredBy<F>, Base>>;

/** What {@link safe} returns. */
export type SafeResult<T, E> =
  | { readonly output: T; readonly error: undefined }
  | ([E] extends [never] ? never : { readonly output: undefined; readonly error: E });

/**
 * Awaits a call, and returns either its output or its declared error. Rejects if the call fails with any other error.
 *
 * @example
 * ```ts
 * const { output, error } = await safe(catalog.hold("A1"));
 * if (error?.type === "SeatTaken") console.log(error.data.seat);
 * ```
 */
export async function safe<T, E = never>(call: PromiseLike<T> & MayFailWith<E>): Promise<SafeResult<T, E>> {
  try {
    return { output: await call, error: undefined };
  } catch (error) {
    if (declaredOf(error) === undefined) throw error;
    return { output: undefined, error } as SafeResult<T, E>;
  }
}

/**
 * Whether a thrown value is the declared error with the given name. The client method that you pass is not called: it
 * only tells the compiler which names exist, and which data each error has.
 *
 * @example
 * ```ts
 * if (isDeclared(error, catalog.hold, "SeatTaken")) console.log(error.data.seat);
 * ```
 */
export function isDeclared<E extends { readonly type: string } = never, K extends E["type"] = never>(
  error: unknown,
  _method: (...parameters: never) => MayFailWith<E> & object,
  type: K,
): error is E & { readonly type: K } {
  return declaredOf(error)?.type === type;
}
