/**
 * Opens a broker's driver once, and makes the broker's operations wait for that.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { isServerDown } from "../../base/system/server_errors.ts";
import { StartError } from "../../base/system/start_error.ts";
import { untilAborted } from "../../base/util/async.ts";
import type { Broker } from "../broker.ts";

/** The option of a broker that connects when it is created. */
export interface OpeningOptions {
  /** @internal Set by a service, which opens its broker itself, and also starts while it is down. @default {false} */
  readonly opensLater?: boolean | undefined;
}

/** Returns a new broker after it has connected to its server. Closes the broker if that fails. */
export async function openBroker<B extends Broker>(broker: B, { opensLater }: OpeningOptions): Promise<B> {
  try {
    if (!opensLater) await broker.open?.();
    return broker;
  } catch (error) {
    await broker[Symbol.asyncDispose]();
    throw error;
  }
}

/** Tracks whether a driver is open. */
export class DriverOpening {
  readonly #driver: Pick<Broker, "open">;
  #attempt: Promise<void> | undefined;
  #isOpen: boolean;
  #waitingCount = 0;

  constructor(driver: Pick<Broker, "open">) {
    this.#driver = driver;
    this.#isOpen = driver.open === undefined;
  }

  /** Opens the driver. Concurrent calls share an attempt, and the next call after a failure makes a new attempt. */
  open(): Promise<void> {
    return this.#attempt ??= Promise.resolve(this.#driver.open?.()).then(() => {
      this.#isOpen = true;
    }, (error) => {
      this.#attempt = undefined;
      throw error;
    });
  }

  /** Runs an operation once the driver is open. Operations begin in the order of their calls. */
  run<T>(operation: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.#isOpen && this.#waitingCount === 0 ? operation() : this.#runLater(operation, signal);
  }

  async #runLater<T>(operation: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    this.#waitingCount++;
    try {
      // Give each operation a signal, so that all take the same number of microtasks, and keep their order.
      await untilAborted(this.open(), signal ?? new AbortController().signal);
    } catch (cause) {
      if (!(cause instanceof StartError)) throw cause;
      const status = isServerDown(cause) ? "unavailable" : "failed_precondition";
      throw new MuonError(status, cause.message, { id: "muon.broker", cause, notProcessed: true });
    } finally {
      this.#waitingCount--;
    }
    return await operation();
  }
}
