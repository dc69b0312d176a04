/**
 * Puts the current source into a copy of a release, so that the release's tests import it without being edited.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { existsSync } from "node:fs";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { pathsIn } from "../files.ts";
import { type Change, restorePrivateNames } from "./private_names.ts";

/** The tests, and what they run and expect. Snippets in the manual and examples are programs of the release, too. */
const OF_TESTS =
  /_test\.ts$|\.md$|^(bench|docs|examples|tests|tools|testing\/conformance|toolkit\/cli\/golden)\//;

/** Whether a file belongs to the tests, and not to the source that they test. */
export function isOfTests(path: string): boolean {
  return OF_TESTS.test(path);
}

/** Returns the source files that users can import or run. */
export async function entriesIn(root: string): Promise<ReadonlySet<string>> {
  const config = await readFile(join(root, "deno.json"), "utf8");
  const { exports }: { exports: Record<string, string> } = JSON.parse(config.replace(/^\s*\/\/.*$/gm, ""));
  return new Set([...Object.values(exports).map((path) => path.slice("./".length)), "toolkit/cli/main.ts"]);
}

/**
 * Replaces the source in the folder of a release with the source of a checkout.
 *
 * @returns The private exports that the checkout no longer has. The tests get the release's own code for these.
 */
export async function replaceSource(release: string, checkout: string): Promise<string[]> {
  const entries = await entriesIn(release);
  const changes: Change[] = [];
  for (const path of new Set([...await pathsIn(release), ...await pathsIn(checkout)])) {
    // `pathsIn` takes a link to a folder for a file.
    if (isOfTests(path) || /^(node_modules|dist|\.git)$/.test(path)) continue;
    const target = join(release, path);
    const [before, after] = await Promise.all([contentOf(target), contentOf(join(checkout, path))]);
    if (before.equals(after)) continue;
    await mkdir(dirname(target), { recursive: true });
    await writeFile(target, after);
    if (/(?<!\.d)\.ts$/.test(path) && !entries.has(path)) {
      changes.push({ path, before: before.toString(), after: after.toString() });
    }
  }
  return await restorePrivateNames(release, changes);
}

async function contentOf(file: string): Promise<Buffer> {
  return existsSync(file) ? await readFile(file) : Buffer.alloc(0);
}
