/**
 * How a node was picked, or why none was: as text for people, as a {@link Decision} for programs.
 *
 * @module
 */

import { hasEndpoint } from "../../base/model/record/node_endpoints.ts";
import { MuonError } from "../../base/model/errors.ts";
import { didYouMean } from "../../base/util/suggest.ts";
import type { ExpiredRecords } from "../../registry/registry.ts";
import { NodeState } from "./node_state.ts";
import type { Candidate, Decision, Filter, PickContext } from "../selector.ts";

/** Type of the error's detail that carries a {@link Decision}. */
export const DECISION = "muon.Decision";

/** What errors and decision records say about the registry. */
export interface RegistryState {
  /** Its name. */
  readonly name: string;
  /** Its address, if it has one. */
  readonly address: string | undefined;
  /** Its namespace, if it has one. */
  readonly namespace?: string | undefined;
  /** For how long it has been unreachable, in ms; 0: it is reachable. */
  readonly away: number;
  /** Names of the services that it listed last; `undefined`: not asked. */
  readonly services: readonly string[] | undefined;
  /** Name of the strategy. */
  readonly strategy: string;
  /** Whether a missing service may run in another namespace. @default {true} */
  readonly mayRunElsewhere?: boolean;
}

/** Records of a service that the registry has and does not return. */
export interface SkippedRecords {
  /** As `Registry.expired`. */
  readonly expired?: ExpiredRecords | undefined;
  /** As `Registry.unreadable`. */
  readonly unreadable?: string | undefined;
  /** As `Registry.whyMissing`. */
  readonly whyMissing?: string | undefined;
}

const NODES_SHOWN = 16;
const SERVICES_SHOWN = 8;
const VERSIONS_SHOWN = 8;

/** The error of a call to a service without known nodes. */
export function nobodyKnown(
  call: PickContext,
  registry: RegistryState & SkippedRecords,
): MuonError {
  const { service, endpoint } = call;
  const names = registry.services?.filter((name) => name !== service);
  const { expired, unreadable, whyMissing } = registry;
  const others = expired !== undefined
    ? `, which has ${expiredText(expired)}`
    : names === undefined
    ? ""
    : names.length === 0
    ? "; it knows no other service either"
    : `; it knows ${listed(names, SERVICES_SHOWN)}`;
  const guess = (expired ?? unreadable) === undefined ? didYouMean(service, names ?? []) : "";
  return refusal(
    `No node of service "${service}" is known to the ${registry.name} registry${
      registry.address === undefined ? "" : ` at ${registry.address}`
    }${registry.namespace === undefined ? "" : ` in the namespace "${registry.namespace}"`}${
      awayText(registry)
    }${others}${guess || "."} ` +
      (whyMissing === undefined ? "" : `${whyMissing}. `) +
      (unreadable !== undefined
        ? `Cannot read its record ${unreadable}`
        : expired === undefined
        ? (whyMissing === undefined
          ? "Start the service, or check"
          : "If the service is not running, start it. Also check") +
          " its name and that both sides use the same registry" +
          (registry.mayRunElsewhere === false ? "" : namespaceAdvice(registry))
        : `Start the service; if it is running, its log says why it cannot renew its record. If the log has nothing, compare the clocks of both machines`),
    {
      service,
      endpoint,
      registry: registry.name,
      strategy: registry.strategy,
      picked: undefined,
      known: 0,
      nodes: [],
      services: (names ?? []).slice(0, SERVICES_SHOWN),
      registryAway: registry.away,
    },
  );
}

function namespaceAdvice({ namespace }: RegistryState): string {
  return ` and namespace. ${namespace === undefined ? "The caller has no namespace. " : ""}` +
    `A project of "muon new" has its namespace in muon.json: pass it to connect({ namespace }), or set MUON_NAMESPACE`;
}

