/**
 * Types with which the compiler checks the option `http` of `@Method` against the input schema.
 *
 * @module
 */

import type { HttpMethod } from "../../runtime/base/model/http_route.ts";
import type { Misfit, Wire } from "../types.ts";

/**
 * Resolves to `unknown` if the route `H` has a method and a path, and each path parameter is a field of the input `I`.
 * Otherwise resolves to a {@link Misfit}, a type error that says what is wrong.
 */
export type RouteFit<H, I> = [H] extends [`${HttpMethod} /${infer Path}`]
  ? [MissingFields<ParametersOf<Path>, Wire<I>>] extends [never] ? unknown
  : Misfit<`http: the input has no field '${MissingFields<ParametersOf<Path>, Wire<I>> & string}'`>
  : [H] extends [undefined] ? unknown
  : string extends H ? unknown
  : Misfit<"http: write a method and a path, as GET /users/:id">;

/** Names of the parameters of a path. */
type ParametersOf<P extends string> = P extends `${infer Part}/${infer Rest}`
  ? ParameterOf<Part> | ParametersOf<Rest>
  : ParameterOf<P>;

type ParameterOf<Part extends string> = Part extends `:${infer Name}` ? Name : never;

/**
 * The `Names` that are not a field of the input type, or of any variant if it is a union. An `unknown` input may have
 * any field.
 */
type MissingFields<Names, Input> = unknown extends Input ? never : Exclude<Names, KeyOf<Input>>;

type KeyOf<T> = T extends unknown ? keyof T : never;
