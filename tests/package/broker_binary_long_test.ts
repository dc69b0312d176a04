/** One Bun binary runs on each broker that has a client package, chosen by variables, and ends by itself. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { PACKAGE_NAMES } from "../../runtime/base/system/packages.ts";
import { without } from "../../tools/programs.ts";
import { ROOT, RUNTIMES } from "../../tools/runtimes.ts";
import { emulatorVariables } from "../../tools/servers/pubsub.ts";
import { startServer } from "../../tools/servers/server.ts";
import { spawnOn } from "../support/processes.ts";
import { blockWith, Project } from "../support/project.ts";

const PROGRAM = "tests/fixtures/call_and_event.ts";
const timeout = 300_000;
const project = await Project.of("greeter");
const cwd = project.parent;
after(() => project[Symbol.asyncDispose]());
before(async () => {
  await project.installKafka();
  await project.link(["zod", ...PACKAGE_NAMES]);
  const source = await readFile(join(ROOT, PROGRAM), "utf8");
  await project.write("main.ts", source.replace("../../mod.ts", "@muon/muon"));
  await project.sh("bun build --compile main.ts --outfile ../program");
}, { timeout });

for (const name of ["kafka", "nsq", "pubsub", "rabbitmq"] as const) {
  test(name, { skip: without(name), timeout }, async () => {
    await using server = await startServer(name);
    const env = {
      MICRO_BROKER: server.url,
      MICRO_TRANSPORT: name === "rabbitmq" ? server.url : "memory",
      ...name === "pubsub" && emulatorVariables(server.address),
    };
    const starts = RUNTIMES.map((runtime) => () => spawnOn(runtime, PROGRAM, { env }));
    for (const start of [() => project.start("./program", { cwd, env }), ...starts]) {
      await using program = start();
      assert.equal(await program.exited, 0, program.stderr);
      assert.equal(program.stdout, "Ann\n");
    }
  });
}

test("kafka in the bundles of the guide, and in a binary that lacks its setting", {
  skip: without("kafka"),
  timeout,
}, async () => {
  await using server = await startServer("kafka");
  const env = { MICRO_BROKER: server.url };
  const [, esbuild] = /npx (esbuild[^]*)--outfile/.exec(
    await blockWith("docs/guides/node.md", "npx esbuild"),
  )!;
  await rm(join(project.folder, "tsconfig.json"));
  await project.write("package.json", `{ "type": "module", "dependencies": { "@muon/muon": "*" } }`);
  await project.sh(`
    ${
    esbuild.replace("start.ts", "main.ts")
  } --alias:@platformatic/wasm-utils=@platformatic/wasm-utils/bundled --external:snappystream --outfile=../one.mjs
    deno bundle --external @platformatic/kafka --external snappystream -o one.js main.ts
    bun build --compile main.ts --outfile ../lacking`);
  assert.equal(await project.sh("node one.mjs", { cwd, env }), "Ann\n");
  assert.equal(await project.sh("deno run -A one.js", { env }), "Ann\n");
  await using lacking = project.start("./lacking", { cwd, env });
  assert.equal(await lacking.exited, 1);
  assert.match(
    lacking.stderr,
    /Kafka's client lacks the file native\.wasm in this binary or bundle\. For Bun/,
  );
});
