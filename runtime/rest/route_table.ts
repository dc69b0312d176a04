/**
 * Finds the endpoint that serves a method and a path.
 *
 * @module
 */

import { TrieRouter } from "hono/router/trie-router";
import { HTTP_METHODS, type HttpRoute } from "../model/http_route.ts";

/** What serves a request. */
export interface RouteMatch<T> {
  /** What the route was added with. */
  readonly target: T;
  /** The decoded parameters of the path. */
  readonly parameters: Readonly<Record<string, string>>;
}

/**
 * Routes and their targets. Fixed parts of a path take precedence over parameters: `/users/me` over `/users/:id`. Of two
 * routes that match the same paths, the first takes precedence.
 *
 * @example
 * ```ts
 * const table = new RouteTable([{ route: parseHttpRoute("GET /users/:id"), target: "get" }]);
 * table.match("GET", "/users/42"); // { target: "get", parameters: { id: "42" } }
 * ```
 */
export class RouteTable<T> {
  readonly #router = new TrieRouter<T>();

  constructor(routes: Iterable<{ readonly route: HttpRoute; readonly target: T }>) {
    for (const { route: { method, path }, target } of [...routes].sort(byPrecedence)) {
      this.#router.add(method, path, target);
    }
  }

  /** Returns what serves a request. `path` has no query. */
  match(method: string, path: string): RouteMatch<T> | undefined {
    const [[first]] = this.#router.match(method, path);
    if (first === undefined) return undefined;
    const [target, found] = first;
    const parameters: Record<string, string> = {};
    for (const name in found) {
      const value = decoded(found[name] as string);
      if (value === undefined) return undefined;
      parameters[name] = value;
    }
    return { target, parameters };
  }

  /** Returns the HTTP methods that a path has. */
  methodsOf(path: string): readonly string[] {
    return HTTP_METHODS.filter((method) => this.match(method, path) !== undefined);
  }
}

/** Whether two routes match the same requests. */
export function sameRequests(a: HttpRoute, b: HttpRoute): boolean {
  return a.method === b.method && shapeOf(a) === shapeOf(b);
}

function shapeOf({ path }: HttpRoute): string {
  return path.replaceAll(/:\w+/g, ":");
}

function byPrecedence(a: { readonly route: HttpRoute }, b: { readonly route: HttpRoute }): number {
  const [left, right] = [a.route.path.split("/"), b.route.path.split("/")];
  for (const [at, part] of left.entries()) {
    const difference = Number(part.startsWith(":")) - Number(right[at]?.startsWith(":") ?? false);
    if (difference !== 0) return difference;
  }
  return 0;
}

function decoded(text: string): string | undefined {
  if (!/[%\x80-\xff]/.test(text)) return text;
  try {
    // curl sends letters outside of ASCII as they are, and each of their bytes arrives as a character.
    return decodeURIComponent(text.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`));
  } catch {
    return undefined;
  }
}
