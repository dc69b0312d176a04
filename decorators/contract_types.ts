/**
 * The types of a contract. They are derived only from the contract's schemas, which decide what callers send and
 * receive, and what an implementation must do.
 *
 * @module
 */

import type { Context } from "../runtime/base/model/context.ts";
import type { DataOf, Throws } from "../runtime/base/model/declared_errors.ts";
import type { ServiceDefinition } from "../runtime/base/model/definition.ts";
import type { Arrived } from "../runtime/base/schema/arrived.ts";
import type { StandardSchemaV1 } from "../runtime/base/schema/schema.ts";
import type { WorkflowContract } from "./workflow_contract.ts";
import type { MethodOptions } from "./options.ts";
import type { RouteFit } from "./internal/route_types.ts";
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
  /** The workflows as they were written. Pass each entry to `@Workflow` as its options. */
  readonly workflows: WorkflowEntries<W>;
  /** The type of the workflows as their callers see them. It exists only for the compiler, and never has a value. */
  readonly "~workflows"?: WorkflowCalls<W>;
  /** The type that an implementation must have. It exists only for the compiler, and never has a value. */
  readonly "~implementation"?: ContractHandlers<M> & WorkflowHandlers<W>;
}

/**
 * The type to use for a contract wherever the type of a service class is expected, as in `Client<…>`.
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
 * The methods that an implementation of a contract must have. The return type lists `Promise` beside `PromiseLike` only
 * to speed up type checking: to compare a promise with a `PromiseLike`, the compiler has to inspect `then`.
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
      readonly "~view"?: W[K] extends { readonly view: infer V } ? V : unknown;
    },
  ) => Arrived<Parsed<W[K]["output"]>>;
};

/**
 * The workflows of a contract, typed as options for `@Workflow`. Callers do not depend on the type of the workflow's
 * method, so the method may return any value that the output schema accepts.
 */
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

/** A type marker from which the typed client learns the declared errors of a method with the options `Options`. */
export type Declares<Options> = Options extends { readonly errors: infer E }
  ? { readonly "~declares"?: Arrived<DataOf<E>> }
  : unknown;

type Inputs<Options, T> = Options extends { readonly kind: "client" | "bidi" } ? AsyncIterable<T> : T;

type Outputs<Options, T, Promised = never> = Options extends { readonly kind: "server" | "bidi" }
  ? AsyncIterable<T>
  : T | Promised;

/** Turns an unknown option, or a route that does not match the input, into a compiler error that points at the option. */
export type CheckedMethods<M extends MethodContracts> = {
  readonly [K in keyof M]: {
    readonly [Option in keyof M[K]]: Option extends "http" ? RouteFit<M[K][Option], M[K]["input"]>
      : Option extends keyof MethodContract ? unknown
      : Option extends "interceptors"
        ? Misfit<"interceptors belong to the server: write @Intercept in the class">
      : Misfit<"a method has no such option">;
  };
};
