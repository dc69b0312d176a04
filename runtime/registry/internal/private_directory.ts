/**
 * A directory that only this user may use: others who can write to it could register nodes.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { Logger } from "../../base/log/log.ts";
import type { FileInfo, Files } from "../../base/system/platform.ts";
import { withCure } from "../../base/system/system_error.ts";

const MOVE_DEFAULT = "move the default directory with TMPDIR (TEMP on Windows)";

/** Says how to choose another place for a registry's files. */
export const MOVE_REGISTRY = `choose another place with --registry_address, or ${MOVE_DEFAULT}. ` +
  "If all calls go to fixed addresses, use --registry memory";

/** Options of {@link PrivateDirectory}. */
export interface PrivateDirectoryOptions {
  /** Name of its registry, for messages. */
  readonly registry: string;
  /** Its path. */
  readonly path: string;
  /** Directories above it that muon makes and that must be the user's own, outermost first. */
  readonly above: readonly string[];
  /** The machine's files. */
  readonly files: Files;
  /** Id of the user; `undefined` where the system has none. */
  readonly uid: number | undefined;
  /** Logs if others may write to a directory above it. */
  readonly log: Logger;
}

/** Creates a directory with mode 0700, and checks that it belongs to the user. */
export class PrivateDirectory {
  readonly #options: PrivateDirectoryOptions;
  #warnedAbove = false;
  #identity: string | undefined;

  constructor(options: PrivateDirectoryOptions) {
    this.#options = options;
  }

  /**
   * Creates the directory if it is missing, and checks it.
   *
   * @returns Its file info, and whether the directory was created again since the last call.
   * @throws {MuonError} `failed_precondition`, if others own it or may read it; `unavailable`, if it cannot be created
   * or read.
   */
  async prepare(): Promise<{ readonly info: FileInfo; readonly replaced: boolean }> {
    const { registry, path, above, files } = this.#options;
    try {
      let info = await files.stat(path);
      const made = info === undefined;
      if (made) {
        for (const each of [...above, path]) await files.makeDirectory(each, { mode: 0o700 });
        info = await files.stat(path);
      }
      for (const each of above) this.#checkAbove(each, await files.stat(each));
      this.#check(info);
      const before = this.#identity;
      this.#identity = info?.identity;
      return { info, replaced: made || (before !== undefined && before !== this.#identity) };
    } catch (error) {
      if (error instanceof MuonError) throw error;
      const why = withCure(error, registry === "gossip" ? MOVE_DEFAULT : MOVE_REGISTRY);
      throw new MuonError(
        "unavailable",
        `The ${registry} registry cannot use its directory "${path}": ${why}`,
        {
          id: "muon.registry",
          cause: error,
        },
      );
    }
  }

  #check(info: FileInfo | undefined): asserts info is FileInfo {
    const { path, uid } = this.#options;
    if (info === undefined || info.kind !== "directory") {
      throw refusal(
        path,
        "is no directory of its own (a link is none)",
        "remove it, or give another directory",
      );
    }
    if (uid !== undefined && info.owner !== undefined && info.owner !== uid) {
      throw refusal(
        path,
        `belongs to user ${info.owner}, and this process runs as user ${uid}`,
        "give a directory of your own",
      );
    }
    if (info.mode !== undefined && (info.mode & 0o077) !== 0) {
      throw refusal(
        path,
        `is open to other users (mode ${octal(info.mode)})`,
        `close it with: chmod 700 "${path}"`,
      );
    }
  }

  /** Others who may write to a directory above could replace this one. */
  #checkAbove(path: string, info: FileInfo | undefined): void {
    const { uid, log } = this.#options;
    if (info === undefined || info.kind === "other") return;
    if (uid !== undefined && info.owner !== undefined && info.owner !== uid && info.owner !== 0) {
      throw refusal(
        path,
        `belongs to user ${info.owner}, and this process runs as user ${uid}`,
        "remove it, or give a directory of your own",
      );
    }
    const sticky = info.mode !== undefined && (info.mode & 0o1000) !== 0;
    if (info.mode !== undefined && (info.mode & 0o022) !== 0 && !sticky && !this.#warnedAbove) {
      this.#warnedAbove = true;
      log.warn("other users may write to a directory above the registry's", {
        directory: path,
        mode: octal(info.mode),
      });
    }
  }
}

function refusal(path: string, what: string, todo: string): MuonError {
  return new MuonError("failed_precondition", `Registry directory "${path}" ${what}: ${todo}`, {
    id: "muon.registry",
  });
}

function octal(mode: number): string {
  return (mode & 0o777).toString(8).padStart(3, "0");
}
