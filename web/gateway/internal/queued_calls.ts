/**
 * Keeps the gateway responsive when more requests arrive than its own thread can handle. The requests wait in the same
 * kind of queue as the calls of a node.
 *
 * @module
 */

import { errorForCaller } from "../../rest/errors.ts";
import { MuonError, system as systemOfRuntime } from "../../../mod.ts";
import type { Clock } from "../../../plugin.ts";
import { CallQueue } from "../../../runtime/server/overload/call_queue.ts";
import type { QueuedCall } from "../../../runtime/server/overload/waiting_calls.ts";
import type { BareRequest } from "../../../runtime/base/http/host.ts";
import type { HttpCall } from "../../../runtime/transport/http_calls.ts";
import type { ExposedMethod } from "../../routing/routes.ts";
import type { QueuedRunner } from "../../site/site.ts";

/** Forwards a call. Unless it throws, it calls `responded` once, when the service has responded or begun a stream. */
export type Forward = (call: HttpCall, target: ExposedMethod, responded?: () => void) => void;

/**
 * Returns a queue, or `undefined` if the clock is not the runtime's own. Another clock cannot measure how busy the
 * thread is.
 */
export async function createCallQueue(clock: Clock): Promise<CallQueue | undefined> {
  // Ignore a failure, because a program with its own clock may run on a platform for which muon has no system.
  const system = await systemOfRuntime().catch(() => undefined);
  return system?.clock === clock ? new CallQueue(system) : undefined;
}

/** Returns a function that forwards each call when the queue lets it start. */
export function withCallQueue(
  forward: Forward,
  queue: CallQueue,
): (call: HttpCall, target: ExposedMethod) => void {
  const submit = submitterFor(queue);
  return (call, target) =>
    submit(call, target, {
      refuse: (error) => call.fail(error),
      start(responded) {
        try {
          forward(call, target, responded);
        } catch (error) {
          responded();
          call.fail(errorForCaller(error));
        }
      },
    });
}

/**
 * Returns a function that queues requests before the middleware of a site, because the middleware may be the costly
 * part.
 */
export function createRequestQueue(queue: CallQueue, clock: Clock): QueuedRunner {
  const submit = submitterFor(queue);
  return (request, target, respond) =>
    new Promise((resolve) =>
      submit(callOf(request, clock.now()), target, {
        refuse: resolve,
        start: (responded) => resolve(respond().finally(responded)),
      })
    );
}

/**
 * The callbacks for a queued call, of which the queue calls one. `start` must call `responded` once, and must not
 * throw.
 */
interface QueueCallbacks {
  start(responded: () => void): void;
  refuse(error: MuonError): void;
}

/**
 * Returns a function that adds calls to the queue. All requests that target no method are counted together as one
 * method.
 */
function submitterFor(
  queue: CallQueue,
): (call: QueuedCall, target: ExposedMethod | undefined, callbacks: QueueCallbacks) => void {
  // Key the counters by name, because the target objects are recreated whenever the registry changes.
  const queuedMethodsByKey = new Map<string, { inflight: number }>();
  return (call, target, { start, refuse }) => {
    const name = target === undefined ? "" : `${target.service} ${target.endpoint}`;
    const method = queuedMethodsByKey.get(name) ?? { inflight: 0 };
    queuedMethodsByKey.set(name, method);
    queue.submit(call, method, (refusal) => {
      if (refusal !== undefined) return refuse(refusal);
      method.inflight++;
      start(() => {
        method.inflight--;
        queue.ended(method);
      });
    });
  };
}

/**
 * Describes a request as a call for the queue. Its body has not been read yet. A malformed timeout is ignored here,
 * because the entry point refuses it later.
 */
function callOf(request: BareRequest, arrived: number): QueuedCall {
  const timeout = Math.max(0, Number(request.headers.get("connect-timeout-ms")) || 0);
  return {
    head: { timeout },
    arrived,
    deadline: timeout > 0 && timeout < Infinity ? arrived + timeout : undefined,
    body: undefined,
    over: false,
    // Use a getter, because some runtimes create the signal when it is first read, which is costly.
    get signal(): QueuedCall["signal"] {
      return request.signal;
    },
  };
}
