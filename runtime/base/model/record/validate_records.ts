/**
 * Validates the records that a registry returns. Selectors, the cache and the http broker use only validated records.
 * muon's own registries check what they read, but a custom registry may return anything.
 *
 * @module
 */

import { messageOf } from "../errors.ts";
import type { Logger } from "../../log/log.ts";
import {
  isObject,
  isRecord,
  parseEndpoint,
  parseNode,
  parseRecord,
  type ServiceRecord,
  shown,
} from "./record.ts";
import type { RecordChange } from "./record_set.ts";

/** An event of a registry's watch: a `sync` with all records, or a change. */
export type RecordEvent =
  | { readonly type: "sync"; readonly services: readonly ServiceRecord[] }
  | RecordChange;

/** Source of the records, and the logger for invalid ones. */
export interface RecordGiver {
  /** The registry. Each problem is logged once per registry object. */
  readonly from: { readonly name: string };
  /** Logs which records are left out. */
  readonly log: Logger;
}

/** Maximum number of problems to remember per registry, so that each is logged once. Beyond it, all are forgotten. */
const REMEMBERED = 1_000;
/** The problems that were logged for each registry. It is no field, because a plugin may have created the registry. */
const said = new WeakMap<object, Set<string>>();

/**
 * Returns the valid parts of an event. As in Go, `null` means an empty list or map. Invalid records, nodes and
 * endpoints are left out, and the wrong field is logged once.
 *
 * @param event Event from the watch.
 * @param service Name of the service that is watched; `undefined`: all services.
 * @returns `undefined` if a change has no valid part, or is for another service.
 * @throws {TypeError} If it is not an event.
 */
export function usableEvent(
  event: unknown,
  { service, ...giver }: RecordGiver & { readonly service?: string | undefined },
): RecordEvent | undefined {
  const { type, services, service: changed } = Object(event) as Record<string, unknown>;
  const wanted = (value: unknown) => {
    const name = (value as { name?: unknown } | null)?.name;
    return service === undefined || typeof name !== "string" || name === service;
  };
  switch (type) {
    case "sync": {
      if (services !== null && services !== undefined && !Array.isArray(services)) {
        throw new TypeError(
          `A sync's services must be a list of records: current value is ${shown(services)}`,
        );
      }
      return { type, services: usableRecords((services as unknown[] ?? []).filter(wanted), giver) };
    }
    case "create":
    case "update":
    case "delete": {
      if (!wanted(changed)) return undefined;
      const record = usable(changed, { ...giver, gone: type === "delete" });
      return record === undefined ? undefined : { type, service: record };
    }
  }
  throw new TypeError(
    `An event's type must be sync, create, update or delete: current value of the event is ${shown(event)}`,
  );
}

/** Returns the valid records. Well-formed records are not copied. */
export function usableRecords(values: readonly unknown[], giver: RecordGiver): ServiceRecord[] {
  const records: ServiceRecord[] = [];
  for (const value of values) {
    const record = usable(value, { ...giver, gone: false });
    if (record !== undefined) records.push(record);
  }
  return records;
}

/** Returns the valid parts of a record. Nodes that are `gone` need only an id. */
function usable(
  value: unknown,
  { gone, ...giver }: RecordGiver & { readonly gone: boolean },
): ServiceRecord | undefined {
  if (isRecord(value)) return value;
  const { name, version, metadata, endpoints, nodes } = Object(value) as Partial<Record<string, unknown>>;
  const refuse = (error: unknown, node?: unknown) => say(giver, { name, version, node, error });
  const each = <T>(list: unknown, field: string, read: (item: unknown, at: string) => T): T[] => {
    if (list === null || list === undefined) return [];
    if (!Array.isArray(list)) throw wrong(field, `must be a list: current value is ${shown(list)}`);
    return list.flatMap((item: unknown, i) => {
      try {
        return [read(item, `${field}[${i}]`)];
      } catch (error) {
        refuse(error, field === "nodes" ? (item as { id?: unknown } | null)?.id : undefined);
        return [];
      }
    });
  };
  const node = (item: unknown, at: string) => {
    const read = parseNode(gone ? { address: "-", ...Object(item) } : item, at);
    if (read.id === "") throw wrong(`${at}.id`, "must not be empty");
    if (read.address === "" && !gone) throw wrong(`${at}.address`, "must not be empty");
    return read;
  };
  try {
    const head = parseRecord(isObject(value) ? { name, version, metadata } : value);
    if (head.name === "") throw wrong("name", "must not be empty");
    const record = {
      ...head,
      endpoints: each(endpoints, "endpoints", parseEndpoint),
      nodes: each(nodes, "nodes", node),
    };
    // Ignore a record whose nodes are all invalid: a `delete` without nodes would remove the whole version.
    return record.nodes.length === 0 && (nodes as unknown[] | null)?.length ? undefined : record;
  } catch (error) {
    refuse(error);
    return undefined;
  }
}

function wrong(field: string, what: string): TypeError {
  return new TypeError(`Registry record's ${field} ${what}`);
}

function say(
  { from, log }: RecordGiver,
  { name, version, node, error }: {
    readonly name: unknown;
    readonly version: unknown;
    readonly node: unknown;
    readonly error: unknown;
  },
): void {
  const text = (value: unknown) => typeof value === "string" ? value : undefined;
  const fields = { service: text(name), version: text(version), node: text(node) };
  const why = messageOf(error);
  let faults = said.get(from);
  if (faults === undefined) said.set(from, faults = new Set());
  // Ignore list indexes: the same node may have another index next time.
  const key = JSON.stringify([fields, why.replace(/\[\d+\]/g, "[]")]);
  if (faults.has(key)) return;
  if (faults.size >= REMEMBERED) faults.clear();
  faults.add(key);
  log.warn("what cannot be used of a registry's record is left out", { registry: from.name, ...fields, why });
}
