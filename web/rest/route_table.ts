/**
 * Finds the endpoint that serves an HTTP method and a path.
 *
 * @module
 */

import { HTTP_METHODS, type HttpRoute } from "../../runtime/base/model/http_route.ts";

/** The route that matches a request. */
export interface RouteMatch<T> {
  /** The target with which the route was added to the table. */
  readonly target: T;
  /** The decoded parameters of the path. */
  readonly parameters: Readonly<Record<string, string>>;
}

/** A node of the route tree. It holds the routes that begin with the same path segments. */
interface Branch<T> {
  /** The child node for each literal segment. */
  readonly childrenByLiteral: Map<string, Branch<T>>;
  /** The child node for a parameter, which matches any segment that is not empty. */
  parameter: Branch<T> | undefined;
  /** The route that ends here, with the names of its parameters. */
  end: { readonly target: T; readonly names: readonly string[] } | undefined;
}

/**
 * Maps routes to their targets. Literal path segments take precedence over parameters: `/users/me` over `/users/:id`.
 * Of two routes that match the same paths, the first takes precedence.
 *
 * @example
 * ```ts
 * const table = new RouteTable([{ route: parseHttpRoute("GET /users/:id"), target: "get" }]);
 * table.match("GET", "/users/42"); // { target: "get", parameters: { id: "42" } }
 * ```
 */
export class RouteTable<T> {
  readonly #byMethod = new Map<string, Branch<T>>();

  constructor(routes: Iterable<{ readonly route: HttpRoute; readonly target: T }>) {
    for (const { route: { method, path, parameters }, target } of routes) {
      let branch = branchAt(this.#byMethod, method);
      for (const segment of path.slice(1).split("/")) {
        branch = segment.startsWith(":")
          ? branch.parameter ??= newBranch()
          : branchAt(branch.childrenByLiteral, segment);
      }
      branch.end ??= { target, names: parameters };
    }
  }

  /** Returns the route that matches a request. `path` must not include the query. */
  match(method: string, path: string): RouteMatch<T> | undefined {
    const root = this.#byMethod.get(method);
    const values: string[] = [];
    const matchedRoute = root !== undefined && path.startsWith("/")
      ? findRoute(root, path, 1, values)
      : undefined;
    if (matchedRoute === undefined) return undefined;
    const parameters: Record<string, string> = {};
    for (const name of matchedRoute.names) {
      const value = decodeSegment(values.pop()!);
      if (value === undefined) return undefined;
      parameters[name] = value;
    }
    return { target: matchedRoute.target, parameters };
  }

  /** Returns the HTTP methods for which a path has a route. */
  methodsOf(path: string): readonly string[] {
    return HTTP_METHODS.filter((method) => this.match(method, path) !== undefined);
  }
}

/** Returns a key that is equal for routes that match the same requests: `GET /users/:`. */
export function routeKey({ method, path }: HttpRoute): string {
  return `${method} ${path.replaceAll(/:\w+/g, ":")}`;
}

function newBranch<T>(): Branch<T> {
  return { childrenByLiteral: new Map(), parameter: undefined, end: undefined };
}

function branchAt<T>(branches: Map<string, Branch<T>>, key: string): Branch<T> {
  if (!branches.has(key)) branches.set(key, newBranch());
  return branches.get(key)!;
}

/** Finds the route for the rest of a path. Adds the values of its parameters to `values`, the last one first. */
function findRoute<T>(branch: Branch<T>, path: string, from: number, values: string[]): Branch<T>["end"] {
  if (from > path.length) return branch.end;
  const slashIndex = path.indexOf("/", from);
  const segmentEnd = slashIndex < 0 ? path.length : slashIndex;
  const segment = path.slice(from, segmentEnd);
  const literalBranch = branch.childrenByLiteral.get(segment);
  const literalMatch = literalBranch && findRoute(literalBranch, path, segmentEnd + 1, values);
  if (literalMatch !== undefined || branch.parameter === undefined || segment === "") return literalMatch;
  const parameterMatch = findRoute(branch.parameter, path, segmentEnd + 1, values);
  if (parameterMatch !== undefined) values.push(segment);
  return parameterMatch;
}

function decodeSegment(text: string): string | undefined {
  if (!/[%\x80-\xff]/.test(text)) return text;
  try {
    // Percent-encode raw bytes first: curl sends non-ASCII characters unescaped, and each of their bytes arrives as one
    // character.
    return decodeURIComponent(text.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`));
  } catch {
    return undefined;
  }
}
