/**
 * Reads the runs of a workflow, and builds the commits that change them.
 *
 * @module
 */

import { type Context, type ValueKey, valueKey } from "../../../runtime/base/model/context.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { hasAt } from "../../../runtime/base/util/bytes.ts";
import type { Store, StoreCall } from "../../kv/stores.ts";
import { sqliteSuggestionFor, storeWeaknessOf } from "../../store/abilities.ts";
import type { Kv, KvEntry, KvRange, KvStep } from "../../store/kv.ts";
import { decode, encode, type JournalEntry, WORKFLOW_ERROR_ID } from "../replay/journal_entries.ts";
import {
  decodeRunRecord,
  encodeRunRecord,
  groupOfState,
  runIndexValueOf,
  type RunRecord,
  type StoredRunRecord,
} from "./run_record.ts";
import type { WorkflowKeys } from "./keys.ts";
import { publicId } from "./run_id.ts";

/** The options of a store operation: the time that it may take, and the service and span that it is traced under. */
export type WorkflowStoreCall =
  & Pick<StoreCall, "remaining" | "service" | "span">
  & Partial<Pick<Context, "values">>;

/** The account of each run that the guards of a call have read, by the run's key. A missing run has no account. */
const ACCOUNTS_SEEN: ValueKey<Map<string, string | undefined> | undefined> = valueKey(
  "accounts of runs",
  undefined,
);

/**
 * The journal of a run, and what its owner needs to append to it. The journal is stored in batches: one store entry for
 * each commit.
 */
export interface Journal {
  /** The journal entries that were read, oldest first. */
  readonly journalEntries: readonly JournalEntry[];
  /** How many journal entries each batch has. */
  readonly lengths: readonly number[];
  /** The count {@link JournalEnd.entryCount} of the earlier batches, which were not read because the reader already had them. */
  readonly skippedEntryCount: number;
  /** The index of the next batch. Each batch has the journal entries of one commit. */
  readonly batchCount: number;
  /** The total size of all batches, in bytes. */
  readonly bytes: number;
  /** The revision of the last batch. */
  readonly revision: number;
  /** The encoded value of the last batch. */
  readonly last: Uint8Array;
  /** What is wrong with the batch that follows these entries. @default {the journal is intact} */
  readonly damage?: string;
}

/** A journal batch: the journal entries of one commit, which are stored under one key. */
export interface JournalBatch {
  /** The position of the batch in the journal. */
  readonly index: number;
  /** The journal entries, oldest first. */
  readonly journalEntries: readonly JournalEntry[];
}

/** Where a journal ended when it was last read or written. */
export interface JournalEnd extends Pick<Journal, "batchCount" | "bytes" | "last"> {
  /** The number of journal entries that count toward the journal's size limit. */
  readonly entryCount: number;
}

/** The number of steps per commit, and the size of a value in bytes, that a store must support for workflows. */
export const STORE_REQUIREMENTS = { steps: 100, maxValue: 900_000 } as const;
const JOURNAL_PAGE_SIZE = 256;

/** @throws {MuonError} `unimplemented`, if a store lacks an ability that workflows need. */
export function checkAbilities(kv: Kv): void {
  const { name, can } = kv;
  const weakness = storeWeaknessOf(can) ?? (can.ranges !== true ? "cannot list ranges of keys" : undefined) ??
    (can.steps < STORE_REQUIREMENTS.steps || can.maxValue < STORE_REQUIREMENTS.maxValue
      ? "allows only small commits"
      : undefined);
  if (weakness === undefined) return;
  throw new MuonError(
    "unimplemented",
    `The store ${name} ${weakness}, so it cannot keep workflows. Choose ${
      sqliteSuggestionFor(kv)
    }postgres, mysql, redis or etcd for them: ` +
      "--kv muon.flow=URL",
    { id: WORKFLOW_ERROR_ID },
  );
}

/** Gives access to the store entries of one workflow. */
export class RunStore {
  readonly store: Store;
  readonly keys: WorkflowKeys;
  /** Called before each commit, with the number of its writes. */
  onCommit: ((writes: number) => void) | undefined;

  constructor(store: Store, keys: WorkflowKeys) {
    this.store = store;
    this.keys = keys;
  }

  /** Returns the run store of another workflow of the same service. One commit can change the entries of both. */
  ofSibling(member: string): RunStore {
    return new RunStore(this.store, this.keys.ofSibling(member));
  }

