/**
 * Waits until the services that a process needs are available.
 *
 * @module
 */

import { type Clock, sleep } from "../../base/system/clock.ts";
import { checkServiceName } from "../../base/model/definition.ts";
import { MuonError, type Status, textOf } from "../../base/model/errors.ts";
import type { Logger } from "../../base/log/log.ts";
import { CALL_POLICY } from "../../base/model/policy.ts";
import { DECISION, expiredText } from "../../selector/registry_selector.ts";
import type { Decision } from "../../selector/selector.ts";
import { MAX_DURATION } from "../../config/values.ts";
import type { MeshCore } from "../../mesh/mesh_core.ts";
import { type MeshOptions, WAIT_TIMEOUT } from "../../config/options.ts";
import type { Origins } from "../../config/settings.ts";
import { Phases } from "../../base/system/phases.ts";
import { backoff } from "../../base/util/backoff.ts";

/** Delay between attempts to reach a service, in ms: it doubles from `first` up to `longest`. */
const RETRY_DELAY = { first: 100, longest: 1_000 };
/**
 * The statuses after which a service may still become available. Any other error comes from a node that responds, or is
 * permanent.
 */
const TRANSIENT_STATUSES: readonly Status[] = [
  "unavailable",
  "deadline_exceeded",
  "resource_exhausted",
  "canceled",
];

/**
 * Checks the options `waitFor` and `waitTimeout`.
 *
 * @throws {TypeError | RangeError} If a value is wrong. The message names the option and its value.
 */
export function checkWaiting({ waitFor, waitTimeout }: MeshOptions): void {
  if (waitFor !== undefined && !Array.isArray(waitFor)) {
    throw new TypeError(
      `waitFor must be an array of services' names, as ["catalog"]: current value is ${textOf(waitFor)}`,
    );
  }
  for (const name of waitFor ?? []) checkServiceName(name);
  const timeout = waitTimeout ?? WAIT_TIMEOUT;
  if (timeout !== Infinity && !(timeout >= 0 && timeout <= MAX_DURATION)) {
    throw new RangeError(
      `waitTimeout must be from 0 to ${MAX_DURATION} ms, or Infinity: current value is ${textOf(timeout)}`,
    );
  }
}

/**
 * Checks that a service does not wait for itself.
 *
 * @param services Names of the services that this process serves.
 * @throws {TypeError} If `waitFor` names one of these services. The message names the service, and the flag or
 *   variable.
 */
export function checkNotWaitingForSelf(
  { waitFor = [] }: MeshOptions,
  { services, origins }: { readonly services: readonly string[]; readonly origins: Origins },
): void {
  const ownService = waitFor.find((name) => services.includes(name));
  if (ownService === undefined) return;
  const settingName = origins.nameOf("waitFor");
  throw origins.wrong(["waitFor"], `${settingName} names "${ownService}", which this process serves itself`);
}

/**
 * Waits until a node of each service in `waitFor` responds to a call. A record in the registry is not enough: its node
 * may be gone.
 *
 * @param options `waitFor` and `waitTimeout`.
 * @param dependencies `mesh` makes the calls; `signal` cancels the wait.
 * @throws {MuonError} `unavailable` after `waitTimeout`. The message names the missing services, the reasons and the
 * registry.
 * @throws The signal's reason, if it is aborted.
 */
export async function waitForServices(
  { waitFor = [], waitTimeout = WAIT_TIMEOUT }: MeshOptions,
  dependencies: {
    readonly mesh: MeshCore;
    readonly clock: Clock;
    readonly log: Logger;
    readonly signal?: AbortSignal;
  },
): Promise<void> {
  if (waitFor.length === 0) return;
  const { mesh, clock, log, signal } = dependencies;
  const serviceNames = [...new Set(waitFor)];
  const errorsByMissingService = new Map<string, MuonError | undefined>(
    serviceNames.map((name): [string, undefined] => [name, undefined]),
  );
  const deadline = clock.now() + waitTimeout;
  const waitForService = async (service: string) => {
    for (let attempt = 1;; attempt++) {
      const timeout = Math.min(CALL_POLICY.timeout, Math.max(1, deadline - clock.now()));
      const error = await failureOf(mesh.health(service, {
        timeout,
        retries: 0,
        ejection: false,
        ...(signal === undefined ? {} : { signal }),
      }));
      signal?.throwIfAborted();
      if (error === undefined) break;
      // Keep the previous error instead of a timeout: the last call may have had very little time, so its timeout is
      // less informative.
      if (errorsByMissingService.get(service) === undefined || error.status !== "deadline_exceeded") {
        errorsByMissingService.set(service, error);
      }
      const remainingTime = deadline - clock.now();
      if (remainingTime <= 0) return;
      await sleep(clock, Math.min(backoff(RETRY_DELAY, attempt), remainingTime), { signal });
    }
    errorsByMissingService.delete(service);
  };
  const phases = new Phases({ clock, log });
  await phases.do(
    "found services",
    () => Promise.all(serviceNames.map(waitForService)),
    `services: ${serviceNames.join(", ")}`,
  );
  if (errorsByMissingService.size > 0) {
    throw missingServicesError(errorsByMissingService, { mesh, waitTimeout });
  }
}

/** Awaits a health call, and returns why the service cannot be called yet, or `undefined` if it can. */
async function failureOf(call: Promise<unknown>): Promise<MuonError | undefined> {
  try {
    await call;
    return undefined;
  } catch (thrown) {
    const error = MuonError.from(thrown);
    if (TRANSIENT_STATUSES.includes(error.status)) return error;
    // If the error names a node, that node has responded. Otherwise, the registry cannot be used.
    if (error.where.node !== undefined) return undefined;
    throw error;
  }
}

function missingServicesError(
  missing: ReadonlyMap<string, MuonError | undefined>,
  { mesh: { registry }, waitTimeout }: { readonly mesh: MeshCore; readonly waitTimeout: number },
): MuonError {
  let registeredServices: readonly string[] = [];
  const reasons = [...missing].map(([service, error]) => {
    const decision = error?.details?.find(({ type }) => type === DECISION)?.value as Decision | undefined;
    registeredServices = decision?.services ?? registeredServices;
    if (decision?.known === 0) {
      const expired = registry.expired?.(service);
      return `"${service}" (${expired === undefined ? "not registered" : expiredText(expired)})`;
    }
    const addressPhrase = error?.where.address === undefined ? "" : `registered at ${error.where.address}: `;
    return `"${service}" (${addressPhrase}${error?.detail ?? "no answer"})`;
  });
  const registryPhrase = registry.address === undefined ? "" : ` at ${registry.address}`;
  return new MuonError(
    "unavailable",
    `Waited ${waitTimeout / 1_000} s in vain for ${reasons.join(", ")}. Start ${
      missing.size === 1 ? "it" : "them"
    }, or check that both sides use the same registry: this one is the ${registry.name} registry${registryPhrase}` +
      (registry.namespace === undefined ? "" : ` in the namespace "${registry.namespace}"`) +
      (registeredServices.length === 0 ? "" : `, and it knows ${registeredServices.join(", ")}`),
    {
      id: "muon.service",
      notProcessed: true,
      cause: [...missing.values()].find((error) => error !== undefined),
    },
  );
}
