/** The task `publish`, with a registry on loopback. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { freePort } from "../../toolkit/sidecar/program.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { fromNpm } from "../../tools/servers/install.ts";
import { copySources } from "../support/package.ts";
import { Project } from "../support/project.ts";

const VERDACCIO_CONFIG = `storage: ./storage
packages: { "**": { access: $all, publish: $all } }
web: { enable: false }
`;

test("the published package makes projects that depend on it by name", { timeout: 900_000 }, async () => {
  await using project = await Project.of("greeter");
  const { parent } = project;
  const address = `127.0.0.1:${await freePort()}`;
  await project.write("verdaccio.yaml", VERDACCIO_CONFIG);
  const verdaccio = join(fromNpm("verdaccio@6.10.4"), ".bin", "verdaccio");
  await using registry = project.start(
    `node "${verdaccio}" --config verdaccio.yaml --listen ${address} 2>&1`,
  );
  await registry.ready(/http address/);
  // Only muon's scope goes to this registry. The private cache keeps this package from other tests.
  const npmrc = `@muon:registry=http://${address}/\n//${address}/:_authToken=none\n`;
  const env = { BUN_INSTALL_CACHE_DIR: join(parent, "bun-cache"), DENO_DIR: join(parent, "deno-cache") };

  const clone = join(parent, "muon");
  await copySources(clone);
  await symlink(join(ROOT, "node_modules"), join(clone, "node_modules"));
  const flags =
    `--registry=http://${address}/ --@muon:registry=http://${address}/ --//${address}/:_authToken=none`;
  assert.match(await project.sh(`! npm publish ${flags} 2>&1`, { cwd: clone }), /publish with the task/);
  await project.sh(`deno run -A --no-check tools/npm/publish.ts ${flags}`, { cwd: clone });
  assert.equal(
    await readFile(join(clone, "package.json"), "utf8"),
    await readFile(join(ROOT, "package.json"), "utf8"),
  );
  const { published, dependencies } = await (await fetch(`http://${address}/@muon/muon/latest`)).json();
  assert.deepEqual([published, dependencies["cbor-x"]], [true, undefined]);

  await project.write(".npmrc", npmrc);
  await project.sh("npm install @muon/muon");
  const steps = {
    node: "npm install && npm test && npx muon check main.ts --save s.json",
    bun: "bun install && bun run test && bunx --bun muon check main.ts --save s.json",
    // Deno refuses a version that is younger than a day.
    deno:
      "deno install --minimum-dependency-age=0 && deno task test && deno task muon check main.ts --save s.json",
    "deno --edge": "deno install --minimum-dependency-age=0 && deno task check && deno task muon version",
  };
  for (const [choice, script] of Object.entries(steps)) {
    const name = choice.replace(" -", "");
    const cwd = join(parent, name);
    assert.doesNotMatch(
      await project.sh(`app/node_modules/.bin/muon new ${name} --runtime ${choice}`, { cwd: parent }),
      /vendor/,
    );
    assert.equal(existsSync(join(cwd, "vendor")), false);
    await writeFile(join(cwd, ".npmrc"), npmrc);
    await project.sh(script, { cwd, env });
  }
});
