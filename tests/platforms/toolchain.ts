/**
 * Projects that have the packed package, the tools under test, and none of the optional packages.
 *
 * @module
 */

import { mkdir, readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import manifest from "../../package.json" with { type: "json" };
import { ROOT } from "../../tools/runtimes.ts";
import { builtPackage } from "../support/package.ts";
import { Project } from "../support/project.ts";
import { blocksOf } from "../support/snippets.ts";

/** What the greeter's client prints. */
export const GREETING = "Hello John\n1\n2\n3\npublished, accepted by 1\n";

/** `ws` uses its native addon only for messages of 48 bytes or more. */
export const LONG_NAME = "John".repeat(100);

/** Returns a project with the files of the greeter, in which npm has installed muon and some packages. */
export async function projectWith(packages: readonly string[]): Promise<Project> {
  const project = await Project.of("greeter");
  const pinned = (["zod", "@types/node"] as const).map((name) => `${name}@${manifest.devDependencies[name]}`);
  await project.sh(`npm install "${(await builtPackage()).tarball}" ${[...pinned, ...packages].join(" ")}`);
  return project;
}

/** Writes files by their paths in a project, with their folders. */
export async function writeFiles(project: Project, files: Readonly<Record<string, string>>): Promise<void> {
  for (const [path, text] of Object.entries(files)) {
    await mkdir(dirname(join(project.folder, path)), { recursive: true });
    await project.write(path, text);
  }
}

/** Returns the code blocks of a guide that name a file, by their paths. */
export async function filesOf(guide: string): Promise<Record<string, string>> {
  const blocks = blocksOf(await readFile(join(ROOT, "docs", "guides", guide), "utf8"));
  return Object.fromEntries(blocks.flatMap(({ path, code }) => path === undefined ? [] : [[path, code]]));
}
