/**
 * `denoDeploy` runs ordinary services on Deno Deploy, with PostgreSQL.
 *
 * `deno` runs services on `deno serve` with no other server: Deno KV is their registry and store, and `Deno.cron` wakes
 * their jobs.
 *
 * ```ts
 * import { deno } from "@muon/muon/deno";
 *
 * export default deno([Orders, Reports]);
 * ```
 *
 * @module
 */

import { definitionOf } from "../../decorators/scan.ts";
import type { Runnable } from "../../decorators/types.ts";
import { type Edge, edge, type EdgeSettings, system } from "../mod.ts";
import type { EdgeCore } from "../core/core.ts";
import type { EdgeEnvironment, EdgeHost, HostedOptions } from "../core/options.ts";
import { definePlugin } from "../../runtime/plugin/plugin.ts";
import { createDenoKvRegistry } from "../../runtime/registry/denokv/denokv.ts";
import { edgeLogger } from "../core/log.ts";
import { StartError } from "../../runtime/base/system/start_error.ts";
import { CronJobRunner } from "./internal/cron.ts";
import { MINUTE } from "./internal/wake_times.ts";

export { denoDeploy } from "./internal/deploy.ts";

/**
 * The delays after which Deno retries a cron call in which the services could not start, in ms. Deno allows five delays
 * of up to an hour each.
 */
const CRON_RETRY_DELAYS = [5_000, MINUTE, 10 * MINUTE, 60 * MINUTE, 60 * MINUTE];

/** The overload of `Deno.cron` that takes options. */
type CronWithOptions = (
  ...args: [
    name: string,
    schedule: string,
    options: { backoffSchedule: number[] },
    handler: () => Promise<void>,
  ]
) => unknown;

/**
 * The registry plugin `denokv` for this host. Without an address, it uses Deno's default database, as the store does.
 * The built-in plugin needs files for that case.
 */
const registryPlugin = definePlugin({
  kind: "registry",
  name: "denokv",
  namespaces: true,
  create: ({ address, namespace, system, log }) =>
    createDenoKvRegistry({
      system,
      log,
      namespace,
      address: address ?? "Deno.openKv()",
      kv: () => system.platform.openDenoKv!(address),
    }),
});

const DENO_HOST: EdgeHost = {
  plugins: [registryPlugin],
  defaults: { registry: "denokv", kv: "deno:" },
  lasting: true,
  advice: '. To run events and workflows on PostgreSQL, replace deno with denoDeploy of "@muon/muon/deno"',
};

/**
 * Creates a request handler from services, as `edge` does, with Deno KV as registry and store. Call it at the top level
 * of a module, because Deno accepts no cron job after that.
 *
 * @param services A service, or a list of services.
 * @param settings The options, or a function that computes them from the environment.
 * @throws {TypeError} If one of the values is not a service. Wrong options and missing features of Deno do not throw
 *   here: they fail the first request.
 */
export function deno<const T extends readonly unknown[]>(
  services: { [K in keyof T]: Runnable<T[K]> },
  settings?: EdgeSettings,
): Edge;
/** Creates a request handler from a single service. Otherwise the same as the overload for a list. */
export function deno<T>(service: Runnable<T>, settings?: EdgeSettings): Edge;
export function deno(services: object | readonly object[], settings: EdgeSettings = {}): Edge {
  const chosenSystem = (typeof settings === "function" ? undefined : settings.system) ?? system();
  const { clock, platform } = chosenSystem;
  // Fall back to the real platform's features, because a system passed in the settings may lack those of Deno.
  const platformFeatures = { ...system().platform, ...platform };
  const cron = platformFeatures.cron as CronWithOptions | undefined;
  const runners = [services].flat().map((service) => definitionOf(service as never))
    .flatMap(({ name, jobs = [] }) => jobs.map((job) => new CronJobRunner(name, job, clock.wall())));
  const hostedOptionsOf = (environment: EdgeEnvironment): HostedOptions => {
    if (platformFeatures.openDenoKv === undefined || (runners.length > 0 && cron === undefined)) {
      throw new StartError(
        'These services need Deno KV and Deno.cron. Add to deno.json: "unstable": ["kv", "cron"]',
      );
    }
    return { ...typeof settings === "function" ? settings(environment) : settings, edgeHost: DENO_HOST };
  };
  const app = edge(services, hostedOptionsOf, {});
  const start = async (): Promise<EdgeCore> => await app.coreOf();
  for (const runner of runners) {
    const { expression, isEveryMinute } = runner.times;
    const backoffSchedule = isEveryMinute ? [] : CRON_RETRY_DELAYS;
    cron?.(runner.name, expression, { backoffSchedule }, async () => await runner.wake(await start()));
  }
  // Run all jobs once after the start, so that a time that was missed while no instance ran does not wait for the next
  // call of `Deno.cron`.
  let hasRunMissedJobs = false;
  const runMissedJobsOnce = async (): Promise<void> => {
    const core = await start();
    if (hasRunMissedJobs) return;
    hasRunMissedJobs = true;
    for (const runner of runners) void runner.run(core);
  };
  if (cron !== undefined && runners.some(({ times }) => !times.isEveryMinute)) {
    const logFailure = (error: unknown): void =>
      edgeLogger(chosenSystem, {}).error("cannot look for missed jobs", { error });
    clock.after(MINUTE, () => void runMissedJobsOnce().catch(logFailure));
  }
  return {
    ...app,
    async fetch(request, info) {
      if (!hasRunMissedJobs) await runMissedJobsOnce();
      return await app.fetch(request, info);
    },
  };
}
