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
import type { Difference, DroppedFields } from "./internal/differences.ts";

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
// `Text` has no constraint, because TypeScript 5.7 recurses too deeply when it checks that a `Difference` is a string.
export interface Misfit<Text> {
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
 * `void` if the method's types, which callers see, match the schemas' types, which are those of the data that is sent.
 * A field with a default is required for callers, unless the parameter has the type `Input`.
 */
type Faithful<V, I, O> = [Sent<V>] extends [Wire<I>] ? FaithfulOutput<Got<V>, Parsed<O>>
  : [Mutable<Sent<V>>] extends [Wire<I>] ? FaithfulOutput<Got<V>, Parsed<O>>
  : [Sent<V>] extends [void]
    ? Misfit<"the method takes no input, but has an input schema: give it a parameter">
  : [undefined, Exclude<Sent<V>, undefined>] extends [Sent<V>, Wire<I>]
    ? Misfit<"the parameter is optional, and the input schema is not: make both so, or neither">
  : [Parsed<I>] extends [Wire<I>]
    ? Misfit<Difference<Mutable<Sent<V>>, Wire<I>, "input", "is missing in the parameter">>
  : Misfit<
    "the input schema changes the type: give the parameter the type Input<typeof schema>, so that callers send what the schema takes"
  >;

type FaithfulOutput<G, P> = [G] extends [P] ? [DroppedFields<G, P, "result">] extends [never] ? void
  : Misfit<
    `${DroppedFields<
      G,
      P,
      "result"
    >} never arrives: add it to the output schema, or declare a return type without it`
  >
  : [P] extends [G] ? void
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

/** Says why a method does not have the {@link Shape} of its schemas and its kind. */
type Mismatch<V, I, O, K> = V extends (input: never, ctx: Context) => unknown
  ? [Parsed<I>] extends [Taken<V>] ? [Got<V>] extends [Wire<O>] ? KindMismatch<V, K>
    : Difference<Got<V>, Wire<O>, IsStream<ReturnOf<V>> extends true ? "result item" : "result", "is missing">
  : Difference<
    Parsed<I>,
    Taken<V>,
    ParameterOf<V> extends AsyncIterable<unknown> ? "input item" : "input",
    "is not in the schema"
  >
  : ParametersProblem;

type ParametersProblem = "a method takes its input, then a Context, and nothing else";

type KindMismatch<V, K> = [K] extends [undefined] ? "the method must return either a value or a stream"
  : `kind is '${K & string}', but the method is of the kind '${KindOf<V>}'`;

type KindOf<V> = IsStream<ParameterOf<V>> extends true
  ? (IsStream<ReturnOf<V>> extends true ? "bidi" : "client")
  : IsStream<ReturnOf<V>> extends true ? "server"
  : "unary";

type ParameterOf<V> = V extends (input: infer P, ...rest: never) => unknown ? P : never;
/** Type of a method's first parameter, or of its items if it is a stream. */
type Taken<V> = [ParameterOf<V>] extends [AsyncIterable<infer X>] ? X : ParameterOf<V>;
type IsStream<T> = Is<T, AsyncIterable<unknown>>;

/**
 * `void` if method, schemas and kind match, and otherwise a {@link Misfit}. A decorator returns this type, because the
 * compiler then prints the cause first, and the method once.
 */
export type Fit<V, I, O, K extends Kind | undefined> = IsUsual<V, I, O, K> extends true ? void
  : ExplainedFit<V, I, O, K>;

/**
 * A cheap test for most correct methods, which saves the compiler much work. It may be false for a correct method, but
 * must be true only where {@link ExplainedFit} is `void`.
 */
type IsUsual<V, I, O, K extends Kind | undefined> = V extends Shape<Parsed<I>, Wire<O>, K>
  ? [Sent<V>] extends [Wire<I>] ? IsUsualResult<ReturnOf<V>, Parsed<O>> : false
  : false;

type IsUsualResult<R, P> = R extends Promise<infer G> ? IsUsualOutput<G, P> : IsUsualOutput<R, P>;

type IsUsualOutput<G, P> = G extends P
  ? keyof G extends keyof P ? keyof G & SpecialKey extends never ? [P] extends [G] ? true : false : false
  : false
  : false;

/** Keys of what is not sent as it is: a promise, a generator, a stream, and an `Input`. */
type SpecialKey = "then" | "throw" | typeof Symbol.asyncIterator | typeof Symbol.species;

/** The whole test of {@link Fit}. */
export type ExplainedFit<V, I, O, K extends Kind | undefined> = [IsAny<Got<V>>, IsAny<Parsed<O>>] extends
  [true, false] ? Misfit<"the method returns `any`, of which nothing can be checked: give its return type">
  : IsSyncGenerator<V> extends true ? Misfit<"a synchronous generator: write `async *`">
  : IsPromisedStream<V> extends true
    ? Misfit<"a promise of a stream: return the stream itself, or write `async *`">
  : [I, IsVoid<Sent<V>>] extends [undefined, false] ? Misfit<
      "the method takes an input, but has no input schema; context comes second: (_: void, ctx: Context)"
    >
  : V extends Shape<Parsed<I>, Wire<O>, K> ? Faithful<V, I, O>
  : [O, IsVoid<Got<V>>] extends [undefined, false]
    ? Misfit<"the method returns an output, but has no output schema">
  : Misfit<Mismatch<V, I, O, K>>;

/** As {@link Fit}, for a method that may declare the errors `E`. `N` names its second parameter, for messages. */
export type FitWith<V, I, O, K extends Kind | undefined, E, N extends "ctx" | "flow" = "ctx"> =
  [DeclaredBy<V>] extends [never] ? [keyof Declarations<E>] extends [never] ? Fit<V, I, O, K>
    : Misfit<
      `callers would not know the errors: give ${N} the type ${N extends "ctx" ? "Context"
        : "Flow"} & Throws<typeof errors>`
    >
    : [DeclaredBy<V>, DataOf<Declarations<E>>] extends [DataOf<Declarations<E>>, DeclaredBy<V>]
      ? Fit<V extends (input: infer P, ctx: never) => infer R ? (input: P, ctx: Context) => R : V, I, O, K>
    : [keyof Declarations<E>] extends [never]
      ? Misfit<`the decorator lacks the option errors: add it, or give ${N} a type without Throws`>
    : Misfit<`the option errors and Throws<…> of ${N} differ: use the same object for both`>;

/** As `NoInfer`, but error messages do not show it. Without it, the compiler searches each branch of `T` for the method's type. */
export type Opaque<T> = [T] extends [infer Same] ? Same : never;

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

/** The context that a standard decorator of a method must receive. */
export interface MethodContext extends PublicMember {
  /** Not a field or an accessor. */
  readonly kind: "method";
}

/**
 * First argument of a legacy decorator on an instance member: a prototype. A class does not match: it has `prototype`.
 */
export type InstanceSide = object & { readonly prototype?: never };

/** A method decorator, standard and legacy, that checks the method against schemas `I` and `O`, the kind `K` and the errors `E`. */
export interface MethodDecoratorOf<I, O, K extends Kind | undefined = undefined, E = undefined> {
  /** As a standard decorator. */
  <V extends AnyMethod>(value: V, context: MethodContext): Opaque<FitWith<V, I, O, K, E>>;
  /** As a legacy decorator, with `experimentalDecorators`. */
  <V extends AnyMethod>(
    target: InstanceSide,
    key: string,
    descriptor: TypedPropertyDescriptor<V>,
  ): Opaque<FitWith<V, I, O, K, E>>;
}

/**
 * A method that handles events of type `E`. It can return `{ retry }` or `{ deadLetter }` to decide about the event.
 */
export type Subscriber<E> = (event: E, ctx: Context) => DeliveryResult | Promise<DeliveryResult>;

/** `void` if a method handles events of type `E`, and otherwise a {@link Misfit}. */
type SubscriberFit<V, E> = V extends Subscriber<E> ? void
  : V extends (event: never, ctx: Context) => unknown ? Misfit<
      [E] extends [ParameterOf<V>] ? "an event has no response: return nothing, { retry } or { deadLetter }"
        : unknown extends E ? "event is unknown: give the topic a schema, or the decorator the option input"
        : Difference<E, ParameterOf<V>, "event", "is not in the schema">
    >
  : Misfit<ParametersProblem>;

/** A decorator for methods that handle events of type `E`, standard and legacy. */
export interface SubscribeDecoratorOf<E> {
  /** As a standard decorator. */
  <V extends AnyMethod>(value: V, context: MethodContext): Opaque<SubscriberFit<V, E>>;
  /** As a legacy decorator, with `experimentalDecorators`. */
  <V extends AnyMethod>(
    target: InstanceSide,
    key: string,
    descriptor: TypedPropertyDescriptor<V>,
  ): Opaque<SubscriberFit<V, E>>;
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
