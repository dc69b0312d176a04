/**
 * Errors that a method declares. They are results of the method, and no failures of its service. The browser's client
 * uses this file, too, so it must stay small.
 *
 * @module
 */

import { declaredOf } from "./declared_detail.ts";
import type { AnySchema, StandardSchemaV1 } from "./schema/schema.ts";

/** The statuses that a declared error can have. The others mean that a node or the network has failed. */
export const DECLARABLE = [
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

/** One error of a method. */
export interface ErrorDeclaration {
  /** Its status, which also sets the HTTP status. */
  readonly status: typeof DECLARABLE[number];
  /** Schema of its data. It must not be asynchronous. @default {it has no data} */
  readonly data?: AnySchema;
  /** Its text for people. @default {its name} */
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
  /** For the compiler only. Never has a value. */
  readonly "~declares"?: DataOf<E>;
  /**
   * Creates a declared error, which the handler then throws.
   *
   * @throws {MuonError} `internal`, if the data does not fit its schema, or has more than 4 kB as JSON in ASCII.
   */
  error<K extends keyof E & string>(
    type: K,
    ...data: DataArgument<E[K]>
  ): Error;
}

/** The argument for the data of a declared error, if its declaration has a schema. */
export type DataArgument<D> = [D] extends [{ readonly data: StandardSchemaV1<infer I, unknown> }] ? [data: I]
  : [];

/** The types of the data of some errors, by name. `muon types` writes the same. */
export type DataOf<E> = {
  [K in keyof E]: E[K] extends { readonly data: StandardSchemaV1<unknown, infer O> } ? O : undefined;
};

/** The errors as a caller gets them: a union, whose members differ in `type`. */
export type ErrorsOf<Data, Base> = {
  [K in keyof Data & string]: Base & {
    /** The name of the error. */
    readonly type: K;
    /** What its schema has returned. */
    readonly data: Data[K];
  };
}[keyof Data & string];

/** The {@link DataOf} the errors that the type of a method declares; `never` if it declares none. */
export type DeclaredBy<F> = F extends (input: never, ctx: infer C) => unknown ? 0 extends 1 & C ? never
  : "~declares" extends keyof NonNullable<C> ? NonNullable<NonNullable<C>["~declares"]>
  : never
  : never;

/** Marks the type of a call with the union of its declared errors. */
export interface MayFailWith<E> {
  /** For the compiler only. Never has a value. */
  readonly "~errors"?: readonly [E];
}

/** What the type of a call gains if its method `F` declares errors. `Base` is the class of errors. */
export type Declared<F, Base> = [DeclaredBy<F>] extends [never] ? unknown
  : MayFailWith<ErrorsOf<DeclaredBy<F>, Base>>;

/** What {@link safe} returns. */
export type SafeResult<T, E> =
  | { readonly output: T; readonly error: undefined }
  | ([E] extends [never] ? never : { readonly output: undefined; readonly error: E });

/**
 * Returns the output of a call, or its declared error. It rejects with any other error.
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
 * Whether a thrown value is a declared error with a name. The client's method only tells the compiler which names there
 * are, and which data each has.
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
