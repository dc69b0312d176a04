/**
 * Finds changes in a new version of a service that break callers of the old one, by comparing their JSON Schemas.
 *
 * Callers send what the old input allows, so the new input must accept it. Callers expect what the old output allows,
 * so the new output must not return anything else. Both are the same check: whether every value of one schema fits
 * another.
 *
 * @module
 */

import type { EndpointDescription } from "./description.ts";
import {
  type JsonSchemaObject,
  SchemaComparison,
  type SchemaDifference,
  withPathPrefix,
} from "./internal/schema_comparison.ts";

/** Description of a service, such as a response of `Debug.Describe`. */
export interface DescribedService {
  /** Endpoints of the service. */
  readonly endpoints: readonly DescribedEndpoint[];
}

/** An endpoint and its schemas. */
export type DescribedEndpoint = Pick<
  EndpointDescription,
  "name" | "kind" | "input" | "output" | "inputOptional" | "once" | "requiresKey" | "resumeBy" | "errors"
>;

/** A change that breaks callers. */
export interface BreakingChange {
  /** Endpoint that changed: `Catalog.Find`. */
  readonly endpoint: string;
  /** Path of the change: `input.page`, `output.items[].name`; empty for the endpoint itself. */
  readonly path: string;
  /** Description of the change: `is gone`. */
  readonly reason: string;
}

/**
 * Returns the changes that break callers of the old version: a method that was removed or streams differently, an input
 * that is refused now, or an output that callers do not expect. The list is empty if there are none.
 *
 * - Input: a new required field, a field that became required, a changed type, an enum, range, length or pattern that
 *   became narrower, or a field that a strict object no longer accepts. A field that the new version ignores breaks
 *   nothing.
 * - Output: a field that was removed, may be missing or `null` now, or has another type. A new enum value or union
 *   member also counts, because callers do not know it. New fields and changed ranges, lengths and patterns break
 *   nothing.
 * - Declared errors: an error that was removed or has another status. Its data is checked like an output. A new error
 *   breaks nothing, because any call may fail.
 * - A method that has lost `once`: it would run again for a repeated call.
 * - Values without a JSON Schema are not checked.
 *
 * @example
 * ```ts
 * for (const { endpoint, path, reason } of breakingChanges(old, now)) console.log(`${endpoint} ${path} ${reason}`);
 * // Catalog.Find output.name is gone
 * ```
 */
export function breakingChanges(old: DescribedService, now: DescribedService): BreakingChange[] {
  const changes: BreakingChange[] = [];
  for (const oldEndpoint of old.endpoints) {
    const endpointName = oldEndpoint.name;
    const newEndpoint = now.endpoints.find(({ name }) => name === endpointName);
    const differences = newEndpoint === undefined
      ? [{ path: "", reason: "is gone" }]
      : endpointDifferences(oldEndpoint, newEndpoint);
    for (const { path, reason } of differences) changes.push({ endpoint: endpointName, path, reason });
  }
  return changes;
}

function endpointDifferences(before: DescribedEndpoint, after: DescribedEndpoint): SchemaDifference[] {
  const wasStreamed = streamsOutput(before);
  if (wasStreamed !== streamsOutput(after)) {
    return [{ path: "", reason: wasStreamed ? "no longer returns a stream" : "returns a stream now" }];
  }
  if (before.kind !== undefined && after.kind !== undefined && before.kind !== after.kind) {
    return [{ path: "", reason: `takes ${takesStream(after) ? "a stream" : "one input"} now` }];
  }
  const differences = errorDifferences(before, after);
  if (!before.requiresKey && after.requiresKey) {
    differences.push({ path: "", reason: "now requires an idempotency key" });
  }
  if (before.once && !after.once) {
    differences.push({ path: "", reason: "no longer has once(), so a repeated call runs again" });
  }
  if (before.resumeBy !== undefined && after.resumeBy === undefined) {
    differences.push({ path: "", reason: "no longer has resumeBy, so its readers cannot resume" });
  }
  if (after.input !== null) {
    const inputComparison = new SchemaComparison({
      side: "input",
      from: before.input ?? {},
      to: after.input,
    });
    differences.push(...withPathPrefix("input", inputComparison.run()));
    const mayOmitInput = before.input === null || before.inputOptional === true;
    if (mayOmitInput && after.inputOptional !== true && isDescribed(after.input)) {
      differences.push({ path: "input", reason: "is required now" });
    }
  }
  if (before.output === null) return differences;
  if (after.output === null) return [...differences, { path: "output", reason: "is gone" }];
  const outputComparison = new SchemaComparison({ side: "output", from: after.output, to: before.output });
  return [...differences, ...withPathPrefix("output", outputComparison.run())];
}

function errorDifferences(
  { errors: old = {} }: DescribedEndpoint,
  { errors = {} }: DescribedEndpoint,
): SchemaDifference[] {
  return Object.entries(old).flatMap(([name, before]): SchemaDifference[] => {
    const path = `errors.${name}`;
    if (!Object.hasOwn(errors, name)) return [{ path, reason: "is gone" }];
    const { status, data } = errors[name]!;
    if (status !== before.status) return [{ path, reason: `has the status ${status} now` }];
    if (before.data === null) return [];
    if (data === null) return [{ path: `${path}.data`, reason: "is gone" }];
    return [
      ...withPathPrefix(
        `${path}.data`,
        new SchemaComparison({ side: "output", from: data, to: before.data }).run(),
      ),
    ];
  });
}

/** Whether a JSON Schema has any keyword besides `$schema`. An empty schema means that the type is unknown. */
export function isDescribed(schema: JsonSchemaObject): boolean {
  return Object.keys(schema).some((name) => name !== "$schema");
}

/**
 * Whether an endpoint returns a stream. An endpoint without a `kind` returns a single response, because the `kind` of
 * an async generator is always detected.
 */
function streamsOutput({ kind }: DescribedEndpoint): boolean {
  return kind === "server" || kind === "bidi";
}

function takesStream({ kind }: DescribedEndpoint): boolean {
  return kind === "client" || kind === "bidi";
}
