/**
 * The types of a contract. Its schemas alone decide what callers send and get, and what an implementation must do.
 *
 * @module
 */

import type { Context } from "../runtime/model/context.ts";
import type { DataOf, Throws } from "../runtime/model/declared_errors.ts";
import type { ServiceDefinition } from "../runtime/model/definition.ts";
import type { Arrived } from "../runtime/model/schema/arrived.ts";
import type { StandardSchemaV1 } from "../runtime/model/schema/schema.ts";
import type { WorkflowContract } from "../runtime/model/workflow.ts";
import type { MethodOptions } from "./options.ts";
import type { RouteFit } from "./route_types.ts";
import type { Misfit, Parsed, Wire } from "./types.ts";

/** A method of a contract: the options of `@Method`, without `interceptors`. A stream needs `kind`. */
export interface MethodContract extends Omit<MethodOptions, "interceptors"> {}

/** The methods of a contract, by name. */
export type MethodContracts = Readonly<Record<string, MethodContract>>;

/** The workflows of a contract, by name. */
export type WorkflowContracts = Readonly<Record<string, WorkflowContract>>;

/** Options of `contract`. */
export interface ContractOptions<W extends WorkflowContracts = WorkflowContracts> {
  /** First part of the endpoints' names, as in `@Service`. @default {the PascalCase of the name's last dotted part} */
  readonly handler?: string;
  /** The workflows that callers can start. @default {none} */
  readonly workflows?: W;
}

/** What `contract` returns. Pass it to `@Service`, `handle`, `client` and `workflows`. */
export interface Contract<
  M extends MethodContracts = MethodContracts,
  W extends WorkflowContracts = Record<never, never>,
> extends ServiceDefinition<ContractCalls<M>> {
  /** The methods as they were written, for types such as `Input<typeof Users.methods.get.input>`. */
  readonly methods: M;
  /** The workflows as they were written. Each is the options of a `@Workflow`. */
  readonly workflows: WorkflowEntries<W>;
  /** Type of the workflows for their callers, for the compiler only. Never has a value. */
  readonly "~workflows"?: WorkflowCalls<W>;
  /** Type of the implementation, for the compiler only. Never has a value. */
  readonly "~implementation"?: ContractHandlers<M> & WorkflowHandlers<W>;
}

/**
 * The type that stands for a contract where the type of a class is expected.
 *
 * @example
 * ```ts
 * const users: Client<Calls<typeof Users>> = mesh.client(Users);
 * ```
 */
export type Calls<C extends { readonly "~type"?: unknown }> = NonNullable<C["~type"]>;

/** The methods of a contract, as its callers see them. */
export type ContractCalls<M extends MethodContracts> = {
  readonly [K in keyof M]: (
    input: Inputs<M[K], Wire<M[K]["input"]>>,
    ctx: Declares<M[K]>,
  ) => Outputs<M[K], Arrived<Parsed<M[K]["output"]>>>;
};

/**
 * The methods that an implementation of a contract must have. `Promise` only saves time: to compare a promise with a
 * `PromiseLike`, the compiler has to look into `then`.
 */
export type ContractHandlers<M extends MethodContracts> = {
  readonly [K in keyof M]: (
    input: Inputs<M[K], Parsed<M[K]["input"]>>,
    ctx: ContextOf<M[K]>,
  ) => Outputs<M[K], Wire<M[K]["output"]>, Promise<Wire<M[K]["output"]>> | PromiseLike<Wire<M[K]["output"]>>>;
};

/** The workflows of a contract, as their callers see them. */
export type WorkflowCalls<W extends WorkflowContracts> = {
  readonly [K in keyof W]: (
    input: Wire<W[K]["input"]>,
    flow: Declares<W[K]> & {
      readonly "~signals"?: W[K] extends { readonly signals: infer S } ? S : Record<never, never>;
    },
  ) => Arrived<Parsed<W[K]["output"]>>;
};

/** The workflows of a contract, for `@Workflow`. Callers do not depend on the method's type, so it may return any output that fits. */
export type WorkflowEntries<W extends WorkflowContracts> = {
  readonly [K in keyof W]: {
    readonly [Option in keyof W[K]]: Option extends "output" ? StandardSchemaV1<Wire<W[K][Option]>, unknown>
      : W[K][Option];
  };
};

/** The workflows that an implementation must have. `@Workflow` checks the rest of their types. */
export type WorkflowHandlers<W extends WorkflowContracts> = {
  readonly [K in keyof W]: (input: Parsed<W[K]["input"]>, flow: never) => unknown;
};

/** The context of a handler whose method has the options `Options`. */
export type ContextOf<Options> = Options extends { readonly errors: infer E } ? Context & Throws<E> : Context;

/** Tells the typed client the errors of a method with the options `Options`. */
export type Declares<Options> = Options extends { readonly errors: infer E }
  ? { readonly "~declares"?: Arrived<DataOf<E>> }
  : unknown;

type Inputs<Options, T> = Options extends { readonly kind: "client" | "bidi" } ? AsyncIterable<T> : T;

type Outputs<Options, T, Promised = never> = Options extends { readonly kind: "server" | "bidi" }
  ? AsyncIterable<T>
  : T | Promised;

/** Makes an unknown option, or a route that does not fit the input, a compiler error at its place. */
export type CheckedMethods<M extends MethodContracts> = {
  readonly [K in keyof M]: {
    readonly [Option in keyof M[K]]: Option extends "http" ? RouteFit<M[K][Option], M[K]["input"]>
      : Option extends keyof MethodContract ? unknown
      : Option extends "interceptors"
        ? Misfit<"interceptors belong to the server: write @Intercept in the class">
      : Misfit<"a method has no such option">;
  };
};
