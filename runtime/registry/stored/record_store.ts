/**
 * The storage interface of the `file` and `denokv` registries. It is implemented by a directory, or by a key-value
 * store.
 *
 * @module
 */

/** A stored record that has not been read yet. */
export interface StoredValue {
  /** The name under which the record is stored. */
  readonly name: string;
  /**
   * A version stamp that changes whenever the record's bytes change. If `undefined`, the record must be read to detect
   * a change.
   */
  readonly stamp: string | undefined;
  /** If set, the reason why the value cannot be a record of this registry. */
  readonly unfit?: string;
  /** Reads the record's bytes. Returns `undefined` if the record has been removed. */
  read(): Promise<Uint8Array | undefined>;
}

/** Stores small values by name. Its methods reject with a `MuonError` if the store cannot be reached. */
export interface RecordStore {
  /** Name of the registry. */
  readonly name: string;
  /** Where the store is, for messages. */
  readonly address: string;
  /**
   * Returns a value that changes whenever a record is written or removed. The call must be cheap, because watchers make
   * it every second. If it returns `undefined`, the records must be listed to detect changes.
   */
  revision(): Promise<string | undefined>;
  /** Lists the records of a group (see `groupOf`), or all records if `group` is `undefined`. */
  list(group: string | undefined): Promise<readonly StoredValue[]>;
  /** Reads the renewals of records, by record name. Renewals that are missing or unreadable are left out. */
  renewals(names: readonly string[]): Promise<ReadonlyMap<string, Uint8Array>>;
  /** Reads a record or a list of endpoints; `undefined` if there is none. */
  read(kind: "record" | "endpoints", name: string): Promise<Uint8Array | undefined>;
  /**
   * Writes a value that must be kept for at least `ttl` ms. Only a write of a record may change the revision and wake
   * watchers.
   */
  write(
    kind: "record" | "endpoints" | "renewal",
    value: { readonly name: string; readonly bytes: Uint8Array; readonly ttl: number },
  ): Promise<void>;
  /** Removes a record and its renewal. */
  remove(name: string): Promise<void>;
  /** Returns the location of a record, for the log. */
  locate(name: string): string;
  /** Whether the store was deleted and created again since the last call. @default {never} */
  replaced?(): boolean;
  /**
   * Starts to report changes. `changed` gets the group whose records have changed, or no argument if the group is
   * unknown. @default {the registry polls}
   */
  watched?(changed: (group?: string) => void): void;
  /** Stops reporting changes. */
  unwatched?(): void;
  /**
   * Removes the values that dead processes have left behind. Called periodically.
   * @default {the store forgets by itself}
   */
  sweep?(): Promise<void>;
  /** Closes the store. */
  close?(): Promise<void>;
}
