/**
 * Runs `muon store` of a release on a file of SQLite.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readFile, rm, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { spawnOn } from "../../support/processes.ts";

/** Returns the path of a backup beside the store's file. */
function backupBeside(url: string): string {
  return join(dirname(url.replace("sqlite://", "")), "backup.jsonl");
}

async function runStore(checkout: string, args: readonly string[], cwd = checkout): Promise<void> {
  await using command = spawnOn(currentRuntime(), join(checkout, "toolkit/cli/muon.ts"), {
    args: ["store", ...args],
    // Some of the recorded events wait for this broker, so none is moved. The command does not connect to it.
    env: {
      MUON_REGISTRY: "memory",
      ...args[0] === "restore" && { MUON_BROKER: "redis://events.invalid:6379/2" },
    },
    cwd,
  });
  assert.equal(await command.exited, 0, command.stderr);
}

/** Backs up the store at a URL with the release in a checkout. Returns the lines of the backup. */
export async function backUp(
  checkout: string,
  url: string,
  flags: readonly string[] = [],
): Promise<string[]> {
  await rm(backupBeside(url), { force: true });
  // A backup names its store, and a fixture should have no path of this machine.
  await runStore(
    checkout,
    ["backup", backupBeside(url), `sqlite:${basename(url)}`, ...flags],
    dirname(backupBeside(url)),
  );
  return (await readFile(backupBeside(url), "utf8")).trimEnd().split("\n");
}

/** Restores the lines of a backup into the store at a URL, with the release in a checkout. */
export async function restore(
  checkout: string,
  url: string,
  { records, flags = [] }: { readonly records: readonly unknown[]; readonly flags?: readonly string[] },
): Promise<void> {
  await writeFile(backupBeside(url), records.map((line) => `${line}\n`).join(""));
  await runStore(checkout, ["restore", backupBeside(url), url, "--logins=keep", ...flags]);
}