/**
 * Describes expired records.
 *
 * @example
 * ```ts
 * expiredText({ count: 1, age: 90_000 }); // "1 expired record of it, written 90 s ago by this machine's clock"
 * ```
 */
export function expiredText({ count, age }: ExpiredRecords): string {
  const records = count === 1 ? "1 expired record of it," : `${count} expired records of it, the latest`;
  return `${records} written ${Math.round(age / 1_000)} s ago by this machine's clock`;
}

/** The error of a call whose filters exclude every node. */
export function noneFits(
  call: PickContext,
  filters: readonly Filter[],
  candidates: readonly Candidate[],
  registry: RegistryState,
): MuonError {
  const { service, endpoint } = call;
  const all = [...filters, ...call.filters];
  const counts = new Map<string, number>();
  const nodes: { id: string; address: string; version: string; leftOutBy: string }[] = [];
  for (const candidate of candidates) {
    const leftOutBy = all.find((filter) => !filter.keep(candidate, call))?.name ?? "";
    counts.set(leftOutBy, (counts.get(leftOutBy) ?? 0) + 1);
    const { id, address } = candidate.node;
    nodes.push({ id, address, version: candidate.service.version, leftOutBy });
  }
  const why = [...counts].map(([filter, count]) => {
    const those = nodes.filter(({ leftOutBy }) => leftOutBy === filter)
      .map(({ id, address, version }) => `${id} at ${address}, version ${version}`);
    return `filter "${filter}" leaves out ${count}: ${listed(those, 3, "; ")}`;
  });
  const versions = [...new Set(candidates.map((candidate) => candidate.service.version))];
  return refusal(
    `No node of service "${service}" fits the call of ${endpoint}: ${candidates.length} known to the ` +
      `${registry.name} registry${awayText(registry)}, of version ${listed(versions, VERSIONS_SHOWN)}; ` +
      why.join("; "),
    {
      service,
      endpoint,
      registry: registry.name,
      strategy: registry.strategy,
      picked: undefined,
      known: candidates.length,
      nodes: nodes.slice(0, NODES_SHOWN),
      services: [],
      registryAway: registry.away,
    },
  );
}

/** The decision record of a pick that found a node, or of one that could: then `picked` is `undefined`. */
export function decided(
  call: PickContext,
  picked: Candidate | undefined,
  how: {
    readonly candidates: readonly Candidate[];
    /** What excluded a candidate; empty: nothing. */
    readonly excludedBy: (candidate: Candidate) => string;
    /** The weight of a candidate, if there are weights. */
    readonly weight: ((candidate: Candidate) => number) | undefined;
    /** Name of the weight that gives a candidate 0. @default {none} */
    readonly zeroBy?: (candidate: Candidate) => string | undefined;
    readonly registry: RegistryState;
    /** Time in ms on the steady clock. */
    readonly now: number;
  },
): Decision {
  const { candidates, excludedBy, weight, zeroBy, registry, now } = how;
  const shown = candidates.slice(0, NODES_SHOWN);
  if (picked !== undefined && !shown.includes(picked)) shown[shown.length - 1] = picked;
  return {
    service: call.service,
    endpoint: call.endpoint,
    registry: registry.name,
    strategy: registry.strategy,
    picked: picked?.node.id,
    known: candidates.length,
    nodes: shown.map((candidate) => ({
      id: candidate.node.id,
      address: candidate.node.address,
      version: candidate.service.version,
      leftOutBy: excludedBy(candidate),
      ...(ejectedFor(candidate, call, now) > 0 ? { ejectedFor: ejectedFor(candidate, call, now) } : {}),
      ...(candidate.unready === undefined ? {} : { unready: candidate.unready }),
      ...(weight === undefined ? {} : { weight: weight(candidate) }),
      ...(zeroBy?.(candidate) === undefined ? {} : { zeroBy: zeroBy(candidate)! }),
    })),
    services: [],
    registryAway: registry.away,
  };
}

