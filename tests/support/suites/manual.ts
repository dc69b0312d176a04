/**
 * Runs the snippets of a manual against the current source. Each block of TypeScript runs on this runtime, and must print
 * the block of text that follows it. A block that begins with `// name.ts` is a file, and a page's files are in one
 * folder: `main.ts` is loaded, `name_test.ts` runs as a test, and the others are there to be imported. The types are
 * checked once, on Deno.
 *
 * @module
 */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { after, before, test } from "node:test";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { filesIn, pathsIn } from "../../../tools/files.ts";
import { binaryOf, currentRuntime, ROOT } from "../../../tools/runtimes.ts";
import { runMuon } from "../run_muon.ts";
import { blocksOf, type Snippet, snippetsOf } from "../snippets.ts";
import { typeErrors } from "../type_errors.ts";

interface Page {
  readonly name: string;
  readonly folder: string;
  readonly text: string;
  readonly snippets: readonly { readonly snippet: Snippet; readonly path: string }[];
}

/** Returns the texts of the README and of `docs/` in a checkout, by their paths. */
export async function manualIn(root: string): Promise<Map<string, string>> {
  const docs = (await pathsIn(join(root, "docs"))).filter((name) => name.endsWith(".md"));
  const names = ["README.md", ...docs.map((name) => `docs/${name}`)];
  return new Map(
    await Array.fromAsync(names, async (name) => [name, await readFile(join(root, name), "utf8")] as const),
  );
}

/** Generates the code of a page's `.proto` files, which its snippets import. */
async function generate({ folder, text }: Page): Promise<void> {
  for (const { path, code } of blocksOf(text)) {
    if (!path?.endsWith(".proto")) continue;
    const file = join(folder, path);
    await mkdir(dirname(file), { recursive: true });
    await writeFile(file, code);
    const generated = await runMuon(["gen", dirname(file)]);
    assert.equal(generated.code, 0, generated.text);
  }
}

/** Runs a module and gives what it printed. */
async function run(path: string): Promise<string> {
  let printed = "";
  const { log } = console;
  console.log = (...values: unknown[]) => {
    const shown = values.find((value) => typeof value === "object" && value !== null);
    if (shown !== undefined) {
      throw new TypeError("A snippet prints texts and numbers: each runtime shows an object in its own way");
    }
    printed += `${values.map(String).join(" ")}\n`;
  };
  try {
    await import(pathToFileURL(path).href);
  } finally {
    console.log = log;
  }
  return printed;
}

/**
 * Adds the tests of a manual to the current suite.
 *
 * @param scratch A new folder for the snippets. It must be inside the checkout, so that they find the package as a
 *   reader's files do. Any further files in it are tested, too.
 */
export function testSnippets(manual: ReadonlyMap<string, string>, scratch: string): void {
  // The tutorial needs a project, and has a test of its own.
  const pages = [...manual].filter(([name]) => name !== "docs/tutorial.md").map(([name, text]): Page => {
    const folder = join(scratch, name.replaceAll(/\W/g, "_"));
    const snippets = snippetsOf(text).map((snippet) => ({
      snippet,
      path: join(folder, snippet.file ?? `line_${snippet.line}.ts`),
    }));
    return { name, folder, text, snippets };
  });
  const { TMPDIR } = process.env;
  let directory: string;

  before(async () => {
    // What a snippet leaves to the defaults must not meet what runs on this machine.
    directory = await mkdtemp(join(tmpdir(), "muon-docs-"));
    process.env.MICRO_REGISTRY_ADDRESS = directory;
    // Nor must what it makes stay behind.
    process.env.TMPDIR = directory;
    for (const { snippet, path } of pages.flatMap(({ snippets }) => snippets)) {
      await mkdir(dirname(path), { recursive: true });
      await writeFile(path, snippet.code);
    }
    for (const page of pages) await generate(page);
  });
  after(async () => {
    if (TMPDIR === undefined) delete process.env.TMPDIR;
    else process.env.TMPDIR = TMPDIR;
    await rm(scratch, { recursive: true, force: true });
    await rm(directory, { recursive: true, force: true });
  });

  for (const { name, snippets } of pages) {
    if (snippets.length === 0) continue;
    test(`${name}: the snippets run`, async () => {
      const paths = snippets.map(({ path }) => path);
      assert.equal(new Set(paths).size, paths.length, "no two blocks have one name");
      for (const { snippet: { line, file, output }, path } of snippets) {
        if (file !== undefined && file !== "main.ts") continue;
        const printed = await run(path).catch((error) => {
          throw new Error(`${name}:${line} fails: ${error instanceof Error ? error.stack : error}`);
        });
        if (output !== undefined) assert.equal(printed, output, `${name}:${line} prints`);
      }
    });
  }

  test("the files of tests on the pages pass", async () => {
    const runner = [
      join(ROOT, "tools", "test", "main.ts"),
      "--ci",
      "--root",
      scratch,
      "--runtime",
      currentRuntime(),
    ];
    await promisify(execFile)(binaryOf("deno"), ["run", "-A", "--no-check", "--quiet", ...runner], {
      env: { ...process.env, NO_COLOR: "1" },
    }).catch(({ stdout, stderr }) => assert.fail(`${stdout}${stderr}`));
  });

  if (currentRuntime() === "deno") {
    test("the snippets' types hold", async () => {
      const paths = (await filesIn(scratch)).filter((path) => path.endsWith(".ts"));
      assert.ok(paths.length > 0);
      const config = join(scratch, "tsconfig.snippets.json");
      await writeFile(
        config,
        JSON.stringify({ extends: join(ROOT, "tsconfig.json"), include: [], files: paths }),
      );
      assert.equal(await typeErrors(config), "");
    });
  }
}
