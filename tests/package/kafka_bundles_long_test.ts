/** Kafka in the bundles of the guide. `drivers_long_test.ts` runs the binary. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { startServer } from "../../tools/servers/server.ts";
import { DEFAULT_VARIABLES, projectWithPeers } from "../support/drivers.ts";
import { blockWith } from "../support/project.ts";

test("kafka runs beside a bundle, and a file that lacks the guide's setting names it", {
  skip: without("kafka"),
  timeout: 600_000,
}, async () => {
  await using server = await startServer("kafka");
  await using project = await projectWithPeers();
  const env = { ...DEFAULT_VARIABLES, TASK: "event", MUON_BROKER: server.url };
  const [, flags] = /npx esbuild start\.ts([^]*)--outfile/.exec(
    await blockWith("docs/guides/node.md", "npx esbuild"),
  )!;
  const esbuild = `esbuild main.ts ${flags} --external:snappystream`;
  await rm(join(project.folder, "tsconfig.json"));
  await project.sh(`
    ${esbuild} --external:@platformatic/kafka --outfile=esbuild.mjs
    bun build --target=node --external @platformatic/kafka --external snappystream main.ts --outfile bun.mjs
    deno bundle --external @platformatic/kafka --external snappystream -o deno.js main.ts
    ${esbuild} --alias:@platformatic/wasm-utils=@platformatic/wasm-utils/bundled --outfile=../lacking.mjs
    bun build --compile main.ts --outfile ../lacking`);
  for (const command of ["node esbuild.mjs", "node bun.mjs", "deno run -A deno.js"]) {
    assert.equal(await project.sh(`${command} 2>&1`, { env }), "Ann\n", command);
  }
  for (const command of ["./lacking", "node lacking.mjs"]) {
    await using lacking = project.start(command, { cwd: project.parent, env });
    assert.equal(await lacking.exited, 1);
    assert.match(
      lacking.stderr,
      /StartError\]?: Kafka's client lacks a file in this binary or bundle\. For a Bun/,
    );
  }
});
