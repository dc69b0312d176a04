/**
 * The source, the target and the options of a restore or a copy.
 *
 * @module
 */

import type { DbField } from "../../../os/store/db.ts";
import type { Kv, KvEntry } from "../../../os/store/kv.ts";
import type { System } from "../../../runtime/base/system/platform.ts";

/** An entry that is being transferred, with its absolute expiry time. */
export interface TransferEntry extends KvEntry {
  /** When the entry expires, in ms since the epoch, or `undefined` if it never does. */
  readonly expires: number | undefined;
}

/** The source of a transfer: a store or a backup. */
export interface TransferSource {
  /** Reads the source's entries. Each call starts again from the first entry. */
  entries(): AsyncIterable<TransferEntry>;
  /** Returns a revision above all the fencing tokens that the source has granted. */
  revision(): Promise<number>;
  /**
   * Returns the unique fields of the source's tables. They are known only after the entries have been read.
   * @default {none}
   */
  unique?(): Promise<readonly DbField[]>;
  /**
   * Whether the source covers a key's bucket. Only in such buckets may a transfer refuse or delete the target's
   * existing keys. Known only after the entries have been read. @default {it covers all buckets}
   */
  readonly covers?: ((key: string) => boolean) | undefined;
  /** Whether `covers` excludes any key. Known only after the entries have been read. @default {false} */
  isPartial?(): boolean;
  /** Returns where the entries come from. Known only after they have been read. @default {the origin is unknown} */
  readonly origin?: (() => SourceOrigin) | undefined;
}

/** Where the entries of a source come from. */
export interface SourceOrigin {
  /** The name of the store or the file, with the selected buckets. It stays the same when the entries change. */
  readonly name: string;
  /**
   * Whether the origin is a store rather than a file. A file is less reliable, because its name may later refer to the
   * backup of another store.
   */
  readonly isStore: boolean;
}

/** An open store. */
export interface OpenStore {
  /** The store. */
  readonly kv: Kv;
  /** The store's URL without the password. */
  readonly url: string;
}

/** The dependencies that all steps of a transfer need. */
export interface TransferContext {
  /** The clock, and the randomness for ids. */
  readonly system: Pick<System, "clock" | "entropy">;
  /** Cancels the transfer. */
  readonly signal: AbortSignal;
  /** Called with notices and warnings for the user. */
  readonly note: (text: string) => void;
}

/** Options of `transfer`. */
export interface TransferOptions extends TransferContext {
  /** What to do if the target has entries: refuse, overwrite those with the same keys, or also delete all others. */
  readonly existing: "refuse" | "overwrite" | "replace";
  /** Whether the target may grant lower fencing tokens than the source has. */
  readonly allowLowerTokens: boolean;
  /** Awaited after all checks, and before the first entry is written. @default {nothing} */
  readonly beforeWrites?: () => Promise<void>;
  /** Called with the number of entries written so far, and their total number. */
  readonly progress: (done: number, total: number) => void;
}
