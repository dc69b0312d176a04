/** `muon` in a pseudo-terminal, which util-linux's `script` provides. */
// test: programs
import assert from "node:assert/strict";
import { test } from "node:test";
import { spawnProgram } from "../../../tests/support/processes.ts";
import { without } from "../../../tools/programs.ts";
import { currentRuntime, runCommand } from "../../../tools/runtimes.ts";

const skip = without("script");

test("a terminal gets colours, unless NO_COLOR is set", { skip }, async () => {
  const { file, args, env } = runCommand(currentRuntime(), "toolkit/cli/muon.ts", ["lst"]);
  const command = [file, ...args].map((word) => `'${word}'`).join(" ");
  for (const [NO_COLOR, start] of [["", "\x1b[31merror"], ["1", "error  There"]] as const) {
    await using muon = spawnProgram("script", {
      args: ["-qec", command, "/dev/null"],
      env: { ...env, NO_COLOR, TERM: "xterm" },
    });
    assert.equal(await muon.exited, 2);
    assert.equal(muon.stdout.slice(0, start.length), start);
  }
});
