/**
 * Migrates the store `nats` from format 1 to format 2, before its first use.
 *
 * In format 1, a commit took effect with one swap, which put all its writes into the empty journal, a single entry.
 * Then the writes were copied to their keys, and the journal was emptied. So the journal may hold a pending commit,
 * which must be finished. In format 2, the journal holds a notice instead, and all other entries stay as they are.
 *
 * @module
 */

import { LAYOUT_MARKER } from "../../../os/store/formats.ts";
import type { KvAbilities, KvMigrateOptions, KvMigration, KvOptions } from "../../../os/store/kv.ts";
import { type Backend, type Swap, type Versioned, withRevision } from "../../../os/store/driver.ts";
import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { looseText, text, utf8 } from "../../../runtime/base/util/bytes.ts";

const JOURNAL_KEY = "muon.journal";
/** The content of the journal that marks a store of format 2. This is a stored format. */
const FORMAT_2_NOTICE = "Update_muon_this_store_has_format_2\n";

/** What a process knows about the format of a store. The backend resets this state if the store may have been replaced. */
export interface JournalState {
  /** Whether the store is known to have format 2. */
  retired: boolean;
}

/** A backend that gives a store format 2 before it reads or writes entries. */
export class Journal implements Backend {
  readonly name: string;
  readonly can: KvAbilities;
  readonly #backend: Backend;
  readonly #state: JournalState;

  constructor(backend: Backend, state: JournalState) {
    this.name = backend.name;
    this.can = backend.can;
    this.#backend = backend;
    this.#state = state;
  }

  async read(key: string): Promise<Versioned> {
    // Do not read the journal for the layout marker, because that marker says whether this release can read the
    // journal.
    if (!this.#state.retired && key !== LAYOUT_MARKER) await this.#retire({ onlyIfUsed: true });
    return await this.#backend.read(key);
  }

  async scan(prefix: string, options?: KvOptions): Promise<Versioned[]> {
    if (!this.#state.retired) await this.#retire({ onlyIfUsed: true, signal: options?.signal });
    return (await this.#backend.scan(prefix, options)).filter(({ key }) => key !== JOURNAL_KEY);
  }

  async swap(steps: readonly Swap[], options?: KvOptions): Promise<number | undefined> {
    if (!this.#state.retired) await this.#retire({ onlyIfUsed: false, signal: options?.signal });
    return await this.#backend.swap(steps, options);
  }

  async migrate({ dryRun, signal }: KvMigrateOptions = {}): Promise<KvMigration> {
    const { data, version } = await this.#backend.read(JOURNAL_KEY);
    if (!dryRun) await this.#retire({ onlyIfUsed: false, signal });
    return { from: version === 0 || isFormat2Notice(data) ? 2 : 1, to: 2 };
  }

  async isCreated(options?: KvOptions): Promise<boolean> {
    return await this.#backend.isCreated?.(options) ?? true;
  }

  async *changes(prefix: string, signal: AbortSignal): AsyncGenerator<string | undefined, void> {
    for await (const key of this.#backend.changes(prefix, signal)) if (key !== JOURNAL_KEY) yield key;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#backend[Symbol.asyncDispose]();
  }

  /**
   * Finishes each pending commit, and puts the notice into the empty journal. That swap names the journal's version, so
   * it never replaces a commit, and no commit of format 1 can take effect afterwards.
   *
   * @param options `onlyIfUsed`: whether to leave a store without a journal alone. Nothing was ever committed there,
   *   and its reader need not be allowed to write.
   */
  async #retire({ onlyIfUsed, signal }: KvOptions & { readonly onlyIfUsed: boolean }): Promise<void> {
    for (;;) {
      signal?.throwIfAborted();
      const { data, version } = await this.#backend.read(JOURNAL_KEY);
      if (isFormat2Notice(data)) break;
      if (version === 0 && onlyIfUsed) return;
      try {
        if (data?.length) await this.#finishCommit(decodeWrites(data), version);
        else {await this.#backend.swap([{ key: JOURNAL_KEY, data: utf8(FORMAT_2_NOTICE), version }], {
            signal,
          });}
      } catch (error) {
        throw version === 0 ? error : explainFailedMigration(error);
      }
    }
    this.#state.retired = true;
  }

  async #finishCommit(writes: readonly Swap[], version: number): Promise<void> {
    await Promise.all(writes.map((write) => this.#applyWrite(write, version)));
    await this.#backend.swap([{ key: JOURNAL_KEY, data: new Uint8Array(), version }]);
  }

  /** Copies a write to its key. The write names the version that it replaces, so it is copied only once. */
  async #applyWrite({ key, data, version: replacedVersion }: Swap, journalVersion: number): Promise<void> {
    const write = { key, data: data && withRevision(data, journalVersion) };
    // Retry after a conflict, which does not prove that another process has copied the write: a compaction may have
    // removed the key's delete marker.
    while (await this.#backend.swap([{ ...write, version: replacedVersion }]) === undefined) {
      ({ version: replacedVersion } = await this.#backend.read(key));
      if (
        replacedVersion > journalVersion || (await this.#backend.read(JOURNAL_KEY)).version !== journalVersion
      ) return;
    }
  }
}

/** Adds the cure to the error of a migration that the server has refused. */
function explainFailedMigration(error: unknown): unknown {
  const failure = failureOf(error);
  if (failure !== "full" && failure !== "denied") return error;
  const cure = failure === "full"
    ? "Raise the limits of its bucket"
    : "Run muon store migrate as a user who may write to its bucket";
  const detail = `The store nats has format 1, and cannot be migrated. ${cure}. ${messageOf(error)}`;
  return new MuonError("failed_precondition", detail, { id: "muon.kv", cause: error });
}

function isFormat2Notice(bytes: Uint8Array | undefined): boolean {
  return bytes?.length === FORMAT_2_NOTICE.length && looseText(bytes) === FORMAT_2_NOTICE;
}

/** The description of one write in the journal. A write without a size deletes its key. */
type WriteHeader = Omit<Swap, "data"> & { readonly size: number | undefined };

/** Decodes a pending commit: a line of JSON that lists the writes, followed by their bytes. */
function decodeWrites(bytes: Uint8Array): Swap[] {
  let offset = bytes.indexOf(0x0a) + 1;
  return (JSON.parse(text(bytes.subarray(0, offset))) as WriteHeader[]).map(({ key, version, size }) => (
    { key, version, data: size === undefined ? null : bytes.subarray(offset, offset += size) }
  ));
}
