/**
 * Health checks of the program behind a sidecar.
 *
 * @module
 */

import { once } from "node:events";
import { connect } from "node:net";
import { type Clock, sleep } from "../../plugin.ts";
import { networkReason } from "../process/network_error.ts";

/** Wait after a failed check, in ms. It doubles, so that a program that starts fast is found fast. */
const RETRY = { first: 50, longest: 1_000 } as const;
/** Failed checks in a row after which a healthy program counts as unhealthy. */
const FAILURES = 2;
/** How long a program may need to start before its failed checks are reported, in ms. */
const STARTUP = 5_000;

/** Checks a program once, until the signal is aborted. Returns what is wrong, or `undefined` if it is healthy. */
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
 * Checks a program again and again. Yields `undefined` when it becomes healthy, and the problem when it becomes
 * unhealthy or takes long to start.
 *
 * @param options `interval`: time between checks of a healthy program, in ms. `signal` ends the checks.
 */
export async function* healthChanges(
  check: HealthCheck,
  { clock, interval, signal }: {
    readonly clock: Clock;
    readonly interval: number;
    readonly signal: AbortSignal;
  },
): AsyncGenerator<string | undefined, void> {
  const started = clock.now();
  let state: "starting" | "healthy" | "unhealthy" = "starting";
  let failures = 0;
  while (!signal.aborted) {
    const problem = await check(signal);
    if (signal.aborted) return;
    failures = problem === undefined ? 0 : failures + 1;
    if (problem === undefined) {
      if (state !== "healthy") yield undefined;
      state = "healthy";
    } else if (
      state === "healthy" ? failures >= FAILURES : state === "starting" && clock.now() - started >= STARTUP
    ) {
      yield problem;
      state = "unhealthy";
    }
    const wait = failures === 0
      ? interval
      : Math.min(interval, RETRY.longest, RETRY.first * 2 ** (failures - 1));
    await sleep(clock, wait, { signal }).catch(() => {});
  }
}
