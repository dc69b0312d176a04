/**
 * The machine's files.
 *
 * @module
 */

import process from "node:process";
import type { FileInfo, Files, FollowsLinks } from "../../runtime/base/system/platform.ts";
import { absolute, unlessExists, unlessMissing, watchPath } from "./paths.ts";

/** Looked up at each use: the built package loads this file on Deno, too, which starts faster without `node:fs`. */
function fs(): typeof import("node:fs/promises") {
  return process.getBuiltinModule("node:fs").promises;
}

/** The machine's file system on Node and Bun. Deno has `adapters/deno/files.ts`. */
export const machineFiles: Files & FollowsLinks = {
  async read(path) {
    const bytes = await unlessMissing(fs().readFile(path));
    return bytes && new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
  },

  async writeAtomic(path, data, options = {}) {
    const beside = `${path}.${crypto.randomUUID()}.tmp`;
    try {
      // "wx": fails if a file or link with this name exists.
      const file = await fs().open(beside, "wx", options.mode ?? 0o666);
      try {
        await file.writeFile(data);
        // The umask may have removed requested bits.
        if (options.mode !== undefined) await file.chmod(options.mode);
      } finally {
        await file.close();
      }
      if (options.keep === true) {
        await unlessExists(fs().link(beside, path));
        await fs().rm(beside);
      } else await fs().rename(beside, path);
    } catch (error) {
      await fs().rm(beside, { force: true });
      throw error;
    }
  },

  async list(path) {
    return await unlessMissing(fs().readdir(path)) ?? [];
  },

  stat: async (path) => infoOf(await unlessMissing(fs().lstat(path))),
  statTarget: async (path) => infoOf(await unlessMissing(fs().stat(path))),

  absolute,
  async makeDirectory(path, options = {}) {
    await fs().mkdir(path, { recursive: true, mode: options.mode ?? 0o777 });
  },

  async remove(path) {
    await fs().rm(path, { force: true });
  },

  watch: watchPath,
};

function infoOf(found: import("node:fs").Stats | undefined): FileInfo | undefined {
  return found && {
    size: found.size,
    modified: found.mtimeMs,
    mode: found.mode & 0o7777,
    owner: found.uid,
    // The inode number alone is not enough: the system soon reuses that of a deleted file.
    identity: `${found.ino} ${found.birthtimeMs}`,
    kind: found.isFile() ? "file" : found.isDirectory() ? "directory" : "other",
  };
}
