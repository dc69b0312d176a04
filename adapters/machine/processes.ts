/**
 * Finds out which processes of this machine have ended: from `/proc` on Linux, with signal 0 elsewhere.
 *
 * @module
 */

import { hostname } from "node:os";
import process from "node:process";
import type { Processes } from "../../runtime/base/system/platform.ts";

/** Reads `/proc`. */
export interface ProcFiles {
  /** Whether this process is permitted to read information about other processes. @default {true} */
  permitted?(): boolean;
  /** Returns the text of a file. */
  read(path: string): string;
  /** Returns the target of a symbolic link. */
  readLink(path: string): string;
}

/**
 * Returns an object that identifies this process and checks whether other processes of this machine have ended. Its
 * process ids distinguish a process from a later one with the same pid. An id contains the boot id, the pid namespace
 * (containers number their processes separately), the pid and the start time.
 *
 * @param proc Reads `/proc`. @default {by `node:fs`}
 */
export function machineProcesses(proc: ProcFiles = nodeProcFiles): Processes {
  let identity: { readonly scope: string; readonly id: string } | undefined;
  let hasLookedUp = false;
  const ownIdentity = () => {
    if (hasLookedUp) return identity;
    hasLookedUp = true;
    if (proc.permitted?.() === false) return undefined;
    try {
      const isLinux = process.platform === "linux";
      const scope = isLinux
        ? `${proc.read("/proc/sys/kernel/random/boot_id").trim()}/${proc.readLink("/proc/self/ns/pid")}`
        : hostname();
      identity = {
        scope,
        id: `${scope}/${process.pid}/${isLinux ? statusOf(proc, process.pid).started : ""}`,
      };
    } catch {
      // This process gets no id: it has no permission to read /proc, or there is no /proc.
    }
    return identity;
  };
  return {
    get own() {
      return ownIdentity()?.id;
    },
    hasEnded(id) {
      const identityOfThisProcess = ownIdentity();
      if (
        identityOfThisProcess === undefined || id === identityOfThisProcess.id ||
        !id.startsWith(`${identityOfThisProcess.scope}/`)
      ) return false;
      const [pid, startTime] = id.slice(identityOfThisProcess.scope.length + 1).split("/");
      if (!/^[1-9]\d*$/.test(pid!)) return false;
      try {
        if (process.platform !== "linux") return !process.kill(Number(pid), 0);
        const status = statusOf(proc, Number(pid));
        return status.started !== startTime || status.dead;
      } catch (error) {
        const { code, name } = error as { code?: string; name?: string };
        return code === "ENOENT" || code === "ESRCH" || name === "NotFound";
      }
    },
  };
}

/**
 * Reads the start time of a process, and whether it is dead. Source:
 * {@link https://man7.org/linux/man-pages/man5/proc_pid_stat.5.html | proc_pid_stat(5)}.
 */
function statusOf(proc: ProcFiles, pid: number): { readonly started: string; readonly dead: boolean } {
  const text = proc.read(`/proc/${pid}/stat`);
  // Split only after the last `)`: the second field is the program's name, which may contain spaces and parentheses.
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
  return { started: fields[19]!, dead: fields[0] === "Z" || fields[0] === "X" };
}

const nodeProcFiles: ProcFiles = {
  read: (path) => process.getBuiltinModule("node:fs").readFileSync(path, "utf8"),
  readLink: (path) => process.getBuiltinModule("node:fs").readlinkSync(path),
};
