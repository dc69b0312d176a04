/**
 * The entries of a store, their changes, and the options with which they are read.
 *
 * @module
 */

/** An entry of a store. */
export interface KvEntry {
  /** The key of the entry. */
  readonly key: string;
  /** The value of the entry. */
  readonly value: Uint8Array;
  /**
   * A number that grows with each write to the store, or as {@link KvAbilities.revisions} says. A key never gets the
   * same revision twice, even if it was deleted in between.
   */
  readonly revision: number;
  /** Set if the entry expires. Only {@link Kv.get} must report this, and only with `withExpiry`. */
  readonly isExpiring?: true;
}

/** An entry of {@link Kv.dump}. */
export interface KvDumped extends KvEntry {
  /** The entry's remaining time to live in ms, or `undefined` if it does not expire. */
  readonly ttl?: number | undefined;
}

/**
 * What a watch reports. It sends a `sync` with all entries at the start and after an interruption, and then each
 * change.
 */
export type KvChange =
  | { readonly type: "sync"; readonly entries: readonly KvEntry[] }
  | { readonly type: "set"; readonly entry: KvEntry }
  | { readonly type: "delete"; readonly key: string };

/** Options that all operations have. */
export interface KvOptions {
  /** Aborts the wait for the store. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Whether the signal is aborted. Prefer this to reading `signal`, which may have to create the signal. A caller that
   * provides `aborted` ends its own wait, so the store need not listen to the signal. The store must still send nothing
   * after the abort.
   *
   * @default {the state of `signal`}
   */
  readonly aborted?: boolean;
  /**
   * Whether this is one of a few reads that repeat in the background. A store whose reads are billed may then miss what
   * other processes have written in the last 2 s.
   *
   * @default {false}
   */
  readonly routine?: boolean | undefined;
  /**
   * Whether this read is a poll that nearly always finds nothing. A store may delay it by a few ms, to send it together
   * with other polls. The read still sees all writes.
   *
   * @default {false}
   */
  readonly poll?: boolean | undefined;
  /** For {@link Kv.get}: whether the entry must have {@link KvEntry.isExpiring} if it expires. @default {false} */
  readonly withExpiry?: boolean | undefined;
  /** A store may call this during a long transfer, so that the caller extends its timeout. @default {nothing} */
  readonly progressed?: (() => void) | undefined;
}
