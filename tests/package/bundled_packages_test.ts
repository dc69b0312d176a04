/** The optional packages that are installed at build time are in one file, and the others fail the start. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { PACKAGE_NAMES } from "../../runtime/base/system/packages.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { blockWith, Project } from "../support/project.ts";

const USED = ["jose", "croner", "bson", "@msgpack/msgpack", "@deno/kv", "yaml", "smol-toml"];
const esbuild = /npx (esbuild[^]*)--outfile/.exec(await blockWith("docs/guides/node.md", "npx esbuild"))![1];
const BUNDLERS = {
  bun: { build: "bun build --compile main.ts --outfile ../one", run: "./one", outside: [] },
  deno: {
    build: "deno bundle --external snappystream -o ../one.js main.ts",
    run: "deno run -A one.js",
    outside: ["@deno/kv"],
  },
  esbuild: {
    build: `${esbuild.replace("start.ts", "main.ts")} --external:snappystream --outfile=../one.mjs`,
    run: "node one.mjs",
    outside: ["@deno/kv"],
  },
};

async function projectWith(packages: readonly string[]) {
  const project = await Project.of("greeter");
  await project.link(packages);
  await project.write("package.json", `{ "type": "module", "dependencies": { "@muon/muon": "*" } }`);
  await cp(join(ROOT, "tests", "fixtures", "optional_packages.ts"), join(project.folder, "main.ts"));
  return project;
}

for (const [bundler, { build, run, outside }] of Object.entries(BUNDLERS)) {
  for (const installed of [true, false]) {
    test(`${bundler} builds ${installed ? "with" : "without"} the optional packages`, async () => {
      await using project = await projectWith(installed ? PACKAGE_NAMES : []);
      await project.sh(build);
      const output = await project.sh(run, { cwd: project.parent });
      const failed: Record<string, string> = JSON.parse(output);
      assert.deepEqual(Object.keys(failed), installed ? outside : USED, output);
      for (const [name, error] of Object.entries(failed)) {
        const advice = bundler === "deno" && name === "@deno/kv"
          ? "Run Deno with --unstable-kv"
          : `needs the package ${name}. Run: ${bundler === "bun" ? "bun add" : "npm install"} ${name}`;
        assert.ok(error.includes(advice), error);
      }
    });
  }
}

for (
  const [bundler, entry, condition] of [["bun", "main.ts", "if (import.meta.main) "], [
    "esbuild",
    "start.ts",
    "",
  ]]
) {
  test(`the guide's bundle by ${bundler} starts the services of its entry file, and no imported service alone`, async () => {
    await using project = await projectWith([]);
    for (const name of ["One", "Two"]) {
      await project.write(
        `${name}.ts`,
        `import { Method, run, Service } from "@muon/muon";
        @Service("${name.toLowerCase()}") export class ${name} { @Method() ping() {} }
        if (import.meta.main) await run(${name});`,
      );
    }
    await project.write(
      entry,
      `import { run } from "@muon/muon";
      import { One } from "./One.ts";
      import { Two } from "./Two.ts";
      ${condition}await run([One, Two]);`,
    );
    const recipe = await blockWith("docs/guides/node.md", `npx ${bundler} `);
    await project.sh(recipe.replace("npx ", "").replace(/^node .*/m, ""));
    await using program = project.start("node greeter.mjs --log_format json");
    const [, services] = await program.ready(/"services":(\[.*?\])/);
    assert.deepEqual(JSON.parse(services), ["one latest", "two latest"]);
  });
}

test("a program without top-level await runs as Bun's bytecode, which is CommonJS", async () => {
  await using project = await projectWith([]);
  await project.write("main.ts", `import { connect } from "@muon/muon";\nconsole.log(typeof connect);`);
  assert.match(await project.sh("bun build --compile --bytecode main.ts && ./main"), /^function$/m);
});

test("a binary loads a plugin from disk that imports muon", async () => {
  await using project = await projectWith([]);
  await project.write("nth.ts", await blockWith("docs/guides/plugins.md", "// nth.ts"));
  await project.write(
    "main.ts",
    `import { connect } from "@muon/muon";
    await using mesh = await connect({ registry: "memory", selector: "./nth.ts" });
    console.log("loaded");`,
  );
  const build = await blockWith("docs/guides/single_file.md", "--compile-autoload-package-json");
  assert.match(await project.sh(`${build.trim()} && ./greeter`), /^loaded$/m);
});

test("a mistyped registry gets the closest name, not the runtime's error for a missing package", async () => {
  await using project = await projectWith([]);
  await project.write(
    "main.js",
    `import { connect } from "@muon/muon";
    await connect({ registry: "memry" }).catch((error) => console.log(error.message));`,
  );
  for (const runtime of ["deno run -A", "bun", "node"]) {
    assert.match(
      await project.sh(`${runtime} main.js`),
      /^Unknown registry .*did you mean "memory"/m,
      runtime,
    );
  }
});

test("muon os starts without jose, for callers with the key file", async () => {
  await using project = await projectWith([]);
  await using os = project.start("node node_modules/@muon/muon/dist/bin/muon.mjs os");
  await os.ready(/muon\.kv/);
  assert.equal(await os.stop(), 0);
  assert.equal(os.stderr.match(/calls with a token will fail.*npm install jose/g)?.length, 1, os.stderr);
});

test("the package bundles for the edge, whatever is installed", async () => {
  const entries = [
    "edge",
    "",
    "os",
    "plugin",
    "broker/nats",
    "broker/jetstream",
    "selector",
    "log",
    "registry/muon",
    "registry/cache",
    "registry/denokv",
    "broker/memory",
    "transport/ws",
    "transport/http",
  ];
  for (const packages of [PACKAGE_NAMES, []]) {
    await using project = await projectWith(packages);
    await project.write(
      "main.ts",
      entries.map((entry, at) => `export * as e${at} from "@muon/muon${entry && "/"}${entry}";`).join("\n"),
    );
    for (const build of ["esbuild main.ts --bundle --format=esm", "bun build main.ts --target=browser"]) {
      assert.equal((await project.sh(build)).match(/(?:from |import[ (])"node:\w+"/g), null);
    }
  }
});
