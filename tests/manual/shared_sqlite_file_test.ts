/** A service that follows "Share a SQLite file" of docs/guides/databases.md, in two processes with one file, as during a deployment. */
// test: heavy
// test: slow, on deno
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { realLimit } from "../../testing/conformance/real_time.ts";
import { currentRuntime, ROOT } from "../../tools/runtimes.ts";
import { freePorts } from "../../tools/servers/server.ts";
import { spawnOn } from "../support/processes.ts";

test("two processes that start together with a new file answer all calls", async () => {
  await using stack = new AsyncDisposableStack();
  const remove = (folder: string) => rm(folder, { recursive: true, force: true });
  const data = stack.adopt(await mkdtemp(join(tmpdir(), "muon-shared-file-")), remove);
  // Inside the tree, so that the program finds the package.
  const scratch = stack.adopt(join(ROOT, "tests", `.scratch-shared-file-${process.pid}`), remove);
  const [program, file] = [join(scratch, "main.ts"), join(data, "trials.db")];
  const service = await readFile(join(ROOT, "tests/fixtures/trials/trials.ts"), "utf8");
  await mkdir(scratch);
  await writeFile(
    program,
    `import { run } from "@muon/muon";\nimport { defineWeb } from "@muon/muon/web";\n${service}\nawait run(Trials, { web: defineWeb() });`,
  );

  const ports = await freePorts(2);
  await Promise.all(ports.map((port) =>
    stack.use(spawnOn(currentRuntime(), program, {
      args: ["--public_address", `127.0.0.1:${port}`],
      env: { MUON_REGISTRY_ADDRESS: data, MUON_DATABASE: file },
    })).ready(/^muon: trials/m)
  ));
  async function beginTrials(port: number): Promise<void> {
    for (let n = 0; n < 10; n++) {
      const response = await fetch(`http://127.0.0.1:${port}/trials`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ name: `${port} ${n}` }),
      });
      const text = await response.text();
      assert.ok(response.ok, text);
    }
  }

  // The processes meet each other's locks only by chance, so their first calls meet this lock.
  const sql = stack.adopt(new DatabaseSync(file, { timeout: realLimit(30_000) }), (sql) => sql.close());
  sql.exec("BEGIN IMMEDIATE");
  await Promise.all([...ports.map(beginTrials), sleep(300).then(() => sql.exec("ROLLBACK"))]);
  assert.equal(sql.prepare("SELECT count(*) AS trials FROM trials").get()!.trials, 20);
});
