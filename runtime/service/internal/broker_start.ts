/**
 * Opens the broker of a service, and starts its subscriptions. A broker that is down does not fail the start: the node is
 * not ready, and subscribes when the server returns.
 *
 * @module
 */

import { redactCredentials } from "../../base/log/redact.ts";
import { sleep } from "../../base/system/clock.ts";
import { deadlineAfterLoads, until } from "../../base/system/phases.ts";
import { isServerDown } from "../../base/system/server_errors.ts";
import { StartError } from "../../base/system/start_error.ts";
import type { Components } from "../../mesh/components.ts";
import { reasonOf } from "../../mesh/mesh_core.ts";
import type { Readiness } from "./readiness.ts";
import type { Subscriptions } from "./subscriptions.ts";

/** How long a start waits for the broker's server before the service starts without it, in ms. */
const OPEN_TIMEOUT = 5_000;
/** The pause between two attempts after the start, in ms. */
const RETRY_DELAY = 1_000;

/** Options of {@link BrokerStart}. */
export interface BrokerStartOptions {
  /** The broker, the clock and the logger of the service. */
  readonly components: Pick<Components, "broker" | "system" | "log">;
  /** The subscriptions of the service. */
  readonly subscriptions: Pick<Subscriptions, "prepare" | "joinMissing">;
  /** Gets a check that fails until the broker is open and has taken all subscriptions. */
  readonly readiness: Pick<Readiness, "setObstacle">;
}

/** The steps of a service's start that need the broker's server. */
export class BrokerStart {
  readonly #options: BrokerStartOptions;
  readonly #stopController = new AbortController();
  /** Why the broker was not open in time, if it was not. */
  #outageReason: string | undefined;

  constructor(options: BrokerStartOptions) {
    this.#options = options;
  }

  /** @throws {StartError} If the server refuses the login, or muon refuses the server. */
  async open(signal: AbortSignal): Promise<void> {
    const { broker, system: { clock } } = this.#options.components;
    const opening = broker.open?.();
    if (opening === undefined) return;
    using deadline = deadlineAfterLoads(clock, OPEN_TIMEOUT);
    try {
      await until(AbortSignal.any([signal, deadline.signal]), opening);
    } catch (cause) {
      signal.throwIfAborted();
      if (deadline.signal.aborted) {
        this.#outageReason = `no connection within ${OPEN_TIMEOUT / 1_000} seconds`;
      } else if (isServerDown(cause)) this.#outageReason = reasonOf(cause);
      else throw new StartError(`The broker "${broker.name}" cannot be used: ${reasonOf(cause)}`, { cause });
    }
  }

  /** Subscribes. If a server is down, this resolves nevertheless, and keeps trying in the background. */
  async subscribe(signal: AbortSignal): Promise<void> {
    const { subscriptions, components: { broker, log } } = this.#options;
    // A broker that uses the service's port has no server. Its errors are those of the registry, which a start needs.
    const hasServer = broker.protocol === undefined || broker.externalRoutes !== undefined;
    await subscriptions.prepare(signal);
    const reason = this.#outageReason ?? await subscriptions.joinMissing(signal).then(
      (): undefined => undefined,
      (error) => hasServer && isServerDown(error) ? reasonOf(error) : Promise.reject(error),
    );
    if (reason === undefined) return;
    log.warn("the broker is not ready; the service starts without it", { error: reason });
    await this.#report(reason);
    void this.#keepTrying();
  }

  /** Ends the attempts in the background. */
  stop(): void {
    this.#stopController.abort();
  }

  /** Retries after every error, even after a refused login, which an operator can repair without a restart. */
  async #keepTrying(): Promise<void> {
    const { subscriptions, components: { broker, system: { clock } } } = this.#options;
    const { signal } = this.#stopController;
    while (!signal.aborted) {
      const results = await Promise.allSettled([broker.open?.(), subscriptions.joinMissing(signal)]);
      const failure = results.find((result) => result.status === "rejected");
      await this.#report(failure && reasonOf(failure.reason));
      if (failure === undefined) return;
      await sleep(clock, RETRY_DELAY, { signal }).catch(() => {});
    }
  }

  #report(reason: string | undefined): Promise<void> {
    return this.#options.readiness.setObstacle("broker", reason && redactCredentials(reason));
  }
}