/** For how much longer a node is ejected for a call, in ms; 0 or less if it is not. */
function ejectedFor(candidate: Candidate, { endpoint }: PickContext, now: number): number {
  const until = candidate instanceof NodeState ? candidate.ejectedUntilFor(endpoint) : candidate.ejectedUntil;
  return Math.ceil(until - now);
}

/** Why a strategy could not choose a node: a filter's name, or why others were preferred; empty: it could. */
export function excludedBy(
  candidate: Candidate,
  call: PickContext,
  how: {
    readonly filters: readonly Filter[];
    /** The nodes that it could choose. */
    readonly from: ReadonlySet<Candidate>;
    readonly weight: (candidate: Candidate) => number;
    readonly now: number;
  },
): string {
  const filter = [...how.filters, ...call.filters].find((one) => !one.keep(candidate, call));
  if (filter !== undefined) return filter.name;
  if (how.from.has(candidate)) return "";
  // The nodes that it could choose are alike in all preferences.
  const [preferred = candidate] = how.from;
  if (!hasEndpoint(candidate, call.endpoint) && hasEndpoint(preferred, call.endpoint)) return "endpoint";
  if (call.fits !== undefined && call.fits(candidate.service) !== true) return "schema";
  if (call.ejection !== false && ejectedFor(candidate, call, how.now) > 0) return "ejected";
  if (call.ejection !== false && candidate instanceof NodeState && candidate.silence !== undefined) {
    return "silent";
  }
  if (candidate.unready !== undefined && preferred.unready === undefined) return "unready";
  if (call.tried.includes(candidate.node.id)) return "tried";
  return how.weight(candidate) === 0 ? "weight" : "subset";
}

/**
 * Formats a decision record as text, one line for each node.
 *
 * @example
 * ```ts
 * await greeter.hello({ name: "John" }, { explain: (decision) => console.log(formatDecision(decision)) });
 * ```
 */
export function formatDecision(decision: Decision): string {
  const { service, endpoint, registry, strategy, picked, known, nodes, services } = decision;
  const lines = [
    `${service} ${endpoint}: ${known} ${known === 1 ? "node" : "nodes"} known to the ${registry} registry` +
    awayText({ away: decision.registryAway }) +
    `, ${picked === undefined ? "none fits" : `picked by ${strategy}`}`,
  ];
  for (const { id, address, version, leftOutBy, weight, zeroBy, unready } of nodes) {
    const why = leftOutBy === "weight" && zeroBy !== undefined ? `weight (${zeroBy})` : leftOutBy;
    const fate = id === picked ? "picked" : leftOutBy === "" ? "could have been" : `left out: ${why}`;
    const weighed = weight === undefined ? "" : `, weight ${weight}`;
    const failing = unready === undefined ? "" : `, not ready (${unready})`;
    lines.push(printable(`  ${id} at ${address}, version ${version}${weighed}${failing}: ${fate}`));
  }
  if (known > nodes.length) lines.push(`  and ${known - nodes.length} more`);
  if (services.length > 0) lines.push(`  the registry knows ${services.join(", ")}`);
  return lines.join("\n");
}

function refusal(detail: string, decision: Decision): MuonError {
  return new MuonError("unavailable", detail, {
    id: "muon.selector",
    details: [{ type: DECISION, value: decision }],
    where: { service: decision.service, endpoint: decision.endpoint },
    notProcessed: true,
  });
}

/** Removes line breaks: any program can write records. */
function printable(line: string): string {
  return line.replaceAll(/[\p{Cc}\u2028\u2029]/gu, "\ufffd");
}

function awayText({ away }: { readonly away: number }): string {
  return away === 0 ? "" : ` (away for ${Math.round(away)} ms)`;
}

function listed(items: readonly string[], most: number, between = ", "): string {
  const shown = items.slice(0, most).join(between);
  return items.length > most ? `${shown} and ${items.length - most} more` : shown;
}
