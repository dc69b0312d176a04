/**
 * Compares two versions of a service with regard to the data that outlives a deployment: events that wait in a queue or
 * are delayed, and values in buckets and tables. Such data fits the old schema, and the new version parses it as an
 * input. The values in the journals of workflows are not parsed again.
 *
 * @module
 */

import { isDescribed } from "./breaking_changes.ts";
import type { BucketDescription } from "./declared_buckets.ts";
import { rewriteWarningsOf } from "./internal/rewrite_warnings.ts";
import {
  type JsonSchemaObject,
  SchemaComparison,
  type SchemaDifference,
  withPathPrefix,
} from "./internal/schema_comparison.ts";

/**
 * A workflow in the response of `Debug.Describe`. Its schemas describe the values that a journal stores, which are the
 * outputs of the workflow's schemas.
 */
export interface WorkflowDescription {
  /** The stored name of the workflow. */
  readonly name: string;
  /** The version that new runs get. */
  readonly version: number;
  /** JSON Schema of a stored input; `null`: the workflow has no schema. */
  readonly input: Record<string, unknown> | null;
  /** JSON Schema of a stored output. @default {the workflow has no schema} */
  readonly output?: Record<string, unknown>;
  /** JSON Schemas of the stored data of the workflow's signals, by signal name. */
  readonly signals: Readonly<Record<string, Record<string, unknown>>>;
  /** The workflow's option `perAccount`. @default {not stated, or described by 0.3.0 or earlier} */
  readonly perAccount?: boolean;
}

/** The parts of a response of `Debug.Describe` that are about stored data. */
export interface DescribedData {
  /** Subscriptions of the service. */
  readonly subscriptions: readonly {
    readonly topic: string;
    readonly queue?: string | undefined;
    readonly event: JsonSchemaObject;
  }[];
  /** The buckets and tables of the service. @default {none} */
  readonly buckets?: readonly BucketDescription[] | undefined;
  /** The workflows of the service. @default {none} */
  readonly workflows?: readonly WorkflowDescription[] | undefined;
}

/** A change after which the new version cannot read stored data, or no longer looks for it. */
export interface DataChange {
  /** The kind of thing that holds the data. */
  readonly kind: "topic" | "bucket" | "table" | "workflow";
  /** Name of the topic, bucket, table or workflow. */
  readonly name: string;
  /**
   * What happens to the data. `unreadable`: the data may not fit the new schema. `abandoned`: the new version no longer
   * reads the queue or the name under which the data is stored.
   */
  readonly effect: "unreadable" | "abandoned";
  /** Description of the change: `event.currency is a new required field`. */
  readonly reason: string;
}

/** Result of {@link dataChanges}. */
export interface DataChanges {
  /** The changes that break stored data. */
  readonly breaking: DataChange[];
  /** What could not be compared, and changes that are harmless in most programs. */
  readonly warnings: string[];
}

type Subscriptions = DescribedData["subscriptions"];

/**
 * Returns how a new version of a service affects waiting events, stored values and workflow runs. It compares the
 * descriptions of the two versions, and reads no data.
 *
 * @example
 * ```ts
 * for (const { kind, name, reason } of dataChanges(old, now).breaking) console.log(`${kind} ${name}: ${reason}`);
 * // topic renewal.due: event.currency is a new required field
 * ```
 */
export function dataChanges(old: DescribedData, now: DescribedData): DataChanges {
  const changes: DataChanges = { breaking: [], warnings: [] };
  for (const [name, oldSubscriptions] of Map.groupBy(old.subscriptions, ({ topic }) => topic)) {
    compareTopic(name, {
      before: oldSubscriptions,
      after: now.subscriptions.filter(({ topic }) => topic === name),
    }, changes);
  }
  compareBuckets(old.buckets ?? [], now.buckets ?? [], changes);
  for (const oldWorkflow of old.workflows ?? []) {
    compareWorkflow(oldWorkflow, now.workflows?.find(({ name }) => name === oldWorkflow.name), changes);
  }
  return { breaking: withoutDuplicates(changes.breaking), warnings: withoutDuplicates(changes.warnings) };
}

function compareTopic(
  name: string,
  { before, after }: { readonly before: Subscriptions; readonly after: Subscriptions },
  { breaking, warnings }: DataChanges,
): void {
  const oldQueues = queuesOf(before);
  const newQueues = queuesOf(after);
  const addedQueues = newQueues.filter((queue) => !oldQueues.includes(queue));
  for (const queue of oldQueues.filter((queue) => !newQueues.includes(queue))) {
    const reason = addedQueues.length === 0
      ? `the subscription with the queue ${queue} is gone, so its waiting events are not handled`
      : `the queue ${queue} is replaced by ${addedQueues.join(", ")}, which does not get its waiting events`;
    breaking.push({ kind: "topic", name, effect: "abandoned", reason });
  }
  if (after.length === 0 && oldQueues.length === 0) {
    warnings.push(
      `topic ${name}: the subscription is gone. It had no queue, but events for later may still wait`,
    );
  }
  const oldSchemas = before.map(({ event }) => event).filter(isDescribed);
  for (const { event } of after) {
    if (oldSchemas.length === 0 || !isDescribed(event)) {
      warnings.push(`topic ${name} is not compared: it has no JSON Schema`);
      continue;
    }
    // Compare with the old schema that has the fewest differences: each old handler got every event of the topic, so an
    // event that was handled fits all old schemas.
    reportDifferences(
      { kind: "topic", name },
      shortestListOf(oldSchemas.map((from) => incompatibilities("event", from, event))),
      {
        breaking,
        warnings,
      },
    );
  }
}

