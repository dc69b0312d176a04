// test: once
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { binaryOf, ROOT, RUNTIMES } from "../../../tools/runtimes.ts";
import { blocksOf } from "../../../tests/support/snippets.ts";
import { withDrizzle } from "../drizzle_project/project.ts";
import { drizzleSourcesOf } from "../drizzle_project/sources.ts";
import { readmeOf } from "./project_readme.ts";
import { projectSourcesOf, settingsSourceOf } from "./project_sources.ts";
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
    for (const kind of ["plain", "edge", "drizzle"]) {
      const route = kind === "edge";
      const template = route ? EDGE_TEMPLATES.deno : TEMPLATES.deno;
      const muon = [{ path: `../${name}/muon`, isClone: true }, { path: "./vendor/muon", isClone: false }, {
        isClone: false,
      }][at % 3];
      const plain = {
        ...projectSourcesOf(name, { route }),
        ...template.manifests(name, muon),
        "README.md": readmeOf(name, { template, runtime: "deno", muon }),
      };
      const { "deno.json": config, ...files } = kind === "drizzle"
        ? await withDrizzle(name, plain, { template, runtime: "deno", muon })
        : plain;
      const project = join(folder, `${name}-${kind}`);
      // Under another name, the configuration is formatted, and its links are not followed.
      for (const [file, text] of Object.entries({ ...files, "config.json": config })) {
        // The configuration excludes these files from the formatter.
        if (file.startsWith("migrations/")) continue;
        await mkdir(dirname(join(project, file)), { recursive: true });
        await writeFile(join(project, file), text);
      }
    }
  }
  for (const args of [["fmt", "--check"], ["lint"]]) {
    const { status, stderr } = spawnSync(binaryOf("deno"), args, { cwd: folder, encoding: "utf8" });
    assert.equal(status, 0, stderr);
  }
});

test("the guide to Drizzle shows the code that muon new writes", async () => {
  const files = drizzleSourcesOf("shop");
  const blocks = blocksOf(await readFile(join(ROOT, "docs/guides/drizzle.md"), "utf8"));
  const blockWith = (text) => blocks.find(({ code }) => code.includes(text)).code;
  assert.equal(blockWith("// shop/schema.ts"), `// shop/schema.ts\n${files["schema.ts"]}`);
  const withoutSpaces = (code) => code.replaceAll(/\s/g, "");
  assert.ok(withoutSpaces(files["main.ts"]).includes(withoutSpaces(blockWith("register("))));
});

test("a new project gets muon's own server, which has the limits for the internet", () => {
  const sites = [projectSourcesOf("shop", { route: false }), drizzleSourcesOf("shop")].map((files) =>
    files["web.ts"]
  );
  for (const site of sites) {
    assert.match(site, /defineWeb\(/);
    assert.doesNotMatch(site, /^ *(server|bun):/m);
  }
});

test("a project depends on a published muon by name, and on any other by its path", () => {
  for (const template of [...Object.values(TEMPLATES), ...Object.values(EDGE_TEMPLATES)]) {
    const textOf = (path) => Object.values(template.manifests("shop", { path, isClone: false })).join("");
    assert.match(textOf(undefined), /"@muon\/muon": "(npm:@muon\/muon@)?\^\d/);
    assert.doesNotMatch(textOf(undefined), /vendor\/muon|undefined|null/);
    assert.match(textOf("./vendor/muon"), /vendor\/muon/);
  }
});

test("a project for Node starts as the manual advises", async () => {
  const { scripts } = JSON.parse(TEMPLATES.node.manifests("shop", { isClone: false })["package.json"]);
  assert.ok((await readFile(join(ROOT, "docs/guides/node.md"), "utf8")).includes(`| \`${scripts.start}\``));
});

test("a start names all missing variables, and a test or a description needs none", async (t) => {
  // Inside the tree, so that zod is found.
  const cwd = await mkdtemp(join(ROOT, "tests", ".scratch-settings-"));
  t.after(() => rm(cwd, { recursive: true }));
  const settings = settingsSourceOf("SHOP_KEY: z.string()").replaceAll("// MAIL_URL", "MAIL_URL")
    .replace('MAIL_URL: "', 'SHOP_KEY: "a", $&');
  await writeFile(join(cwd, "settings.ts"), settings);
  const tests = ["./a_test.ts", "./a.spec.ts"];
  for (const name of tests) {
    await writeFile(
      join(cwd, name),
      'import { test } from "node:test"; import "./settings.ts"; test("a", () => {});',
    );
  }
  for (const runtime of RUNTIMES) {
    const run = (...args) =>
      spawnSync(binaryOf(runtime), args, { cwd, encoding: "utf8", env: { HOME: process.env.HOME } });
    const [start, runTests] = {
      deno: [["run", "-A"], ["test", "-A", "--no-check", "--no-config", "--node-modules-dir=manual"]],
      bun: [[], ["test"]],
      node: [[], ["--test"]],
    }[runtime];
    assert.match(
      run(...start, "settings.ts").stderr,
      /Set these variables:\n +- SHOP_KEY: .+\n +- MAIL_URL: /,
      runtime,
    );
    for (
      const args of [[...start, "settings.ts", "--describe"], ...tests.map((name) => [...runTests, name])]
    ) {
      const { status, stdout, stderr } = run(...args);
      assert.equal(status, 0, `${runtime} ${args}: ${stdout}${stderr}`);
    }
  }
});
