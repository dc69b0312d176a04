/**
 * Types with which the compiler checks that a decorator's schemas match the method's signature. Clients see only the
 * method's types, through `import type`, so these must be the types of the data that is sent.
 *
 * @module
 */

import type { DeliveryResult } from "../runtime/broker/broker.ts";
import type { Context } from "../runtime/base/model/context.ts";
import type { DataOf, DeclaredBy } from "../runtime/base/model/declared_errors.ts";
import type { Kind } from "../runtime/base/model/endpoint.ts";
import type { Returned, Sendable, Settled } from "../runtime/base/schema/input.ts";
import type { AnySchema, StandardSchemaV1 } from "../runtime/base/schema/schema.ts";

/** A unary method. */
export type UnaryHandler<I, O> = (input: I, ctx: Context) => O | Promise<O>;

/** A method that returns a stream: an `async *` method. */
export type ServerStreamHandler<I, O> = (input: I, ctx: Context) => AsyncIterable<O>;

/** A method that takes a stream and returns one value. */
export type ClientStreamHandler<I, O> = (input: AsyncIterable<I>, ctx: Context) => O | Promise<O>;

/** A method that takes and returns a stream. */
export type BidiHandler<I, O> = (input: AsyncIterable<I>, ctx: Context) => AsyncIterable<O>;

/**
 * Types that a method can have: any of the four, or the one that `kind` names. Here and below, `undefined` is tested
 * first, or with the operands swapped: without `strictNullChecks` it extends every type.
 */
export type Shape<I, O, K extends Kind | undefined = undefined> = K extends undefined ? AnyShape<I, O>
  : K extends "unary" ? UnaryHandler<I, O>
  : K extends "server" ? ServerStreamHandler<I, O>
  : K extends "client" ? ClientStreamHandler<I, O>
  : K extends "bidi" ? BidiHandler<I, O>
  : never;

type AnyShape<I, O> =
  | UnaryHandler<I, O>
  | ServerStreamHandler<I, O>
  | ClientStreamHandler<I, O>
  | BidiHandler<I, O>;

/** Input type of a schema, which is the type of the data that is sent; `void` without a schema. */
// deno-lint-ignore no-explicit-any
export type Wire<S> = S extends undefined ? void : S extends StandardSchemaV1<infer I, any> ? I : void;

/** Output type of a schema, which is the type that a handler receives; `void` without a schema. */
// deno-lint-ignore no-explicit-any
export type Parsed<S> = S extends undefined ? void : S extends StandardSchemaV1<any, infer O> ? O : void;

/** Puts an explanation into a compiler error. No value ever has this type. */
export interface Misfit<Text extends string> {
  /** The explanation. */
  readonly "muon: schema and method disagree": Text;
}

/**
 * Type that callers send for a method's first parameter, or for each item if it is a stream; `void` if there is none.
 */
export type Sent<V> = V extends (...parameters: infer A) => unknown ? A extends [] ? void
  : V extends (input: infer P, ctx: Context) => unknown ? Sendable<P extends AsyncIterable<infer X> ? X : P>
  : never
  : never;

/** Type that a method returns or resolves to, or the type of the items if it returns a stream. */
export type Got<V> = V extends (input: never, ctx: Context) => infer R
  ? Returned<R extends AsyncIterable<infer X> ? X : Settled<R>>
  : never;

/**
 * Keys of an object that a schema does not have and would drop. For a union of schemas: keys that no member has.
 * `never` if either type is not a plain object.
 */
export type ExtraKeys<G, O> = G extends readonly unknown[] | undefined | null ? never
  // A record keeps every key. `keyof` an index signature also has `number`.
  : string extends KeyOf<Extract<O, object>> ? never
  : G extends object
    ? ([Extract<O, object>] extends [never] ? never : Exclude<keyof G, KeyOf<Extract<O, object>>>)
  : never;

type KeyOf<O> = O extends unknown ? keyof O : never;

/**
 * `unknown` if the method's types, which callers see, match the schemas' types, which are those of the data that is
 * sent. Otherwise a {@link Misfit} that describes the difference. Intersected with the method's type, it makes the
 * decorator a compiler error.
 *
 * Extra keys are found at the top level only. A field with a default is required for callers, unless the parameter has
 * the type `Input`.
 */
export type Faithful<V, I, O> = [Sent<V>] extends [Wire<I>] ? FaithfulOutput<Got<V>, Parsed<O>>
  : [Mutable<Sent<V>>] extends [Wire<I>] ? FaithfulOutput<Got<V>, Parsed<O>>
  : [Sent<V>] extends [void]
    ? Misfit<"the method takes no input, but has an input schema: give it a parameter">
  : [undefined, Exclude<Sent<V>, undefined>] extends [Sent<V>, Wire<I>]
    ? Misfit<"the parameter is optional, and the input schema is not: make both so, or neither">
  : Misfit<
    "the input schema changes the type: give the parameter the type Input<typeof schema>, so that callers send what the schema takes"
  >;