  /** Reads a store entry. */
  get(key: string, call?: WorkflowStoreCall): Promise<KvEntry | undefined> {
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

  /** Commits steps as {@link Kv.commit} does. Returns the new revision, or `undefined` after a conflict. */
  commit(steps: readonly KvStep[], call?: WorkflowStoreCall): Promise<number | undefined> {
    this.onCommit?.(steps.reduce((count, { value }) => value === undefined ? count : count + 1, 0));
    return this.store.use(
      async (kv, options) => {
        // Check the store here too, because it was not checked at startup if it was unreachable then.
        checkAbilities(kv);
        return await kv.commit(steps, options);
      },
      call,
      "commit muon.flow",
    );
  }

  /** Reads the record of a run, even if the run is being deleted. */
  async read(id: string, call?: WorkflowStoreCall): Promise<StoredRunRecord | undefined> {
    const entry = await this.get(this.keys.of("run", id), call);
    return entry && { id, runRecord: decodeRunRecord(entry.value), revision: entry.revision };
  }

  /**
   * Reads the record of a run for a guard. From then on, the call finds no run of another account under this id,
   * because the guard's decision does not hold for a run that was started after it looked.
   */
  async readForGuard(id: string, ctx: Context): Promise<StoredRunRecord | undefined> {
    const found = await this.read(id, ctx);
    const storedRun = found?.runRecord.deleting ? undefined : found;
    const key = this.keys.of("run", id);
    const seen = ctx.values.get(ACCOUNTS_SEEN) ?? new Map();
    if (!seen.has(key)) ctx.values.set(ACCOUNTS_SEEN, seen.set(key, storedRun?.runRecord.account));
    return storedRun;
  }

  /**
   * Reads the record of a run that must exist, and that is not being deleted.
   *
   * @throws {MuonError} `not_found`, if there is no such run, or if it is not the one that a guard of the call has seen.
   */
  async getExisting(id: string, call?: WorkflowStoreCall): Promise<StoredRunRecord> {
    const storedRun = await this.read(id, call);
    const key = this.keys.of("run", id);
    const seen = call?.values?.get(ACCOUNTS_SEEN);
    const isAnotherRun = seen?.has(key) && seen.get(key) !== storedRun?.runRecord.account;
    if (storedRun !== undefined && !storedRun.runRecord.deleting && !isAnotherRun) return storedRun;
    const text = `There is no run "${publicId(id)}": it was not started, or has been deleted`;
    throw new MuonError("not_found", text, { id: WORKFLOW_ERROR_ID });
  }

  /** Returns the step that lets a commit succeed only if a run record is unchanged. */
  unchangedStep({ id, revision }: Pick<StoredRunRecord, "id" | "revision">): KvStep {
    return { key: this.keys.of("run", id), revision };
  }

  /**
   * Returns the steps that replace a run record if it is unchanged, and update the indexes of due, blocked and failed
   * runs.
   *
   * @param from The run record that was read. A new run has no record, and the revision 0.
   * @param runRecord The new run record, or `undefined` to delete the record.
   */
  replacing(
    from: Omit<StoredRunRecord, "runRecord"> & { readonly runRecord?: RunRecord },
    runRecord: RunRecord | undefined,
  ): KvStep[] {
    const oldIndexKeys = this.#indexKeys(from.id, from.runRecord);
    const newIndexKeys = this.#indexKeys(from.id, runRecord);
    const hasSameValue = runRecord?.version === from.runRecord?.version &&
      runRecord?.ended === from.runRecord?.ended;
    const keysToWrite = hasSameValue
      ? newIndexKeys.filter((key) => !oldIndexKeys.includes(key))
      : newIndexKeys;
    return [
      { ...this.unchangedStep(from), value: runRecord === undefined ? null : encodeRunRecord(runRecord) },
      ...oldIndexKeys.filter((key) => !newIndexKeys.includes(key)).map((key): KvStep => ({
        key,
        value: null,
      })),
      ...keysToWrite.map((key) => ({ key, value: runIndexValueOf(runRecord!) })),
      ...runRecord === undefined || runRecord.deleting
        ? this.#indexRemovalSteps(from.id, from.runRecord)
        : [],
    ];
  }

  /** Replaces a run record. Returns `undefined` if the record has changed since it was read. */
  async replace(from: StoredRunRecord, runRecord: RunRecord): Promise<StoredRunRecord | undefined> {
    const revision = await this.commit(this.replacing(from, runRecord));
    return revision === undefined ? undefined : { id: from.id, runRecord, revision };
  }

  /** Returns the step that appends a batch of entries to a journal. */
  appending(
    id: string,
    index: number,
    journalEntries: readonly JournalEntry[],
  ): KvStep & { readonly value: Uint8Array } {
    return { key: this.keys.log(id, index), value: encode(journalEntries), revision: 0 };
  }

  /** Reads the journal of a run, from its start or its last restart. */
  journal(id: string, { firstEntry = 0 }: Pick<RunRecord, "firstEntry"> = {}): Promise<Journal> {
    return this.#journalFrom(id, {
      skippedEntryCount: 0,
      batchCount: firstEntry,
      bytes: 0,
      revision: 0,
      last: new Uint8Array(),
    });
  }

  /**
   * Reads what was appended to a journal since a known end. Returns `undefined` if the journal has been replaced by a
   * new run with the same id, a restore or a failover. These may repeat a revision, so the check compares the bytes of
   * the last batch, whose entries contain times.
   */
  async journalAfter(
    id: string,
    { entryCount, batchCount, bytes, last }: JournalEnd,
  ): Promise<Journal | undefined> {
    const entry = await this.get(this.keys.log(id, batchCount - 1));
    if (entry?.value.length !== last.length || !hasAt(entry.value, 0, last, last.length)) return undefined;
    return await this.#journalFrom(id, {
      skippedEntryCount: entryCount,
      batchCount,
      bytes,
      revision: entry.revision,
      last,
    });
  }

  async #journalFrom(
    id: string,
    knownEnd: Omit<Journal, "journalEntries" | "lengths" | "damage">,
  ): Promise<Journal> {
    const journal = { ...knownEnd, journalEntries: [] as JournalEntry[], lengths: [] as number[] };
    const damagedJournal = (): Journal => ({
      ...journal,
      damage: `Entry ${journal.batchCount} of the journal is missing or damaged`,
    });
    let afterKey = knownEnd.batchCount === 0 ? undefined : this.keys.log(id, knownEnd.batchCount - 1);
    for (;;) {
      const page = await this.list(this.keys.under("log", id), { after: afterKey, limit: JOURNAL_PAGE_SIZE });
      for (const { key, value, revision } of page) {
        const batchEntries = key === this.keys.log(id, journal.batchCount)
          ? decodeJournalBatch(value)
          : undefined;
        if (batchEntries === undefined) return damagedJournal();
        journal.journalEntries.push(...batchEntries);
        journal.lengths.push(batchEntries.length);
        journal.batchCount++;
        journal.bytes += value.length;
        journal.revision = revision;
        journal.last = value;
      }
      if (page.length < JOURNAL_PAGE_SIZE) return journal.bytes === 0 ? damagedJournal() : journal;
      afterKey = page.at(-1)!.key;
    }
  }

  /**
   * Returns the steps that remove a run from the run index. A deletion must do this itself, because the index only
   * learns about run records that exist.
   */
  #indexRemovalSteps(id: string, runRecord: RunRecord | undefined): KvStep[] {
    if (runRecord === undefined || runRecord.deleting) return [];
    return [...new Set(["live", groupOfState(runRecord.state)] as const)]
      .flatMap((group): string[] => this.keys.bothIndexKeys(group, { id, started: runRecord.started }))
      .map((key): KvStep => ({ key, value: null }));
  }

  #indexKeys(id: string, runRecord: RunRecord | undefined): string[] {
    return [
      ...runRecord?.due === undefined ? [] : [this.keys.due(runRecord.due, id)],
      ...runRecord?.state === "blocked" ? [this.keys.of("blocked", id)] : [],
      ...runRecord?.state === "failed" && !runRecord.deleting ? [this.keys.of("failed", id)] : [],
    ];
  }
}

/** Decodes a journal batch into its entries. Returns `undefined` if the batch is damaged. */
export function decodeJournalBatch(entry: Uint8Array): readonly JournalEntry[] | undefined {
  try {
    const journalEntries = decode(entry);
    return Array.isArray(journalEntries) ? journalEntries : undefined;
  } catch {
    return undefined;
  }
}
