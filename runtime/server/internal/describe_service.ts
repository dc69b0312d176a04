/**
 * Describes a service for tools and gateways: the response of `Debug.Describe`.
 *
 * @module
 */

import type { ServiceDefinition } from "../../base/model/definition.ts";
import { storedNameOf } from "../../base/model/job.ts";
import {
  type BucketDescription,
  type DeclaredBucket,
  declaredBuckets,
} from "../../base/schema/declared_buckets.ts";
import { describeEndpoint, type EndpointDescription } from "../../base/schema/description.ts";
import { type AnySchema, jsonSchema } from "../../base/schema/schema.ts";
import { storedSchema } from "./stored_schema.ts";
import type { WorkflowDescription } from "../../base/schema/data_changes.ts";
import { describeGuards, ignoresToken } from "./guards.ts";
import type { Intercepted } from "./interceptor_needs.ts";
import { workflowsIn } from "../workflows.ts";

/** Response of `Debug.Describe`. */
export interface Description {
  /** Name of the service. */
  readonly name: string;
  /** Version of the service. */
  readonly version: string;
  /** Id of the node that responds, as in its record. */
  readonly node: string;
  /** The endpoints of the service. */
  readonly endpoints: readonly EndpointDescription[];
  /** The event subscriptions of the service. */
  readonly subscriptions: readonly {
    readonly topic: string;
    readonly queue?: string;
    readonly event: Record<string, unknown>;
  }[];
  /** Names of the resources in the service's `uses`. @default {none} */
  readonly uses?: readonly string[];
  /**
   * The buckets and tables that the service's process had declared when it started.
   */
  readonly buckets?: readonly BucketDescription[];
  /** The workflows of the service. @default {none} */
  readonly workflows?: readonly WorkflowDescription[];
}

/** What the process adds to the description of a service. The process's `interceptors` run for all its services. */
export interface DescribeOptions extends Intercepted {
  /** The buckets to list. @default {those in `uses`} */
  readonly buckets?: readonly DeclaredBucket[];
}

/** Describes a service as `Debug.Describe` does, without a node. */
export function describeService(
  definition: ServiceDefinition,
  { buckets = declaredBuckets(definition.uses), interceptors }: DescribeOptions = {},
): Omit<Description, "node"> {
  const workflows = describeWorkflows(definition);
  return {
    name: definition.name,
    version: definition.version,
    endpoints: definition.endpoints.map((endpoint) => {
      const guards = describeGuards([{ interceptors }, definition, endpoint]);
      return {
        ...describeEndpoint(endpoint),
        ...ignoresToken([{ interceptors }, definition, endpoint]) && { ignoresToken: true },
        ...guards.length > 0 && { guards },
      };
    }),
    subscriptions: definition.subscriptions.map((subscription) => ({
      topic: subscription.topic,
      ...(subscription.queue === undefined ? {} : { queue: subscription.queue }),
      event: storedSchema(subscription.input),
    })),
    ...(definition.uses === undefined ? {} : { uses: definition.uses.map(({ name }) => name) }),
    buckets: buckets.map(({ kind, name, schema }) => ({
      kind,
      name,
      value: storedSchema(schema),
    })),
    ...workflows.length > 0 && { workflows },
  };
}

function describeWorkflows({ jobs }: ServiceDefinition): WorkflowDescription[] {
  return workflowsIn(jobs).map(({ workflow, ...job }) => ({
    name: storedNameOf(job),
    version: workflow.version,
    input: workflow.input === undefined ? null : jsonSchema(workflow.input, "output").schema,
    ...workflow.output !== undefined && { output: jsonSchema(workflow.output, "output").schema },
    signals: Object.fromEntries(
      Object.entries(workflow.signals).map(([name, schema]) => [name, jsonSchema(schema, "output").schema]),
    ),
    ...voidSignalsOf(workflow.signals),
    ...workflow.perAccount !== undefined && { perAccount: workflow.perAccount },
  }));
}

/** Lists the workflow signals that have no value, because JSON Schema cannot express that. */
function voidSignalsOf(
  signals: Readonly<Record<string, AnySchema>>,
): { readonly voidSignals?: readonly string[] } {
  const voidSignals = Object.keys(signals).filter((name) =>
    ["void", "undefined"].includes(Object(signals[name]).type)
  );
  return voidSignals.length === 0 ? {} : { voidSignals };
}
