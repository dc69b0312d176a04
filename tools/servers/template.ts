/**
 * Creates the first files of a server only once in a run of the tests.
 *
 * @module
 */

import { execFileSync } from "node:child_process";
import { hash, randomUUID } from "node:crypto";
import { existsSync, renameSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";

/**
 * Lets `create` make the folder `data`, or copies what it has made for an earlier server of this run.
 *
 * @param program The server's path. Other builds of a server get other files.
 */
export function createOrCopy(program: string, data: string, create: () => void): void {
  const shared = process.env.MUON_TEST_SHARED;
  if (shared === undefined) return create();
  const template = join(shared, `.data-${hash("sha1", program)}`);
  if (existsSync(template)) return copy(template, data);
  create();
  // Other processes must not see half a folder.
  const draft = join(shared, randomUUID());
  copy(data, draft);
  try {
    renameSync(draft, template);
  } catch (error) {
    // Another process was faster.
    if (!existsSync(template)) throw error;
  }
}

/** Unlike `cpSync`, this keeps the owners of the files. */
function copy(from: string, to: string): void {
  execFileSync("cp", ["-a", from, to]);
}
