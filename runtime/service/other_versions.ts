/**
 * Finds out whether another node of a service may read events that this one cannot, as during a deployment.
 *
 * @module
 */

import type { ServiceDefinition } from "../model/definition.ts";
import { schemaHash } from "../model/schema/description.ts";
import { jsonSchema } from "../model/schema/schema.ts";
import type { Registry } from "../registry/registry.ts";
import type { Clock } from "../system/clock.ts";
import { deadlineIn, until } from "../mesh/phases.ts";
import type { Handled } from "../server/served.ts";

/** How long an answer of the registry is used, and how long it may take, in ms. */
const FRESH = 1_000;

/** Returns the metadata by which nodes of one version tell that their queues have different schemas. */
export function queueSchemas(
  service: string,
  handled: readonly Handled[],
): { readonly muon_event_schemas?: string } {
  const subscriptions = handled.flatMap(({ definition }) =>
    definition.name === service ? definition.subscriptions : []
  );
  const checked = subscriptions.filter(({ queue, input }) => queue !== undefined && input !== undefined);
  if (checked.length === 0) return {};
  const schemas = checked.map(({ topic, input }) => [topic, jsonSchema(input, "input").schema]);
  return { muon_event_schemas: schemaHash({ input: { schemas } }) };
}

/** Returns a function that says whether a node with another version or other schemas runs. If in doubt, it says yes. */
export function otherVersionsOf(
  definition: ServiceDefinition,
  { registry, clock, handled }: {
    readonly registry: Registry;
    readonly clock: Clock;
    readonly handled: readonly Handled[];
  },
): () => Promise<boolean> {
  let last: { readonly until: number; readonly answer: Promise<boolean> } | undefined;
  const ask = async (): Promise<boolean> => {
    using deadline = deadlineIn(clock, FRESH);
    const own = queueSchemas(definition.name, handled).muon_event_schemas;
    const records = await until(deadline.signal, registry.getService(definition.name, deadline));
    return records.some(({ version, nodes }) =>
      nodes.some(({ metadata }) => version !== definition.version || metadata.muon_event_schemas !== own)
    );
  };
  return () => {
    if (last === undefined || last.until <= clock.now()) {
      last = { until: clock.now() + FRESH, answer: ask().catch(() => true) };
    }
    return last.answer;
  };
}
