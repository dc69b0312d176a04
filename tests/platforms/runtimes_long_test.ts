/** A user's first day on the lowest versions that the README names, and on the newest that npm has. */
// test: once
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, readFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { ROOT, RUNTIMES, testCommand } from "../../tools/runtimes.ts";
import { unpackedFromNpm } from "../../tools/servers/install.ts";
import { spawnProgram } from "../processes.ts";
import { sharedFolder } from "../support/shared.ts";
import { NEEDS_LINUX } from "../support/systems.ts";
import { assertFirstDay } from "./first_day.ts";

const BUILDS = {
  deno: { name: `@deno/linux-${process.arch}-glibc`, file: "deno" },
  bun: { name: `@oven/bun-linux-${process.arch.replace("arm64", "aarch64")}`, file: "bin/bun" },
  node: { name: `node-linux-${process.arch}`, file: "bin/node" },
};

/** These test what differs most between versions: `node:sqlite`, async contexts and `node:http`. */
const SUITES = [
  "os/store/kv_test.ts",
  "runtime/broker/sqlite/sqlite_test.ts",
  "tests/async_context_test.ts",
  "tests/requests_test.ts",
];

const [sentence] = /You need [^]*? a later version/.exec(readFileSync(join(ROOT, "README.md"), "utf8"));

for (const runtime of RUNTIMES) {
  const lowest = sentence.match(new RegExp(`(?<=${runtime}\\s)\\d+\\.\\d+`, "gi")).map((minor) =>
    `${minor}.0`
  );
  for (const wanted of [...lowest, "latest"]) {
    test(`the packed package works on ${runtime} ${wanted}`, { skip: NEEDS_LINUX }, async () => {
      const { name, file } = BUILDS[runtime];
      const version = String(execFileSync("npm", ["view", `${name}@${wanted}`, "version"])).trim();
      const binary = join(unpackedFromNpm(`${name}@${version}`), file);
      chmodSync(binary, 0o755);
      assert.ok(String(execFileSync(binary, ["--version"])).includes(version));
      await assertFirstDay(runtime, { binary });
      for (const suite of SUITES) {
        const report = join(await sharedFolder("reports", async () => {}), "runtimes.xml");
        const { args, env } = testCommand(runtime, suite, { report, timeout: 120_000 });
        await using tests = spawnProgram(binary, { args, env });
        assert.equal(await tests.exited, 0, tests.stdout + tests.stderr);
      }
    });
  }
}
