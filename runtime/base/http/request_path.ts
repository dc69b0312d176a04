/**
 * Normalizes the path of a request, so that all protocols on a port see the same path. Some runtimes provide the raw
 * text of the request line, and others provide a URL that they have built from it.
 *
 * @module
 */

/**
 * Returns the path and query of a request's URL.
 *
 * @param url A full URL, or only its path if the client sent no host and the runtime adds none.
 *
 * @example
 * ```ts
 * pathOfUrl("http://10.0.0.5/a/../healthz?x"); // "/healthz?x"
 * ```
 */
export function pathOfUrl(url: string): string {
  const path = url.startsWith("/") ? url : pathAfterHost(url);
  return path.includes("/.") || path.includes("/%2") ? resolveDotSegments(path) : path;
}

/**
 * Returns the path and query of a request target, the second word of the request line.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9112#section-3.2 | RFC 9112 §3.2}.
 *
 * @param target `/path?query`; a full URL, as proxies send it; or `*`, which becomes `/*`.
 */
export function pathOfTarget(target: string): string {
  if (target.startsWith("/")) return pathOfUrl(target);
  return URL.canParse(target) ? pathOfUrl(new URL(target).href) : `/${target}`;
}

/** Returns a path without its query. */
export function withoutQuery(path: string): string {
  const queryStart = path.indexOf("?");
  return queryStart < 0 ? path : path.slice(0, queryStart);
}

/** Returns the part of a URL after the host. A proxy may leave out the path, as in `http://host?query`. */
function pathAfterHost(url: string): string {
  const hostStart = url.indexOf("://") + 3;
  const slashIndex = url.indexOf("/", hostStart);
  const query = url.indexOf("?", hostStart);
  if (query >= 0 && (slashIndex < 0 || query < slashIndex)) return `/${url.slice(query)}`;
  return slashIndex < 0 ? "/" : url.slice(slashIndex);
}

/**
 * Resolves dot segments, including those written as `%2e`: `/a/../b` becomes `/b`. The path is not resolved against a
 * base URL, because a path such as `//host` would then name another host.
 */
function resolveDotSegments(path: string): string {
  const fullUrl = `http://localhost${path}`;
  return URL.canParse(fullUrl) ? new URL(fullUrl).href.slice("http://localhost".length) : path;
}
