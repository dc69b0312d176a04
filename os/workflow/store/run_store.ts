/**
 * Reads the runs of a workflow, and builds the commits that change them.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { hasAt } from "../../../runtime/util/bytes.ts";
import type { Store, StoreCall } from "../../kv/stores.ts";
import { sqliteFor, weaknessOf } from "../../store/abilities.ts";
import type { Kv, KvEntry, KvRange, KvStep } from "../../store/kv.ts";
import { decode, encode, ERROR_ID, type Fact } from "../replay/facts.ts";
import { decodeHead, encodeHead, groupOfState, type Head, indexValue, type StoredHead } from "./head.ts";
import type { Keys } from "./keys.ts";
import { publicId } from "./run_id.ts";

/** Limits the wait for the store, and gets its spans. */
export type Patience = Pick<StoreCall, "remaining" | "service" | "span">;

/** The facts of a run, and what its owner needs to add further facts. */
export interface Journal {
  /** The facts that were read, oldest first. */
  readonly facts: readonly Fact[];
  /** How many of them each entry has. */
  readonly lengths: readonly number[];
  /** {@link JournalEnd.facts} of the earlier entries, which the reader already had. */
  readonly skipped: number;
  /** The index of the next entry. Each entry has the facts of one commit. */
  readonly entries: number;
  /** The size of all entries. */
  readonly bytes: number;
  /** The revision of the last entry. */
  readonly revision: number;
  /** The value of the last entry. */
  readonly last: Uint8Array;
  /** What is wrong with the entry after these facts. @default {the journal is whole} */
  readonly damage?: string;
}

/** The facts of one commit. */
export interface Entry {
  /** Its place in the journal. */
  readonly index: number;
  /** Oldest first. */
  readonly facts: readonly Fact[];
}

/** Where a journal ended at some time. */
export interface JournalEnd extends Pick<Journal, "entries" | "bytes" | "last"> {
  /** Number of the facts that count towards the limit of a journal. */
  readonly facts: number;
}

/** The most steps of a commit, and the most bytes of a value, that a store must allow. */
export const NEEDS = { steps: 100, maxValue: 900_000 } as const;
const JOURNAL_PAGE = 256;

/** @throws {MuonError} `unimplemented`, if a store cannot keep workflows. */
export function checkAbilities(kv: Kv): void {
  const { name, can } = kv;
  const weakness = weaknessOf(can) ?? (can.ranges !== true ? "cannot list ranges of keys" : undefined) ??
    (can.steps < NEEDS.steps || can.maxValue < NEEDS.maxValue ? "allows only small commits" : undefined);
  if (weakness === undefined) return;
  throw new MuonError(
    "unimplemented",
    `The store ${name} ${weakness}, so it cannot keep workflows. Choose ${
      sqliteFor(kv)
    }postgres, mysql, redis or etcd for them: ` +
      "--kv muon.flow=URL",
    { id: ERROR_ID },
  );
}

/** The entries of one workflow. */
export class RunStore {
  readonly store: Store;
  readonly keys: Keys;
  /** Called before each commit, with the number of its writes. */
  onCommit: ((writes: number) => void) | undefined;

  constructor(store: Store, keys: Keys) {
    this.store = store;
    this.keys = keys;
  }

  /** Returns the entries of another workflow of the same service. One commit can change both. */
  ofSibling(member: string): RunStore {
    return new RunStore(this.store, this.keys.ofSibling(member));
  }

  /** Returns an entry. */
  get(key: string, call?: Patience): Promise<KvEntry | undefined> {
    return this.store.use((kv, options) => kv.get(key, options), call, "get muon.flow");
  }

  /** Returns the first entries of a range. */
  list(
    prefix: string,
    range: KvRange & { readonly limit: number; readonly poll?: boolean | undefined },
  ): Promise<KvEntry[]> {
    return this.store.use(
      async (kv, { signal }) => {
        checkAbilities(kv);
        return await Array.fromAsync(kv.list(prefix, { ...range, signal }));
      },
      undefined,
      "list muon.flow",
    );
  }

  /** As {@link Kv.commit}. */
  commit(steps: readonly KvStep[], call?: Patience): Promise<number | undefined> {
    this.onCommit?.(steps.reduce((count, { value }) => value === undefined ? count : count + 1, 0));
    return this.store.use(
      async (kv, options) => {
        // A store that was away when the service started has not been checked.
        checkAbilities(kv);
        return await kv.commit(steps, options);
      },
      call,
      "commit muon.flow",
    );
  }

  /** Returns the head of a run, also while the run is being deleted. */
  async head(id: string, call?: Patience): Promise<StoredHead | undefined> {
    const entry = await this.get(this.keys.of("run", id), call);
    return entry && { id, head: decodeHead(entry.value), revision: entry.revision };
  }

  /**
   * Returns the head of a run that a caller has named.
   *
   * @throws {MuonError} `not_found`, if there is no such run.
   */
  async existing(id: string, call?: Patience): Promise<StoredHead> {
    const stored = await this.head(id, call);
    if (stored !== undefined && !stored.head.deleting) return stored;
    const text = `There is no run "${publicId(id)}": it was not started, or has been deleted`;
    throw new MuonError("not_found", text, { id: ERROR_ID });
  }

