/**
 * The machine's files.
 *
 * @module
 */

import process from "node:process";
import type { FileInfo, Files } from "../../runtime/system/platform.ts";
import { absolute, unlessExists, unlessMissing, watchPath } from "./paths.ts";

// Not a static import: in a bundled program, that would load the module at startup, even on Deno, which does not need
// it.
const { link, lstat, mkdir, open, readdir, readFile, rename, rm } =
  process.getBuiltinModule("node:fs").promises;

/** The machine's file system on Node and Bun. Deno has `adapters/deno/files.ts`. */
export const machineFiles: Files = {
  async read(path) {
    const bytes = await unlessMissing(readFile(path));
    return bytes && new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
  },

  async writeAtomic(path, data, options = {}) {
    const beside = `${path}.${crypto.randomUUID()}.tmp`;
    try {
      // "wx": fails if a file or link with this name exists.
      const file = await open(beside, "wx", options.mode ?? 0o666);
      try {
        await file.writeFile(data);
        // The umask may have removed requested bits.
        if (options.mode !== undefined) await file.chmod(options.mode);
      } finally {
        await file.close();
      }
      if (options.keep === true) {
        await unlessExists(link(beside, path));
        await rm(beside);
      } else await rename(beside, path);
    } catch (error) {
      await rm(beside, { force: true });
      throw error;
    }
  },

  async list(path) {
    return await unlessMissing(readdir(path)) ?? [];
  },

  async stat(path): Promise<FileInfo | undefined> {
    const found = await unlessMissing(lstat(path));
    return found && {
      size: found.size,
      modified: found.mtimeMs,
      mode: found.mode & 0o7777,
      owner: found.uid,
      // The inode number alone is not enough: the system soon reuses that of a deleted file.
      identity: `${found.ino} ${found.birthtimeMs}`,
      kind: found.isFile() ? "file" : found.isDirectory() ? "directory" : "other",
    };
  },

  absolute,
  async makeDirectory(path, options = {}) {
    await mkdir(path, { recursive: true, mode: options.mode ?? 0o777 });
  },

  async remove(path) {
    await rm(path, { force: true });
  },

  watch: watchPath,
};
