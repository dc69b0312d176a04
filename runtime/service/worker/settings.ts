/**
 * Points the settings of a process at a Cloudflare Worker, for the option `worker` and the flag `--worker`.
 *
 * @module
 */

import { type Settings, withSettings } from "../../config/flags.ts";
import type { MeshOptions } from "../../config/options.ts";
import { loadPlugin } from "../../config/plugin_catalog.ts";
import type { ResourceSettings } from "../../config/resource_settings.ts";
import { UsageError } from "../../config/usage_error.ts";
import { WORKER_STORE } from "../../model/resource.ts";
import { splitUrl } from "../../plugin/plugin.ts";
import type { System } from "../../system/platform.ts";
import { ADMIN_SECRET, type WorkerSettings } from "../../system/worker_admin.ts";
import { WorkerConnection } from "./connection.ts";
import { partsAt } from "./parts.ts";

/**
 * Returns the settings with the namespace, the services, the broker and the stores of a Worker.
 *
 * @param own `code`: the options that the program has passed. `mayRestore`: whether the process may use a store that
 * is half restored. `repeats`: whether the first request is repeated if it fails.
 * @throws {UsageError} If the URL or the secret cannot be used, or the process is in another namespace.
 * @throws {MuonError} If the Worker refuses, or does not respond.
 */
export async function settingsAt(
  url: string,
  own: {
    readonly settings: Settings;
    readonly code: MeshOptions;
    readonly system: System;
    readonly mayRestore?: boolean;
    readonly repeats?: boolean | undefined;
  },
): Promise<Settings> {
  const { settings, code, system, mayRestore = false } = own;
  const { tls, namespace: ofProcess } = withSettings(code, settings);
  const secret = settings.resources.setting(ADMIN_SECRET)?.value;
  const worker = new WorkerConnection(url, { secret, system, tls });
  const ask = (): Promise<WorkerSettings> => worker.request("settings");
  const found = await (own.repeats ? worker.repeating(ask) : ask());
  // A project's namespace keeps its processes apart from others on one machine, so its Worker may have none.
  const namespace = found.namespace === undefined ? settings.options.namespace : ofProcess;
  if (namespace !== undefined && namespace !== found.namespace) {
    const has = found.namespace === undefined ? "no namespace" : `the namespace "${found.namespace}"`;
    throw new UsageError(
      `The Worker at ${worker.url.origin} has ${has}, but this process has "${namespace}": ` +
        `pass --namespace=${found.namespace ?? ""} to the command, or no namespace to connect`,
    );
  }
  return {
    ...settings,
    options: { ...settings.options, ...partsAt(worker, found), namespace: found.namespace },
    resources: withStores(settings.resources, { worker, mayRestore }, found),
  };
}

function withStores(
  resources: ResourceSettings,
  access: { readonly worker: WorkerConnection; readonly mayRestore: boolean },
  found: WorkerSettings,
): ResourceSettings {
  return {
    ...resources,
    setting(name) {
      if (name !== "kv" && name !== "db") return resources.setting(name);
      return found[name] === "" ? undefined : { value: found[name], from: "the Worker" };
    },
    async plugin(choice) {
      const { name, address } = splitUrl(choice.url);
      if (name !== "cloudflare" || choice.kind === "auth") return await resources.plugin(choice);
      return {
        plugin: await loadPlugin(Reflect.get(choice.builtIn, WORKER_STORE)),
        settings: { address, ...access },
      };
    },
  };
}
