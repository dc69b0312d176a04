/**
 * The package as somebody has it who installed it: packed, installed by npm from its tarball into an app of its own,
 * checked by tsc against its declarations without a runtime's types, and run on this runtime: in memory, as two
 * processes over WebSockets, and with `reflect-metadata`. On Node also as what tsc itself makes of the app, in both
 * dialects of decorators.
 */
// test: installs
// test: posix
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cp, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { binaryOf, currentRuntime, ROOT, testCommand } from "../../tools/runtimes.ts";
import { spawnOn, spawnProgram } from "../support/processes.ts";
import { assertGolden } from "../support/command.ts";
import { targetsOf } from "../support/links.ts";
import { builtPackage } from "../support/package.ts";

const exec = promisify(execFile);
const runtime = currentRuntime();
const APP = join(ROOT, "tests", "fixtures", "app");
const COMPILER_OPTIONS = {
  target: "es2023",
  module: "nodenext",
  // What a browser's program has: an app that installed no runtime's types has no others.
  lib: ["es2023", "esnext.disposable", "esnext.decorators", "dom", "dom.asynciterable"],
  types: [],
  strict: true,
  skipLibCheck: false,
  rewriteRelativeImportExtensions: true,
};

let folder: string;
let app: string;

before(async () => {
  folder = await mkdtemp(join(tmpdir(), "muon-package-"));
  const { tarball } = await builtPackage();

  app = join(folder, "app");
  await cp(APP, app, { recursive: true });
  const { devDependencies } = JSON.parse(await readFile(join(ROOT, "package.json"), "utf8"));
  await writeFile(
    join(app, "package.json"),
    JSON.stringify({
      type: "module",
      dependencies: {
        "@muon/muon": `file:${tarball}`,
        "reflect-metadata": devDependencies["reflect-metadata"],
        zod: devDependencies.zod,
      },
    }),
  );
  await writeFile(join(app, "deno.json"), `{ "nodeModulesDir": "manual", "lock": false }`);
  await configure("tsconfig.json", {});
  const quick = ["--prefer-offline", "--no-audit", "--no-fund", "--loglevel=error"];
  await exec("npm", ["install", ...quick], { cwd: app });
});
after(() => rm(folder, { recursive: true, force: true }));

/** Writes a configuration of tsc into the app. */
async function configure(
  name: string,
  options: Readonly<Record<string, unknown>>,
  files: readonly string[] = ["greeter.ts", "main.ts", "client.ts", "memory.ts", "edge.ts", "plugin.ts"],
): Promise<string> {
  const path = join(app, name);
  await writeFile(path, JSON.stringify({ compilerOptions: { ...COMPILER_OPTIONS, ...options }, files }));
  return path;
}

/** Compiles, and gives what tsc complained of. */
async function compile(config: string): Promise<string> {
  const tsc = join(ROOT, "node_modules", "typescript", "bin", "tsc");
  const { stdout } = await exec(binaryOf("node"), [tsc, "-p", config, "--pretty", "false"], { cwd: app })
    .catch((error) => error as { stdout: string });
  return stdout;
}

/** Runs the app's files of a folder, with these endings. */
async function run(where: string, ending: string): Promise<void> {
  const env = {
    MICRO_REGISTRY: "file",
    MICRO_REGISTRY_ADDRESS: await mkdtemp(join(folder, "registry-")),
    // Else tsx would go by the project's, which maps the package's name to its sources.
    TSX_TSCONFIG_PATH: join(app, "tsconfig.json"),
  };
  const at = { cwd: where, env };
  await using memory = spawnOn(runtime, join(where, `memory${ending}`), at);
  assert.deepEqual([await memory.exited, memory.stdout], [0, "Hello memory\n0,1,2\n"], memory.stderr);

  await using edge = spawnOn(runtime, join(where, `edge${ending}`), at);
  assert.deepEqual([await edge.exited, edge.stdout], [0, '{"greeting":"Hello edge"}\n'], edge.stderr);

  await using service = spawnOn(runtime, join(where, `main${ending}`), at);
  await service.ready(/muon: greeter 1\.0\.0/);
  await using client = spawnOn(runtime, join(where, `client${ending}`), at);
  const said = "Hello John\n1\n2\n3\naccepted by 1\nMuonError unimplemented\n";
  assert.deepEqual([await client.exited, client.stdout], [0, said], client.stderr);
  assert.equal(await service.stop("SIGTERM"), 0, service.stderr);
}

