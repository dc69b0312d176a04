/** The events file on a full disk. */
// test: programs
import assert from "node:assert/strict";
import { mkdtemp, rmdir } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { spawnProgram } from "../../../tests/support/processes.ts";
import { SteppedClock } from "../../../tests/support/stepped_time.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime, runCommand } from "../../../tools/runtimes.ts";
import { DiskReserve } from "./disk_reserve.ts";

/** A reserve on a disk that the test plays. `disk.error` is the code with which a write fails. */
function played() {
  const clock = new SteppedClock();
  const disk = { error: undefined, hasReserve: false, freeBytes: 0, deletions: 0 };
  const reserve = new DiskReserve({
    path: "reserve",
    clock,
    files: {
      stat: () => Promise.resolve(disk.hasReserve ? {} : undefined),
      remove: () => Promise.resolve(disk.hasReserve = false),
      writeAtomic() {
        if (disk.error) throw Object.assign(new Error("refused"), { code: disk.error });
        disk.hasReserve = true;
      },
    },
    deleteEvents: () => Promise.resolve(disk.deletions++),
    flush: async () => {},
    freeBytes: () => disk.freeBytes,
  });
  const admit = async (bytes) => {
    const admission = reserve.admit(bytes);
    await reserve.idle();
    return typeof admission === "boolean" ? admission : reserve.admit(bytes);
  };
  return { clock, disk, reserve, admit };
}

test("few events get no reserve, and a reserve that is forbidden refuses no event", async () => {
  const { disk, admit } = played();
  assert.deepEqual([await admit(100_000), disk.hasReserve], [true, false]);
  disk.error = "EACCES";
  assert.deepEqual([await admit(1e6), await admit(1e6), disk.deletions], [true, true, 0]);
  disk.error = undefined;
  assert.deepEqual([await admit(1e6), disk.hasReserve], [true, true]);
});

test("without room for the reserve, events get only free pages, until the disk is freed", async () => {
  const { clock, disk, reserve, admit } = played();
  await admit(1e6);
  Object.assign(disk, { error: "ENOSPC", freeBytes: 100 });
  await reserve.freeSpace();
  assert.deepEqual([await admit(60), await admit(60), disk.deletions], [true, false, 1]);
  await clock.advance(1_000);
  assert.deepEqual([await admit(60), disk.deletions], [true, 2]);
  await clock.advance(1_000);
  disk.error = undefined;
  assert.deepEqual([await admit(1e5), disk.deletions, disk.hasReserve], [true, 2, true]);
});

test("a purge frees a disk that events have filled, twice", { skip: without("namespaces") }, async () => {
  const disk = await mkdtemp(join(tmpdir(), "muon-disk-"));
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/full_events_disk.ts", [disk]);
  const script = 'mount -t tmpfs -o size=16m muon "$0" && exec "$@"';
  await using program = spawnProgram("unshare", {
    args: ["-m", "sh", "-c", script, disk, file, ...args],
    env,
  });
  assert.equal(await program.exited.finally(() => rmdir(disk)), 0, program.stderr);
  assert.match(program.stdout, /recovered/);
});
