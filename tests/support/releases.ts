/**
 * The source of a released commit, taken from git.
 *
 * @module
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { pathToFileURL } from "node:url";
import type { Kv } from "../../os/store/kv.ts";
import { without } from "../../tools/programs.ts";
import { addMovedEntries, hasCommit, LAST_RELEASE, linkPackages, unpack } from "../../tools/releases.ts";
import { releasesSince } from "../releases/stored/fixture.ts";
import type { ReleaseName } from "../releases/stored/release.ts";

/** A commit in a folder. */
export interface Unpacked<Commit extends string = string> {
  readonly commit: Commit;
  /** Why git cannot provide it. */
  readonly skip: string | false;
  readonly folder: string;
  /** Opens a store with its code, in this process. */
  openStore(url: string): Promise<{ readonly kv: Kv } & AsyncDisposable>;
}

/** Unpacks a commit until the file's last test has run. */
export function release<Commit extends string>(commit: Commit): Unpacked<Commit> {
  const skip = without("git") || !hasCommit(commit) && "the git history is missing";
  const folder = mkdtempSync(join(tmpdir(), `muon-${commit}-`));
  after(() => rmSync(folder, { recursive: true }));
  if (!skip) {
    unpack(commit, folder);
    addMovedEntries(folder);
    linkPackages(folder);
  }
  const load = (path: string) => import(pathToFileURL(join(folder, path)).href);
  return {
    commit,
    skip,
    folder,
    async openStore(kv) {
      const { connect, SILENT } = await load("mod.ts");
      const { stores } = await load("os/kv/stores.ts");
      const mesh = await connect({
        registry: "memory",
        transport: "memory",
        broker: "memory",
        log: SILENT,
        settings: { kv },
      });
      return {
        kv: await mesh.use(stores).of("").open(),
        [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose](),
      };
    },
  };
}

/** Unpacks the only release whose processes must work beside current ones. Of the others, only the data must open. */
export function lastRelease(): Unpacked<ReleaseName> {
  return release(LAST_RELEASE);
}

/** Unpacks the releases that have all engines: 7c65f33 and later ones. */
export function recentReleases(): Unpacked<ReleaseName>[] {
  return releasesSince("7c65f33").map(release);
}

/** Returns each recent release with a server of its own, because each must be the first to write there. */
export function recentReleasesOn<Server>(
  start: () => Promise<Server>,
): Promise<(Server & { readonly old: Unpacked<ReleaseName> })[]> {
  return Array.fromAsync(recentReleases(), async (old) => ({ ...await start(), old }));
}
