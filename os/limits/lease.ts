/**
 * Keeps the lease with which a running handler counts against the `concurrency` of its key.
 *
 * @module
 */

import type { Handler, Invocation } from "../../runtime/model/interceptor.ts";
import { type Timer, waitAtMost } from "../../runtime/system/clock.ts";
import { isStream } from "../../runtime/util/async.ts";
import { LEASE, release } from "./admission.ts";
import type { GateStore } from "./gate_store.ts";

/** Identifies a lease. */
export interface LeaseAddress {
  /** The store that has its gate. */
  readonly gates: GateStore;
  /** The name of its gate. */
  readonly name: string;
  /** Its id in that gate. */
  readonly id: string;
}

/** Runs a handler that has got a lease. The lease ends with the handler, or with the stream that it returns. */
export async function runLeased(call: Invocation, next: Handler, address: LeaseAddress): Promise<unknown> {
  const lease = new Lease(call, address);
  let endsLater = false;
  try {
    const output = await next(call);
    if (call.kind === "event" || call.kind === "unary" || !isStream(output)) return output;
    endsLater = true;
    return endingWith(output, lease);
  } finally {
    if (!endsLater) await lease.end();
  }
}

async function* endingWith(stream: AsyncIterable<unknown>, lease: Lease): AsyncGenerator<unknown, void> {
  try {
    yield* stream;
  } finally {
    await lease.end();
  }
}

/** How long a result waits for the end of its lease, in ms. A silent store must not turn a success into a timeout. */
const PATIENCE = 250;

class Lease {
  readonly #call: Invocation;
  readonly #address: LeaseAddress;
  readonly #began: number;
  #timer: Timer;

  constructor(call: Invocation, address: LeaseAddress) {
    this.#call = call;
    this.#address = address;
    this.#began = address.gates.system.clock.now();
    this.#timer = this.#renewLater();
  }

  /** Never rejects: a lease that cannot be ended expires. */
  async end(): Promise<void> {
    const { gates, name, id } = this.#address;
    const { clock } = gates.system;
    const context = this.#call.context!;
    const ms = clock.now() - this.#began;
    this.#timer.cancel();
    const released = gates.change(name, (gate, now) => release(gate, id, { ms, now })).catch((error) =>
      gates.failed(error)
    );
    context.waitUntil(released);
    await waitAtMost(clock, Math.min(PATIENCE, context.remaining() / 2), released);
  }

  #renewLater(): Timer {
    const { gates } = this.#address;
    return gates.system.clock.after(LEASE / 3, () => {
      // A handler that hangs beyond its timeout must not block its key for ever.
      if (this.#call.signal.aborted) return;
      this.#timer = this.#renewLater();
      this.#renew().catch((error) => gates.failed(error));
    });
  }

  async #renew(): Promise<void> {
    const { gates, name, id } = this.#address;
    const isHeld = await gates.change(name, (gate, now) => {
      if (id in gate.leases) gate.leases[id] = now + LEASE;
      return id in gate.leases;
    });
    if (isHeld) return;
    this.#timer.cancel();
    this.#call.context!.log.warn(
      "a handler has lost its lease, so its key may exceed the limit's concurrency",
    );
  }
}
