/**
 * Validation and internal markers of resources: databases, stores and other things that a process uses besides
 * services.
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
  /** Why the resource is not ready, or why it could not report its state. @default {it is ready} */
  readonly problem?: string;
  /** The details that the resource reports about itself. */
  readonly facts: readonly ResourceFact[];
}

/** A resource with any value. */
// deno-lint-ignore no-explicit-any
export type AnyResource = Resource<any>;

/**
 * Marks a resource as one of muon's own. Its readiness check does not include the other built-in resources that it opens.
 */
export interface BuiltInResource {
  /** Always `true`. */
  readonly isBuiltIn: true;
  /** Whether its writes can store delayed events, which `cancelEvent` finds once it is open. @default {false} */
  readonly holdsTimers?: true;
}

/** Marks a resource that has nothing to open: its `bind` builds the whole value. */
export const ONLY_BOUND: unique symbol = Symbol.for("muon.resource.onlyBound");

/** The key under which an entry of `uses` refers to the resource that it replaces. */
export const REPLACES: unique symbol = Symbol.for("muon.resource.replaces");

/**
 * The key under which the resource of an SQL outbox has a function that publishes the due events. The function receives
 * the opened value of the resource, which can be anything, because a program may copy a resource and replace its
 * `open`.
 */
export const RELAY_DUE: unique symbol = Symbol.for("muon.resource.relayDue");

/**
 * The key of a function on a config resource. The function counts the config's sources whose change was ignored. Like
 * the function under {@link RELAY_DUE}, it receives the opened value.
 */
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
  const invalidIndex = problems.findIndex((problem) => problem !== undefined);
  return invalidIndex < 0 ? undefined : `uses[${invalidIndex}]: ${problems[invalidIndex]}`;
}

/**
 * The key under which a table of built-in store plugins has the plugin for the option `worker`. A process without that
 * option cannot choose this store.
 */
export const WORKER_STORE: unique symbol = /* @__PURE__ */ Symbol.for("muon.workerStore");
