/**
 * Registry records as the pages show them.
 *
 * @module
 */

import type { ServiceRecord } from "../../plugin.ts";
import { UNREADY } from "../../runtime/model/record/readiness.ts";
import { memberOf, methodsOf, shortIds } from "../cli/services.ts";
import { reads } from "./descriptions.ts";
import type { NodeView, ServiceView } from "./model.ts";
import type { Counted } from "./stats.ts";
import type { Place } from "./targets.ts";

/** Metadata of nodes that muon and Go Micro write; the rest are labels. */
const NOT_LABELS = new Set([
  "muon",
  "secure",
  "muon_event_schemas",
  "muon_local_store",
  "muon_queues",
  UNREADY,
  "server",
  "broker",
  "registry",
  "transport",
  "protocol",
  "sidecar",
]);

/** What one node said. */
export interface Look extends Place {
  /** What it counted. */
  readonly counted?: Counted;
  readonly state: NodeView["state"];
  /** Why it is down. */
  readonly error?: string;
}

/** The services of some records. */
export function servicesOf(records: readonly ServiceRecord[]): readonly ServiceView[] {
  return [...Map.groupBy(records, ({ name }) => name)].map(([name, versions]) => ({
    name,
    versions: versions.map(({ version }) => version).sort((a, b) =>
      a.localeCompare(b, "en", { numeric: true })
    ),
    metadata: versions.at(-1)!.metadata,
    methods: methodsOf(versions).map((method) => ({
      endpoint: method.name,
      member: memberOf(method),
      reads: reads(method),
      ...method.metadata.http && { route: method.metadata.http },
    })),
    topics: [
      ...new Set(
        versions.flatMap(({ endpoints }) => endpoints.flatMap(({ metadata }) => metadata.topic ?? [])),
      ),
    ].sort(),
    agrees: agree(versions),
  }));
}

/** The nodes of all services, with what those said that were asked. */
export function nodesOf(places: readonly Place[], looks: readonly Look[]): readonly NodeView[] {
  const said = new Map(looks.map((look) => [look.node, look]));
  const names = new Map(
    [...Map.groupBy(places, ({ record }) => record.name).values()].flatMap((nodes) => [
      ...shortIds([...new Set(nodes.map(({ record }) => record))]),
    ]),
  );
  return places.map(({ record, node }) => {
    const { state = "unknown", error, counted } = said.get(node) ?? {};
    const unready = state === "down" ? undefined : counted?.unready ?? node.metadata[UNREADY];
    const labels = Object.entries(node.metadata).filter(([key, value]) =>
      !NOT_LABELS.has(key) && record.metadata[key] !== value
    );
    return {
      service: record.name,
      version: record.version,
      id: node.id,
      short: names.get(node)!,
      address: node.address,
      labels: Object.fromEntries(labels),
      ...(node.metadata.sidecar === undefined ? {} : { sidecar: true }),
      state,
      ...(unready === undefined ? {} : { unready }),
      ...(error === undefined ? {} : { error }),
      ...(counted === undefined ? {} : { started: counted.started, inflight: counted.inflight }),
    };
  });
}

/** Whether versions of a service take and return the same in the methods that they share. */
function agree(versions: readonly ServiceRecord[]): boolean {
  const schemas = new Map<string, string | undefined>();
  return versions.every(({ endpoints }) =>
    endpoints.every(({ name, metadata: { schema } }) => {
      const other = schemas.get(name) ?? schema;
      schemas.set(name, other);
      return other === schema;
    })
  );
}