  /** Returns the step that lets a commit succeed only if a head is unchanged. */
  unchanged({ id, revision }: Pick<StoredHead, "id" | "revision">): KvStep {
    return { key: this.keys.of("run", id), revision };
  }

  /**
   * Returns the steps that replace a head if it is unchanged, and keep the lists of due, blocked and failed runs true.
   *
   * @param from The head that was read. A new run has no head, and the revision 0.
   * @param head `undefined` deletes the head.
   */
  replacing(from: Omit<StoredHead, "head"> & { readonly head?: Head }, head: Head | undefined): KvStep[] {
    const before = this.#indexKeys(from.id, from.head);
    const after = this.#indexKeys(from.id, head);
    const hasSameValue = head?.version === from.head?.version && head?.format === from.head?.format &&
      head?.newKeys === from.head?.newKeys && head?.ended === from.head?.ended;
    const added = hasSameValue ? after.filter((key) => !before.includes(key)) : after;
    return [
      { ...this.unchanged(from), value: head === undefined ? null : encodeHead(head) },
      ...before.filter((key) => !after.includes(key)).map((key): KvStep => ({ key, value: null })),
      ...added.map((key) => ({ key, value: indexValue(head!) })),
      ...head === undefined || head.deleting ? this.#unlisting(from.id, from.head) : [],
    ];
  }

  /** Replaces a head. Returns `undefined` if the head has changed since it was read. */
  async replace(from: StoredHead, head: Head): Promise<StoredHead | undefined> {
    const revision = await this.commit(this.replacing(from, head));
    return revision === undefined ? undefined : { id: from.id, head, revision };
  }

  /** Returns the step that adds an entry to a journal. */
  appending(id: string, index: number, facts: readonly Fact[]): KvStep & { readonly value: Uint8Array } {
    return { key: this.keys.log(id, index), value: encode(facts), revision: 0 };
  }

  /** Reads the journal of a run, from its start or its last restart. */
  journal(id: string, { firstEntry: entries = 0 }: Pick<Head, "firstEntry"> = {}): Promise<Journal> {
    return this.#journalFrom(id, { skipped: 0, entries, bytes: 0, revision: 0, last: new Uint8Array() });
  }

  /**
   * Reads what was added to a journal. Returns `undefined` if the journal has been replaced: by a new run with the same id,
   * a restore or a failover. These may repeat a revision, so the check compares the last entry, whose facts have times.
   */
  async journalAfter(id: string, { facts, entries, bytes, last }: JournalEnd): Promise<Journal | undefined> {
    const entry = await this.get(this.keys.log(id, entries - 1));
    if (entry?.value.length !== last.length || !hasAt(entry.value, 0, last, last.length)) return undefined;
    return await this.#journalFrom(id, { skipped: facts, entries, bytes, revision: entry.revision, last });
  }

  async #journalFrom(id: string, known: Omit<Journal, "facts" | "lengths" | "damage">): Promise<Journal> {
    const read = { ...known, facts: [] as Fact[], lengths: [] as number[] };
    const damaged = (): Journal => ({
      ...read,
      damage: `Entry ${read.entries} of the journal is missing or damaged`,
    });
    let after = known.entries === 0 ? undefined : this.keys.log(id, known.entries - 1);
    for (;;) {
      const page = await this.list(this.keys.under("log", id), { after, limit: JOURNAL_PAGE });
      for (const { key, value, revision } of page) {
        const facts = key === this.keys.log(id, read.entries) ? factsIn(value) : undefined;
        if (facts === undefined) return damaged();
        read.facts.push(...facts);
        read.lengths.push(facts.length);
        read.entries++;
        read.bytes += value.length;
        read.revision = revision;
        read.last = value;
      }
      if (page.length < JOURNAL_PAGE) return read.bytes === 0 ? damaged() : read;
      after = page.at(-1)!.key;
    }
  }

  /** The index of runs learns only of heads that exist, so a deletion removes the keys itself. */
  #unlisting(id: string, head: Head | undefined): KvStep[] {
    if (head === undefined || head.deleting) return [];
    return [...new Set(["live", groupOfState(head.state)] as const)]
      .flatMap((group): string[] => this.keys.bothListed(group, { id, started: head.started }))
      .map((key): KvStep => ({ key, value: null }));
  }

  #indexKeys(id: string, head: Head | undefined): string[] {
    return [
      ...head?.due === undefined ? [] : [this.keys.due(head.due, id)],
      ...head?.state === "blocked" ? [this.keys.of("blocked", id)] : [],
      ...head?.state === "failed" && !head.deleting ? [this.keys.of("failed", id)] : [],
    ];
  }
}

/** Returns the facts of an entry of a journal; `undefined` if it is damaged. */
export function factsIn(entry: Uint8Array): readonly Fact[] | undefined {
  try {
    const facts = decode(entry);
    return Array.isArray(facts) ? facts : undefined;
  } catch {
    return undefined;
  }
}
