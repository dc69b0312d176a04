/**
 * Handles default SQLite files in a process whose settings show that it is meant for several hosts, which do not share
 * those files. The errors of such a process do not recommend SQLite. If other hosts can already reach the process, it
 * may not use a default file.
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

/** The default files of a mesh or a service that is meant for several hosts. */
export class UnsharedFiles {
  readonly #isRefused: boolean;
  readonly #platform: Pick<Platform, "env">;

  /** @param isRefused `false` while all processes still share the files: see {@link hasUnsharedFiles}. */
  constructor(isRefused: boolean, platform: Pick<Platform, "env">) {
    this.#isRefused = isRefused;
    this.#platform = platform;
  }

  /**
   * Call this before a default file is opened.
   *
   * @throws {MuonError} `failed_precondition`, if other processes do not share the file.
   */
  check(file: keyof typeof DEFAULT_FILES): void {
    if (!this.#isRefused) return;
    const { harm, flag, variable } = DEFAULT_FILES[file];
    const detail = isOnDenoDeploy(this.#platform)
      ? `The default ${file} is a file, which Deno Deploy throws away. Set ${variable} to the value of DATABASE_URL`
      : `The default ${file} is a file that other pods and hosts do not share, so ${harm}. Set ${variable} or ${flag} ` +
        "to a server, such as postgres://HOST/DATABASE. For a single replica, name a file on a disk that lasts: sqlite:PATH";
    throw new MuonError("failed_precondition", detail, { id: "muon.service", notProcessed: true });
  }

  /** Sets the member `unsharedFiles` of a broker or a store, which has no other reference to its process. */
  attachTo(component: object): void {
    Reflect.set(component, "unsharedFiles", this);
  }
}

/** Whether a process runs on Deno Deploy, either as an instance or as a command before the deployment. */
export function isOnDenoDeploy(platform: Pick<Platform, "env">): boolean {
  return Boolean(platform.env("DENO_DEPLOY") || platform.env("DENO_DEPLOYMENT_ID"));
}

/**
 * Whether a process runs in a pod or on Deno Deploy, or listens beyond loopback with a registry for several hosts.
 *
 * @param settings `listensOn`: the host of the service's own port; `undefined` in a process that only calls.
 */
export function hasUnsharedFiles(
  platform: Pick<Platform, "env">,
  { registry, listensOn }: {
    readonly registry: { readonly name: string; readonly address?: string | undefined };
    readonly listensOn: string | undefined;
  },
): boolean {
  // Detect a pod by `KUBERNETES_SERVICE_HOST`, which the kubelet sets in every container.
  if (platform.env("KUBERNETES_SERVICE_HOST") || isOnDenoDeploy(platform)) return true;
  return spansHosts(registry) && listensOn !== undefined && !isLoopback(listensOn);
}

/** Whether a registry is meant for several hosts. */
export function spansHosts(
  { name, address = "" }: { readonly name: string; readonly address?: string | undefined },
): boolean {
  return name !== "file" && name !== "memory" && (name !== "denokv" || /^https?:/.test(address));
}
