/**
 * Compares rules with the registry. A rule that denies a misspelled name leaves the method open.
 *
 * @module
 */

import type { EndpointRecord, ServiceRecord } from "../../runtime/model/record/record.ts";
import { nearest } from "../../runtime/util/suggest.ts";
import { matches, namesMethod, type Rule } from "./rules.ts";

/** Returns why a rule applies to nothing that is registered; `undefined` if it applies to something. */
export function ruleProblem(rule: Rule, records: readonly ServiceRecord[]): string | undefined {
  return scopeProblem(rule) ?? nameProblem(rule, records);
}

/** Returns why a rule's scope is hardly one that a caller has. It is no error, as OAuth allows these characters. */
export function scopeProblem({ scope }: Rule): string | undefined {
  if (scope.includes(",")) return `the scope "${scope}" is no list: write a rule for each scope`;
  if (scope === "*" || !scope.includes("*")) return undefined;
  return `the scope "${scope}" is no pattern: only a caller with exactly this scope has it`;
}

function nameProblem(rule: Rule, records: readonly ServiceRecord[]): string | undefined {
  const named = records.filter(({ name }) => matches(rule.service, name));
  if (named.length === 0) {
    // The gateway and sidecars also ask the rules about topics, and a sidecar has no record of its own.
    const topics = records.flatMap(({ endpoints }) =>
      endpoints.flatMap(({ metadata }) => metadata.topic ?? [])
    );
    if (rule.endpoint === "*" && [...topics, "muon.sidecar"].includes(rule.service)) return undefined;
    return `no service ${rule.service} is registered${
      suggestion(rule.service, records.map(({ name }) => name))
    }`;
  }
  // A program behind a sidecar may list no methods.
  if (rule.endpoint === "*" || named.some(({ endpoints }) => endpoints.length === 0)) return undefined;
  const endpoints = named.flatMap((record) => record.endpoints);
  if (endpoints.some((endpoint) => applies(rule, endpoint))) return undefined;
  const meant = endpoints.find(({ name, metadata: { member = name } }) =>
    [name, member].some((one) => matches(rule.endpoint.toLowerCase(), one.toLowerCase()))
  );
  const names = endpoints.map(({ name, metadata }) => metadata.topic ?? name);
  const close = nearest(rule.endpoint, endpoints.flatMap(({ metadata }) => metadata.member ?? []));
  const found = meant ?? endpoints.find(({ metadata }) => close !== undefined && metadata.member === close);
  const advice = found === undefined
    ? suggestion(rule.endpoint, names)
    : `; did you mean ${found.metadata.topic ?? found.name}?`;
  return `${rule.service} has no endpoint ${rule.endpoint}${advice}`;
}

/** Returns a rule with the endpoint's name in place of a method's name in the code, if that is unambiguous. */
export function withEndpointName(rule: Rule, records: readonly ServiceRecord[]): Rule {
  if (rule.service.endsWith("*")) return rule;
  const endpoints = records.filter(({ name }) => name === rule.service).flatMap((record) => record.endpoints);
  const [name, other] = new Set(
    endpoints.filter(({ metadata }) => metadata.member === rule.endpoint || metadata.topic === rule.endpoint)
      .map(({ name, metadata }) => metadata.topic ?? name),
  );
  return name === undefined || other !== undefined ? rule : { ...rule, endpoint: name };
}

function applies(rule: Rule, { name, metadata: { member = name, topic } }: EndpointRecord): boolean {
  if (topic === undefined) return namesMethod(rule, { endpoint: name, definition: { member } });
  // A subscription to a pattern gets the events of many topics.
  const wildcard = topic.search(/[*>]/);
  return matches(rule.endpoint, topic) || wildcard >= 0 && rule.endpoint.startsWith(topic.slice(0, wildcard));
}

function suggestion(wrong: string, names: readonly string[]): string {
  const meant = nearest(wrong, names);
  return meant === undefined ? "" : `; did you mean ${meant}?`;
}
