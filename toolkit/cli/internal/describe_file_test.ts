// test: once
// test: heavy
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { system } from "../../../mod.ts";
import { describeFile } from "./describe_file.ts";

const folder = await mkdtemp(join(tmpdir(), "muon-describe-"));
after(() => rm(folder, { recursive: true, force: true }));

async function describe(name, source) {
  await writeFile(join(folder, name), source);
  const { clock } = await system();
  return await describeFile(join(folder, name), {
    flag: "--describe",
    signal: new AbortController().signal,
    clock,
  });
}

test("the default export of a file is not served", async () => {
  const marker = join(folder, "served");
  // A server reads its port before it listens.
  const source = `import { writeFileSync } from "node:fs";
export default {
  hostname: "127.0.0.1",
  get port() { writeFileSync(${JSON.stringify(marker)}, ""); process.exit(); },
  fetch: () => new Response(),
};`;
  await assert.rejects(describe("worker.mjs", source), /does not describe a service/);
  assert.equal(existsSync(marker), false);
});

test("the file is the main module, and gets the flag", async () => {
  const print = "console.log(JSON.stringify([{ name: process.argv.slice(2).join(), endpoints: [] }]));";
  for (
    const [name, isMain] of [["a.mjs", "import.meta.main ?? true"], ["a.cjs", "require.main === module"]]
  ) {
    assert.deepEqual(await describe(name, `if (${isMain}) ${print}`), [{
      name: "--describe",
      endpoints: [],
    }]);
  }
});

test("a file that fails without the word error is reported with its last output", async () => {
  const source = `console.error("starting\\nThe folder is locked\\n"); process.exit(1);`;
  await assert.rejects(describe("locked.mjs", source), {
    status: "failed_precondition",
    message: /failed before it described its services: starting The folder is locked$/,
  });
  await assert.rejects(describe("warns.mjs", `console.error("a warning");`), /does not describe a service/);
});
