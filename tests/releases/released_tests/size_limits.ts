/**
 * Gives the size tests of a release the same limits as the current tests have.
 *
 * @module
 */

import { copyFile, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { ROOT } from "../../../tools/runtimes.ts";
import { sizeLimit, SIZES_FILE } from "../sizes.ts";

/** The one limit that a test of 1fa12b9b has as a number. Later releases read `sizes.json`, and need no such entry. */
const FIXED = { file: "toolkit/dashboard/page_test.ts", text: "< 44_000", size: "dashboard: gzipped bytes" };

/**
 * Writes the limits into the folder of a release. Its own `sizes.json` has the sizes of the release before it.
 *
 * @throws {Error} If the release does not have the fixed limit.
 */
export async function writeSizeLimits(release: string): Promise<void> {
  await copyFile(join(ROOT, SIZES_FILE), join(release, SIZES_FILE));
  const path = join(release, FIXED.file);
  const source = await readFile(path, "utf8");
  if (!source.includes(FIXED.text)) {
    throw new Error(`${FIXED.file} has no fixed limit any more. Remove FIXED from size_limits.ts.`);
  }
  await writeFile(path, source.replace(FIXED.text, `<= ${sizeLimit(FIXED.size)}`));
}
