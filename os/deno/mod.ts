/**
 * `denoDeploy` runs ordinary services on Deno Deploy, with PostgreSQL.
 *
 * `deno` runs services alone on `deno serve`: Deno KV is their registry and store, and `Deno.cron` wakes their jobs.
 *
 * ```ts
 * import { deno } from "@muon/muon/deno";
 *
 * // The classes have `edition: 2027`, so only their routes are public.
 * export default deno([Orders, Reports]);
 * ```
 *
 * @module
 */

import { definitionOf } from "../../decorators/scan.ts";
import type { Runnable } from "../../decorators/types.ts";
import { type Edge, edge, type EdgeSettings, system } from "../../edge.ts";
import { CORE, type EdgeCore, type HasCore } from "../../runtime/edge/core.ts";
import { type EdgeEnvironment, type EdgeHost, HOST, type HostedOptions } from "../../runtime/edge/options.ts";
import { definePlugin } from "../../runtime/plugin/plugin.ts";
import { createDenoKvRegistry } from "../../runtime/registry/denokv/denokv.ts";
import { edgeLogger } from "../../runtime/edge/log.ts";
import { StartError } from "../../runtime/system/start_error.ts";
import { MinuteRunner } from "./cron.ts";
import { MINUTE } from "./wake_times.ts";

export { denoDeploy } from "./deploy.ts";

/** When Deno repeats a call in which the services could not start, in ms. It allows five delays of up to an hour. */
const RETRIES = [5_000, MINUTE, 10 * MINUTE, 60 * MINUTE, 60 * MINUTE];

/** The form of `Deno.cron` that takes options. */
type CronWithOptions = (
  ...args: [
    name: string,
    schedule: string,
    options: { backoffSchedule: number[] },
    handler: () => Promise<void>,
  ]
) => unknown;

/** Without an address, it uses Deno's default database, as the store does. The built-in plugin needs files for that. */
const registry = definePlugin({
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

const DENO: EdgeHost = {
  plugins: [registry],
  defaults: { registry: "denokv", kv: "deno:" },
  lasting: true,
  advice: '. To run events and workflows on PostgreSQL, replace deno with denoDeploy of "@muon/muon/deno"',
};

/**
 * As `edge`, with Deno KV as registry and store. Call it at the top level of a module: Deno takes no cron job later.
 *
 * @param services One, or a list.
 * @param settings Options.
 * @throws {TypeError} If one is no service. Wrong options and missing features of Deno fail the first request.
 */
export function deno<const T extends readonly unknown[]>(
  services: { [K in keyof T]: Runnable<T[K]> },
  settings?: EdgeSettings,
): Edge;
/** As above, for one service. */
export function deno<T>(service: Runnable<T>, settings?: EdgeSettings): Edge;
export function deno(services: object | readonly object[], settings: EdgeSettings = {}): Edge {
  const machine = (typeof settings === "function" ? undefined : settings.system) ?? system();
  const { clock, platform } = machine;
  // A system in the settings need not have the features of Deno.
  const features = { ...system().platform, ...platform };
  const cron = features.cron as CronWithOptions | undefined;
  const runners = [services].flat().map((service) => definitionOf(service as never))
    .flatMap(({ name, jobs = [] }) => jobs.map((job) => new MinuteRunner(name, job, clock.wall())));
  const hosted = (environment: EdgeEnvironment): HostedOptions => {
    if (features.openDenoKv === undefined || (runners.length > 0 && cron === undefined)) {
      throw new StartError(
        'These services need Deno KV and Deno.cron. Add to deno.json: "unstable": ["kv", "cron"]',
      );
    }
    return { ...typeof settings === "function" ? settings(environment) : settings, [HOST]: DENO };
  };
  const app = edge(services as never, hosted) as Edge & HasCore;
  const start = async (): Promise<EdgeCore> => await app[CORE](undefined, () => {});
  for (const runner of runners) {
    const { expression, isEveryMinute } = runner.times;
    const backoffSchedule = isEveryMinute ? [] : RETRIES;
    cron?.(runner.name, expression, { backoffSchedule }, async () => await runner.wake(await start()));
  }
  // A time that was missed while no instance ran must not wait for the next call of `Deno.cron`.
  let begun = false;
  const begin = async (): Promise<void> => {
    const core = await start();
    if (begun) return;
    begun = true;
    for (const runner of runners) void runner.run(core);
  };
  if (cron !== undefined && runners.some(({ times }) => !times.isEveryMinute)) {
    const failed = (error: unknown): void =>
      edgeLogger(machine, {}).error("cannot look for missed jobs", { error });
    clock.after(MINUTE, () => void begin().catch(failed));
  }
  return {
    ...app,
    async fetch(request, info) {
      if (!begun) await begin();
      return await app.fetch(request, info);
    },
  };
}
