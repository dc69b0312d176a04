/**
 * The type of a handler's input. It tells the typed client what callers may send.
 *
 * @module
 */

import type { AnySchema, StandardSchemaV1 } from "./schema.ts";

/**
 * Type of a method's input, derived from its schema. The method receives what the schema returns, with defaults and
 * transformations applied. Callers send what the schema accepts, so a field with a default is optional for them.
 *
 * @example
 * ```ts
 * const ListRequest = z.object({ limit: z.number().default(10) });
 *
 * @Service("catalog")
 * class Catalog {
 *   @Method({ input: ListRequest, output: z.number() })
 *   list({ limit }: Input<typeof ListRequest>) {
 *     return limit; // a number, never undefined
 *   }
 * }
 *
 * await mesh.client<Catalog>("catalog").list({}); // 10
 * ```
 */
export type Input<S extends AnySchema> = S extends StandardSchemaV1<infer I, infer O>
  ? (IsSameType<I, O> extends true ? O : MarkedWithInputType<O, I>)
  : never;

/**
 * Marks the type `O` with the type `I` that callers send for it. Some types stay unchanged: `undefined` and `null`,
 * because their intersections are `never`; `unknown`, because an intersection would hide it; and literals, because a
 * `switch` over them would no longer be exhaustive.
 */
type MarkedWithInputType<O, I> = O extends undefined | null ? O
  : unknown extends O ? O
  : O extends string | number ? (Record<never, never> extends Record<O, unknown> ? O & SentAs<I> : O)
  : O & SentAs<I>;

/**
 * Whether two types are identical. The first condition only saves compile time, because it fails early, at the first
 * field with a default.
 */
type IsSameType<A, B> = [A] extends [B]
  ? (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false
  : false;

/**
 * The key of the marker. It is a symbol, so that `Object.values(input)` and records of strings ignore it. It is a
 * built-in symbol, so that the declaration files of every project can name it. `Symbol.species` exists on classes only,
 * not on instances.
 */
type MarkerKey = typeof Symbol.species;

/** Marks the type of an {@link Input} with what callers send for it. No value has this member. */
export type SentAs<I> = {
  /** Exists only for the type checker. */
  [Symbol.species]?(input: I): void;
};

/** What callers send for a parameter of type `P`: `P` itself, unless it is an {@link Input} or a stream of them. */
export type Sendable<P> = P extends SentAs<infer I> ? (MarkerKey extends keyof P ? I : P)
  : P extends AsyncIterable<infer X> ? AsyncIterable<Sendable<X>>
  : P;

/** What a client takes for an input of type `P`: for a field that is an upload, a `Blob` as well as a stream. */
export type WithBlobs<P> = P extends object ? [Extract<P[keyof P], Readable>] extends [never] ? P
  : { [K in keyof P]: P[K] extends Readable ? P[K] | Blob : P[K] }
  : P;

type Readable = { getReader(): unknown };

/**
 * A cheaper equivalent of `Awaited<R>`. `Awaited` inspects the method `then`, which costs the compiler far more than
 * matching a `Promise` does.
 */
export type Settled<R> = R extends Promise<infer X> ? Awaited<X> : Awaited<R>;

/** What callers receive if a method returns `T`, which may contain an {@link Input}: `{ ...input, id }`. */
export type Returned<T> = T extends object
  ? (MarkerKey extends keyof T
    ? (T extends readonly unknown[] ? T : { [K in keyof T as Exclude<K, MarkerKey>]: T[K] })
    : T)
  : T;
