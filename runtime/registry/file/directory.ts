/**
 * The directory of the `file` registry: a file for each node, which watchers see, and beside them, in directories that
 * nobody watches, renewals and lists of endpoints.
 *
 * @module
 */

import type { Clock } from "../../base/system/clock.ts";
import { MuonError } from "../../base/model/errors.ts";
import type { Logger } from "../../base/log/log.ts";
import type { FileInfo } from "../../base/system/platform.ts";
import {
  MOVE_REGISTRY,
  PrivateDirectory,
  type PrivateDirectoryOptions,
} from "../internal/private_directory.ts";
import { groupOfName, MAX_RECORD } from "../stored/format.ts";
import type { RecordStore, StoredValue } from "../stored/record_store.ts";
import { Sweeper } from "./sweeper.ts";
import { isDenied, withCure } from "../../base/system/system_error.ts";

/** A file whose time of change is this near to now may change again unseen: file systems count in up to 2 s. */
const RACY = 2_000;
/** Files looked at side by side. */
const WIDTH = 16;
const RECORD = /^[a-z0-9_][a-z0-9._-]{0,63}@[a-z0-9._-]{0,32}~[0-9a-f]{16}\.json$/;
const END = ".json";
/** What muon itself puts into the directory: records, their drafts, and the folders, also those of namespaces. */
const OWN = /~[0-9a-f]{16}\.json(\..*\.tmp)?$|^(renewals|endpoints|events|@.*)$/;

/** Options of {@link RecordDirectory}. */
export interface RecordDirectoryOptions
  extends Pick<PrivateDirectoryOptions, "path" | "above" | "files" | "uid"> {
  /** The directory that the user knows, for messages. @default {`path`} */
  readonly address?: string;
  /** Time. */
  readonly clock: Clock;
  /** Logs what is removed, and a directory that cannot be watched. */
  readonly log: Logger;
  /**
   * Whether the runtime's watcher opens and closes each file that changes, as Deno's does. That releases the locks which
   * this process has on the file, and so corrupts a SQLite database. A directory with other files is then only polled.
   */
  readonly watchOpensFiles: boolean;
}

/** Whether the registry in the directory `root` has records outside of a namespace. */
export async function hasRecordsBeside(
  namespace: string | undefined,
  { root, files }: Pick<RecordDirectoryOptions, "files"> & { readonly root: string },
): Promise<boolean> {
  const names = await files.list(root);
  if (namespace !== undefined && names.some((name) => RECORD.test(name))) return true;
  for (const folder of names.filter((name) => name.startsWith("@") && name.slice(1) !== namespace)) {
    if ((await files.list(`${root}/${folder}`)).some((name) => RECORD.test(name))) return true;
  }
  return false;
}

/** Keeps records in a directory that must be the user's own. */
export class RecordDirectory implements RecordStore {
  readonly name = "file";
  readonly address: string;
  readonly #options: RecordDirectoryOptions;
  readonly #directory: PrivateDirectory;
  readonly #sweeper: Sweeper;
  /** Directories that are known to be there. */
  readonly #made = new Set<string>();
  #changed: ((group?: string) => void) | undefined;
  #watch: Disposable | undefined;
  /** Whether the directory is another than at the last look. */
  #replaced = false;
  #warnedOfRenewal = false;

  constructor(options: RecordDirectoryOptions) {
    this.#options = options;
    this.address = options.address ?? options.path;
    this.#directory = new PrivateDirectory({ ...options, registry: "file" });
    this.#sweeper = new Sweeper(options);
  }

