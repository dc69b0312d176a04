// test: every runtime
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import process from "node:process";
import { test } from "node:test";
import { machineProcesses, type ProcFiles } from "./processes.ts";

const BOOT = "/proc/sys/kernel/random/boot_id";

/** A `/proc` that says what a test says. */
function proc(files: Record<string, string>, namespace = "pid:[1]"): ProcFiles {
  return {
    read(path) {
      const text = { [BOOT]: "boot\n", ...files }[path];
      if (text === undefined) throw Object.assign(new Error(`no ${path}`), { code: "ENOENT" });
      return text;
    },
    readLink: () => namespace,
  };
}

const stat = (pid: number, started: number, state = "S") =>
  `${pid} (a ) b) ${state} ${Array.from({ length: 18 }, () => 0).join(" ")} ${started} 0 0`;
const own = { [`/proc/${process.pid}/stat`]: stat(process.pid, 5) };

test(
  "a process that runs has not ended, and one that was killed has",
  { skip: process.platform !== "linux" },
  async () => {
    const processes = machineProcesses();
    assert.equal(processes.hasEnded(processes.own!), false);
    const child = spawn("sleep", ["60"]);
    await once(child, "spawn");
    const seen = machineProcesses();
    const idOf = (pid: number) => {
      const { own } = machineProcesses({
        read: (path) =>
          process.getBuiltinModule("node:fs").readFileSync(
            path.replace(`/${process.pid}/`, `/${pid}/`),
            "utf8",
          ),
        readLink: (path) => process.getBuiltinModule("node:fs").readlinkSync(path),
      });
      return own!.replace(`/${process.pid}/`, `/${pid}/`);
    };
    const id = idOf(child.pid!);
    assert.equal(seen.hasEnded(id), false);
    child.kill("SIGKILL");
    await once(child, "exit");
    assert.equal(seen.hasEnded(id), true);
  },
);

test("a process counts as ended if another one has its pid, or if it is a zombie", {
  skip: process.platform !== "linux",
}, () => {
  const { hasEnded } = machineProcesses(proc({
    ...own,
    "/proc/7/stat": stat(7, 100),
    "/proc/8/stat": stat(8, 200, "Z"),
  }));
  assert.equal(hasEnded("boot/pid:[1]/7/100"), false);
  assert.equal(hasEnded("boot/pid:[1]/7/99"), true);
  assert.equal(hasEnded("boot/pid:[1]/8/200"), true);
  assert.equal(hasEnded("boot/pid:[1]/9/1"), true);
});

test("nothing is known of processes in other containers, of another boot, or without permission", {
  skip: process.platform !== "linux",
}, () => {
  const { hasEnded } = machineProcesses(proc(own));
  for (const id of ["boot/pid:[2]/9/1", "earlier/pid:[1]/9/1", "boot/pid:[1]/../1", "", "9"]) {
    assert.equal(hasEnded(id), false, id);
  }
  const blind = machineProcesses({ ...proc(own), permitted: () => false });
  assert.equal(blind.own, undefined);
  assert.equal(blind.hasEnded("boot/pid:[1]/9/1"), false);
  assert.equal(machineProcesses(proc({})).own, undefined);
});
