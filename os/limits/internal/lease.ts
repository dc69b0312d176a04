/**
 * Renews and releases the lease of a running handler. Each lease counts against the `concurrency` limit of its key.
 *
 * @module
 */

import type { Handler, Invocation } from "../../../runtime/base/model/interceptor.ts";
import { type Timer, waitAtMost } from "../../../runtime/base/system/clock.ts";
import { isStream } from "../../../runtime/base/util/async.ts";
import { HANDLER_LEASE_DURATION, releaseLease } from "./admission.ts";
import type { LimiterStore } from "./limiter_store.ts";

/** Identifies a lease. */
export interface LeaseAddress {
  /** The store that holds the limiter state. */
  readonly gates: LimiterStore;
  /** The name of the limiter state that holds the lease. */
  readonly name: string;
  /** The id of the lease within the limiter state. */
  readonly id: string;
}

/**
 * Runs a handler that holds a lease. The lease is released when the handler ends, or when the stream that it returns
 * ends.
 */
export async function runWithLease(call: Invocation, next: Handler, address: LeaseAddress): Promise<unknown> {
  const lease = new Lease(call, address);
  let isReleasedByStream = false;
  try {
    const output = await next(call);
    if (call.kind === "event" || call.kind === "unary" || !isStream(output)) return output;
    isReleasedByStream = true;
    return releaseAfterStream(output, lease);
  } finally {
    if (!isReleasedByStream) await lease.end();
  }
}

async function* releaseAfterStream(
  stream: AsyncIterable<unknown>,
  lease: Lease,
): AsyncGenerator<unknown, void> {
  try {
    yield* stream;
  } finally {
    await lease.end();
  }
}

/**
 * How long a handler's result is held back while its lease is released, in ms. The wait is limited so that an
 * unresponsive store cannot turn a success into a timeout.
 */
const RELEASE_TIMEOUT = 250;

class Lease {
  readonly #call: Invocation;
  readonly #address: LeaseAddress;
  readonly #startedAt: number;
  #renewalTimer: Timer;

  constructor(call: Invocation, address: LeaseAddress) {
    this.#call = call;
    this.#address = address;
    this.#startedAt = address.gates.system.clock.now();
    this.#renewalTimer = this.#scheduleRenewal();
  }

  /** Releases the lease. This never rejects, because a lease that cannot be released expires by itself. */
  async end(): Promise<void> {
    const { gates: limiterStore, name, id } = this.#address;
    const { clock } = limiterStore.system;
    const context = this.#call.context!;
    const durationMs = clock.now() - this.#startedAt;
    this.#renewalTimer.cancel();
    const whenReleased = limiterStore.change(
      name,
      (limiter, now) => releaseLease(limiter, id, { ms: durationMs, now }),
    )
      .catch((
        error,
      ) => limiterStore.recordFailure(error));
    context.waitUntil(whenReleased);
    await waitAtMost(clock, Math.min(RELEASE_TIMEOUT, context.remaining() / 2), whenReleased);
  }

  #scheduleRenewal(): Timer {
    const { gates: limiterStore } = this.#address;
    return limiterStore.system.clock.after(HANDLER_LEASE_DURATION / 3, () => {
      // Stop renewing once the call is aborted, so that a handler that hangs beyond its timeout does not block its key
      // for ever.
      if (this.#call.signal.aborted) return;
      this.#renewalTimer = this.#scheduleRenewal();
      this.#renewLease().catch((error) => limiterStore.recordFailure(error));
    });
  }

  async #renewLease(): Promise<void> {
    const { gates: limiterStore, name, id } = this.#address;
    const isHeld = await limiterStore.change(name, (limiter, now) => {
      if (id in limiter.leases) limiter.leases[id] = now + HANDLER_LEASE_DURATION;
      return id in limiter.leases;
    });
    if (isHeld) return;
    this.#renewalTimer.cancel();
    this.#call.context!.log.warn(
      "a handler has lost its lease, so its key may exceed the limit's concurrency",
    );
  }
}
