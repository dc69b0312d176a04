/**
 * The cheap test of `Fit` lets no method pass that the whole test refuses. Checked by `types_test.ts`, never run.
 *
 * @module
 */

// deno-lint-ignore-file no-explicit-any
import type { ExplainedFit, Fit } from "../../decorators/types.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import type { Input } from "../../runtime/base/schema/input.ts";
import type { StandardSchemaV1 as Schema } from "../../runtime/base/schema/schema.ts";

type Name = { name: string };
type WithDefault = Schema<{ name?: string }, Name>;

type Values = [
  any,
  unknown,
  never,
  string,
  Name,
  Name | string,
  Name[],
  readonly Name[],
  { name?: string },
  { name: string; more: number },
  Name | { name: string; more: number },
  { name: string; more: number }[],
  { inner: Name },
  { inner: { name: string; more: number } },
  { inner: { name: string; more?: number } },
  Record<string, string>,
  Input<WithDefault>,
  Generator<Name>,
  AsyncIterable<Name>,
  PromiseLike<Name>,
];

/** Each type of a list in a tuple, so that a union keeps them apart. */
type Each<List extends unknown[]> = { [N in keyof List]: [List[N]] }[number];
type SchemaOf<Value> = Value extends [infer T] ? [Schema<T>] : never;
type Schemas = [undefined] | [WithDefault] | SchemaOf<Each<Values>>;

type Disagrees<V, I, O, K extends "unary" | "server" | undefined> = [Fit<V, I, O, K>] extends [void]
  ? [ExplainedFit<V, I, O, K>] extends [void] ? never : [V, I, O, K]
  : never;

type OfOutput<R, S> = S extends [infer O]
  ? Disagrees<() => R, undefined, O, undefined> | Disagrees<() => R, undefined, O, "server">
  : never;

type OfInput<P, S> = S extends [infer I]
  ? Disagrees<(input: P, ctx: Context) => Name, I, Schema<Name>, undefined>
  : never;

type Disagreements<Value> = Value extends [infer T] ?
    | OfOutput<T, Schemas>
    | OfOutput<Promise<T>, Schemas>
    | OfOutput<T | Promise<T>, Schemas>
    | OfInput<T, Schemas>
  : never;

declare const disagreements: Disagreements<Each<Values>>;
export const none: never = disagreements;
