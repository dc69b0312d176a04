/**
 * The files of fixtures: lines of JSON. The first says when the data was written, and the others are the data.
 *
 * @module
 */

import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { ROOT } from "../../../tools/runtimes.ts";
import type { Kept } from "./part.ts";
import { type ReleaseName, RELEASES } from "./release.ts";

/** What a release has stored. */
export interface Fixture {
  /** When it was written, in ms since the epoch. */
  readonly written: number;
  readonly kept: Kept;
  /** The dump of an engine, or the lines of a backup. */
  readonly records: readonly unknown[];
}

function pathOf(release: ReleaseName, name: string): string {
  return join(ROOT, "tests/releases/stored", release, `${name}.jsonl`);
}

/** Returns a release, and all later ones. */
export function releasesSince(first: ReleaseName = RELEASES[0]): readonly ReleaseName[] {
  return RELEASES.slice(RELEASES.indexOf(first));
}

/** Reads the fixture of a sample. */
export async function readFixture(release: ReleaseName, name: string): Promise<Fixture> {
  const text = await readFile(pathOf(release, name), "utf8");
  const [{ written, kept }, ...records] = text.trimEnd().split("\n").map((line) => JSON.parse(line));
  return { written, kept, records };
}

/** Writes the fixture of a sample. */
export async function writeFixture(
  release: ReleaseName,
  name: string,
  { records, ...head }: Fixture,
): Promise<void> {
  const path = pathOf(release, name);
  await mkdir(dirname(path), { recursive: true });
  await writeFile(path, [head, ...records].map((line) => `${JSON.stringify(line)}\n`).join(""));
}
