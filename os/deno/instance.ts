/**
 * One process on Deno Deploy: an ordinary service, with the settings that the platform dictates.
 *
 * @module
 */

import { assembler } from "../../assembler.ts";
import type { ServiceOptions } from "../../runtime/config/options.ts";
import { partsOf } from "../../runtime/mesh/own_parts.ts";
import type { Resource } from "../../runtime/model/resource.ts";
import { splitUrl } from "../../runtime/plugin/plugin.ts";
import { ServiceCore } from "../../runtime/service/service_core.ts";
import type { ServiceParts } from "../../runtime/service/service_parts.ts";
import { saveStatements } from "../../runtime/system/beat.ts";
import type { Platform } from "../../runtime/system/platform.ts";
import { StartError } from "../../runtime/system/start_error.ts";
import { isOnDenoDeploy } from "../../runtime/system/unshared_files.ts";
import { stores } from "../kv/stores.ts";
import { parseUrls } from "../kv/urls.ts";
import { DueWork } from "./due_work.ts";

/** How long a stop waits for work, in ms. The remaining time is for giving back runs, events and locks. */
const STOP_TIMEOUT = 3_000;
/** When a stop is given up, in ms after SIGINT. After 5 s, the platform would kill the process without a log line. */
const LAST_MOMENT = 4_700;

/** Options of {@link runInstance}. */
export interface InstanceOptions {
  /** The options of the program. */
  readonly options: ServiceOptions;
  /** Whether the services need `Deno.cron`, and the runtime does not have it. */
  readonly lacksCron: boolean;
  /** Called when the services have started. */
  readonly onStart: (work: DueWork) => void;
}

/** Runs services until they stop, and then ends the process, which a cron job would keep alive. */
export async function runInstance(
  targets: readonly object[],
  { options, lacksCron, onStart }: InstanceOptions,
): Promise<void> {
  const { platform, clock } = options.system ?? await assembler.system();
  const isHosted = isOnDenoDeploy(platform);
  if (isHosted) saveStatements(clock);
  let work: DueWork;
  const prepare = async (): Promise<void> => {
    const parts = ServiceCore.partsOf(service);
    work = new DueWork(parts, { sleeps: isHosted });
    limitStop(parts);
    // Only an open store publishes the events that an earlier process has left in its outbox.
    if (isHosted) await service.use(stores).of("").ready();
  };
  const service = new ServiceCore(assembler, {
    ...withPlatformSettings(options, platform),
    uses: [...isHosted ? [platformCheck(lacksCron)] : [], ...options.uses ?? []],
    beforeStart: [options.beforeStart ?? [], prepare].flat(),
    afterStart: [options.afterStart ?? [], () => onStart(work)].flat(),
  });
  ServiceCore.serveOnlySite(service, { routesByHost: isHosted });
  for (const target of targets) service.handle(target);
  await service.run();
  platform.exit();
}

function withPlatformSettings(options: ServiceOptions, platform: Platform): ServiceOptions {
  const database = platform.env("DATABASE_URL") || undefined;
  return {
    ...options,
    registry: "memory",
    transport: "memory",
    overrideFlags: ["registry", "transport", ...options.overrideFlags ?? []],
    broker: options.broker ?? database ?? "sqlite",
    settings: { ...database && { kv: database }, ...options.settings },
    // Deno adds the platform's address to this address, or uses it instead.
    publicAddress: options.publicAddress ?? `127.0.0.1:${platform.env("DENO_SERVE_ADDRESS") ? 0 : 8000}`,
    stopTimeout: options.stopTimeout ?? STOP_TIMEOUT,
  };
}

/** Returns a resource that fails the start if the platform would lose data, or never wake the services. */
function platformCheck(lacksCron: boolean): Resource<void> {
  return {
    name: "Deno Deploy",
    open(context): void {
      const [kv, db] = [parseUrls(context, "kv"), parseUrls(context, "db")];
      const namesFile = [...kv.values(), ...db.values()].some((url) => splitUrl(url).name === "sqlite");
      if (!kv.has("") || namesFile || partsOf(context).broker?.name === "sqlite") {
        throw new StartError(
          "Each instance has its own disk, and loses it when it stops. Assign a PostgreSQL database to the app, which " +
            "sets DATABASE_URL. If you set MUON_KV, MUON_DB or MUON_BROKER, name a server for all buckets and for the events",
        );
      }
      if (lacksCron) {
        throw new StartError('These services need Deno.cron. Add to deno.json: "unstable": ["cron"]');
      }
    },
  };
}

function limitStop({ how: { system: { clock, platform } }, components: { log } }: ServiceParts): void {
  const giveUp = (): void => {
    log.error("the stop has not ended within the 5 s that Deno Deploy allows; the process is ended");
    platform.exit(1);
  };
  platform.onSignal("SIGINT", () => void clock.after(LAST_MOMENT, giveUp));
}
