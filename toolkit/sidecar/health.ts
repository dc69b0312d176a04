/**
 * Health checks of the program behind a sidecar.
 *
 * @module
 */

import { once } from "node:events";
import { connect } from "node:net";
import { type Clock, sleep } from "../../plugin.ts";
import { networkReason } from "../process/network_error.ts";
import { backoff } from "../../runtime/base/util/backoff.ts";

/**
 * The delay after a failed check, in ms. It starts short and doubles, so that a program that starts quickly is noticed
 * quickly.
 */
const RETRY_BACKOFF = { first: 50, longest: 1_000 } as const;
/** A healthy program counts as unhealthy after this many failed checks in a row. */
const UNHEALTHY_THRESHOLD = 2;
/** How long a program may need to start before its failed checks are reported, in ms. */
const STARTUP_GRACE_PERIOD = 5_000;

/**
 * Checks a program's health once; the signal cancels the check. Returns what is wrong, or `undefined` if the program is
 * healthy.
 */
export type HealthCheck = (signal?: AbortSignal) => Promise<string | undefined>;

/** A check that passes if a port accepts connections. */
export function portCheck(
  { hostname, port }: { readonly hostname: string; readonly port: number },
): HealthCheck {
  return async (signal) => {
    const socket = connect(port, hostname).on("error", () => {});
    try {
      await once(socket, "connect", { signal });
      return undefined;
    } catch (error) {
      return `cannot connect to port ${port}: ${networkReason(error)}`;
    } finally {
      socket.destroy();
    }
  };
}

/** A check that passes if a `GET` returns a status 2xx. */
export function urlCheck(url: URL): HealthCheck {
  return async (signal) => {
    try {
      const response = await fetch(url, { redirect: "manual", signal: signal ?? null });
      await response.body?.pipeTo(new WritableStream());
      return response.ok ? undefined : `GET ${url.pathname} returned HTTP ${response.status}`;
    } catch (error) {
      return `GET ${url.pathname} failed: ${networkReason(error)}`;
    }
  };
}

/**
 * Checks a program repeatedly. Yields `undefined` when the program becomes healthy. Yields the problem when it becomes
 * unhealthy, or takes too long to start.
 *
 * @param options `interval` is the time between checks of a healthy program, in ms. `signal` ends the checks.
 */
export async function* healthChanges(
  check: HealthCheck,
  { clock, interval, signal }: {
    readonly clock: Clock;
    readonly interval: number;
    readonly signal: AbortSignal;
  },
): AsyncGenerator<string | undefined, void> {
  const startedAt = clock.now();
  let state: "starting" | "healthy" | "unhealthy" = "starting";
  let failureCount = 0;
  while (!signal.aborted) {
    const problem = await check(signal);
    if (signal.aborted) return;
    failureCount = problem === undefined ? 0 : failureCount + 1;
    if (problem === undefined) {
      if (state !== "healthy") yield undefined;
      state = "healthy";
    } else if (
      state === "healthy"
        ? failureCount >= UNHEALTHY_THRESHOLD
        : state === "starting" && clock.now() - startedAt >= STARTUP_GRACE_PERIOD
    ) {
      yield problem;
      state = "unhealthy";
    }
    const waitMs = failureCount === 0 ? interval : Math.min(interval, backoff(RETRY_BACKOFF, failureCount));
    await sleep(clock, waitMs, { signal }).catch(() => {});
  }
}
