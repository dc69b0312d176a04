/**
 * What a process does if its own settings show that it is meant for several hosts: its errors advise no SQLite. If other
 * hosts can reach it already, it also warns when it uses a default file.
 *
 * @module
 */

import { isLoopback } from "./host_port.ts";
import type { Logger } from "./log.ts";
import type { Platform } from "./platform.ts";

/** The warning for each default file: the problem, and after the semicolon its cure. */
export const UNSHARED_WARNINGS: ReadonlyMap<string, string> = new Map([
  [
    "store",
    "the default store is a file that other pods and hosts do not share, so each has its own data and runs every job; " +
    "set --kv (MUON_KV) to a server, such as postgres://HOST/DATABASE, or name a file on a disk that lasts to accept that",
  ],
  [
    "broker",
    "the default file of the broker is not shared with other pods and hosts, so events do not pass between them; " +
    "set --broker (MUON_BROKER) to a server, such as postgres://HOST/DATABASE, or name a file on a disk that lasts to accept that",
  ],
]);

/** The default files that a mesh or a service has used, although they are not shared. */
export class UnsharedFiles {
  /** Keys of {@link UNSHARED_WARNINGS}. */
  readonly used: Set<string> = new Set();
  readonly #log: Logger | undefined;
  readonly #platform: Pick<Platform, "env">;

  /** @param log `undefined` if the files are still shared, so that their use is no problem. */
  constructor(log: Logger | undefined, platform: Pick<Platform, "env">) {
    this.#log = log;
    this.#platform = platform;
  }

  /** Reports the use of a default file. The first use logs a warning. */
  use(file: "store" | "broker"): void {
    if (this.#log === undefined || this.used.has(file)) return;
    this.used.add(file);
    this.#log.warn(isOnDenoDeploy(this.#platform) ? warningOnDenoDeploy(file) : UNSHARED_WARNINGS.get(file)!);
  }

  /** Lets {@link unsharedFilesOf} find this object by a registry, a broker or a store, which do not know their process. */
  attachTo(part: object): void {
    BY_PART.set(part, this);
  }
}

/** Whether Deno Deploy runs a process: an instance, or a command before the deployment. */
export function isOnDenoDeploy(platform: Pick<Platform, "env">): boolean {
  return Boolean(platform.env("DENO_DEPLOY") || platform.env("DENO_DEPLOYMENT_ID"));
}

function warningOnDenoDeploy(file: "store" | "broker"): string {
  return `the ${file} is an SQLite file, which Deno Deploy throws away and the app never reads; ` +
    `set ${file === "store" ? "MUON_KV" : "MUON_BROKER"} to the value of DATABASE_URL`;
}

const BY_PART = /* @__PURE__ */ new WeakMap<object, UnsharedFiles>();

/** Returns the unshared files of the process that has a part; `undefined` if it is meant for one host. */
export function unsharedFilesOf(part: object): UnsharedFiles | undefined {
  return BY_PART.get(part);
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
  // The kubelet sets its variable in every container.
  if (platform.env("KUBERNETES_SERVICE_HOST") || isOnDenoDeploy(platform)) return true;
  return spansHosts(registry) && listensOn !== undefined && !isLoopback(listensOn);
}

/** Whether a registry is meant for several hosts. */
export function spansHosts(
  { name, address = "" }: { readonly name: string; readonly address?: string | undefined },
): boolean {
  return name !== "file" && name !== "memory" && (name !== "denokv" || /^https?:/.test(address));
}
