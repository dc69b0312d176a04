/**
 * Checks rules against the registry to find misspelled names. A rule that denies a misspelled name leaves the real
 * method open.
 *
 * @module
 */

import type { EndpointRecord, ServiceRecord } from "../../runtime/base/model/record/record.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { isMisspelling, nearest } from "../../runtime/base/util/suggest.ts";
import { matches, matchesMethod, type Rule } from "./rules.ts";

/** Returns why a rule applies to nothing that is registered; `undefined` if it applies to something. */
export function ruleProblem(rule: Rule, records: readonly ServiceRecord[]): string | undefined {
  return scopeProblem(rule) ?? nameProblem(rule, records);
}

/**
 * Returns a warning if a rule's scope looks like a list or a pattern, which no caller is likely to have. This is not an
 * error, because OAuth allows `,` and `*` in a scope.
 */
export function scopeProblem({ scope }: Rule): string | undefined {
  if (scope.includes(",")) return `the scope "${scope}" is no list: write a rule for each scope`;
  if (scope === "*" || !scope.includes("*")) return undefined;
  return `the scope "${scope}" is no pattern: only a caller with exactly this scope has it`;
}

/** The names that a rule can use for a service. */
interface ServiceNames {
  readonly name: string;
  /** The names of its endpoints, methods and topics. */
  readonly endpoints: readonly string[];
}

/** What is known to exist when a rule is set. */
export interface KnownServices {
  /** The registry's records. */
  readonly records: readonly ServiceRecord[];
  /** The services of this process, which may set their rules before they register. */
  readonly own: readonly ServiceDefinition[];
}

/**
 * Refuses a denial with a plain typo, which would leave the real method open. A denial that is already stored passes,
 * because programs set their rules at each start.
 *
 * @throws {MuonError} `invalid_argument`, if the service or the endpoint is unknown, and closely resembles a known one.
 */
export function refuseMisspeltDenial(rule: Rule, stored: Rule | undefined, known: KnownServices): void {
  if (rule.access !== "denied") return;
  if (stored?.access === "denied" && stored.service === rule.service && stored.endpoint === rule.endpoint) {
    return;
  }
  const services = serviceNamesOf(known);
  const endpoints = services.filter(({ name }) => matches(rule.service, name)).flatMap((one) =>
    one.endpoints
  );
  const candidatesByName = [[rule.service, services.map(({ name }) => name)], [
    rule.endpoint,
    endpoints,
  ]] as const;
  for (const [name, candidates] of candidatesByName) {
    if (name.endsWith("*") || candidates.includes(name)) continue;
    const meant = candidates.find((candidate) => isTypoOf(name, candidate));
    if (meant === undefined) continue;
    const detail =
      `The rule "${rule.id}" would deny nothing, because ${name} is unknown; did you mean ${meant}? ` +
      `For a name that does not exist yet, write ${name}*`;
    throw new MuonError("invalid_argument", detail, { id: "muon.auth" });
  }
}

function serviceNamesOf({ records, own }: KnownServices): ServiceNames[] {
  const services = [
    ...records.map(({ name, endpoints }) => ({
      name,
      endpoints: endpoints.flatMap(({ name, metadata: { member = name, topic } }) => topic ?? [name, member]),
    })),
    ...own.map(({ name, endpoints, subscriptions }) => ({
      name,
      endpoints: [
        ...endpoints.flatMap(({ name, member }) => [name, member]),
        ...subscriptions.map(({ topic }) => topic),
      ],
    })),
  ];
  // The gateway and sidecars check a topic against the rules as if it were a service.
  const topics = records.flatMap(({ endpoints }) =>
    endpoints.flatMap(({ metadata }): string | never[] => metadata.topic ?? [])
  );
  return [...services, ...topics.map((name): ServiceNames => ({ name, endpoints: [] }))];
}

