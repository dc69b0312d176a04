/**
 * The entry point for Deno Deploy, which runs whole processes. These processes sleep when idle, cannot call each other,
 * and get one database. Source: {@link https://docs.deno.com/deploy/reference/runtime/ | Deno Deploy, Runtime}.
 *
 * @module
 */

import { definitionOf } from "../../../decorators/scan.ts";
import type { Runnable } from "../../../decorators/types.ts";
import { system } from "../../mod.ts";
import type { ServiceOptions } from "../../../runtime/config/options.ts";
import type { OwnFlags } from "../../../runtime/base/model/custom_flags.ts";
import type { Web } from "../../../runtime/service/web.ts";
import { valueText } from "../../../runtime/base/model/errors.ts";
import type { DueWorkMonitor } from "./due_work.ts";

/**
 * Runs services on Deno Deploy, as `run` does elsewhere. The site is the only listener, and the services call each
 * other within the process. Data and events are in the PostgreSQL database of `DATABASE_URL`, or on your own machine in
 * the default SQLite files. The process exits when the services have stopped, so put your last work into `afterStop`.
 *
 * Call it at the top level of the entry file, before any other server starts, because Deno accepts no cron job after
 * that.
 *
 * @param services A service, or a list of services.
 * @param options The options of `run`. `web` is required, and `stopTimeout` is 3,000 by default.
 * @throws {TypeError} If one of the values is not a service, or an option is wrong.
 *
 * @example
 * ```ts
 * await denoDeploy([Catalog, Orders], { web: defineWeb() });
 * ```
 */
export async function denoDeploy<const T, const F extends OwnFlags = Record<never, never>>(
  services: T extends readonly unknown[] ? { [K in keyof T]: Runnable<T[K]> } : Runnable<T>,
  options: Omit<ServiceOptions<F>, "registry" | "transport"> & {
    readonly web: Web;
    /**
     * When the cron job wakes an instance, as a schedule for `Deno.cron`, in UTC. Jobs wait for the next cron call, and
     * so does work that no running instance picks up. If the calls are rare, the database can sleep between them.
     *
     * @default {"* * * * *"}
     */
    readonly cron?: string | undefined;
  },
): Promise<void> {
  if (!options?.web) {
    throw new TypeError(
      'denoDeploy needs a site: pass { web: defineWeb() }, with defineWeb of "@muon/muon/web"',
    );
  }
  const { registry, transport } = options as ServiceOptions<F>;
  if (registry || transport) {
    throw new TypeError(
      "denoDeploy takes no registry and no transport: its services call each other within the process",
    );
  }
  const { cron: schedule = "* * * * *", ...serviceOptions } = options;
  if (typeof schedule !== "string" || schedule.trim().split(/\s+/).length !== 5) {
    throw new TypeError(
      `cron must be a schedule of five fields, such as "0 * * * *": current value is ${valueText(schedule)}`,
    );
  }
  const targets = [services].flat() as readonly object[];
  const needsWaking = targets.map((target) => definitionOf(target as never))
    .some(({ subscriptions, jobs = [] }) => subscriptions.length + jobs.length > 0);
  const monitorReady = Promise.withResolvers<DueWorkMonitor>();
  const { cron } = system().platform;
  if (needsWaking) cron?.("muon", schedule, async () => await (await monitorReady.promise).finish());
  // Import this module lazily, so that programs that use only the function `deno` do not load the code for a whole
  // process.
  const { runInstance } = await import("./instance.ts");
  await runInstance(targets, {
    options: serviceOptions,
    lacksCron: needsWaking && cron === undefined,
    onStart: monitorReady.resolve,
  });
}