type FaithfulOutput<G, P> = [G] extends [P] ? [ExtraKeys<G, P>] extends [never] ? unknown
  : Misfit<`returns '${ExtraKeys<G, P> & string}', which the output schema drops`>
  : [P] extends [G] ? unknown
  : Misfit<
    "the output schema changes the type: callers would see another type than the method returns"
  >;

/**
 * Removes `readonly` from lists, sets and maps. Schemas have mutable ones, which a `readonly` parameter accepts, too.
 */
type Mutable<T> = T extends (...parameters: never) => unknown ? T
  : T extends ReadonlySet<infer X> ? Set<Mutable<X>>
  : T extends ReadonlyMap<infer K, infer X> ? Map<Mutable<K>, Mutable<X>>
  : T extends object ? { -readonly [K in keyof T]: Mutable<T[K]> }
  : T;

/** The type that a method was probably meant to have. The compiler's message compares the two. */
export type Nearest<V, I, O> = V extends (input: infer P, ...rest: never) => infer R
  ? IsStream<R> extends true ? (IsStream<P> extends true ? BidiHandler<I, O> : ServerStreamHandler<I, O>)
  : (
    input: IsStream<P> extends true ? AsyncIterable<I> : I,
    ctx: Context,
  ) => R extends PromiseLike<unknown> ? Promise<O> : O
  : never;

type IsStream<T> = [T] extends [AsyncIterable<unknown>] ? true : false;

/**
 * `unknown` if method, schemas and kind match. Otherwise a type that explains the difference in the compiler's message:
 * a {@link Misfit}, or the type that the method should have. `D` says in which form: `"value"` is the method itself,
 * `"descriptor"` the property descriptor that legacy decorators receive.
 */
export type Fit<V, I, O, K extends Kind | undefined, D extends "value" | "descriptor"> =
  IsUsual<V, I, O, K> extends true ? unknown : ExplainedFit<V, I, O, K, D>;

/**
 * A cheap test for most correct methods, which saves the compiler much work. It may be false for a correct method, but
 * must be true only where {@link ExplainedFit} is `unknown`.
 */
type IsUsual<V, I, O, K extends Kind | undefined> = V extends Shape<Parsed<I>, Wire<O>, K>
  ? [Sent<V>] extends [Wire<I>] ? IsUsualResult<ReturnOf<V>, Parsed<O>> : false
  : false;

type IsUsualResult<R, P> = R extends Promise<infer G> ? IsUsualOutput<G, P> : IsUsualOutput<R, P>;

type IsUsualOutput<G, P> = G extends P
  ? keyof G extends keyof P ? keyof G & SpecialKey extends never ? true : false : false
  : false;

/** Keys of what is not sent as it is: a promise, a generator, a stream, and an `Input`. */
type SpecialKey = "then" | "throw" | typeof Symbol.asyncIterator | typeof Symbol.species;

/** The whole test of {@link Fit}. */
export type ExplainedFit<V, I, O, K extends Kind | undefined, D extends "value" | "descriptor"> =
  [IsAny<Got<V>>, IsAny<Parsed<O>>] extends [true, false]
    ? Misfit<"the method returns `any`, of which nothing can be checked: give its return type">
    : IsSyncGenerator<V> extends true ? Misfit<"a synchronous generator: write `async *`">
    : IsPromisedStream<V> extends true
      ? Misfit<"a promise of a stream: return the stream itself, or write `async *`">
    : [I, IsVoid<Sent<V>>] extends [undefined, false] ? Misfit<
        "the method takes an input, but has no input schema; context comes second: (_: void, ctx: Context)"
      >
    : V extends Shape<Parsed<I>, Wire<O>, K> ? Faithful<V, I, O>
    : [O, IsVoid<Got<V>>] extends [undefined, false]
      ? Misfit<"the method returns an output, but has no output schema">
    : K extends undefined ? As<D, Nearest<V, Parsed<I>, Wire<O>>>
    : As<D, Shape<Parsed<I>, Wire<O>, K>>;

/** As {@link Fit}, for a method that may declare the errors `E`. `N` names its second parameter, for messages. */
export type FitWith<
  V,
  I,
  O,
  K extends Kind | undefined,
  E,
  D extends "value" | "descriptor",
  N extends "ctx" | "flow" = "ctx",