/** Compares part by part, so that a long common part, as in `Billing.Get` and `Billing.Put`, allows no further typo. */
function isTypoOf(name: string, knownName: string): boolean {
  const [parts, knownParts] = [name.toLowerCase().split("."), knownName.toLowerCase().split(".")];
  return parts.length === knownParts.length &&
    parts.every((part, at) => isMisspelling(part, knownParts[at]!));
}

function nameProblem(rule: Rule, records: readonly ServiceRecord[]): string | undefined {
  const matchingRecords = records.filter(({ name }) => matches(rule.service, name));
  if (matchingRecords.length === 0) {
    // Accept a topic or `muon.sidecar` as the service: the gateway and sidecars also check topics against the rules,
    // and a sidecar has no registry record of its own.
    const topics = records.flatMap(({ endpoints }) =>
      endpoints.flatMap(({ metadata }): string | never[] => metadata.topic ?? [])
    );
    if (rule.endpoint === "*" && [...topics, "muon.sidecar"].includes(rule.service)) return undefined;
    return `no service ${rule.service} is registered${
      suggestionFor(rule.service, records.map(({ name }) => name))
    }`;
  }
  // Skip the endpoint check if a record lists no endpoints, as may happen for a program behind a sidecar.
  if (rule.endpoint === "*" || matchingRecords.some(({ endpoints }) => endpoints.length === 0)) {
    return undefined;
  }
  const endpoints = matchingRecords.flatMap((record) => record.endpoints);
  if (endpoints.some((endpoint) => appliesToEndpoint(rule, endpoint))) return undefined;
  const caseInsensitiveMatch = endpoints.find(({ name, metadata: { member = name } }) =>
    [name, member].some((candidate) => matches(rule.endpoint.toLowerCase(), candidate.toLowerCase()))
  );
  const names = endpoints.map(({ name, metadata }) => metadata.topic ?? name);
  const closestMember = nearest(
    rule.endpoint,
    endpoints.flatMap(({ metadata }): string | never[] => metadata.member ?? []),
  );
  const suggestedEndpoint = caseInsensitiveMatch ??
    endpoints.find(({ metadata }) => closestMember !== undefined && metadata.member === closestMember);
  const advice = suggestedEndpoint === undefined
    ? suggestionFor(rule.endpoint, names)
    : `; did you mean ${suggestedEndpoint.metadata.topic ?? suggestedEndpoint.name}?`;
  return `${rule.service} has no endpoint ${rule.endpoint}${advice}`;
}

/**
 * If a rule's `endpoint` is the name of a method in the code, returns the rule with that method's endpoint name
 * instead. An ambiguous name is left unchanged.
 */
export function withEndpointName(rule: Rule, records: readonly ServiceRecord[]): Rule {
  if (rule.service.endsWith("*")) return rule;
  const endpoints = records.filter(({ name }) => name === rule.service).flatMap((record) => record.endpoints);
  const [name, secondName] = new Set(
    endpoints.filter(({ metadata }) => metadata.member === rule.endpoint || metadata.topic === rule.endpoint)
      .map(({ name, metadata }) => metadata.topic ?? name),
  );
  return name === undefined || secondName !== undefined ? rule : { ...rule, endpoint: name };
}

function appliesToEndpoint(
  rule: Rule,
  { name, metadata: { member = name, topic } }: EndpointRecord,
): boolean {
  if (topic === undefined) return matchesMethod(rule, { endpoint: name, definition: { member } });
  // A subscription with a wildcard gets the events of many topics, so accept any topic that begins like its pattern.
  const wildcardIndex = topic.search(/[*>]/);
  return matches(rule.endpoint, topic) ||
    wildcardIndex >= 0 && rule.endpoint.startsWith(topic.slice(0, wildcardIndex));
}

function suggestionFor(wrong: string, names: readonly string[]): string {
  const closestName = nearest(wrong, names);
  return closestName === undefined ? "" : `; did you mean ${closestName}?`;
}
