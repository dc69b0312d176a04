/** One Bun binary runs on each broker that has a client package, chosen by variables, and ends by itself. */
// test: once
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { without } from "../tools/programs.ts";
import { binaryOf, ROOT, RUNTIMES } from "../tools/runtimes.ts";
import { emulatorVariables } from "../tools/servers/pubsub.ts";
import { startServer } from "../tools/servers/server.ts";
import { spawnOn, spawnProgram } from "./processes.ts";

const PROGRAM = "tests/fixtures/call_and_event.ts";
const folder = mkdtempSync(join(tmpdir(), "muon-binary-"));
const binary = join(folder, "program");
before(() => {
  const args = ["build", "--compile", join(ROOT, PROGRAM), "--outfile", binary];
  execFileSync(binaryOf("bun"), args, { cwd: folder, stdio: "pipe" });
});
after(() => rmSync(folder, { recursive: true }));

for (const name of ["kafka", "nsq", "pubsub", "rabbitmq"] as const) {
  test(name, { skip: without(name), timeout: 300_000 }, async () => {
    await using server = await startServer(name);
    const env = {
      MICRO_BROKER: server.url,
      MICRO_TRANSPORT: name === "rabbitmq" ? server.url : "memory",
      ...name === "pubsub" && emulatorVariables(server.address),
    };
    const starts = RUNTIMES.map((runtime) => () => spawnOn(runtime, PROGRAM, { env }));
    for (const start of [() => spawnProgram(binary, { cwd: folder, env }), ...starts]) {
      await using program = start();
      assert.equal(await program.exited, 0, program.stderr);
      assert.equal(program.stdout, "Ann\n");
    }
  });
}