function compareBuckets(
  before: readonly BucketDescription[],
  after: readonly BucketDescription[],
  { breaking, warnings }: DataChanges,
): void {
  const addedNames = after.map(({ name }) => name).filter((name) => !before.some((old) => old.name === name));
  for (const { kind, name, value } of before) {
    // There may be several buckets with this name, because during a migration a program declares one name with several
    // schemas.
    const sameNameBuckets = after.filter((bucket) => bucket.name === name);
    if (sameNameBuckets.length === 0) {
      if (addedNames.length === 0) {
        warnings.push(`${kind} ${name} is no longer declared. Its values stay in the store`);
      } else {
        const reason = `seems to be renamed to ${addedNames.join(" or ")}, but its values keep the old name`;
        breaking.push({ kind, name, effect: "abandoned", reason });
      }
      continue;
    }
    if (sameNameBuckets.every((reader) => reader.kind !== kind)) {
      warnings.push(
        `${kind} ${name} is a ${
          sameNameBuckets[0]!.kind
        } now. It keeps its values only if --kv and --db name one store`,
      );
    }
    const schemas = sameNameBuckets.map((reader) => reader.value).filter(isDescribed);
    if (schemas.length === 0 || !isDescribed(value)) {
      warnings.push(`${kind} ${name} is not compared: it has no JSON Schema`);
      continue;
    }
    const reasons = shortestListOf(schemas.map((to) => incompatibilities("value", value, to)));
    reportDifferences({ kind, name }, reasons, { breaking, warnings });
    const rewriteWarnings = shortestListOf(
      schemas.map((to) => rewriteWarningsOf(value, to, sameNameBuckets[0]!.kind)),
    );
    for (const warning of rewriteWarnings) warnings.push(`${kind} ${name}: ${warning}`);
    if (reasons.length === 0 && schemas.every((from) => incompatibilities("value", from, value).length > 0)) {
      warnings.push(
        `${kind} ${name}: old nodes may not read what the new version writes, during the deploy or after a rollback`,
      );
    }
  }
}

function compareWorkflow(
  before: WorkflowDescription,
  after: WorkflowDescription & { readonly voidSignals?: readonly string[] } | undefined,
  changes: DataChanges,
): void {
  const subject = { kind: "workflow", name: before.name } as const;
  const reportAbandoned = (reason: string): void =>
    void changes.breaking.push({ ...subject, effect: "abandoned", reason });
  const compareSchemas = (root: string, from: JsonSchemaObject, to: JsonSchemaObject): void => {
    if (isDescribed(from) && isDescribed(to)) {
      reportDifferences(subject, incompatibilities(root, from, forUnparsedValues(to)), changes);
    } else {changes.warnings.push(
        `workflow ${before.name}: ${root} is not compared: its result has no JSON Schema`,
      );}
  };
  if (after === undefined) return reportAbandoned("is gone or renamed, so no node continues its runs");
  if (after.version < before.version) {
    reportAbandoned(
      `has version ${after.version} now, so no node continues the runs of version ${before.version}`,
    );
  }
  if (before.perAccount && !after.perAccount) {
    reportAbandoned(
      "has lost perAccount: true, so accounts no longer find their runs, and share the ids of new runs",
    );
  }
  if (after.input !== null) compareSchemas("input", before.input ?? {}, after.input);
  if (after.output !== undefined && isDescribed(after.output)) {
    compareSchemas("output", before.output ?? {}, after.output);
  }
  for (const [signal, schema] of Object.entries(before.signals)) {
    if (after.voidSignals?.includes(signal) && !isDescribed(schema)) continue;
    if (Object.hasOwn(after.signals, signal)) {
      compareSchemas(`signals.${signal}`, schema, after.signals[signal]!);
    } else reportAbandoned(`the signal ${signal} is gone, but runs may wait for it or have taken it`);
  }
}

/** Adapts a schema for values that are not parsed again: additional fields are allowed, and no value is coerced. */
function forUnparsedValues(schema: JsonSchemaObject): JsonSchemaObject {
  return JSON.parse(
    JSON.stringify(schema),
    (key, value) =>
      (key === "additionalProperties" && value === false) || key === "x-coerce" ? undefined : value,
  );
}

function queuesOf(subscriptions: Subscriptions): readonly string[] {
  return withoutDuplicates(subscriptions.map(({ queue }) => queue).filter((queue) => queue !== undefined));
}

/** Returns why data that was written with the schema `from` may not fit the schema `to`. */
function incompatibilities(
  root: string,
  from: JsonSchemaObject,
  to: JsonSchemaObject,
): readonly SchemaDifference[] {
  return withPathPrefix(root, new SchemaComparison({ side: "stored", from, to }).run());
}

function reportDifferences(
  { kind, name }: Pick<DataChange, "kind" | "name">,
  differences: readonly SchemaDifference[],
  { breaking, warnings }: DataChanges,
): void {
  for (const { path, reason, isUncertain: isDoubt } of differences) {
    if (isDoubt) warnings.push(`${kind} ${name}: ${path} ${reason}`);
    else breaking.push({ kind, name, effect: "unreadable", reason: `${path} ${reason}` });
  }
}

function shortestListOf<T>(lists: readonly (readonly T[])[]): readonly T[] {
  return lists.reduce((best, list) => list.length < best.length ? list : best);
}

function withoutDuplicates<T>(items: readonly T[]): T[] {
  return [...new Map(items.map((item) => [JSON.stringify(item), item])).values()];
}
