// test: once
// test: installs
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { builtPackage } from "../tests/support/package.ts";
import { binaryOf, ROOT } from "../tools/runtimes.ts";

const BUNDLERS = {
  esbuild: [join(ROOT, "node_modules/.bin/esbuild"), "--bundle", "--format=esm", "--platform=node"],
  bun: [binaryOf("bun"), "build", "--target=bun"],
};

/** For each entry: what a program uses, and the aliases that nothing else leads to. A flag can choose any plugin. */
const ENTRIES = [
  ["mod", "run", ["createCachedRegistry", "createKvRegistry", "logTapeLogger"]],
  ["edge", "leanEdge", ["createPolledRegistry"]],
] as const;

for (const [bundler, [file, ...args]] of Object.entries(BUNDLERS)) {
  for (const from of ["source", "package"]) {
    test(`${bundler} drops unused aliases from the ${from}`, async () => {
      const folder = await mkdtemp(join(tmpdir(), "muon-bundle-"));
      try {
        for (const [entry, used, aliases] of ENTRIES) {
          const path = from === "source"
            ? join(ROOT, `${entry}.ts`)
            : join((await builtPackage()).home, "dist", `${entry}.js`);
          const bundled = async (names: readonly string[]) => {
            const main = join(folder, "main.js");
            await writeFile(main, `import { ${names} } from ${JSON.stringify(path)}; console.log(${names});`);
            const { stdout } = await promisify(execFile)(file!, [...args, "--packages=external", main], {
              maxBuffer: 2 ** 26,
            });
            return aliases.filter((name) => stdout.includes(`function ${name}(`));
          };
          assert.deepEqual(await bundled([used]), []);
          assert.deepEqual(await bundled([used, ...aliases]), aliases);
        }
      } finally {
        await rm(folder, { recursive: true });
      }
    });
  }
}
