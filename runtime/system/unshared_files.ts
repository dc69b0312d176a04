/**
 * Handles default SQLite files in a process whose settings show that it is meant for several hosts, which do not share
 * those files. The errors of such a process do not recommend SQLite. If other hosts can already reach the process, it
 * also warns when it uses a default file.
 *
 * @module
 */

import { isLoopback } from "./host_port.ts";
import type { Logger } from "./log.ts";
import type { Platform } from "./platform.ts";

/** The warning for each default file. Each text states the problem, and after the semicolon the fix. */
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

/** Tracks the default files that a mesh or a service has used, although other hosts do not share these files. */
export class UnsharedFiles {
  /** The files that were used, as keys of {@link UNSHARED_WARNINGS}. */
  readonly used: Set<string> = new Set();
  readonly #log: Logger | undefined;
  readonly #platform: Pick<Platform, "env">;

  /**
   * @param log Gets the warnings. Pass `undefined` if all processes still share the files, so that their use is not a
   *   problem.
   */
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

  /**
   * Associates this object with a registry, a broker or a store, so that {@link unsharedFilesOf} can find it. Those
   * components have no reference to their process.
   */
  attachTo(component: object): void {
    UNSHARED_FILES_BY_COMPONENT.set(component, this);
  }
}

/** Whether a process runs on Deno Deploy, either as an instance or as a command before the deployment. */
export function isOnDenoDeploy(platform: Pick<Platform, "env">): boolean {
  return Boolean(platform.env("DENO_DEPLOY") || platform.env("DENO_DEPLOYMENT_ID"));
}

function warningOnDenoDeploy(file: "store" | "broker"): string {
  return `the ${file} is an SQLite file, which Deno Deploy throws away and the app never reads; ` +
    `set ${file === "store" ? "MUON_KV" : "MUON_BROKER"} to the value of DATABASE_URL`;
}

const UNSHARED_FILES_BY_COMPONENT = /* @__PURE__ */ new WeakMap<object, UnsharedFiles>();

/**
 * Returns the {@link UnsharedFiles} of the process that owns a registry, a broker or a store. Returns `undefined` if
 * the process is meant for a single host.
 */
export function unsharedFilesOf(component: object): UnsharedFiles | undefined {
  return UNSHARED_FILES_BY_COMPONENT.get(component);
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
