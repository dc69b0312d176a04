/** The ways in that build muon without an installed checkout. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { dockerFilesOf } from "../../toolkit/cli/internal/project_image.ts";
import { projectSourcesOf } from "../../toolkit/cli/internal/project_sources.ts";
import { VERSION } from "../../toolkit/cli/version.ts";
import { without } from "../../tools/programs.ts";
import { RUNTIMES } from "../../tools/runtimes.ts";
import { buildImage } from "../support/dockerfiles.ts";
import { copySources, repository } from "../support/package.ts";
import { blockWith, Project } from "../support/project.ts";

test("Bun builds a git URL that it trusts", { skip: without("git") }, async () => {
  await using project = await Project.of("greeter");
  const command = await blockWith("docs/guides/install.md", "bun add --trust");
  await project.sh(command.replace("/path/to/muon", await repository()));
  await project.assertGreets("bun");
  await project.sh("test -f node_modules/@muon/muon/dist/mod.d.ts && bunx --bun muon version");
});

test("npm packs a fresh clone, and leaves it unchanged", { skip: without("git") }, async () => {
  await using project = await Project.of("greeter");
  await project.sh(`git clone -q ${await repository()} ../muon`);
  assert.equal(
    await project.sh("cd ../muon && npm pack --silent && git status --short"),
    "muon-muon-0.4.0.tgz\n",
  );
  await project.sh("pnpm add ../muon/muon-muon-0.4.0.tgz zod");
  await project.assertGreets("bun");
});

for (const runtime of RUNTIMES) {
  test(`muon new of a clone makes a project for ${runtime}`, async () => {
    await using project = await Project.of("greeter", `{ "links": ["../muon"] }`);
    await copySources(join(project.parent, "muon"));
    await project.assertCreates("deno run -A --config app/deno.json muon/toolkit/cli/muon.ts", runtime);
  });
}

test(
  "a global install from git works with the flag that its error names",
  { skip: without("git") },
  async () => {
    await using project = await Project.of("greeter");
    const install = `npm install -g git+file://${await repository()} --prefix`;
    assert.match(await project.sh(`! ${install} ../refused 2>&1`), /add --install-links/);
    const output = await project.sh(`${install} ../global --install-links && ../global/bin/muon version`);
    assert.equal(output.trim().split("\n").at(-1), VERSION);
  },
);

test(
  "without scripts, the command of a git install says how to get a build",
  { skip: without("git") },
  async () => {
    await using project = await Project.of("greeter");
    await project.sh(`npm install --ignore-scripts git+file://${await repository()}`);
    assert.match(await project.sh("! npx muon 2>&1"), /again without --ignore-scripts/);
  },
);

test("Deno runs, checks and tests a project that links a clone, and serves muon's page", async () => {
  const config = (await blockWith("docs/guides/install.md", "// deno.json")).replaceAll(
    "/path/to/muon",
    "./vendor/muon",
  );
  await using project = await Project.of("greeter", config);
  await copySources(join(project.folder, "vendor", "muon"));
  const image = dockerFilesOf("deno", { path: "./vendor/muon", isClone: true });
  for (const [name, text] of Object.entries(image)) await project.write(name, text);
  await using container = (await buildImage(project, project.folder)).run({
    env: { MUON_LOG_FORMAT: "text" },
  });
  await container.ready(/muon: greeter/);
  await container.stop();
  assert.doesNotMatch(container.stderr, /download/i);
  const entries = ["os", "os/services", "plugin", "edge", "gateway", "protobuf"];
  const imports = entries.map((entry) => `import "@muon/muon/${entry}";\n`).join("");
  await project.write("main_test.ts", imports + projectSourcesOf("greeter")["main_test.ts"]);
  await project.sh("deno check && deno test -A");
  await using web = project.start(
    `${/"muon": "(.*)"/.exec(config)![1]} web --web_address 127.0.0.1:0 --json`,
  );
  const [, url, token] = await web.ready(/"url":"(.*?)".*token=(\w+)/);
  const headers = { authorization: `Bearer ${token}` };
  assert.equal((await fetch(`${url}/packages/preact/hooks.js`, { headers })).status, 200);
});
