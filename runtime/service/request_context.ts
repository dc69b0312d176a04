/**
 * The async context of a request that another server hands over. That server must not get what a middleware enters with
 * `enterWith`. But it reads the body of the response, and a route's stream needs those values.
 *
 * @module
 */

import { captureContext, type RunInContext } from "../system/async_context.ts";
import type { ContextValues, Platform } from "../system/platform.ts";

/** What is needed of the platform. */
export type ContextPlatform = Pick<Platform, "captureContext" | "endOfTurn"> & ContextValues;

/**
 * Responds in a copy of the current context. If `respond` enters a value before it first awaits, the body is read in that
 * context, too. Any other response stays as it is, because servers send their own kinds of bodies faster.
 */
export function respondInOwnContext(
  respond: () => Response | Promise<Response>,
  platform: ContextPlatform,
): Response | Promise<Response> {
  return captureContext(platform)(() => {
    const before = platform.contextValues?.() ?? [];
    const pending = respond();
    const after = platform.contextValues?.() ?? [];
    const isUnchanged = before.length === after.length &&
      before.every((value, at) => Object.is(value, after[at]));
    if (isUnchanged) return pending;
    const run = captureContext(platform);
    return Promise.resolve(pending).then((response) => withBodyIn(run, response, platform));
  });
}

async function withBodyIn(
  run: RunInContext,
  response: Response,
  platform: ContextPlatform,
): Promise<Response> {
  // A response of `fetch` runs none of the program's code. On Deno, its copy would claim an encoding that the body has lost.
  if (response.body === null || response.url) return response;
  const reader = response.body.getReader();
  const read = (): ReturnType<typeof reader.read> => run(() => reader.read());
  // A body of text or bytes must keep its `Content-Length`. A `Response` does not tell what its body was, but such a body
  // ends within this turn, after at most one chunk.
  const turn = new Promise<undefined>((resolve) => platform.endOfTurn(resolve, undefined));
  const ahead: ReturnType<typeof read>[] = [];
  let whole: BodyInit = new Uint8Array(0);
  while (ahead.length < 2) {
    ahead.push(read());
    const result = await Promise.race([ahead.at(-1), turn]).catch((): undefined => undefined);
    if (result === undefined) break;
    if (result.done) return new Response(whole, response);
    whole = result.value;
  }
  const body = new ReadableStream<Uint8Array>({
    async pull(controller): Promise<void> {
      const { done, value } = await (ahead.shift() ?? read());
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel: (reason) => run(() => reader.cancel(reason)),
  }, { highWaterMark: 0 });
  return new Response(body, response);
}
