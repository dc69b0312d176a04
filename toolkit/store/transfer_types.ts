/**
 * The source, the target and the options of a restore or a copy.
 *
 * @module
 */

import type { DbField } from "../../os/store/db.ts";
import type { Kv, KvEntry } from "../../os/store/kv.ts";
import type { System } from "../../runtime/system/platform.ts";

/** An entry on its way. */
export interface Copied extends KvEntry {
  /** When it expires, in ms since the epoch; `undefined`: never. */
  readonly expires: number | undefined;
}

/** A store or a backup. */
export interface Source {
  /** Reads its entries, each time anew. */
  entries(): AsyncIterable<Copied>;
  /** Returns a revision above all fencing tokens that it has granted. */
  revision(): Promise<number>;
  /** Returns the unique fields of its tables. Known after its entries were read. @default {none} */
  unique?(): Promise<readonly DbField[]>;
  /**
   * Whether it stands for the bucket of a key, so that a transfer may refuse or delete that key in the target. Known after
   * its entries were read. @default {it stands for all buckets}
   */
  readonly covers?: ((key: string) => boolean) | undefined;
  /** Whether `covers` refuses any key, once the entries have been read. @default {false} */
  isPartial?(): boolean;
  /** Says where the entries come from, once they have been read. @default {that is not known} */
  readonly origin?: (() => Origin) | undefined;
}

/** Where the entries of a source come from. */
export interface Origin {
  /** The store or the file, with the chosen buckets. It stays the same when the entries change. */
  readonly name: string;
  /** The namespace of the store that had the entries; empty: none. */
  readonly namespace: string;
  /** Whether it is a store. Under the name of a file, there may later be the backup of another store. */
  readonly isStore: boolean;
}

/** An open store. */
export interface OpenStore {
  /** The store. */
  readonly kv: Kv;
  /** Its URL without the password. */
  readonly url: string;
}

/** What all steps need. */
export interface TransferContext {
  /** Clock and ids. */
  readonly system: Pick<System, "clock" | "entropy">;
  /** Ends the transfer. */
  readonly signal: AbortSignal;
  /** Told what people should know. */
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
  /** Told how many entries are written, of how many. */
  readonly progress: (done: number, total: number) => void;
}
