/**
 * The steps of a stop, in an order that loses no call and no event.
 *
 * @module
 */

import { SERVICE_DEFAULTS } from "../config/options.ts";
import { deadlineIn, Phases, until } from "../mesh/phases.ts";
import type { ServiceParts } from "./service_parts.ts";

/**
 * How long a stop waits for the registry before it tells callers to use other nodes: a quarter of `stopTimeout`, within
 * these limits in ms.
 */
const LEAVING = { least: 100, most: 1_000 };

/**
 * If a stop runs out of time, connections stay open for this long, in ms, so that the errors of unfinished calls reach
 * their callers.
 */
const LAST_WORDS = 200;

/** Leaves the registry, and finishes calls and events until the signal is aborted. Returns the errors. */
export async function finishWork(parts: ServiceParts, signal: AbortSignal): Promise<unknown[]> {
  const { how, ports, mesh, components: { log } } = parts;
  const { clock } = how.system;
  const phases = new Phases({ clock, log });
  const errors: unknown[] = [];
  // Before the node leaves the registry: the last requests may call other services of this process.
  if (how.open?.reusePort) await handOver(parts, signal);
  const left = parts.own.registration?.stop(signal);
  try {
    // The order matters. The node leaves the registry first, so that no new caller finds it. It accepts calls until
    // all connected callers know that it stops. Subscriptions are removed from the registry, too, and may wait for
    // it.
    await phases.do("deregistered", () => leaveRegistry(parts, left));
    // A test on a virtual clock must not wait for real time.
    if (how.open !== undefined && !how.open.reusePort && !clock.virtual) {
      await handOver(parts, signal);
    }
    // Later calls that still wait when the time is up are refused while their connections are open.
    signal.addEventListener("abort", () => parts.queue?.close(), { once: true });
    const drained = ports.drainCalls(signal);
    // Connected callers know by now that this node stops. If their stream ends, they retry on another node.
    parts.streams.stop(signal);
    parts.announceStop();
    const calls = phases.do("calls finished", async () => {
      await drained;
      await until(signal, parts.jobs).catch(() => {});
      await mesh.waited(signal);
    });
    const routes = ports.drainPublic(signal);
    await untilHandlersDone(parts, Promise.all([calls, routes]), signal);
    await Promise.all([
      calls,
      phases.do("events handled", () => parts.subscriptions.drain(signal)),
      routes,
    ]);
    await mesh.waited(signal);
    await parts.neighbour?.finished("events", signal);
    await parts.neighbour?.drain(signal);
    await phases.do("own calls done", () => mesh.drain(signal));
    // The errors of calls that ran out of time must still reach their callers.
    using last = signal.aborted ? deadlineIn(clock, LAST_WORDS) : undefined;
    await phases.do("connections gone", () => ports.drainConnections(last?.signal ?? signal));
  } catch (error) {
    errors.push(error);
  }
  await left;
  return errors;
}

/** Sends the clients of the public port away, within a quarter of `stopTimeout`. */
async function handOver(parts: ServiceParts, signal: AbortSignal): Promise<void> {
  using share = deadlineIn(parts.how.system.clock, stopTimeoutOf(parts) / 4);
  await parts.ports.handOverPublic(AbortSignal.any([signal, share.signal]), !parts.how.open!.reusePort);
}

/**
 * Handlers may publish events for this process, so its subscriptions continue until the handlers in progress are
 * done. This takes at most half of the time: the events received by then need the rest.
 */
async function untilHandlersDone(
  parts: ServiceParts,
  calls: Promise<unknown>,
  signal: AbortSignal,
): Promise<void> {
  using half = deadlineIn(parts.how.system.clock, stopTimeoutOf(parts) / 2);
  const either = AbortSignal.any([signal, half.signal]);
  await until(either, calls).catch(() => {});
  await parts.neighbour?.finished("calls", either);
  await parts.neighbour?.handled(either);
}

/** Waits for the registry, but leaves enough time for calls. */
async function leaveRegistry(parts: ServiceParts, left: Promise<void> | undefined): Promise<void> {
  if (left === undefined) return;
  const time = Math.min(LEAVING.most, Math.max(LEAVING.least, stopTimeoutOf(parts) / 4));
  using share = deadlineIn(parts.how.system.clock, time);
  const { log, registry } = parts.components;
  await until(share.signal, left).catch(() => {
    log.warn("the registry does not respond; the stop goes on without it", { registry: registry.name });
  });
}

function stopTimeoutOf({ how }: ServiceParts): number {
  return how.options.stopTimeout ?? SERVICE_DEFAULTS.stopTimeout;
}
