/**
 * Keeps the gateway useful when more requests arrive than its own thread can handle. They wait in the same queue as the
 * calls of a node.
 *
 * @module
 */

import { MuonError, system as systemOfRuntime } from "../../mod.ts";
import type { Clock } from "../../plugin.ts";
import { CallQueue } from "../../runtime/server/overload/call_queue.ts";
import type { QueuedCall } from "../../runtime/server/overload/waiting_calls.ts";
import type { BareRequest } from "../../runtime/system/host.ts";
import type { HttpCall } from "../../runtime/transport/http/inbound.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import type { InTurn } from "../site/site.ts";

/** Passes a call on. It calls `responded` once, when the service has responded or begun a stream, unless it throws. */
export type Forward = (call: HttpCall, target: ExposedMethod, responded?: () => void) => void;

/** Returns a queue, unless the clock is not that of the runtime. Another clock cannot tell how busy the thread is. */
export async function queueFor(clock: Clock): Promise<CallQueue | undefined> {
  // A program that brings its own clock may run where muon has no system.
  const system = await systemOfRuntime().catch(() => undefined);
  return system?.clock === clock ? new CallQueue(system) : undefined;
}

/** Returns a function that passes calls on when the queue lets them start. */
export function queued(forward: Forward, queue: CallQueue): (call: HttpCall, target: ExposedMethod) => void {
  const submit = submitterFor(queue);
  return (call, target) =>
    submit(call, target, {
      refuse: (error) => call.fail(error),
      start(responded) {
        try {
          forward(call, target, responded);
        } catch (error) {
          responded();
          call.fail(MuonError.from(error));
        }
      },
    });
}

/** Returns a function that lets requests wait before the middleware of a site, which may be the costly part. */
export function queuedRequests(queue: CallQueue, clock: Clock): InTurn {
  const submit = submitterFor(queue);
  return (request, target, respond) =>
    new Promise((resolve) =>
      submit(callOf(request, clock.now()), target, {
        refuse: resolve,
        start: (responded) => resolve(respond().finally(responded)),
      })
    );
}

/** What becomes of a call that has waited. `start` must call `responded` once, and must not throw. */
interface Outcomes {
  start(responded: () => void): void;
  refuse(error: MuonError): void;
}

/** Returns a function that adds calls to the queue. Requests that are for no method count as one method. */
function submitterFor(
  queue: CallQueue,
): (call: QueuedCall, target: ExposedMethod | undefined, then: Outcomes) => void {
  // By name, because the targets are created anew whenever the registry changes.
  const methods = new Map<string, { inflight: number }>();
  return (call, target, { start, refuse }) => {
    const name = target === undefined ? "" : `${target.service} ${target.endpoint}`;
    const method = methods.get(name) ?? { inflight: 0 };
    methods.set(name, method);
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

/** Returns a request as the queue sees it. Its body is not read yet, and the door refuses a malformed timeout later. */
function callOf(request: BareRequest, arrived: number): QueuedCall {
  const timeout = Math.max(0, Number(request.headers.get("connect-timeout-ms")) || 0);
  return {
    head: { timeout },
    arrived,
    deadline: timeout > 0 && timeout < Infinity ? arrived + timeout : undefined,
    body: undefined,
    over: false,
    // Some runtimes create the signal when it is first read, which is costly.
    get signal(): QueuedCall["signal"] {
      return request.signal;
    },
  };
}
