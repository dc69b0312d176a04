/**
 * Registry records as the pages show them.
 *
 * @module
 */

import type { ServiceRecord } from "../../plugin.ts";
import { UNREADY } from "../../runtime/model/record/readiness.ts";
import { sumOfTotals } from "../../runtime/model/recent_counts.ts";
import { isAlive, type NodeAnswer, reasonOf } from "../cli/nodes.ts";
import { memberOf, methodsOf, shortIds } from "../cli/services.ts";
import { reads } from "./descriptions.ts";
import { rounded } from "./rates.ts";
import type { NodeView, ServiceView } from "./model.ts";
import { type Counted, recentOf } from "./stats.ts";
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
  }));
}

/**
 * The nodes of all services, with what those said that were asked.
 *
 * @param earlier What each node had counted up to a minute ago, by the node's id.
 */
export function nodesOf(
  places: readonly Place[],
  answers: readonly NodeAnswer<Counted>[],
  earlier: ReadonlyMap<string, Counted>,
): readonly NodeView[] {
  const said = new Map(answers.map((answer) => [answer.node, answer]));
  const names = new Map(
    [...Map.groupBy(places, ({ record }) => record.name).values()].flatMap((nodes) => [
      ...shortIds([...new Set(nodes.map(({ record }) => record))]),
    ]),
  );
  return places.map(({ record, node }) => {
    const answer = said.get(node);
    const counted = answer?.value;
    const state = answer === undefined
      ? "unknown"
      : counted !== undefined
      ? "ok"
      : isAlive(answer)
      ? "plain"
      : "down";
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
      ...(state === "down" ? { error: reasonOf(answer!.error!) } : {}),
      ...(counted === undefined ? {} : numbersOf(counted, earlier.get(node.id) ?? counted)),
    };
  });
}

function numbersOf(counted: Counted, earlier: Counted): Partial<NodeView> {
  const { started, inflight, memory, site } = counted;
  const { calls, events } = recentOf(counted, earlier);
  const { requests, errors } = sumOfTotals([...calls, ...events, ...site ? [site.recent] : []]);
  return { started, inflight, memory: memory && rounded(memory), recent: { requests, errors } };
}
