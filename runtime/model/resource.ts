/**
 * Checks of resources: databases, stores and other things that a process uses besides services.
 *
 * @module
 */

import type { Resource, ResourceFact } from "./context.ts";
import { textOf } from "./errors.ts";

export type {
  Isolate,
  PluginChoice,
  Resource,
  ResourceContext,
  ResourceFact,
  ResourcePluginKind,
} from "./context.ts";

/** The state of a resource, as `Debug.Resources` returns it. */
export interface ResourceReport {
  /** Name of the resource. */
  readonly name: string;
  /** Why it is not ready, or could not report. @default {it is ready} */
  readonly problem?: string;
  /** What it reports. */
  readonly facts: readonly ResourceFact[];
}

/** A resource with any value. */
// deno-lint-ignore no-explicit-any
export type AnyResource = Resource<any>;

/** Marks a resource of muon that has `ready`. The start warns of a `ready` that is never asked only if it is the program's. */
export interface BuiltIn {
  /** Always `true`. */
  readonly isBuiltIn: true;
}

/** Marks a resource that has nothing to open: its `bind` builds the whole value. */
export const ONLY_BOUND: unique symbol = Symbol.for("muon.resource.onlyBound");

/** The key under which an entry of `uses` has the resource that it replaces. */
export const REPLACES: unique symbol = Symbol.for("muon.resource.replaces");

/**
 * The key under which an SQL outbox has a function that publishes what is due. The function gets the opened value, which
 * can be anything: a program may copy a resource and replace its `open`.
 */
export const RELAY_DUE: unique symbol = Symbol.for("muon.resource.relayDue");

/** As {@link RELAY_DUE}, for the function of a config that counts its sources with an ignored change. */
export const IGNORED_CHANGES: unique symbol = /* @__PURE__ */ Symbol.for("muon.resource.ignoredChanges");

/** Whether a resource has the mark {@link ONLY_BOUND}. */
export function isOnlyBound(resource: AnyResource): boolean {
  return ONLY_BOUND in Object(resource);
}

/** Returns what is wrong with a resource, or `undefined` if it is valid. */
export function resourceProblem(resource: unknown): string | undefined {
  const { name, open } = Object(resource) as Partial<AnyResource>;
  if (typeof name === "string" && name !== "" && typeof open === "function") return undefined;
  return `expected a resource, { name, open }: current value is ${textOf(resource)}` +
    (resource === undefined ? ", as of a module that imports this one" : "");
}

/** Returns what is wrong with the list `uses` of a definition or of options, or `undefined` if it is valid. */
export function usesProblem(holder: object): string | undefined {
  if (!("uses" in holder)) return undefined;
  const { uses } = holder;
  if (!Array.isArray(uses)) {
    return `uses must be an array of resources: current value is ${textOf(uses)}; leave it out for none`;
  }
  const problems = uses.map(resourceProblem);
  const wrong = problems.findIndex((problem) => problem !== undefined);
  return wrong < 0 ? undefined : `uses[${wrong}]: ${problems[wrong]}`;
}

/** The key under which a table of built-in stores has the store of the option `worker`, which no other process can choose. */
export const WORKER_STORE: unique symbol = /* @__PURE__ */ Symbol.for("muon.workerStore");
