// test: once
// test: very heavy
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { binaryOf, ROOT, RUNTIMES } from "../../../tools/runtimes.ts";
import { type Spawned, spawnOn, spawnProgram } from "../../support/processes.ts";

const PROGRAM = "tests/fixtures/registrant.ts";

/** How each kind of process is started. */
const KINDS: Record<string, (args: readonly string[]) => Spawned> = {
  ...Object.fromEntries(RUNTIMES.map((runtime) => [
    runtime,
    (args: readonly string[]) => spawnOn(runtime, PROGRAM, { args }),
  ])),
  // Deno's own KV, where the others have npm @deno/kv.
  "deno-own": (args) =>
    spawnProgram(binaryOf("deno"), {
      args: ["run", "-A", "--no-check", "--quiet", "--unstable-kv", join(ROOT, PROGRAM), ...args],
    }),
};

for (
  const [registry, kinds] of [["file", RUNTIMES], ["denokv", [...RUNTIMES, "deno-own"]]] as const
) {
  describe(`processes of all runtimes, over one ${registry} registry`, () => {
    test("each process finds the earlier ones, and sees later ones join and leave", async () => {
      const home = await mkdtemp(join(tmpdir(), "muon-registries-"));
      const address = registry === "file" ? join(home, "nodes") : join(home, "registry.db");
      const processes: Spawned[] = [];
      try {
        for (const [index, kind] of kinds.entries()) {
          const one = KINDS[kind]!([registry, address, kind]);
          processes.push(one);
          const [, ids] = await one.ready(/^found (.*)\.$/m);
          assert.deepEqual(ids!.split(" "), kinds.slice(0, index + 1).toSorted(), `what ${kind} finds`);
        }
        const all = kinds.toSorted().join(" ");
        for (const one of processes) await one.ready(new RegExp(`^sees ${all}\\.$`, "m"));

        for (const one of processes) one.write("many\n");
        for (const one of processes) await one.ready(/^wrote 40\.$/m);
        for (const one of processes) await one.ready(new RegExp(`^counts ${41 * kinds.length}\\.$`, "m"));

        const [first, ...others] = processes;
        first!.write("leave\n");
        await first!.ready(/^left\.$/m);
        assert.equal(await first!.exited, 0);
        // What it has not deregistered lives for another minute, unless the system tells that its process has ended.
        const left = registry === "file" ? 41 * others.length : 41 * kinds.length - 1;
        for (const one of others) await one.ready(new RegExp(`^counts ${left}\\.$`, "m"));
        if (registry === "file") {
          const [killed, ...alive] = others;
          killed!.signal("SIGKILL");
          for (const one of alive) await one.ready(new RegExp(`^counts ${41 * alive.length}\\.$`, "m"));
        }
        for (const one of processes) assert.equal(one.stderr, "", "what a process complains of");
      } finally {
        for (const one of processes) await one[Symbol.asyncDispose]();
        await rm(home, { recursive: true, force: true });
      }
    });
  });
}
