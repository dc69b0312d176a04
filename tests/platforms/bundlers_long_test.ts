/** Bundles of the packed package run where no package is installed. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, test } from "node:test";
import manifest from "../../package.json" with { type: "json" };
import { blockWith } from "../support/project.ts";
import { offline } from "../support/wrangler.ts";
import { filesOf, GREETING, LONG_NAME, projectWith, writeFiles } from "./toolchain.ts";

const project = await projectWith(["vite@8", "wrangler@4", `esbuild@${manifest.devDependencies.esbuild}`]);
after(() => project[Symbol.asyncDispose]());

await writeFiles(project, {
  "client.ts": (await readFile(join(project.folder, "client.ts"), "utf8")).replace("John", LONG_NAME),
  "whole.config.ts": "export default { ssr: { noExternal: true } };",
  "../out/package.json": `{ "type": "module" }`,
});
const esbuild = await blockWith("docs/guides/node.md", "npx esbuild");

/** Each command builds NAME.ts into the folder OUT. */
const BUNDLERS = {
  "Vite": { build: "npx vite build --ssr NAME.ts --outDir OUT", out: "dist" },
  "Vite with noExternal": {
    build: "npx vite build -c whole.config.ts --ssr NAME.ts --outDir OUT",
    out: "../out/vite",
  },
  "esbuild": {
    // These entry files import no other program. bundled_packages_test.ts has the entry file of the guide.
    build: esbuild.replace("start.ts", "NAME.ts").replace("main=false", "main=true").replace(
      /--outfile[^]*/,
      "--outdir=OUT",
    ),
    out: "../out/esbuild",
  },
  "bun build": { build: "bun build --target=node --minify NAME.ts --outdir OUT", out: "../out/bun" },
};

for (const [bundler, { build, out }] of Object.entries(BUNDLERS)) {
  test(`${bundler} bundles a service and a client`, async () => {
    for (const name of ["main", "client"]) {
      const printed = await project.sh(
        `${build.replace("NAME", name).replace("OUT", `${out}/${name}`)} 2>&1`,
      );
      assert.doesNotMatch(printed, /warning/i);
    }
    await using service = project.start(`node ${out}/main/main.js`);
    await service.ready(/muon: greeter/);
    assert.equal(await project.sh(`node ${out}/client/client.js`), GREETING.replace("John", LONG_NAME));
  });
}

test("Vite builds a page with the client for browsers, without a module of Node", async () => {
  await project.write(
    "index.html",
    `<script type="module">import * as muon from "@muon/muon/browser"; console.log(muon);</script>`,
  );
  const printed = await project.sh("npx vite build --outDir page 2>&1");
  assert.match(printed, /page\/assets\/index.*\.js/);
  assert.doesNotMatch(printed, /externalized|warning/i);
});

test("wrangler bundles and serves the Worker of the guide", async () => {
  const { "greeter.ts": greeter } = await filesOf("edge.md");
  await writeFiles(project, {
    "greeter.ts": greeter,
    "worker.ts": await blockWith("docs/guides/edge.md", "// worker.ts"),
    "wrangler.json": JSON.stringify({ name: "greeter", main: "worker.ts", compatibility_date: "2026-01-01" }),
  });
  const wrangler = project.start(
    "node_modules/.bin/wrangler dev --ip 127.0.0.1 --port 0 --inspector-ip 127.0.0.1 --inspector-port 0",
    { env: offline(project) },
  );
  try {
    const [, url] = await wrangler.ready(/Ready on (http:\S+)/);
    assert.equal(await (await fetch(`${url}/hello/John`)).json(), "Hello John");
    assert.doesNotMatch(wrangler.stderr, /@muon/);
  } finally {
    // A kill would leave workerd running.
    await wrangler.stop();
  }
});
