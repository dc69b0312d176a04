/**
 * Points the settings of a process at a Cloudflare Worker, for the option `worker` and the flag `--worker`.
 *
 * @module
 */

import { type Settings, withSettings } from "../../../runtime/config/settings.ts";
import type { MeshOptions } from "../../../runtime/config/options.ts";
import { loadPlugin } from "../../../runtime/config/plugin_catalog.ts";
import { type ResourceSettings, UsageError } from "../../../runtime/config/values.ts";
import { splitUrl } from "../../../runtime/plugin/plugin.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { ADMIN_SECRET, type WorkerSettings } from "../admin/protocol.ts";
import { WorkerConnection } from "./connection.ts";
import { meshOptionsForWorker } from "./parts.ts";

/**
 * Returns the settings with the namespace, the services, the broker and the stores of a Worker.
 *
 * @param options `code`: the options that the program has passed. `mayRestore`: whether the process may use a store
 *   that is only partly restored. `repeats`: whether the first request is retried if it fails.
 * @throws {UsageError} If the URL or the secret cannot be used, or the process is in another namespace.
 * @throws {MuonError} If the Worker rejects the request, or does not respond.
 */
export async function settingsForWorker(
  url: string,
  options: {
    readonly settings: Settings;
    readonly code: MeshOptions;
    readonly system: System;
    readonly mayRestore?: boolean;
    readonly repeats?: boolean | undefined;
  },
): Promise<Settings> {
  const { settings, code, system, mayRestore = false } = options;
  const { tls, namespace: processNamespace } = withSettings(code, settings);
  const secret = settings.resources.setting(ADMIN_SECRET)?.value;
  const worker = new WorkerConnection(url, { secret, system, tls });
  const fetchSettings = (): Promise<WorkerSettings> => worker.request("settings");
  const workerSettings = await (options.repeats ? worker.repeating(fetchSettings) : fetchSettings());
  // If the Worker has no namespace, ignore a namespace that is set in code: a project's namespace only keeps its
  // processes apart from others on one machine.
  const namespace = workerSettings.namespace === undefined ? settings.options.namespace : processNamespace;
  if (namespace !== undefined && namespace !== workerSettings.namespace) {
    const namespacePhrase = workerSettings.namespace === undefined
      ? "no namespace"
      : `the namespace "${workerSettings.namespace}"`;
    throw new UsageError(
      `The Worker at ${worker.url.origin} has ${namespacePhrase}, but this process has "${namespace}": ` +
        `pass --namespace=${workerSettings.namespace ?? ""} to the command, or no namespace to connect`,
    );
  }
  return {
    ...settings,
    options: {
      ...settings.options,
      ...meshOptionsForWorker(worker, workerSettings),
      namespace: workerSettings.namespace,
    },
    resources: withStores(settings.resources, { worker, mayRestore }, workerSettings),
  };
}

function withStores(
  resources: ResourceSettings,
  access: { readonly worker: WorkerConnection; readonly mayRestore: boolean },
  workerSettings: WorkerSettings,
): ResourceSettings {
  return {
    ...resources,
    setting(name) {
      if (name !== "kv" && name !== "db") return resources.setting(name);
      return workerSettings[name] === "" ? undefined : { value: workerSettings[name], from: "the Worker" };
    },
    async plugin(choice) {
      const { name, address } = splitUrl(choice.url);
      if (name !== "cloudflare" || choice.kind === "auth") return await resources.plugin(choice);
      return {
        plugin: await loadPlugin(choice.workerStore!),
        settings: { address, ...access },
      };
    },
  };
}
