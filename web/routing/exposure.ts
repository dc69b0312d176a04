/**
 * Decides which methods of the mesh may be called from outside, by the patterns of `expose`. The tools that
 * serve other processes add the rules of `web/gateway/mesh_exposure.ts`.
 *
 * @module
 */

import type { EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { MESH_ONLY } from "../../runtime/base/model/http_route.ts";
import { OptionError } from "../../runtime/config/settings.ts";

/** Decides which methods may be called from outside. */
export interface Exposure {
  /** Whether a method may be called. */
  allows(
    service: Pick<ServiceRecord, "name"> & Partial<Pick<ServiceRecord, "endpoints">>,
    endpoint: EndpointRecord,
  ): boolean;
}

/** Matches the names of muon's and Go Micro's own services. */
const INTERNAL_SERVICE = /^(?:muon|micro)(?:\.|$)/;
const VALID_PATTERN = /^!?[\w.*-]+$/;

/**
 * Returns the exposure that `--expose` describes.
 *
 * - A method that declares `http` is exposed.
 * - `shop.orders` exposes a service, `shop.orders.place` one of its methods, and `shop.*` every name that begins with
 *   `shop.`.
 * - `!shop.payments` excludes a service or a method, even if another rule exposes it.
 * - The handler `Debug`, and the services `muon.*` and `micro.*`, are never exposed.
 * - Of a workflow's operations, only `start` and those that the workflow itself exposes can be exposed. If the workflow
 *   does not state `perAccount`, none can.
 *
 * @param patterns The patterns, separated by commas. If it is `undefined`, only methods that declare `http` are
 *   exposed.
 * @param callers `areInMesh`: whether the callers count as a part of the mesh, so that all operations of a workflow can
 *   be exposed.
 * @throws {OptionError} If a pattern has invalid characters.
 *
 * @example
 * ```ts
 * exposureOf("shop.*,!shop.payments").allows({ name: "shop.orders" }, endpoint); // true
 * ```
 */
export function exposureOf(
  patterns: string | undefined,
  { areInMesh = false }: { readonly areInMesh?: boolean } = {},
): Exposure {
  const matchMethod = methodPatterns(patterns ?? "", "--expose");
  return {
    allows(service, endpoint) {
      const { name, metadata } = endpoint;
      if (
        INTERNAL_SERVICE.test(service.name) || name.startsWith("Debug.") || metadata.subscriber === "true"
      ) {
        return false;
      }
      if (metadata[MESH_ONLY] === "true" && !areInMesh) return false;
      return matchMethod(service, endpoint) ?? metadata.http !== undefined;
    },
  };
}

/**
 * Parses patterns of services and methods, in the syntax of {@link exposureOf}.
 *
 * @param source Where the patterns are written, for the error message.
 * @param how `excludesAnyCase`: whether `!shop.Open` also excludes `shop.open`.
 * @returns A function that returns `true` if the patterns include a method, `false` if they exclude it, and otherwise
 *   `undefined`.
 * @throws {OptionError} If a pattern has invalid characters.
 */
export function methodPatterns(
  patterns: string,
  source: string,
  { excludesAnyCase = false }: { readonly excludesAnyCase?: boolean } = {},
): (service: Pick<ServiceRecord, "name">, endpoint: EndpointRecord) => boolean | undefined {
  const patternList = patternsIn(patterns);
  const invalidPattern = patternList.find((pattern) => !VALID_PATTERN.test(pattern));
  if (invalidPattern !== undefined) {
    throw new OptionError(
      `${source} takes names of services and methods, with * for any part: one is ${
        JSON.stringify(invalidPattern)
      }`,
      "write them as 'shop.*,!shop.payments'",
    );
  }
  const includePatterns = patternList.filter((pattern) => !pattern.startsWith("!")).map(patternToRegExp);
  const excludePatterns = patternList.filter((pattern) => pattern.startsWith("!")).map((pattern) =>
    new RegExp(patternToRegExp(pattern.slice(1)), excludesAnyCase ? "i" : "")
  );
  return (service, endpoint) => {
    const names = [service.name, ...methodNamesOf(service, endpoint)];
    const matchesOneOf = (matchers: readonly RegExp[]) =>
      matchers.some((regExp) => names.some((text) => regExp.test(text)));
    return matchesOneOf(excludePatterns) ? false : matchesOneOf(includePatterns) ? true : undefined;
  };
}

/** Splits a list of patterns, such as `shop.*, !shop.payments`. */
export function patternsIn(patterns: string = ""): readonly string[] {
  return patterns.split(",").map((pattern) => pattern.trim()).filter((pattern) => pattern !== "");
}

/** Returns the names by which a pattern can mean one method: `shop.orders.place` and `shop.orders.Orders.Place`. */
export function methodNamesOf(
  { name }: Pick<ServiceRecord, "name">,
  endpoint: EndpointRecord,
): readonly string[] {
  return [`${name}.${endpoint.metadata.member ?? endpoint.name}`, `${name}.${endpoint.name}`];
}

/**
 * Whether one pattern, with or without `!`, matches a service or a method in the records. If not, the pattern may have
 * a typo.
 */
export function patternMatchesAnyRecord(
  pattern: string,
  records: readonly Pick<ServiceRecord, "name" | "endpoints">[],
): boolean {
  const matchMethod = methodPatterns(pattern, "--expose");
  return records.some((record) =>
    patternToRegExp(pattern.replace(/^!/, "")).test(record.name) ||
    record.endpoints.some((endpoint) => matchMethod(record, endpoint) !== undefined)
  );
}

function patternToRegExp(pattern: string): RegExp {
  return new RegExp(`^${pattern.replaceAll(".", "\\.").replaceAll("*", ".*")}$`);
}
