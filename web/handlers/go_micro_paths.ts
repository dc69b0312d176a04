/**
 * Go Micro's rule for paths, with `--api_namespace go.micro.api`: `POST /greeter/say/hello` calls `Say.Hello` of
 * `go.micro.api.greeter`.
 * Source: go-micro 1.18, `api/resolver/micro/route.go`.
 *
 * @module
 */

import { callByName } from "./methods_by_name.ts";
import type { GatewayHandler } from "../routing/handler.ts";

const VERSION_SEGMENT_PATTERN = /^v\d+$/;

/**
 * Returns the service and the endpoint that a path names.
 *
 * @param path The path without the query.
 * @param namespace A prefix for the service's name. If it ends with `-`, the dots in the name become dashes.
 *
 * @example
 * ```ts
 * goMicroTargetOf("/greeter/say/hello", "go.micro.api"); // { service: "go.micro.api.greeter", endpoint: "Say.Hello" }
 * ```
 */
export function goMicroTargetOf(
  path: string,
  namespace: string,
): { readonly service: string; readonly endpoint: string } {
  const segments = path.split("/").filter((part) => part !== "");
  const [firstSegment = ""] = segments;
  const [names, method] = segments.length <= 2
    ? [[firstSegment], segments]
    : segments.length === 3 && VERSION_SEGMENT_PATTERN.test(firstSegment)
    ? [segments.slice(0, 2), segments.slice(1)]
    : [segments.slice(0, -2), segments.slice(-2)];
  return { service: withNamespace(namespace, names.join(".")), endpoint: method.map(toPascalCase).join(".") };
}

/**
 * Returns the service that a path names when the path itself is forwarded. The name is the first segment, or the first
 * two if the first is a version such as `v1`.
 */
export function goMicroServiceOf(path: string, namespace: string): string {
  const [firstSegment = "", secondSegment] = path.split("/").filter((part) => part !== "");
  return withNamespace(
    namespace,
    VERSION_SEGMENT_PATTERN.test(firstSegment) && secondSegment !== undefined
      ? `${firstSegment}.${secondSegment}`
      : firstSegment,
  );
}

function withNamespace(namespace: string, name: string): string {
  if (namespace === "") return name;
  if (namespace.endsWith("-")) return `${namespace}${name}`.replaceAll(".", "-");
  return namespace.endsWith(".") ? `${namespace}${name}` : `${namespace}.${name}`;
}

/** Converts a path segment to PascalCase: `baz-xyz` becomes `BazXyz`. */
function toPascalCase(part: string): string {
  return part.split("-").map((word) => word.charAt(0).toUpperCase() + word.slice(1)).join("");
}

/** Serves exposed methods at Go Micro's paths. */
export function seedPaths(namespace: string): GatewayHandler {
  return (unrouted) => {
    const { service, endpoint } = goMicroTargetOf(unrouted.path, namespace);
    const method = unrouted.routes.find(service, endpoint);
    return method && callByName(method, unrouted, `${service} ${endpoint}`);
  };
}
