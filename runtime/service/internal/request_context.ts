/**
 * Isolates the async context of a request that another server passes to muon. That server must not see the values that
 * a middleware sets with `enterWith`. But that server reads the body of the response, and a route's stream needs those
 * values.
 *
 * @module
 */

import { captureContext, type RunInContext } from "../../base/system/async_context.ts";
import type { ContextValues, Platform } from "../../base/system/platform.ts";

/** The platform functions that this module needs. */
export type ContextPlatform = Pick<Platform, "captureContext" | "endOfTurn"> & ContextValues;

/**
 * Runs `respond` in a copy of the current async context. If `respond` sets a context value before it first awaits, the
 * response body is read in that context, too. Otherwise the response is returned unchanged, because servers send their
 * own kinds of bodies faster.
 */
export function respondInOwnContext(
  respond: () => Response | Promise<Response>,
  platform: ContextPlatform,
): Response | Promise<Response> {
  return captureContext(platform)(() => {
    const contextValuesBefore = platform.contextValues?.() ?? [];
    const pendingResponse = respond();
    const contextValuesAfter = platform.contextValues?.() ?? [];
    // A runtime that does not show its values, as Bun, may always have changed them.
    const isUnchanged = platform.contextValues === undefined
      ? platform.captureContext === undefined
      : contextValuesBefore.length === contextValuesAfter.length &&
        contextValuesBefore.every((value, index) => Object.is(value, contextValuesAfter[index]));
    if (isUnchanged) return pendingResponse;
    const run = captureContext(platform);
    return Promise.resolve(pendingResponse).then((response) =>
      withBodyReadInContext(run, response, platform)
    );
  });
}

async function withBodyReadInContext(
  run: RunInContext,
  response: Response,
  platform: ContextPlatform,
): Promise<Response> {
  // Do not wrap a response from `fetch`: reading it runs none of the program's code, and on Deno a copy would declare a
  // content encoding that the body no longer has.
  if (response.body === null || response.url) return response;
  const reader = response.body.getReader();
  const readChunk = (): ReturnType<typeof reader.read> => run(() => reader.read());
  // Read ahead to detect a body of text or bytes, which must keep its `Content-Length`. A `Response` does not reveal
  // the type of its body, but such a body ends within this tick of the event loop, after at most one chunk.
  const endOfTick = new Promise<undefined>((resolve) => platform.endOfTurn(resolve, undefined));
  const prefetchedReads: ReturnType<typeof readChunk>[] = [];
  let completeBody: BodyInit = new Uint8Array(0);
  while (prefetchedReads.length < 2) {
    prefetchedReads.push(readChunk());
    const result = await Promise.race([prefetchedReads.at(-1), endOfTick]).catch((): undefined => undefined);
    if (result === undefined) break;
    if (result.done) return new Response(completeBody, response);
    completeBody = result.value;
  }
  const body = new ReadableStream<Uint8Array>({
    async pull(controller): Promise<void> {
      const { done, value } = await (prefetchedReads.shift() ?? readChunk());
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: (reason) => run(() => reader.cancel(reason)),
  }, { highWaterMark: 0 });
  return new Response(body, response);
}
