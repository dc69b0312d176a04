/**
 * Waits until the services that a process needs are available.
 *
 * @module
 */

import { type Clock, sleep } from "../system/clock.ts";
import { checkServiceName } from "../model/definition.ts";
import { MuonError, type Status, textOf } from "../model/errors.ts";
import type { Logger } from "../system/log.ts";
import { CALL_POLICY } from "../model/policy.ts";
import { DECISION, expiredText } from "../selector/decision.ts";
import type { Decision } from "../selector/selector.ts";
import { MAX_DURATION } from "../config/flag_values.ts";
import type { MeshCore } from "../mesh/mesh_core.ts";
import { type MeshOptions, WAIT_TIMEOUT } from "../config/options.ts";
import type { Origins } from "../config/setting_source.ts";
import { Phases } from "../mesh/phases.ts";

/** Delay between attempts to reach a service, in ms: it doubles from `first` up to `longest`. */
const PAUSE = { first: 100, longest: 1_000 };
/** With these errors, a service may be available later. Any other comes from a node that responds, or is permanent. */
const LATER: readonly Status[] = ["unavailable", "deadline_exceeded", "resource_exhausted", "canceled"];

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
  const time = waitTimeout ?? WAIT_TIMEOUT;
  if (time !== Infinity && !(time >= 0 && time <= MAX_DURATION)) {
    throw new RangeError(
      `waitTimeout must be from 0 to ${MAX_DURATION} ms, or Infinity: current value is ${textOf(time)}`,
    );
  }
}

/**
 * Checks that a service does not wait for itself.
 *
 * @param services Names of the services that this process serves.
 * @throws {TypeError} If it does. The message names the service, and the flag or variable.
 */
export function checkOthers(
  { waitFor = [] }: MeshOptions,
  { services, origins }: { readonly services: readonly string[]; readonly origins: Origins },
): void {
  const own = waitFor.find((name) => services.includes(name));
  if (own === undefined) return;
  const setting = origins.nameOf("waitFor");
  throw origins.wrong(["waitFor"], `${setting} names "${own}", which this process serves itself`);
}

/**
 * Waits until a node of each service in `waitFor` responds to a call. A record in the registry is not enough: its node
 * may be gone.
 *
 * @param options `waitFor` and `waitTimeout`.
 * @param how `mesh` makes the calls; `signal` cancels the wait.
 * @throws {MuonError} `unavailable` after `waitTimeout`. The message names the missing services, the reasons and the
 * registry.
 * @throws The signal's reason, if it is aborted.
 */
export async function waitForServices(
  { waitFor = [], waitTimeout = WAIT_TIMEOUT }: MeshOptions,
  how: {
    readonly mesh: MeshCore;
    readonly clock: Clock;
    readonly log: Logger;
    readonly signal?: AbortSignal;
  },
): Promise<void> {
  if (waitFor.length === 0) return;
  const { mesh, clock, log, signal } = how;
  const names = [...new Set(waitFor)];
  const missing = new Map<string, MuonError | undefined>(
    names.map((name): [string, undefined] => [name, undefined]),
  );
  const until = clock.now() + waitTimeout;
  const reach = async (service: string) => {
    for (let pause = PAUSE.first;; pause = Math.min(2 * pause, PAUSE.longest)) {
      const timeout = Math.min(CALL_POLICY.timeout, Math.max(1, until - clock.now()));
      const error = await failureOf(mesh.health(service, {
        timeout,
        retries: 0,
        ejection: false,
        ...(signal === undefined ? {} : { signal }),
      }));
      signal?.throwIfAborted();
      if (error === undefined) break;
      // The last call may have had very little time. Its timeout says less than the error before it.
      if (missing.get(service) === undefined || error.status !== "deadline_exceeded") {
        missing.set(service, error);
      }
      const left = until - clock.now();
      if (left <= 0) return;
      await sleep(clock, Math.min(pause, left), { signal });
    }
    missing.delete(service);
  };
  const phases = new Phases({ clock, log });
  await phases.do("found services", () => Promise.all(names.map(reach)), `services: ${names.join(", ")}`);
  if (missing.size > 0) throw notThere(missing, { mesh, waitTimeout });
}

/** Returns why a service cannot be called yet; `undefined` if it can. */
async function failureOf(call: Promise<unknown>): Promise<MuonError | undefined> {
  try {
    await call;
    return undefined;
  } catch (thrown) {
    const error = MuonError.from(thrown);
    if (LATER.includes(error.status)) return error;
    // If the error names a node, that node has responded. Otherwise, the registry cannot be used.
    if (error.where.node !== undefined) return undefined;
    throw error;
  }
}

function notThere(
  missing: ReadonlyMap<string, MuonError | undefined>,
  { mesh: { registry }, waitTimeout }: { readonly mesh: MeshCore; readonly waitTimeout: number },
): MuonError {
  let known: readonly string[] = [];
  const reasons = [...missing].map(([service, error]) => {
    const decision = error?.details?.find(({ type }) => type === DECISION)?.value as Decision | undefined;
    known = decision?.services ?? known;
    if (decision?.known === 0) {
      const expired = registry.expired?.(service);
      return `"${service}" (${expired === undefined ? "not registered" : expiredText(expired)})`;
    }
    const place = error?.where.address === undefined ? "" : `registered at ${error.where.address}: `;
    return `"${service}" (${place}${error?.detail ?? "no answer"})`;
  });
  const where = registry.address === undefined ? "" : ` at ${registry.address}`;
  return new MuonError(
    "unavailable",
    `Waited ${waitTimeout / 1_000} s in vain for ${reasons.join(", ")}. Start ${
      missing.size === 1 ? "it" : "them"
    }, or check that both sides use the same registry: this one is the ${registry.name} registry${where}` +
      (registry.namespace === undefined ? "" : ` in the namespace "${registry.namespace}"`) +
      (known.length === 0 ? "" : `, and it knows ${known.join(", ")}`),
    {
      id: "muon.service",
      notProcessed: true,
      cause: [...missing.values()].find((error) => error !== undefined),
    },
  );
}
