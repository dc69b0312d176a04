/**
 * Keeps the gateway useful when more requests arrive than its own thread can handle. They wait in the same queue as the
 * calls of a node.
 *
 * @module
 */

import { MuonError, system as systemOfRuntime } from "../../mod.ts";
import type { Clock } from "../../plugin.ts";
import { CallQueue } from "../../runtime/server/overload/call_queue.ts";
import type { HttpCall } from "../serving/rest.ts";
import type { ExposedMethod } from "./routes.ts";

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
  // By name, because the targets are created anew whenever the registry changes.
  const methods = new Map<string, { inflight: number }>();
  return (call, target) => {
    const name = `${target.service} ${target.endpoint}`;
    const method = methods.get(name) ?? { inflight: 0 };
    methods.set(name, method);
    const responded = (): void => {
      method.inflight--;
      queue.ended(method);
    };
    queue.submit(call, method, (refusal) => {
      if (refusal !== undefined) return call.fail(refusal);
      method.inflight++;
      try {
        forward(call, target, responded);
      } catch (error) {
        responded();
        call.fail(MuonError.from(error));
      }
    });
  };
}
