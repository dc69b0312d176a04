/**
 * Which methods of the mesh people and programs outside of it may call: the rule of `muon api`, `muon mcp` and
 * `muon bot`. What is not allowed here is not reachable there.
 *
 * @module
 */

import type { EndpointRecord, ServiceRecord } from "../../plugin.ts";
import { MESH_ONLY } from "../../runtime/model/workflow.ts";
import { OptionError } from "../../runtime/config/option_error.ts";

/** Decides which methods may be called from outside. */
export interface Exposure {
  /** Whether a method may be called. */
  allows(service: Pick<ServiceRecord, "name">, endpoint: EndpointRecord): boolean;
}

/** Services of muon and Go Micro themselves. */
const INTERNAL = /^(?:muon|micro)(?:\.|$)/;
const PATTERN = /^!?[\w.*-]+$/;

/**
 * Returns the exposure that `--expose` describes.
 *
 * - A method that declares `http` is exposed.
 * - `shop.orders` exposes a service, `shop.orders.place` one of its methods, `shop.*` all that begins with `shop.`.
 * - `!shop.payments` excludes, whatever else exposes it.
 * - The handler `Debug`, and the services `muon.*` and `micro.*`, are never exposed.
 * - Of a workflow, only `start` and the operations that it exposes itself can be exposed.
 *
 * @param patterns Separated by commas. `undefined`: only methods that declare `http`.
 * @param callers `areInMesh`: whether they count as a part of the mesh, so that all operations of a workflow can be exposed.
 * @throws {OptionError} If a pattern has other characters.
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
  const decide = methodPatterns(patterns ?? "", "--expose");
  return {
    allows(service, endpoint) {
      const { name, metadata } = endpoint;
      if (INTERNAL.test(service.name) || name.startsWith("Debug.") || metadata.subscriber === "true") {
        return false;
      }
      if (metadata[MESH_ONLY] === "true" && !areInMesh) return false;
      return decide(service, endpoint) ?? metadata.http !== undefined;
    },
  };
}

/**
 * Reads patterns of services and methods, as {@link exposureOf} takes them.
 *
 * @param from Where they are written, for the error.
 * @param how `excludesAnyCase`: whether `!shop.Open` also excludes `shop.open`.
 * @returns A function that says whether they include a method (`true`), exclude it (`false`), or do not mention it.
 * @throws {OptionError} If a pattern has other characters.
 */
export function methodPatterns(
  patterns: string,
  from: string,
  { excludesAnyCase = false }: { readonly excludesAnyCase?: boolean } = {},
): (service: Pick<ServiceRecord, "name">, endpoint: EndpointRecord) => boolean | undefined {
  const list = patterns.split(",").map((pattern) => pattern.trim()).filter((pattern) => pattern !== "");
  const wrong = list.find((pattern) => !PATTERN.test(pattern));
  if (wrong !== undefined) {
    throw new OptionError(
      `${from} takes names of services and methods, with * for any part: one is ${JSON.stringify(wrong)}`,
      "write them as 'shop.*,!shop.payments'",
    );
  }
  const included = list.filter((pattern) => !pattern.startsWith("!")).map(matcher);
  const excluded = list.filter((pattern) => pattern.startsWith("!")).map((pattern) =>
    new RegExp(matcher(pattern.slice(1)), excludesAnyCase ? "i" : "")
  );
  return ({ name }, endpoint) => {
    const names = [name, `${name}.${endpoint.metadata.member ?? endpoint.name}`, `${name}.${endpoint.name}`];
    const isIn = (matchers: readonly RegExp[]) =>
      matchers.some((one) => names.some((text) => one.test(text)));
    return isIn(excluded) ? false : isIn(included) ? true : undefined;
  };
}

/** Whether one pattern, with or without `!`, names a service or a method in the records. If not, it may have a typo. */
export function matchesAny(pattern: string, records: readonly ServiceRecord[]): boolean {
  const decide = methodPatterns(pattern, "--expose");
  return records.some((record) =>
    matcher(pattern.replace(/^!/, "")).test(record.name) ||
    record.endpoints.some((endpoint) => decide(record, endpoint) !== undefined)
  );
}

function matcher(pattern: string): RegExp {
  return new RegExp(`^${pattern.replaceAll(".", "\\.").replaceAll("*", ".*")}$`);
}