  /** The directory's own time of change: records are written under another name and then renamed, which changes it. */
  async revision(): Promise<string | undefined> {
    const { modified, identity } = await this.#prepare();
    if (this.#changed !== undefined && this.#watch === undefined) {
      if (this.#options.watchOpensFiles && !await this.#hasOnlyOwnFiles()) this.#stopListening();
      else if (this.#changed !== undefined) this.#listen(this.#changed);
    }
    return this.#isRacy(modified) ? undefined : `${identity} ${modified}`;
  }

  replaced(): boolean {
    const replaced = this.#replaced;
    this.#replaced = false;
    return replaced;
  }

  async list(group: string | undefined): Promise<readonly StoredValue[]> {
    const { path, files } = this.#options;
    const values: StoredValue[] = [];
    try {
      const names = (await files.list(path)).filter((name) =>
        RECORD.test(name) && (group === undefined || groupOfName(name) === group)
      );
      for (let i = 0; i < names.length; i += WIDTH) {
        const batch = names.slice(i, i + WIDTH);
        const infos = await Promise.all(batch.map((name) => files.stat(`${path}/${name}`)));
        for (const [index, info] of infos.entries()) values.push(this.#valueOf(batch[index]!, info));
      }
    } catch (error) {
      throw this.#away("read", error);
    }
    // If the directory was replaced meanwhile, its missing records must not count as removed.
    await this.#prepare();
    return values;
  }

  async renewals(names: readonly string[]): Promise<ReadonlyMap<string, Uint8Array>> {
    const found = new Map<string, Uint8Array>();
    for (let i = 0; i < names.length; i += WIDTH) {
      await Promise.all(
        names.slice(i, i + WIDTH).map(async (name) => {
          const bytes = await this.#readRenewal(name);
          if (bytes !== undefined) found.set(name, bytes);
        }),
      );
    }
    return found;
  }

  async read(kind: "record" | "endpoints", name: string): Promise<Uint8Array | undefined> {
    try {
      return await this.#options.files.read(this.#pathOf(kind, name));
    } catch (error) {
      throw this.#away("read", error);
    }
  }

  async write(
    kind: "record" | "endpoints" | "renewal",
    { name, bytes }: { readonly name: string; readonly bytes: Uint8Array },
  ): Promise<void> {
    const { files } = this.#options;
    // A renewal follows a look at the record, which shows that the directory is still there.
    if (kind !== "renewal") await this.#prepare();
    const path = this.#pathOf(kind, name);
    const directory = path.slice(0, path.lastIndexOf("/"));
    for (let attempt = 1;; attempt++) {
      try {
        if (!this.#made.has(directory)) await files.makeDirectory(directory, { mode: 0o700 });
        this.#made.add(directory);
        return await files.writeAtomic(path, bytes, { mode: 0o600 });
      } catch (error) {
        // Somebody may have removed it.
        this.#made.delete(directory);
        if (attempt === 2) throw this.#away("write to", error);
      }
    }
  }

  async remove(name: string): Promise<void> {
    const { files } = this.#options;
    try {
      await files.remove(this.#pathOf("record", name));
      await files.remove(this.#pathOf("renewal", name));
    } catch (error) {
      throw this.#away("remove a record from", error);
    }
  }

  locate(name: string): string {
    return this.#pathOf("record", name);
  }

  watched(changed: (group?: string) => void): void {
    this.#changed = changed;
  }

  unwatched(): void {
    this.#changed = undefined;
    this.#stopListening();
  }

  sweep(): Promise<void> {
    return this.#sweeper.sweep();
  }

  /** A file that stays forbidden must not hide all other nodes, so only its own node expires. */
  async #readRenewal(name: string): Promise<Uint8Array | undefined> {
    const { files, log } = this.#options;
    try {
      return await files.read(this.#pathOf("renewal", name));
    } catch (error) {
      if (!isDenied(error)) throw this.#away("read", error);
      if (!this.#warnedOfRenewal) log.warn("registry renewal cannot be read, so its node expires", { error });
      this.#warnedOfRenewal = true;
      return undefined;
    }
  }

  #pathOf(kind: "record" | "endpoints" | "renewal", name: string): string {
    const { path } = this.#options;
    return `${path}/${kind === "record" ? "" : kind === "renewal" ? "renewals/" : "endpoints/"}${name}${END}`;
  }

  #valueOf(file: string, info: FileInfo | undefined): StoredValue {
    const name = file.slice(0, -END.length);
    if (info === undefined) return { name, stamp: undefined, read: () => Promise.resolve(undefined) };
    const { modified, size, identity, owner } = info;
    const unfit = this.#unfit(info);
    return {
      name,
      stamp: this.#isRacy(modified) ? undefined : `${identity} ${modified} ${size} ${owner}`,
      ...(unfit === undefined ? {} : { unfit }),
      read: () => this.read("record", name),
    };
  }

  #unfit({ kind, size, owner }: FileInfo): string | undefined {
    const { uid } = this.#options;
    if (kind !== "file") return "it is not a file";
    if (size > MAX_RECORD) return `it has more than ${MAX_RECORD} bytes`;
    return uid !== undefined && owner !== undefined && owner !== uid
      ? "it belongs to another user"
      : undefined;
  }

  #isRacy(modified: number): boolean {
    return Math.abs(this.#options.clock.wall() - modified) < RACY;
  }

  async #prepare(): Promise<FileInfo> {
    const { info, replaced } = await this.#directory.prepare();
    if (replaced) {
      this.#replaced = true;
      this.#made.clear();
      this.#stopListening();
    }
    return info;
  }

  #listen(changed: (group?: string) => void): void {
    const { files, path, log, watchOpensFiles } = this.#options;
    this.#stopListening();
    try {
      this.#watch = files.watch(path, (name) => {
        if (name === undefined) changed();
        else if (RECORD.test(name)) changed(groupOfName(name));
        else if (watchOpensFiles && !OWN.test(name)) this.#stopListening();
      });
    } catch (error) {
      this.#watch = { [Symbol.dispose]() {} };
      log.debug("registry directory cannot be watched; it is polled", { directory: path, error });
    }
  }

  #stopListening(): void {
    this.#watch?.[Symbol.dispose]();
    this.#watch = undefined;
  }

  /** Folders do not count, because the watcher does not look into them. */
  async #hasOnlyOwnFiles(): Promise<boolean> {
    const { files, path } = this.#options;
    try {
      for (const name of await files.list(path)) {
        if (!OWN.test(name) && (await files.stat(`${path}/${name}`))?.kind === "file") return false;
      }
      return true;
    } catch (error) {
      throw this.#away("read", error);
    }
  }

  #away(doing: string, cause: unknown): MuonError {
    return new MuonError(
      "unavailable",
      `The file registry cannot ${doing} its directory "${this.address}": ${withCure(cause, MOVE_REGISTRY)}`,
      { id: "muon.registry", cause },
    );
  }
}
