/**
 * Decides who may use the default files of the store and the broker. They are for a process that listens only on
 * loopback. Any other process may be one of several replicas, or may lose its disk, so it must name where its data is.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { isLoopback } from "./host_port.ts";
import type { Platform } from "./platform.ts";

/** What each default file does wrong on several hosts, and the setting that replaces it. */
const DEFAULT_FILES = {
  store: { harm: "each would have its own data and run every job", flag: "--kv", variable: "MUON_KV" },
  broker: { harm: "events would not pass between them", flag: "--broker", variable: "MUON_BROKER" },
} as const;

/**
 * Why other machines may reach a process, as words that follow "this process": `has a fetchHandler`. It is `undefined`
 * for a process that listens only on loopback.
 */
export type Exposure = string | undefined;

/** Returns the exposure of a process with these ports. `setting` names what has set the address of a port. */
export function exposureOfPorts(
  ports: readonly { readonly hostname: string; readonly setting: string }[],
): Exposure {
  const port = ports.find(({ hostname }) => !isLoopback(hostname));
  return port && `listens beyond loopback (${port.setting})`;
}

/** Tells a broker or a store that its process is meant for several hosts, unless its plugin has frozen it. */
export function markMultiHost(part: { isMultiHost?: boolean }): void {
  if (Object.isExtensible(part)) part.isMultiHost = true;
}

/**
 * Call this before a mesh or a service opens a default file, also if it has named the file.
 *
 * @throws {MuonError} `failed_precondition`, in a pod and on Deno Deploy.
 */
export function checkDefaultFile(file: keyof typeof DEFAULT_FILES, platform: Pick<Platform, "env">): void {
  if (!losesDefaultFiles(platform)) return;
  const { harm, flag, variable } = DEFAULT_FILES[file];
  const detail = isOnDenoDeploy(platform)
    ? `The default ${file} is a file, which Deno Deploy throws away. Set ${variable} to the value of DATABASE_URL`
    : `The default ${file} is a file that other pods and hosts do not share, so ${harm}. Set ${variable} or ${flag} ` +
      "to a server, such as postgres://HOST/DATABASE. For a single replica, name a file on a disk that lasts: sqlite:PATH";
  throw new MuonError("failed_precondition", detail, { id: "muon.service", notProcessed: true });
}

/** Whether a process runs on Deno Deploy, either as an instance or as a command before the deployment. */
export function isOnDenoDeploy(platform: Pick<Platform, "env">): boolean {
  return Boolean(platform.env("DENO_DEPLOY") || platform.env("DENO_DEPLOYMENT_ID"));
}

/** Whether a process runs in a pod or on Deno Deploy, where the default files end with the process. */
export function losesDefaultFiles(platform: Pick<Platform, "env">): boolean {
  // Detect a pod by `KUBERNETES_SERVICE_HOST`, which the kubelet sets in every container.
  return Boolean(platform.env("KUBERNETES_SERVICE_HOST")) || isOnDenoDeploy(platform);
}

/** Whether a registry is meant for several hosts. */
export function spansHosts(
  { name, address = "" }: { readonly name: string; readonly address?: string | undefined },
): boolean {
  return name !== "file" && name !== "memory" && (name !== "denokv" || /^https?:/.test(address));
}
