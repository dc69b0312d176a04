/**
 * Keeps a subscription's registry entry alive.
 *
 * @module
 */

import type { Timer } from "../../base/system/clock.ts";
import { untilAborted } from "../../base/util/async.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Logger } from "../../base/log/log.ts";
import type { System } from "../../base/system/platform.ts";
import type { ServiceRecord } from "../../base/model/record/record.ts";
import { type Registry, renewOrRegister } from "../../registry/registry.ts";
import { LEASE } from "./wire.ts";

/** Maximum time between two renewals, in ms. The minimum is two thirds of it. */
export const INTERVAL = 30_000;
/** Delay after a failed renewal, in ms. */
const RETRY = 5_000;
/** Default wait for the registry to remove a record, in ms. */
export const RELEASE = 1_000;

/** Options of {@link Lease}. */
export interface LeaseOptions {
  /** The registry. */
  readonly registry: Registry;
  /** The record to register. */
  readonly record: ServiceRecord;
  /** Clock, and random numbers for jitter. */
  readonly system: Pick<System, "clock" | "random">;
  /** Logs failed renewals. */
  readonly log: Logger;
}

/**
 * Registers a record, renews it every 20 to 30 s, and removes it at the end. A registry that does not respond within 30
 * s counts as failed.
 */
export class Lease {
  readonly #options: LeaseOptions;
  #timer: Timer | undefined;
  /**
   * Requests without a response yet. Deregistration waits for them: a renewal that the registry handles later would
   * bring the record back.
   */
  readonly #underWay = new Set<Promise<void>>();
  #released: Promise<void> | undefined;
  /** Whether the registry has ever accepted the record. If not, a failed deregistration does no harm. */
  #taken = false;
  #over = false;

  private constructor(options: LeaseOptions) {
    this.#options = options;
  }

  /** Registers the record. Rejects if the registry does. */
  static async take(options: LeaseOptions): Promise<Lease> {
    const lease = new Lease(options);
    try {
      await lease.#register();
    } catch (error) {
      // A registration that succeeds too late must not stay.
      void lease.release();
      throw error;
    }
    lease.#taken = true;
    lease.#schedule(lease.#interval());
    return lease;
  }

  /**
   * Removes the record. If that fails or takes too long, it is logged, and the record expires.
   *
   * @param signal Ends the wait. @default {after 1 s}
   */
  async release(signal?: AbortSignal): Promise<void> {
    if (this.#over) return;
    this.#timer?.cancel();
    const { registry, record, log } = this.#options;
    this.#released ??= Promise.allSettled(this.#underWay).then(() => registry.deregister(record));
    let failure: { readonly error: unknown } | undefined;
    try {
      await this.#until(this.#released, signal ?? RELEASE);
    } catch (error) {
      failure = { error };
    }
    // An earlier call with a shorter wait has already logged it.
    if (!this.#over && failure !== undefined) {
      log[this.#taken ? "warn" : "debug"]("subscription not deregistered, it expires by itself", {
        registry: registry.name,
        id: record.nodes[0]?.id,
        error: signal?.aborted ? "the time to stop was over" : failure.error,
      });
    }
    this.#over = true;
  }

  async #register(): Promise<void> {
    const { registry, record } = this.#options;
    const registering =
      (async () =>
        this.#taken
          ? await renewOrRegister(registry, record, { ttl: LEASE })
          : await registry.register(record, { ttl: LEASE }))();
    this.#underWay.add(registering);
    const answered = (): void => void this.#underWay.delete(registering);
    registering.then(answered, answered);
    await this.#until(registering, INTERVAL);
  }

  /** Waits for the registry's response, until the signal is aborted or for `limit` ms. */
  async #until(answer: Promise<void>, limit: AbortSignal | number): Promise<void> {
    if (typeof limit !== "number") return await untilAborted(answer, limit);
    const late = new AbortController();
    const timer = this.#options.system.clock.after(limit, () => {
      late.abort(
        new MuonError(
          "unavailable",
          `the ${this.#options.registry.name} registry has not responded within ${limit} ms`,
          { id: "muon.broker" },
        ),
      );
    }, { background: false });
    try {
      await untilAborted(answer, late.signal);
    } finally {
      timer.cancel();
    }
  }

  #interval(): number {
    return INTERVAL * (2 + this.#options.system.random.next()) / 3;
  }

  #schedule(ms: number): void {
    if (this.#released !== undefined) return;
    this.#timer = this.#options.system.clock.after(ms, () => void this.#renew());
  }

  async #renew(): Promise<void> {
    const { record, log } = this.#options;
    try {
      await this.#register();
      this.#schedule(this.#interval());
    } catch (error) {
      if (this.#released !== undefined) return;
      log.warn("subscription not renewed", { id: record.nodes[0]?.id, error });
      this.#schedule(RETRY);
    }
  }
}
