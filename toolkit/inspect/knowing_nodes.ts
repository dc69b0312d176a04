/**
 * Finds the nodes that know all fields of an input. During a deployment, an old node would drop a new field, and still
 * respond with success.
 *
 * @module
 */

import type { ServiceRecord } from "../../plugin.ts";
import type { CallOptions } from "../../runtime/base/model/call.ts";
import type { EndpointDescription } from "../../runtime/base/schema/description.ts";
import { type CommandLineWithTimeout, describeRecord } from "./describe_record.ts";
import { checkFields } from "./unknown_fields.ts";

/** Where an input may be sent. */
export interface KnowingNodes {
  /** Keep a call away from all other nodes. */
  readonly filters: NonNullable<CallOptions["filters"]>;
  /** How the newest of the nodes describes the endpoint. */
  readonly description?: EndpointDescription;
}

/**
 * Asks each record for its schema, and keeps the nodes of those that know all fields of the inputs. If no record
 * describes the endpoint, as with Go Micro, all nodes are kept.
 *
 * @param records The newest last. The nodes of one record are taken to have the same schemas.
 * @throws {MuonError} `invalid_argument`, if each record that has described the endpoint would drop a field.
 */
export async function nodesKnowingFields(
  line: CommandLineWithTimeout,
  records: readonly ServiceRecord[],
  { endpoint, inputs, signal }: {
    readonly endpoint: string;
    readonly inputs: readonly unknown[];
    readonly signal: AbortSignal;
  },
): Promise<KnowingNodes> {
  const nodeIds = new Set<string>();
  let newest: EndpointDescription | undefined;
  let refusal: unknown;
  const described = await Promise.all(records.map((record) => describeRecord(line, record, signal)));
  for (const { describe, nodes } of described) {
    const description = describe?.endpoints.find(({ name }) => name === endpoint);
    if (description === undefined) continue;
    try {
      for (const input of inputs) checkFields(input, description.inputAsJson ?? description.input);
      for (const { id } of nodes) nodeIds.add(id);
      newest = description;
    } catch (error) {
      refusal = error;
    }
  }
  if (newest === undefined && refusal !== undefined) throw refusal;
  if (newest === undefined) return { filters: [] };
  return {
    filters: [{ name: "the fields of the input", keep: ({ node }) => nodeIds.has(node.id) }],
    description: newest,
  };
}
