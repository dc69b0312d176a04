/**
 * Filters for one call, or for every call of a client or process.
 *
 * @module
 */

import { hasEndpoint } from "../base/model/record/node_endpoints.ts";
import type { ServiceRecord } from "../base/model/record/record.ts";
import { parseVersionRange } from "../base/model/record/version.ts";
import { Reused } from "./internal/reused.ts";
import type { Filter } from "./selector.ts";

const FILTERS = new Reused<Filter>();

/**
 * Keeps the nodes whose version is in a range.
 *
 * @param range As npm writes it: `1.0.0`, `^1.2`, `1.x`, `>=1.2 <3`. A version that is not a number, such as `latest`, matches
 * only itself.
 * @throws {TypeError} If the range is invalid.
 *
 * @example
 * ```ts
 * await greeter.hello({ name: "John" }, { filters: [byVersion("^1.2")] });
 * ```
 */
export function byVersion(range: string): Filter {
  return FILTERS.get(`version ${typeof range} ${range}`, () => {
    const fits = parseVersionRange(range);
    // Many nodes share a record.
    const known = new WeakMap<ServiceRecord, boolean>();
    return {
      name: `version=${range}`,
      cacheable: true,
      keep: ({ service }) => {
        let kept = known.get(service);
        if (kept === undefined) known.set(service, kept = fits(service.version));
        return kept;
      },
    };
  });
}

/**
 * Keeps the nodes with a label: an entry of the node's metadata or, if the node has none, of its service's.
 *
 * @example
 * ```ts
 * await greeter.hello({ name: "John" }, { filters: [byLabel("zone", "eu-1")] });
 * ```
 */
export function byLabel(key: string, value: string): Filter {
  return FILTERS.get(`label ${key.length} ${key} ${value}`, () => ({
    name: `label ${key}=${value}`,
    cacheable: true,
    keep: ({ node, service }) => (own(node.metadata, key) ?? own(service.metadata, key)) === value,
  }));
}

/**
 * Keeps the nodes at these addresses.
 *
 * @param addresses Each `host:port`, or a host alone, which keeps every port of it.
 *
 * @example
 * ```ts
 * await greeter.hello({ name: "John" }, { filters: [byAddress("127.0.0.1")] });
 * ```
 */
export function byAddress(...addresses: readonly string[]): Filter {
  return FILTERS.get(`address ${addresses.join(" ")}`, () => {
    const wanted = new Set(addresses);
    return {
      name: `address=${addresses.join(",")}`,
      cacheable: true,
      keep: ({ node }) =>
        wanted.has(node.address) ||
        wanted.has(node.address.slice(0, Math.max(0, node.address.lastIndexOf(":")))),
    };
  });
}

/**
 * Keeps the nodes whose record lists an endpoint.
 *
 * @param endpoint Its name. @default {the endpoint that is called}
 *
 * @example
 * ```ts
 * await greeter.hello({ name: "John" }, { filters: [byEndpoint()] });
 * ```
 */
export function byEndpoint(endpoint?: string): Filter {
  const name = endpoint === undefined ? "endpoint" : `endpoint=${endpoint}`;
  return FILTERS.get(name, () => ({
    name,
    cacheable: true,
    keep: (candidate, call) => hasEndpoint(candidate, endpoint ?? call.endpoint),
  }));
}

function own(map: Readonly<Record<string, string>>, key: string): string | undefined {
  return Object.hasOwn(map, key) ? map[key] : undefined;
}
