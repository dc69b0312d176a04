/**
 * Validation and internal markers of resources: databases, stores and other things that a process uses besides
 * services.
 *
 * @module
 */

import type { Resource, ResourceFact } from "./context.ts";
import type { AnySchema } from "../schema/schema.ts";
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

/**
 * What only muon's own resources say about themselves. The functions receive the opened value, which can be anything,
 * because a program may copy a resource and replace its `open`.
 */
export interface OwnResource extends AnyResource {
  /** Whether it has nothing to open, because its `bind` builds the whole value. @default {false} */
  readonly isOnlyBound?: true;
  /** Of an entry of `uses`: the resource that it replaces. @default {none} */
  readonly replaces?: AnyResource;
  /** Of an SQL outbox: publishes the due events. */
  relayDue?(opened: unknown): Promise<void> | undefined;
  /** Of a config: its schema. */
  readonly configSchema?: AnySchema;
  /** Of a config: counts its sources whose change was ignored. */
  ignoredChanges?(opened: unknown): { readonly config: string; readonly count: number } | undefined;
}

/** Whether a resource has nothing to open. */
export function isOnlyBound(resource: OwnResource): boolean {
  return resource?.isOnlyBound === true;
}

/** Returns the error for resources that need each other. The last of the names is the first again. */
export function circleError(names: readonly string[]): TypeError {
  return new TypeError(`Resources cannot use each other: ${names.join(" → ")}`);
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

/** A call policy or a call interceptor of muon that opens its resources only at the first call. */
export interface ChecksStart {
  /** Resources that fail to open if that first call would be refused. A start opens them. */
  readonly startChecks: readonly AnyResource[];
}

/** Returns the resources with which the policy and the call interceptors of a process check its start. */
export function startChecksOf(
  { policy, callInterceptors = [] }: {
    readonly policy?: unknown;
    readonly callInterceptors?: readonly unknown[];
  },
): readonly AnyResource[] {
  return [policy, ...callInterceptors].flatMap((part) =>
    (part as Partial<ChecksStart> | undefined)?.startChecks ?? []
  );
}
