/** The built package, as somebody who installed it has it: its content, its types, and that it runs. */
// test: installs
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { cp, mkdtemp, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { assertSize } from "../../tests/releases/sizes.ts";
import { spawnOn } from "../../tests/support/processes.ts";
import { builtPackage } from "../../tests/support/package.ts";
import { binaryOf, currentRuntime, ROOT } from "../runtimes.ts";
import { NEEDS_POSIX } from "../../tests/support/systems.ts";

const CONSUMER = `
import { connect, createService, Method, Service } from "@muon/muon";
import * as conformance from "@muon/muon/conformance/registry";
import { z } from "zod";

@Service("greeter")
class Greeter {
  @Method({ input: z.object({ name: z.string() }), output: z.object({ greeting: z.string() }) })
  hello({ name }: { name: string }) {
    return { greeting: "Hello " + name };
  }
}

const memory = { registry: "memory", broker: "memory", transport: "memory" } as const;
const service = createService(memory).handle(Greeter);
await service.start();
const mesh = await connect(memory);
const reply = await mesh.client<Greeter>("greeter").hello({ name: "John" });
console.log(reply.greeting);
// @ts-expect-error A wrong input is an error of types in the built package too.
void (() => mesh.client<Greeter>("greeter").hello({ nam: "John" }));
await mesh[Symbol.asyncDispose]();
await service.stop();
console.log(Object.values(conformance).every((suite) => typeof suite === "function"));
`;

/** Programs that export values without writing their types. Each loads only the entries that it imports. */
const INFERRING = {
  "service.ts": `
import { type Context, type Input, Method, Service, type Throws } from "@muon/muon";
import { z } from "zod";

const Settings = z.object({ theme: z.string().default("light") });
const errors = { Gone: { status: "not_found" } } as const;

@Service("users")
export class Users {
  @Method({ input: Settings, output: Settings, errors })
  save(settings: Input<typeof Settings>, _: Context & Throws<typeof errors>) {
    return settings;
  }
}
export const save = (ctx: Context) => ctx.client<Users>("users").save({});
`,
  "page.ts": `
import { createClient } from "@muon/muon/browser";
import { createQueries } from "@muon/muon/query";

const users = createQueries("users", createClient<{ get(id: string): string }>("users", { url: "/" }));
export const query = (id: string) => users.get.queryOptions(id);
export const mutation = () => users.get.mutationOptions();
`,
  "contract.ts": `
import { contract } from "@muon/muon/contract";
import { z } from "zod";

export const Users = contract("users", { get: { input: z.string(), output: z.date() } });
export const { endpoints } = Users;
`,
  "edge.ts": `
import type { Context } from "@muon/muon/edge";
import { kv } from "@muon/muon/os";
import etcd from "@muon/muon/registry/etcd";
import { z } from "zod";

export const names = kv("names", z.string());
export const { open } = names;
export const registry = etcd;
export const entry = (ctx: Context) => ctx.use(names).entry("1");
`,
};

/** Prints the errors that are created and the modules of Node that are looked up while muon loads. */
const LOAD = `
import process from "node:process";
const { getBuiltinModule } = process;
const found = { errors: [], modules: [] };
process.getBuiltinModule = (name) => (found.modules.push(name), getBuiltinModule(name));
globalThis.Error = new Proxy(Error, {
  construct: (target, args, type) => (found.errors.push(args[0]), Reflect.construct(target, args, type)),
});
await (await import("@muon/muon")).system();
console.log(JSON.stringify(found));
`;

const exec = promisify(execFile);

describe("the built package", () => {
  let folder: string;
  let home: string;

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), "muon-build-"));
    home = join(folder, "node_modules", "@muon", "muon");
    await cp((await builtPackage()).home, home, { recursive: true });
    for (const name of ["hono", "ws", "zod", "typescript"]) {
      await symlink(join(ROOT, "node_modules", name), join(folder, "node_modules", name), "junction");
    }
    await writeFile(join(folder, "package.json"), `{ "type": "module" }`);
    await writeFile(join(folder, "consumer.ts"), CONSUMER);
    const compilerOptions = {
      target: "es2023",
      module: "nodenext",
      lib: ["es2023", "esnext.disposable", "esnext.decorators", "dom", "dom.asynciterable"],
      types: [],
      strict: true,
      skipLibCheck: false,
    };
    await writeFile(
      join(folder, "tsconfig.json"),
      JSON.stringify({ compilerOptions, files: ["consumer.ts"] }),
    );
  });
  after(() => rm(folder, { recursive: true, force: true }));

  test("holds what is published and nothing else", { skip: NEEDS_POSIX }, async () => {
    const { tarball } = await builtPackage();
    const { stdout } = await exec("npm", ["pack", "--dry-run", "--json", tarball], { cwd: home });
    const [{ files, unpackedSize }] = JSON.parse(stdout) as [
      { files: { path: string }[]; unpackedSize: number },
    ];
    assertSize("package: bytes", unpackedSize);
    assertSize("package: files", files.length);
    const paths = files.map(({ path }) => path);
    for (
      const path of ["package.json", "README.md", "LICENSE", "CHANGELOG.md", "dist/mod.js", "dist/mod.d.ts"]
    ) {
      assert.ok(paths.includes(path), `${path} is published`);
    }
    const strange = paths.filter((path) =>
      /_test\.|(?<!\.d)\.ts$|\.(map|mts)$|tsconfig|node_modules/.test(path)
    );
    assert.deepEqual(strange, []);
  });

  test("imports no package that it bundles, because an install lacks these", async () => {
    const files = (await readdir(join(home, "dist"), { recursive: true })).filter((name) =>
      name.endsWith(".js")
    );
    for (const file of files) {
      const code = await readFile(join(home, "dist", file), "utf8");
      assert.ok(!/(from|import) ?"cbor-x/.test(code), file);
    }
  });

  test("gives browsers none of the built-ins that only the newest have", async () => {
    const newest =
      /\.(getOrInsert(Computed)?|toBase64|fromBase64|fromHex|toHex)\(|Promise\.try|RegExp\.escape|Error\.isError|Iterator\.concat/;
    for (
      const file of ["web/client/mod", "web/client/queries", "web/client/sockets", "decorators/contract"]
    ) {
      const code = await readFile(join(home, "dist", `${file}.js`), "utf8");
      assert.equal(newest.exec(code)?.[0], undefined, file);
    }
  });

  test("has the same files for an install without a build as the checkout", async () => {
    const unbuilt = async (dist: string) => {
      const names = (await readdir(dist, { recursive: true })).filter((name) => /\.m[jt]s$/.test(name))
        .sort();
      return await Promise.all(names.map(async (name) => [name, await readFile(join(dist, name), "utf8")]));
    };
    assert.deepEqual(
      await unbuilt(join(ROOT, "dist")),
      await unbuilt(join(home, "dist")),
      "run deno task build",
    );
  });

  test("loads few files and bytes when it is imported, none of which Bun has to transpile", async () => {
    const loaded = new Set([join(home, "dist", "mod.js")]);
    let bytes = 0;
    for (const file of loaded) {
      const code = await readFile(file, "utf8");
      assert.ok(code.startsWith("// @bun\n"), `${file} has a character that is not ASCII`);
      bytes += code.length;
      const imports = code.matchAll(/(?:^import|\sfrom) "(\.[^"]+\.js)";$/gm);
      for (const [, path] of imports) loaded.add(join(dirname(file), path!));
    }
    assertSize("package: files that mod.js loads", loaded.size);
    assertSize("package: bytes that mod.js loads", bytes);
  });

  test("creates no error and looks up no node:fs while it loads on Deno, where both delay the start", async () => {
    await writeFile(join(folder, "load.js"), LOAD);
    const { stdout } = await exec(binaryOf("deno"), ["run", "-A", "--quiet", "load.js"], { cwd: folder });
    assert.deepEqual(JSON.parse(stdout), { errors: [], modules: [] });
  });

  test("lets programs and the examples emit declarations", async () => {
    const programs = Object.keys(INFERRING).map((name) => [name]);
    for (const [name, source] of Object.entries(INFERRING)) await writeFile(join(folder, name), source);
    await symlink(join(ROOT, "node_modules", "@types"), join(folder, "node_modules", "@types"), "junction");
    // The other examples have a tsconfig.json of their own.
    const examples = (await readdir(join(ROOT, "examples")))
      .filter((name) => !existsSync(join(ROOT, "examples", name, "tsconfig.json")));
    for (const name of examples) {
      await cp(join(ROOT, "examples", name), join(folder, "examples", name), { recursive: true });
    }
    const sources = (await readdir(join(folder, "examples"), { recursive: true }))
      .filter((file) => /(?<!_test)\.ts$/.test(file)).map((file) => join("examples", file));
    for (const files of [...programs, sources]) {
      const compiled = await exec(binaryOf("node"), [
        join(ROOT, "node_modules", "typescript", "bin", "tsc"),
        ...[
          "--ignoreConfig",
          "--declaration",
          "--emitDeclarationOnly",
          "--outDir",
          "declarations",
          "--strict",
        ],
        ...["--skipLibCheck", "--allowImportingTsExtensions", "--module", "nodenext", "--target", "es2023"],
        ...["--lib", "esnext,dom", "--types", files === sources ? "node" : "", "--pretty", "false", ...files],
      ], { cwd: folder }).catch((error) => error as { stdout: string });
      assert.equal(compiled.stdout, "");
    }
  });

  test("is typed and runs on this runtime", async () => {
    const compiled = await exec(binaryOf("node"), [
      join(ROOT, "node_modules", "typescript", "bin", "tsc"),
      ...["-p", folder, "--pretty", "false"],
    ]).catch((error) => error as { stdout: string });
    assert.equal(compiled.stdout, "");
    await using consumer = spawnOn(currentRuntime(), join(folder, "consumer.js"), { cwd: folder });
    const code = await consumer.exited;
    assert.deepEqual([consumer.stdout, code], ["Hello John\ntrue\n", 0], consumer.stderr);
  });
});
