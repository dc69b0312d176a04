/**
 * `/readyz` at a public port and at a gateway. Strangers reach it, so it has no details, and starts no check.
 *
 * @module
 */

import type { BareAnswer, Protocol, RequestHead } from "../system/host.ts";
import { withoutQuery } from "../system/request_path.ts";
import { responseOf } from "../system/response.ts";
import { headAnswer } from "./empty_answer.ts";

/** The path of the probe. */
export const READINESS = "/readyz";

/** Whether a request is a probe of the readiness. */
export function asksForReadiness({ method, path }: Pick<RequestHead, "method" | "path">): boolean {
  return (method === "GET" || method === "HEAD") && withoutQuery(path) === READINESS;
}

/** Returns the response to a probe with the HTTP method `GET` or `HEAD`. */
export function readinessAnswer(method: string, isReady: boolean): BareAnswer {
  const answer = {
    status: isReady ? 200 : 503,
    headers: { "content-type": "application/json", "cache-control": "no-store" },
    body: isReady ? '{"status":"ready"}' : '{"status":"not ready"}',
  };
  return method === "HEAD" ? headAnswer(answer) : answer;
}

/** Returns a protocol that responds to probes. */
export function readinessProtocol(isReady: () => boolean): Protocol {
  return {
    name: "ops",
    matches: asksForReadiness,
    fetch: ({ method }) => responseOf(readinessAnswer(method, isReady())),
  };
}

/**
 * Passes a probe to the program, whose routes, handlers and fallback page win.
 *
 * @param serve Responds as to any request. It calls `unserved` if neither a route nor a handler serves the request.
 * @param responseIn Returns the status and the body of its result.
 * @returns The program's response; `undefined` if the program has nothing at this path.
 */
export async function ownResponseToProbe<R>(
  serve: (unserved: () => void) => R | Promise<R>,
  responseIn: (result: R) => { readonly status: number; readonly body?: unknown },
): Promise<R | undefined> {
  let isUnserved = false;
  const result = await serve(() => isUnserved = true);
  const { status, body } = responseIn(result);
  if (!isUnserved || status !== 404) return result;
  if (body instanceof ReadableStream) body.cancel().catch(() => {});
  return undefined;
}
