/**
 * The head of a web `Request`.
 *
 * @module
 */

import type { RequestHead } from "../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";

/** Returns the head of a request. Its headers are read when they are needed. */
export function headOf(request: Request): RequestHead {
  const { method, url, headers } = request;
  return { method, path: pathOfUrl(url), header: (name) => headers.get(name) };
}
