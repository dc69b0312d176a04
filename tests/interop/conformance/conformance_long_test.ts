/**
 * Connect's conformance suite ({@link https://github.com/connectrpc/conformance}), against muon's server and client on
 * this runtime. The peers are connect-go and grpc-go. The YAML files list what muon supports; every case must pass.
 *
 * To run single cases, in this folder:
 * `go tool connectconformance --mode server --conf all.yaml --run 'Timeouts/**' --trace -- npx bun server.ts`
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { currentRuntime, ROOT, runCommand } from "../../../tools/runtimes.ts";
import { spawnProgram } from "../../support/processes.ts";

const FOLDER = join(ROOT, "tests", "interop", "conformance");

const RUNS = [
  { name: "a service with gRPC", mode: "server", config: "all", flags: [], cases: 3_820 },
  { name: "a service without gRPC", mode: "server", config: "http1", flags: ["without-grpc"], cases: 1_396 },
  { name: "the client of Connect and gRPC-Web", mode: "client", config: "http1", flags: [], cases: 1_806 },
  { name: "the client of gRPC", mode: "client", config: "grpc", flags: [], cases: 1_052 },
] as const;

for (const { name, mode, config, flags, cases } of RUNS) {
  test(`${name} passes all ${cases} conformance cases`, { skip: without("go") }, async () => {
    const { file, args, env } = runCommand(currentRuntime(), join(FOLDER, `${mode}.ts`), flags);
    // Some cases measure time, so only few run at once.
    const load = ["--max-servers=2", ...(mode === "server" ? ["--parallel=4"] : [])];
    await using runner = spawnProgram("go", {
      args: [
        "tool",
        "connectconformance",
        `--mode=${mode}`,
        `--conf=${config}.yaml`,
        ...load,
        "--",
        file,
        ...args,
      ],
      cwd: FOLDER,
      env,
    });
    assert.equal(await runner.exited, 0, runner.stdout + runner.stderr);
    assert.match(runner.stdout, new RegExp(`^${cases} passed, 0 failed$`, "m"));
  });
}
