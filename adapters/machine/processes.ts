/**
 * Finds out which processes of this machine have ended: from `/proc` on Linux, with signal 0 elsewhere.
 *
 * @module
 */

import { hostname } from "node:os";
import process from "node:process";
import type { Processes } from "../../runtime/system/platform.ts";

/** Reads `/proc`. */
export interface ProcFiles {
  /** Whether this process may read about others. @default {true} */
  permitted?(): boolean;
  /** Returns the text of a file. */
  read(path: string): string;
  /** Returns the target of a symbolic link. */
  readLink(path: string): string;
}

/**
 * Returns the processes of this machine. An id distinguishes a process from a later one with the same pid. It contains
 * the boot, the pid namespace (containers count their processes separately), the pid and the start time.
 *
 * @param proc Reads `/proc`. @default {by `node:fs`}
 */
export function machineProcesses(proc: ProcFiles = nodeProcFiles): Processes {
  let own: { readonly scope: string; readonly id: string } | undefined;
  let asked = false;
  const self = () => {
    if (asked) return own;
    asked = true;
    if (proc.permitted?.() === false) return undefined;
    try {
      const linux = process.platform === "linux";
      const scope = linux
        ? `${proc.read("/proc/sys/kernel/random/boot_id").trim()}/${proc.readLink("/proc/self/ns/pid")}`
        : hostname();
      own = { scope, id: `${scope}/${process.pid}/${linux ? statusOf(proc, process.pid).started : ""}` };
    } catch {
      // No permission, or no /proc.
    }
    return own;
  };
  return {
    get own() {
      return self()?.id;
    },
    hasEnded(id) {
      const known = self();
      if (known === undefined || id === known.id || !id.startsWith(`${known.scope}/`)) return false;
      const [pid, started] = id.slice(known.scope.length + 1).split("/");
      if (!/^[1-9]\d*$/.test(pid!)) return false;
      try {
        if (process.platform !== "linux") return !process.kill(Number(pid), 0);
        const status = statusOf(proc, Number(pid));
        return status.started !== started || status.dead;
      } catch (error) {
        const { code, name } = error as { code?: string; name?: string };
        return code === "ENOENT" || code === "ESRCH" || name === "NotFound";
      }
    },
  };
}

/** Source: {@link https://man7.org/linux/man-pages/man5/proc_pid_stat.5.html | proc_pid_stat(5)}. */
function statusOf(proc: ProcFiles, pid: number): { readonly started: string; readonly dead: boolean } {
  const text = proc.read(`/proc/${pid}/stat`);
  // The second field is the program's name, which may contain spaces and brackets.
  const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
  return { started: fields[19]!, dead: fields[0] === "Z" || fields[0] === "X" };
}

const nodeProcFiles: ProcFiles = {
  read: (path) => process.getBuiltinModule("node:fs").readFileSync(path, "utf8"),
  readLink: (path) => process.getBuiltinModule("node:fs").readlinkSync(path),
};
