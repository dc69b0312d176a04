// test: once
// test: posix
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { spawnOn } from "../../tests/support/processes.ts";

/** Stands in for npm: notes its start, and takes a second to create the prefix. */
const NPM = `#!/bin/sh
echo started >> "$XDG_CACHE_HOME/starts"
sleep 1
mkdir -p "\${2#--prefix=}"
`;
const INSTALL = `import { fromNpm } from "${new URL("install.ts", import.meta.url)}";\nfromNpm("tool@1");`;

test("programs that need a tool at the same time install it once, also after a killed install", async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "muon-install-"));
  t.after(() => rm(folder, { recursive: true }));
  await writeFile(join(folder, "npm"), NPM, { mode: 0o755 });
  await writeFile(join(folder, "main.ts"), INSTALL);
  await mkdir(join(folder, "muon"));
  await writeFile(join(folder, "empty.ts"), "");
  await using killed = spawnOn("bun", join(folder, "empty.ts"));
  await killed.exited;
  await writeFile(join(folder, "muon", "install.lock"), String(killed.pid));
  const env = {
    MUON_TEST_SHARED: undefined,
    XDG_CACHE_HOME: folder,
    PATH: folder + delimiter + process.env.PATH,
  };

  await using first = spawnOn("bun", join(folder, "main.ts"), { env });
  await using second = spawnOn("bun", join(folder, "main.ts"), { env });

  assert.deepEqual([await first.exited, await second.exited], [0, 0], first.stderr + second.stderr);
  assert.equal(await readFile(join(folder, "starts"), "utf8"), "started\n");
});
