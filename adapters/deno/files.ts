/**
 * The machine's files through Deno's own functions, as loading `node:fs` would slow down the start.
 *
 * @module
 */

import type { FileInfo, Files, FollowsLinks } from "../../runtime/base/system/platform.ts";
import { absolute, unlessExists, unlessMissing, watchPath } from "../machine/paths.ts";

/** The machine's file system on Deno. */
export const denoFiles: Files & FollowsLinks = {
  async read(path) {
    return await unlessMissing(Deno.readFile(path));
  },

  async writeAtomic(path, data, options = {}) {
    const beside = `${path}.${crypto.randomUUID()}.tmp`;
    try {
      // Fails if a file or link with this name exists.
      await Deno.writeFile(beside, data, { createNew: true, mode: options.mode ?? 0o666 });
      // The umask may have removed requested bits.
      if (options.mode !== undefined) await Deno.chmod(beside, options.mode);
      if (options.keep === true) {
        await unlessExists(Deno.link(beside, path));
        await Deno.remove(beside);
      } else await Deno.rename(beside, path);
    } catch (error) {
      await unlessMissing(Deno.remove(beside));
      throw error;
    }
  },

  async list(path) {
    const names: string[] = [];
    await unlessMissing((async () => {
      for await (const { name } of Deno.readDir(path)) names.push(name);
    })());
    return names;
  },

  stat: async (path) => infoOf(await unlessMissing(Deno.lstat(path))),
  statTarget: async (path) => infoOf(await unlessMissing(Deno.stat(path))),

  absolute,
  async makeDirectory(path, options = {}) {
    await Deno.mkdir(path, { recursive: true, mode: options.mode ?? 0o777 });
  },

  async remove(path) {
    await unlessMissing(Deno.remove(path));
  },

  watch: watchPath,
};

function infoOf(found: Deno.FileInfo | undefined): FileInfo | undefined {
  return found && {
    size: found.size,
    modified: found.mtime?.getTime() ?? 0,
    mode: (found.mode ?? 0) & 0o7777,
    owner: found.uid ?? 0,
    // The inode number alone is not enough: the system soon reuses that of a deleted file.
    identity: `${found.ino} ${found.birthtime?.getTime()}`,
    kind: found.isFile ? "file" : found.isDirectory ? "directory" : "other",
  };
}
