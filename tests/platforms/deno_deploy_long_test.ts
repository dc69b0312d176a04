/** The project of `muon new --edge --runtime deno`, from the built package, also on the version that Deno Deploy runs. */
// test: once
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmod, writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";
import { unpackedFromNpm } from "../../tools/servers/install.ts";
import { startServer } from "../../tools/servers/server.ts";
import { SERVERS } from "../../tools/servers/servers.ts";
import { spawnInstance } from "../support/deno_deploy.ts";
import { Project } from "../support/project.ts";
import { assertSellsOnDeploy, ENTRIES } from "../support/suites/edge_shop.ts";
import { NEEDS_LINUX } from "../support/systems.ts";
import { shopFiles } from "../support/tutorial_shop.ts";

async function hostedDeno() {
  const binary = join(unpackedFromNpm(`@deno/linux-${process.arch}-glibc@2.5.0`), "deno");
  await chmod(binary, 0o755);
  return binary;
}

const skip = NEEDS_LINUX || without("postgres");

test("a timer that is canceled late does not fire on Deno 2.5", { skip }, async () => {
  const args = ["run", "-A", "--no-config", join(ROOT, "tests/fixtures/edge/late_cancel.ts")];
  const env = { ...process.env, DENO_NO_UPDATE_CHECK: "1" };
  assert.equal(execFileSync(await hostedDeno(), args, { env, encoding: "utf8" }), "0 late\n");
});

test("a new project greets, and then runs the tutorial's shop on Deno 2.5", { skip }, async () => {
  await using project = await Project.of("greeter");
  await project.link(["zod"]);
  await project.sh("node app/node_modules/@muon/muon/dist/bin/muon.mjs new shop --edge --runtime deno", {
    cwd: project.parent,
  });
  const cwd = join(project.parent, "shop");
  await project.sh(
    "deno install && deno add npm:jose npm:croner && deno task check && deno task test && deno task muon openapi main.ts",
    { cwd },
  );
  {
    await using local = await spawnInstance("deploy.ts", { deno: binaryOf("deno"), cwd });
    await local.started();
    assert.deepEqual((await local.send("GET /hello/John")).body, { greeting: "Hello John" });
    await local.sleep();
  }

  const deno = await hostedDeno();
  const env = {
    DENO_DIR: join(project.parent, "cache"),
    DENO_NO_UPDATE_CHECK: "1",
    DENO_TLS_CA_STORE: "system,mozilla",
  };
  for (const [name, text] of Object.entries({ ...await shopFiles(), ...ENTRIES })) {
    await writeFile(join(cwd, name), text);
  }
  // The platform gets the project's lock file, and installs the packages itself.
  await project.sh(`rm -r node_modules && "${deno}" install`, { cwd, env });
  await using server = await startServer("postgres");
  await assertSellsOnDeploy({ database: SERVERS.postgres.url(server.port), cwd, deno, env });
});
