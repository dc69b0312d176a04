/**
 * Checks of the records that are registered.
 *
 * @module
 */

import { parseRecord, type ServiceRecord } from "../../base/model/record/record.ts";

/** What registries log when two running services have one node id. */
export const SHARED_ID =
  "another service registers with the same node id, so that calls reach one of them at a time: give each an id of its own (--server_id)";

/**
 * Checks a record that is to be registered, and copies it.
 *
 * @param service The record.
 * @param ttl For how long its nodes stay alive without a renewal, in ms.
 * @throws {TypeError} If it has no name, no node, or a node without id or address.
 * @throws {RangeError} If the time to live is not above 0 and finite.
 *
 * @example
 * ```ts
 * async register(service: ServiceRecord, { ttl }: { ttl: number }) {
 *   const record = checkRegistration(service, ttl);
 *   for (const node of record.nodes) await this.#put({ ...record, nodes: [node] }, ttl);
 * }
 * ```
 */
export function checkRegistration(service: ServiceRecord, ttl: number): ServiceRecord {
  const record = checkDeregistration(service);
  for (const node of record.nodes) {
    if (node.address === "") {
      throw new TypeError(`Node ${JSON.stringify(node.id)} of service "${record.name}" has no address`);
    }
  }
  if (!(ttl > 0 && Number.isFinite(ttl))) {
    throw new RangeError(
      `Time to live of service "${record.name}" must be above 0 ms and finite: current value is ${ttl}`,
    );
  }
  return record;
}

/**
 * Checks a record that is to be deregistered, and copies it.
 *
 * @throws {TypeError} If it has no name, no node, or a node without id.
 *
 * @example
 * ```ts
 * async deregister(service: ServiceRecord) {
 *   for (const { id } of checkDeregistration(service).nodes) await this.#delete(id);
 * }
 * ```
 */
export function checkDeregistration(service: ServiceRecord): ServiceRecord {
  const record = parseRecord(service);
  if (record.name === "") throw new TypeError("Service record has no name");
  if (record.nodes.length === 0) {
    throw new TypeError(`Record of service "${record.name}" has no node: there is nothing to register`);
  }
  for (const node of record.nodes) {
    if (node.id === "") throw new TypeError(`A node of service "${record.name}" has no id`);
  }
  return record;
}

/**
 * Reads the JSON of a record that another program has stored.
 *
 * @throws {TypeError | SyntaxError} That says why it cannot be used.
 */
export function parseStored(json: string): ServiceRecord {
  return checkRegistration(JSON.parse(json), 1);
}

/** Returns one record for each node. */
export function byNode(record: ServiceRecord): ServiceRecord[] {
  return record.nodes.length === 1 ? [record] : record.nodes.map((node) => ({ ...record, nodes: [node] }));
}

/** Returns the key of a record that has one node: its service, version and node id. */
export function keyOf({ name, version, nodes }: ServiceRecord): string {
  return JSON.stringify([name, version, nodes[0]!.id]);
}
