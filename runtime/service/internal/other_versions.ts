/**
 * Finds out whether another node of a service may be able to read events that this node cannot, as happens during a
 * deployment.
 *
 * @module
 */

import type { Handled, ServiceDefinition } from "../../base/model/definition.ts";
import { schemaHash } from "../../base/schema/description.ts";
import { jsonSchema } from "../../base/schema/schema.ts";
import type { Registry } from "../../registry/registry.ts";
import type { Clock } from "../../base/system/clock.ts";
import { deadlineIn, until } from "../../base/system/phases.ts";

/** How long the result of a registry lookup is cached, in ms. It is also the timeout of the lookup. */
const LOOKUP_TTL = 1_000;

/**
 * Returns node metadata with a hash of the event schemas of a service's queues. Nodes with the same version compare
 * this hash to detect that their schemas differ.
 */
export function queueSchemas(
  service: string,
  handled: readonly Handled[],
): { readonly muon_event_schemas?: string } {
  const subscriptions = handled.flatMap(({ definition }) =>
    definition.name === service ? definition.subscriptions : []
  );
  const subscriptionsWithSchemas = subscriptions.filter(({ queue, input }) =>
    queue !== undefined && input !== undefined
  );
  if (subscriptionsWithSchemas.length === 0) return {};
  const schemas = subscriptionsWithSchemas.map((
    { topic, input },
  ) => [topic, jsonSchema(input, "input").schema]);
  return { muon_event_schemas: schemaHash({ input: { schemas } }) };
}

/**
 * Returns a function that checks whether a node of the service with another version or other event schemas is running.
 * If the registry cannot be read, the function returns `true`.
 */
export function otherVersionsOf(
  definition: ServiceDefinition,
  { registry, clock, handled }: {
    readonly registry: Registry;
    readonly clock: Clock;
    readonly handled: readonly Handled[];
  },
): () => Promise<boolean> {
  let cachedResult: { readonly until: number; readonly answer: Promise<boolean> } | undefined;
  const queryRegistry = async (): Promise<boolean> => {
    using deadline = deadlineIn(clock, LOOKUP_TTL);
    const ownSchemaHash = queueSchemas(definition.name, handled).muon_event_schemas;
    const records = await until(deadline.signal, registry.getService(definition.name, deadline));
    return records.some(({ version, nodes }) =>
      nodes.some(({ metadata }) =>
        version !== definition.version || metadata.muon_event_schemas !== ownSchemaHash
      )
    );
  };
  return () => {
    if (cachedResult === undefined || cachedResult.until <= clock.now()) {
      cachedResult = { until: clock.now() + LOOKUP_TTL, answer: queryRegistry().catch(() => true) };
    }
    return cachedResult.answer;
  };
}