describe("the installed package", () => {
  test("is the one from the tarball, with the dependencies that it does not contain", async () => {
    const tree = JSON.parse(await readFile(join(app, "node_modules", ".package-lock.json"), "utf8")).packages;
    assert.match(tree["node_modules/@muon/muon"].resolved, /^file:.*\.tgz$/);
    assert.deepEqual(Object.keys(tree["node_modules/@muon/muon"].dependencies).sort(), [
      "hono",
      "ws",
    ]);
  });

  test("does not start with allow() and without jose", async () => {
    const file = join(app, "guarded.js");
    await writeFile(
      file,
      `import { createService } from "@muon/muon";
      import { allow } from "@muon/muon/os";
      import { Greeter } from "./greeter.ts";
      await createService({ interceptors: [allow("*")] }).handle(Greeter).run();`,
    );
    const env = {
      MICRO_REGISTRY: "memory",
      MUON_KV: "memory:",
      TSX_TSCONFIG_PATH: join(app, "tsconfig.json"),
    };
    await using service = spawnOn(runtime, file, { cwd: app, env });
    assert.equal(await service.exited, 1, service.stderr);
    assert.match(service.stderr, /needs the package jose\. Run: npm install jose/);
  });

  test("names the packages that muon gen and muon proto need", async () => {
    await writeFile(join(app, "described.js"), `console.log('[{"name":"a","proto":"b"}]');`);
    await writeFile(join(app, "old.proto"), "");
    const muon = [
      ...runtime === "deno" ? ["run", "-A", "--quiet"] : [],
      join(app, "node_modules", ".bin", "muon"),
    ];
    const texts = [];
    for (const line of ["gen", "proto described.js --against old.proto"]) {
      await using command = spawnProgram(binaryOf(runtime), {
        args: [...muon, ...line.split(" ")],
        cwd: app,
      });
      const code = await command.exited;
      texts.push(`$ muon ${line}\n${command.stderr}exit ${code}\n`);
    }
    assertGolden("real/missing_packages", texts.join("\n"));
  });

  test("has all that its pages link to", async () => {
    const home = join(app, "node_modules", "@muon", "muon");
    const files = new Set(await readdir(home, { recursive: true }));
    const pages = [...files].filter((file) => /^(?!node_modules).*\.md$|^llms\.txt$/.test(file));
    for (const page of ["README.md", "docs/README.md", "SECURITY.md", "llms.txt"]) {
      assert.ok(pages.includes(page), page);
    }
    assert.ok(files.has("docs/alerts.yml"), "the guide to metrics names this path");
    const dead: string[] = [];
    for (const page of pages) {
      for (const { path } of targetsOf(page, await readFile(join(home, page), "utf8"))) {
        if (!files.has(path)) dead.push(`${page}: ${path}`);
      }
    }
    assert.deepEqual(dead, []);
  });

  // The compiler says the same on every runtime.
  if (runtime === "node") {
    test("is typed: no runtime's types are needed, and a wrong call is an error", async () => {
      assert.equal(await compile(await configure("tsconfig.check.json", { noEmit: true })), "");
    });

    test("lets a library export clients, topics and services with declarations", async () => {
      const options = { declaration: true, emitDeclarationOnly: true, outDir: join(folder, "declarations") };
      assert.equal(await compile(await configure("tsconfig.declarations.json", options, ["library.ts"])), "");
    });

    test("needs no optional package for the types of the OS, the gateway and tests", async () => {
      const entries = ["os", "os/services", "gateway", "testing"];
      await writeFile(
        join(app, "entries.ts"),
        entries.map((entry) => `import "@muon/muon/${entry}";`).join("\n"),
      );
      assert.equal(
        await compile(await configure("tsconfig.entries.json", { noEmit: true }, ["entries.ts"])),
        "",
      );
    });
  }

  test(`runs from the app's own TypeScript on ${runtime}`, () => run(app, ".ts"));

  test("makes a new service that runs and passes its test", async () => {
    const registry = await mkdtemp(join(folder, "registry-"));
    const start = runtime === "deno" ? ["run", "-A", "--quiet"] : [];
    const env = { MICRO_REGISTRY_ADDRESS: registry, TSX_TSCONFIG_PATH: join(app, "tsconfig.json") };
    let cwd = app;
    const muon = (...args: readonly string[]) =>
      exec(binaryOf(runtime), [...start, join(app, "node_modules", ".bin", "muon"), ...args], {
        cwd,
        env: { ...process.env, ...env },
      });
    await muon("new", "shop.hello-world", "--runtime", runtime);
    const where = join(app, "shop.hello-world");
    await using service = spawnOn(runtime, join(where, "main.ts"), { cwd: where, env });
    await service.ready(/muon: shop\.hello-world 0\.1\.0/);
    assert.equal((await muon("list")).stdout, "", "the project has a namespace");
    cwd = where;
    assert.equal((await muon("list")).stdout, "shop.hello-world\n");
    const { stdout } = await muon("call", "shop.hello-world", "hello", "name=John");
    assert.equal(stdout, `{"greeting":"Hello John"}\n`);
    const { file, args, env: own } = testCommand(runtime, [join(where, "main_test.ts")], {
      report: join(folder, "report.xml"),
      timeout: 30_000,
    });
    await exec(file, args, { cwd: where, env: { ...process.env, ...own, ...env } });
  });

  test("serves the page of muon web from its own files", async () => {
    const env = { MICRO_REGISTRY_ADDRESS: await mkdtemp(join(folder, "registry-")) };
    const args = ["web", "--web_address", "127.0.0.1:0", "--json"];
    await using web = spawnOn(runtime, join(app, "node_modules", ".bin", "muon"), { args, cwd: app, env });
    await web.ready(/"url"/);
    const script = await (await askDashboard(web, "/main.js")).text();
    assert.match(script, /muon/);
    assert.doesNotMatch(script, /from"\/packages/);
    assert.equal((await askDashboard(web, "/preact.js")).status, 404);
  });

  test("starts muon by the package's name", async () => {
    const [file, ...args] = {
      deno: [binaryOf("deno"), "run", "-A", "npm:@muon/muon"],
      bun: [binaryOf("bun"), "x", "--bun", "--no-install", "@muon/muon"],
      node: ["npx", "--offline", "@muon/muon"],
    }[runtime];
    const env = { ...process.env, PATH: `${dirname(binaryOf("node"))}:${process.env.PATH}` };
    const { stdout } = await exec(file!, [...args, "list", "--json", "--registry=memory"], { cwd: app, env });
    assert.equal(stdout, "[]\n");
  });

  if (runtime === "bun") {
    test("becomes one binary that calls a service and serves the page", async () => {
      const guide = await readFile(join(ROOT, "docs", "reference", "cli.md"), "utf8");
      await exec(binaryOf("bun"), /^bun (build --compile .*)$/m.exec(guide)![1]!.split(" "), { cwd: app });
      const env = { MICRO_REGISTRY_ADDRESS: await mkdtemp(join(folder, "registry-")) };
      await using service = spawnOn(runtime, join(app, "main.ts"), { cwd: app, env });
      await service.ready(/muon: greeter/);
      const muon = (...args: string[]) => spawnProgram(join(app, "muon"), { args, cwd: folder, env });
      await using call = muon("call", "greeter", "hello", "name=John");
      assert.deepEqual([await call.exited, call.stdout], [0, `{"greeting":"Hello John"}\n`], call.stderr);
      await using created = muon("new", "hello", "--json");
      assert.equal(await created.exited, 0);
      assertGolden("real/new_by_binary", `$ muon new hello --json\n${created.stderr}${created.stdout}`);
      await using web = muon("web", "--web_address", "127.0.0.1:0", "--json");
      await web.ready(/"url"/);
      const script = await (await askDashboard(web, "/main.js")).text();
      const [, imported] = /from"\.(\/\w+\.js)"/.exec(script);
      assert.match(await (await askDashboard(web, imported)).text(), /export\{/);
    });
  }

  test("a plugin set in code overrides environment variables", async () => {
    const at = { cwd: app, env: { MICRO_REGISTRY: "consul", TSX_TSCONFIG_PATH: join(app, "tsconfig.json") } };
    await using program = spawnOn(runtime, join(app, "plugin.ts"), at);
    assert.deepEqual([await program.exited, program.stdout], [0, "shelf\n"], program.stderr);
    assert.match(program.stderr, /the option registry \("shelf"\) overrides MICRO_REGISTRY \("consul"\)/);
  });
});

test("an app with reflect-metadata runs, in the legacy dialect", async () => {
  const where = join(app, "reflect");
  const compilerOptions = { experimentalDecorators: true, emitDecoratorMetadata: true };
  await writeFile(
    join(where, "deno.json"),
    JSON.stringify({ nodeModulesDir: "manual", lock: false, compilerOptions }),
  );
  const config = await configure("reflect/tsconfig.json", compilerOptions, ["main.ts"]);
  assert.equal(await compile(config), "");
  // tsx does not note types: on Node it is what tsc made that runs.
  const file = join(where, runtime === "node" ? "main.js" : "main.ts");
  await using program = spawnOn(runtime, file, { cwd: where });
  const said = "Hello John, by reflection\nObject\n";
  assert.deepEqual([await program.exited, program.stdout], [0, said], program.stderr);
});

// What tsc made is plain JavaScript, the same for every runtime; it is Node that cannot run the source itself.
if (runtime === "node") {
  test("muon on a Node that is too old says so", async () => {
    const old = `Object.defineProperty(process,"versions",{value:{...process.versions,node:"20.19.0"}})`;
    const args = [`--import=data:text/javascript,${old}`, join(app, "node_modules", ".bin", "muon"), "list"];
    await using command = spawnProgram(binaryOf("node"), { args, cwd: app });
    assert.equal(await command.exited, 2);
    assertGolden("real/old_node", `$ muon list\n${command.stderr.replace(app, "/app")}exit 2\n`);
  });

  describe("the app compiled by tsc", () => {
    const dialects: Readonly<Record<string, Readonly<Record<string, boolean>>>> = {
      standard: {},
      legacy: { experimentalDecorators: true },
    };
    for (const [dialect, options] of Object.entries(dialects)) {
      test(`in the ${dialect} dialect`, async () => {
        const out = join(app, dialect);
        assert.equal(
          await compile(await configure(`tsconfig.${dialect}.json`, { ...options, outDir: out })),
          "",
        );
        assert.match(
          await readFile(join(out, "greeter.js"), "utf8"),
          dialect === "legacy" ? /__decorate/ : /__esDecorate/,
        );
        await run(out, ".js");
      });
    }
  });
}

/** Requests a path of a running `muon web --json`, with the token of its link. */
function askDashboard({ stdout }, path) {
  const { url, link } = JSON.parse(stdout);
  return fetch(url + path, {
    headers: { authorization: `Bearer ${new URL(link).searchParams.get("token")}` },
  });
}
