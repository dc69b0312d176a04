/**
 * The steps of a stop, in an order that loses no call and no event.
 *
 * @module
 */

import { SERVICE_DEFAULTS } from "../../config/options.ts";
import { deadlineIn, Phases, until } from "../../base/system/phases.ts";
import type { ServiceParts } from "./service_parts.ts";

/**
 * The bounds of the time that a stop waits for deregistration before it tells callers to use other nodes, in ms. Within
 * these bounds, the time is a quarter of `stopTimeout`.
 */
const DEREGISTER_WAIT = { least: 100, most: 1_000 };

/**
 * If a stop runs out of time, connections stay open for this long, in ms, so that the errors of unfinished calls reach
 * their callers.
 */
const ERROR_DELIVERY_GRACE = 200;

/** Deregisters the node, and finishes calls and events until the signal is aborted. Returns the errors that occurred. */
export async function finishWork(parts: ServiceParts, signal: AbortSignal): Promise<unknown[]> {
  const { how: runtimeOptions, ports, mesh, components: { log } } = parts;
  const { clock } = runtimeOptions.system;
  const phases = new Phases({ clock, log });
  const errors: unknown[] = [];
  // Leave the durable queues first. They lose no event, while a handler that begins now may be cut.
  const whenQueuesLeft = parts.subscriptions.drainDurable(signal).catch((error): void =>
    void errors.push(error)
  );
  // Hand over a shared port before the node deregisters, because the last requests may call other services of this
  // process.
  if (runtimeOptions.open?.reusePort) await handOver(parts, signal);
  const whenDeregistered = parts.own.registration?.stop(signal);
  try {
    // The order matters. The node deregisters first, so that no new caller finds it. It then accepts calls until all
    // connected callers know that it is stopping. Subscriptions are removed from the registry, too, so ending them may
    // have to wait for the registry.
    await phases.do("deregistered", () => waitForDeregistration(parts, whenDeregistered));
    // Skip the handover on a virtual clock, because a test must not wait for real time.
    if (runtimeOptions.open !== undefined && !runtimeOptions.open.reusePort && !clock.virtual) {
      await handOver(parts, signal);
    }
    // When the time is up, refuse the calls that are still queued, while their connections are still open.
    signal.addEventListener("abort", () => parts.queue?.close(), { once: true });
    const whenCallsDrained = ports.drainCalls(signal);
    // End the streams only now: connected callers know by this point that the node is stopping, so they retry on
    // another node.
    parts.streams.stop(signal);
    parts.announceStop();
    const whenCallsFinished = phases.do("calls finished", async () => {
      await whenCallsDrained;
      await until(signal, parts.jobs).catch(() => {});
      await mesh.waited(signal);
    });
    const whenRoutesDrained = ports.drainPublic(signal);
    await untilHandlersDone(parts, Promise.all([whenCallsFinished, whenRoutesDrained]), signal);
    await Promise.all([
      whenCallsFinished,
      phases.do("events handled", () => Promise.all([parts.subscriptions.drain(signal), whenQueuesLeft])),
      whenRoutesDrained,
    ]);
    await mesh.waited(signal);
    await parts.neighbour?.finished("events", signal);
    await parts.neighbour?.drain(signal);
    await phases.do("own calls done", () => mesh.drain(signal));
    // If the time is up, keep the connections open briefly, so that the errors of unfinished calls still reach their
    // callers.
    using graceDeadline = signal.aborted ? deadlineIn(clock, ERROR_DELIVERY_GRACE) : undefined;
    await phases.do("connections gone", () => ports.drainConnections(graceDeadline?.signal ?? signal));
  } catch (error) {
    errors.push(error);
  }
  await Promise.all([whenDeregistered, whenQueuesLeft]);
  return errors;
}

/** Makes the clients of the public port move to other processes, within a quarter of `stopTimeout`. */
async function handOver(parts: ServiceParts, signal: AbortSignal): Promise<void> {
  using partialDeadline = deadlineIn(parts.how.system.clock, stopTimeoutOf(parts) / 4);
  await parts.ports.handOverPublic(
    AbortSignal.any([signal, partialDeadline.signal]),
    !parts.how.open!.reusePort,
  );
}

/**
 * Waits for the handlers in progress before the other subscriptions end, because these handlers may publish events
 * for this process. The wait is at most half of `stopTimeout`, because the events that have arrived by then need the rest.
 */
async function untilHandlersDone(
  parts: ServiceParts,
  calls: Promise<unknown>,
  signal: AbortSignal,
): Promise<void> {
  using halfDeadline = deadlineIn(parts.how.system.clock, stopTimeoutOf(parts) / 2);
  const waitSignal = AbortSignal.any([signal, halfDeadline.signal]);
  await until(waitSignal, calls).catch(() => {});
  await parts.neighbour?.finished("calls", waitSignal);
  await parts.neighbour?.handled(waitSignal);
}

/** Waits for the deregistration, but only so long that enough time is left for calls. */
async function waitForDeregistration(
  parts: ServiceParts,
  deregistered: Promise<void> | undefined,
): Promise<void> {
  if (deregistered === undefined) return;
  const waitDuration = Math.min(
    DEREGISTER_WAIT.most,
    Math.max(DEREGISTER_WAIT.least, stopTimeoutOf(parts) / 4),
  );
  using partialDeadline = deadlineIn(parts.how.system.clock, waitDuration);
  const { log, registry } = parts.components;
  await until(partialDeadline.signal, deregistered).catch(() => {
    log.warn("the registry does not respond; the stop goes on without it", { registry: registry.name });
  });
}

function stopTimeoutOf({ how: runtimeOptions }: ServiceParts): number {
  return runtimeOptions.options.stopTimeout ?? SERVICE_DEFAULTS.stopTimeout;
}
