/**
 * The messages of the `nats` registry. They are the same as those of Go Micro's NATS registry since v5.7. Source:
 * go-micro `registry/nats/nats.go`.
 *
 * @module
 */

import { parseRecord, type ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { compare } from "../../../runtime/base/model/record/record_set.ts";
import { text, utf8 } from "../../../runtime/base/util/bytes.ts";

/** The subject on which queries for services are published. Every process responds with its own services. */
export const REGISTRY_QUERY_SUBJECT = "micro.nats.query";
/** The subject on which changes of registered nodes are announced. */
export const REGISTRY_CHANGES_SUBJECT = "micro.nats.watch";

/** The subjects of one namespace. */
export type RegistrySubjects = Readonly<Record<"query" | "changes", string>>;

/**
 * Returns the registry's subjects in a namespace. They have the same prefix as the namespace's events, so that one
 * permission covers both.
 */
export function subjectsOf(namespace: string | undefined): RegistrySubjects {
  const prefix = namespace === undefined ? "" : `muon.ns.${namespace}.`;
  return { query: prefix + REGISTRY_QUERY_SUBJECT, changes: prefix + REGISTRY_CHANGES_SUBJECT };
}

/** What happened to the nodes of a record, or what a query asks for. */
export type RegistryAction = "create" | "update" | "delete" | "get" | "list";

/** A registry message: the announcement of a change, or a query. */
export interface RegistryMessage {
  /** The kind of change, or the kind of query. */
  readonly action: string;
  /**
   * The changed nodes or, in a query, a record that has only the service's name. It is `undefined` in a query for all
   * services.
   */
  readonly service: ServiceRecord | undefined;
}

/** Encodes a registry message: a change or a query. */
export function encodeRegistryMessage(
  action: RegistryAction,
  service: Partial<ServiceRecord> | null,
): Uint8Array {
  return utf8(JSON.stringify({ Action: action, Service: service }));
}

/** @throws {TypeError} If the data is neither a change message nor a query. */
export function decodeRegistryMessage(data: Uint8Array): RegistryMessage {
  const { Action, Service } = JSON.parse(text(data)) as { Action?: unknown; Service?: unknown };
  return {
    action: String(Action),
    service: Service === null || Service === undefined ? undefined : parseRecord(Service),
  };
}

/** Returns the records sorted by key, so that equal lists are in the same order. */
export function recordsSortedByKey(records: ReadonlyMap<string, ServiceRecord>): ServiceRecord[] {
  return [...records].sort(([a], [b]) => compare(a, b)).map(([, record]) => record);
}
