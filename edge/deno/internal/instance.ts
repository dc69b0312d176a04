/**
 * Runs one process on Deno Deploy: an ordinary service, with the settings that the platform requires.
 *
 * @module
 */

import { assembler } from "../../../assembler.ts";
import type { ServiceOptions } from "../../../runtime/config/options.ts";
import { processOf } from "../../../runtime/mesh/process.ts";
import type { Resource } from "../../../runtime/base/model/resource.ts";
import { NO_BROKER } from "../../../runtime/base/model/event.ts";
import { splitUrl } from "../../../runtime/plugin/plugin.ts";
import { ServiceCore, type ServiceParts } from "../../../runtime/service/service_core.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import { isOnDenoDeploy } from "../../../runtime/base/system/unshared_files.ts";
import { stores } from "../../../os/kv/stores.ts";
import { parseStoreUrls } from "../../../os/kv/urls.ts";
import { DueWorkMonitor } from "./due_work.ts";

/**
 * How long a shutdown waits for running work, in ms. The rest of the platform's 5 s is for releasing runs, events and
 * locks.
 */
const STOP_TIMEOUT = 3_000;
/**
 * The time after SIGINT at which an unfinished shutdown is abandoned, in ms. After 5 s, the platform would kill the
 * process without a log line.
 */
const FORCED_EXIT_DELAY = 4_700;

/** Options of {@link runInstance}. */
export interface InstanceOptions {
  /** The options that the program has passed to `denoDeploy`. */
  readonly options: ServiceOptions;
  /** Whether the services need `Deno.cron`, and the runtime does not have it. */
  readonly lacksCron: boolean;
  /** Called when the services have started. */
  readonly onStart: (dueWork: DueWorkMonitor) => void;
}

/** Runs services until they stop, and then exits the process, because a registered cron job would keep it alive. */
export async function runInstance(
  targets: readonly object[],
  { options, lacksCron, onStart }: InstanceOptions,
): Promise<void> {
  const { platform, clock } = options.system ?? await assembler.system();
  const isHosted = isOnDenoDeploy(platform);
  if (isHosted) clock.savesStatements = true;
  let dueWork: DueWorkMonitor;
  const prepareService = async (): Promise<void> => {
    const dependencies = ServiceCore.partsOf(service);
    dueWork = new DueWorkMonitor(dependencies, { sleeps: isHosted });
    limitShutdownTime(dependencies);
    // Open the store now, because only an open store publishes the events that an earlier process has left in its
    // outbox.
    if (isHosted) await service.use(stores).of("").ready();
  };
  const service = new ServiceCore(assembler, {
    ...withPlatformSettings(options, platform),
    uses: [...isHosted ? [platformCheck(lacksCron)] : [], ...options.uses ?? []],
    beforeStart: [options.beforeStart ?? [], prepareService].flat(),
    afterStart: [options.afterStart ?? [], () => onStart(dueWork)].flat(),
  });
  ServiceCore.serveOnlySite(service, { routesByHost: isHosted });
  ServiceCore.handleAll(service, targets);
  await service.run();
  platform.exit();
}

function withPlatformSettings(options: ServiceOptions, platform: Platform): ServiceOptions {
  const databaseUrl = platform.env("DATABASE_URL") || undefined;
  return {
    ...options,
    registry: "memory",
    transport: "memory",
    overrideFlags: ["registry", "transport", ...options.overrideFlags ?? []],
    ...databaseUrl && { broker: options.broker ?? databaseUrl },
    settings: { ...databaseUrl && { kv: databaseUrl }, ...options.settings },
    // Deno listens on the platform's address in addition to this address, or instead of it.
    publicAddress: options.publicAddress ?? `127.0.0.1:${platform.env("DENO_SERVE_ADDRESS") ? 0 : 8000}`,
    stopTimeout: options.stopTimeout ?? STOP_TIMEOUT,
  };
}

/** Returns a resource that fails the start if the platform would lose data, or would never wake the services. */
function platformCheck(lacksCron: boolean): Resource<void> {
  return {
    name: "Deno Deploy",
    open(context): void {
      const [kv, db] = [parseStoreUrls(context, "kv"), parseStoreUrls(context, "db")];
      const usesSqliteFile = [...kv.values(), ...db.values()].some((url) => splitUrl(url).name === "sqlite");
      const lacksBrokerServer = ["sqlite", NO_BROKER].includes(processOf(context).broker!.name);
      if (!kv.has("") || usesSqliteFile || lacksBrokerServer) {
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

function limitShutdownTime(
  { how: { system: { clock, platform } }, components: { log } }: ServiceParts,
): void {
  const forceExit = (): void => {
    log.error("the stop has not ended within the 5 s that Deno Deploy allows; the process is ended");
    platform.exit(1);
  };
  platform.onSignal("SIGINT", () => void clock.after(FORCED_EXIT_DELAY, forceExit));
}
