// test: once
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { binaryOf } from "../../tools/runtimes.ts";
import { readmeOf } from "./project_readme.ts";
import { sourcesOf } from "./project_sources.ts";
import { EDGE_TEMPLATES, TEMPLATES } from "./project_template.ts";

test("each project for Deno turns off the warning about the signal of a request", () => {
  const flagsOf = (template) =>
    JSON.parse(template.manifests("shop", { path: "./vendor/muon" })["deno.json"]).unstable;
  assert.deepEqual(flagsOf(TEMPLATES.deno), ["kv", "no-legacy-abort"]);
  assert.deepEqual(flagsOf(EDGE_TEMPLATES.deno), ["kv", "no-legacy-abort", "cron"]);
});

test("a project for Deno passes deno fmt --check and deno lint, whatever its name", async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "muon-templates-"));
  t.after(() => rm(folder, { recursive: true }));
  const names = ["a", "hello", "shop.orders", "3d", "order-management-service", `acme.${"long".repeat(10)}`];
  for (const [at, name] of names.entries()) {
    for (const template of [TEMPLATES.deno, EDGE_TEMPLATES.deno]) {
      const route = template === EDGE_TEMPLATES.deno;
      const muon = at % 2 === 0
        ? { path: `../${name}/muon`, isClone: true }
        : { path: "./vendor/muon", isClone: false };
      const { "deno.json": config, ...files } = {
        ...sourcesOf(name, { route }),
        ...template.manifests(name, muon),
        "README.md": readmeOf(name, { template, runtime: "deno", muon }),
      };
      const project = join(folder, `${name}-${route}`);
      await mkdir(project);
      // Under another name, the configuration is formatted, and its links are not followed.
      for (const [file, text] of Object.entries({ ...files, "config.json": config })) {
        await writeFile(join(project, file), text);
      }
    }
  }
  for (const args of [["fmt", "--check"], ["lint"]]) {
    const { status, stderr } = spawnSync(binaryOf("deno"), args, { cwd: folder, encoding: "utf8" });
    assert.equal(status, 0, stderr);
  }
});