> = [DeclaredBy<V>] extends [never] ? [keyof Declarations<E>] extends [never] ? Fit<V, I, O, K, D>
  : Misfit<
    `callers would not know the errors: give ${N} the type ${N extends "ctx" ? "Context"
      : "Flow"} & Throws<typeof errors>`
  >
  : [DeclaredBy<V>, DataOf<Declarations<E>>] extends [DataOf<Declarations<E>>, DeclaredBy<V>]
    ? Fit<V extends (input: infer P, ctx: never) => infer R ? (input: P, ctx: Context) => R : V, I, O, K, D>
  : Misfit<`the option errors and Throws<…> of ${N} differ: use the same object for both`>;

/** As `NoInfer`, but error messages do not show it. Without it, the compiler searches each branch of `T` for the method's type. */
type Opaque<T> = [T] extends [infer Same] ? Same : never;

type Declarations<E> = [E] extends [undefined] ? Record<never, never> : E;
type IsVoid<T> = [T] extends [void] ? true : false;
type IsAny<T> = 0 extends 1 & T ? true : false;
type ReturnOf<V> = V extends (...parameters: never) => infer R ? R : never;
type Is<T, U> = IsAny<T> extends true ? false : [T] extends [never] ? false : [T] extends [U] ? true : false;
type IsSyncGenerator<V> = Is<ReturnOf<V>, Generator>;
// The first branch only saves time, as in `Settled`.
type IsPromisedStream<V> = ReturnOf<V> extends Promise<infer R> ? Is<R, AsyncIterable<unknown>>
  : ReturnOf<V> extends PromiseLike<infer R> ? Is<R, AsyncIterable<unknown>>
  : false;
type As<D, F> = D extends "value" ? F : { readonly value?: F };

/** Any method. */
// deno-lint-ignore no-explicit-any
export type AnyMethod = (...parameters: any) => unknown;

/** The context that a standard decorator must receive: that of a public instance method with a name. */
export interface PublicMember {
  /** Not a symbol. */
  readonly name: string;
  /** Not a static member. */
  readonly static: false;
  /** Not `#private`. */
  readonly private: false;
}

/**
 * First argument of a legacy decorator on an instance member: a prototype. A class does not match: it has `prototype`.
 */
export type InstanceSide = object & { readonly prototype?: never };

/** A method decorator, standard and legacy, that checks the method against schemas `I` and `O`, the kind `K` and the errors `E`. */
export interface MethodDecoratorOf<I, O, K extends Kind | undefined = undefined, E = undefined> {
  /** As a standard decorator. */
  <This, V extends AnyMethod>(
    value: V & Opaque<FitWith<V, I, O, K, E, "value">>,
    context: ClassMethodDecoratorContext<This, V> & PublicMember,
  ): void;
  /** As a legacy decorator, with `experimentalDecorators`. */
  <V extends AnyMethod>(
    target: InstanceSide,
    key: string,
    descriptor: TypedPropertyDescriptor<V> & Opaque<FitWith<V, I, O, K, E, "descriptor">>,
  ): void;
}

/**
 * A method that handles events of type `E`. It can return `{ retry }` or `{ deadLetter }` to decide about the event.
 */
export type Subscriber<E> = (event: E, ctx: Context) => DeliveryResult | Promise<DeliveryResult>;

/** A decorator for methods that handle events of type `E`, standard and legacy. */
export interface SubscribeDecoratorOf<E> {
  /** As a standard decorator. */
  <This, V extends Subscriber<E>>(
    value: V,
    context: ClassMethodDecoratorContext<This, V> & PublicMember,
  ): void;
  /** As a legacy decorator, with `experimentalDecorators`. */
  <V extends Subscriber<E>>(target: InstanceSide, key: string, descriptor: TypedPropertyDescriptor<V>): void;
}

/** Any class, including abstract ones. */
// deno-lint-ignore no-explicit-any
export type AnyClass<T = object> = abstract new (...args: any[]) => T;

/** A class decorator, standard and legacy, for classes whose instances have the type `T`. */
export interface ServiceDecorator<T = object> {
  /** Legacy decorators receive only the class, standard ones also a context. */
  <C extends AnyClass<T>>(value: C, context?: ClassDecoratorContext<C>): void;
}

/** The instance type of a class; an instance's own type. */
export type ServiceOf<T> = T extends AnyClass<infer Instance> ? Instance : T;

/**
 * A class whose constructor takes no arguments, or an instance of any class. Otherwise a {@link Misfit} that says what
 * to pass.
 *
 * @example
 * ```ts
 * declare function run<const T extends readonly unknown[]>(
 *   ...services: { [K in keyof T]: Runnable<T[K]> }
 * ): Promise<void>;
 * ```
 */
export type Runnable<T> = T extends AnyClass
  ? (T extends new () => object ? T : Misfit<"its constructor takes arguments: pass an instance">)
  : T extends object ? T
  : Misfit<"not a service: pass a class with @Service, or an instance of one">;

/** A schema or `undefined`, as the constraint of a type parameter. */
export type MaybeSchema = AnySchema | undefined;
