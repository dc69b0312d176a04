/** The API reference of a small package. */
// test: once
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, readFile, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { promisify } from "node:util";
import { pathsIn } from "../files.ts";
import { binaryOf, ROOT } from "../runtimes.ts";
import { installTools } from "./install.ts";

const TOOLS = join(ROOT, "tools", "site");
const FILES = {
  "package.json": JSON.stringify({ name: "@acme/shop", type: "module" }),
  "deno.json": JSON.stringify({
    name: "@acme/shop",
    exports: {
      ".": "./mod.ts",
      "./os": "./os.ts",
      "./inferred": "./inferred.ts",
      "./inferred/os": "./more.ts",
    },
  }),
  "tsconfig.json": JSON.stringify({
    compilerOptions: {
      module: "nodenext",
      lib: ["es5"],
      types: [],
      allowImportingTsExtensions: true,
    },
  }),
  "types.ts": `
    /** Has a description. */
    export interface Described { a: 1 }
    export interface Undescribed { b: 1 }
    export interface Renamed { c: 1 }
    export interface Shared { d: 1 }
    export interface Hidden { e: 1 }
    export interface Old { f: 1 }`,
  "namesake.ts": "export interface Hidden { other: 1 }",
  "mod.ts": `
    import type * as types from "./types.ts";
    export function run(a: types.Described, b: types.Undescribed, c: types.Renamed, e: types.Hidden) {}`,
  "os.ts": `
    import type { Shared } from "./types.ts";
    export function open(d: Shared) {}`,
  "inferred.ts": `
    export type { Described, Renamed as NewName, Shared } from "./types.ts";
    export type { Hidden } from "./namesake.ts";`,
  "more.ts": 'export type { Shared, Undescribed } from "./types.ts";',
};

describe("the page of a type that only a signature names", () => {
  let root: string;

  async function pageOf(name: string): Promise<string> {
    const paths = await pathsIn(join(root, "api"));
    return await readFile(
      join(root, "api", paths.find((path) => path.endsWith(`/${name}.md`))),
      "utf8",
    );
  }

  before(async () => {
    root = await realpath(await mkdtemp(join(tmpdir(), "muon-api-")));
    for (const [path, text] of Object.entries(FILES)) {
      await mkdir(dirname(join(root, path)), { recursive: true });
      await writeFile(join(root, path), text);
    }
    await installTools(TOOLS);
    await promisify(execFile)(binaryOf("node"), [
      join(TOOLS, "api.js"),
      root,
      join(root, "api"),
    ], { cwd: root });
  }, { timeout: 600_000 });

  after(() => rm(root, { recursive: true, force: true }));

  test("shows its import after its description", async () => {
    assert.match(
      await pageOf("Described"),
      /Has a description\.\n\n```ts\nimport type { Described } from "@acme\/shop\/inferred";\n```/,
    );
  });

  test("shows its import if it has no description", async () => {
    assert.match(
      await pageOf("Undescribed"),
      /import type { Undescribed } from "@acme\/shop\/inferred\/os";/,
    );
  });

  test("imports the name that the entry point gives it", async () => {
    assert.match(
      await pageOf("Renamed"),
      /import type { NewName } from "@acme\/shop\/inferred";/,
    );
  });

  test("prefers the companion of the entry point that uses it", async () => {
    assert.match(
      await pageOf("Shared"),
      /import type { Shared } from "@acme\/shop\/inferred\/os";/,
    );
  });

  test("does not offer another type of the same name", async () => {
    const page = await pageOf("Hidden");
    assert.doesNotMatch(page, /import type/);
    assert.match(page, /No entry point exports this type\./);
  });
});
