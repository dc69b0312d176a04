/**
 * Format 1 of the store `nats`: transactions on a backend that can compare-and-swap only one key at a time.
 *
 * A commit takes effect with one swap, which puts all its writes into the empty journal, a single entry. Then the
 * writes are copied to their keys, and the journal is emptied. Each read and each commit first finishes any commit that
 * it finds in the journal, so a writer that dies or freezes blocks no other process. Each write names the version that
 * it replaces, so it is copied only once.
 *
 * In format 2, the journal holds a notice that older releases cannot parse, and commits go directly to the backend.
 *
 * @module
 */

import { LAYOUT_MARKER } from "../../../os/store/formats.ts";
import type { KvAbilities, KvMigrateOptions, KvMigration, KvOptions } from "../../../os/store/kv.ts";
import { type Backend, type Swap, type Versioned, withRevision } from "../../../os/store/versioned.ts";
import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { concat, looseText, text, utf8 } from "../../../runtime/util/bytes.ts";

const JOURNAL_KEY = "muon.journal";
/**
 * The content of the journal in format 2. Older releases show this text in their error message, provided that it is one
 * word of at most 40 characters.
 */
const FORMAT_2_NOTICE = "Update_muon_this_store_has_format_2\n";

/** What a process knows about the format of a store. The backend resets this state if the store may have been replaced. */
export interface JournalState {
  /** Whether the store was created for format 2. Such a store switches to format 2 with its first commit. */
  isNew: boolean;
  /** Whether the store is known to have format 2. */
  retired: boolean;
}

/** A backend that serializes the commits of all processes through the journal, until the store has format 2. */
export class Journal implements Backend {
  readonly name: string;
  readonly can: KvAbilities;
  readonly #backend: Backend;
  readonly #state: JournalState;
  /**
   * The latest commit of this process. The next commit waits for it, because concurrent commits would only force each
   * other to retry.
   */
  #lastCommit: Promise<unknown> = Promise.resolve();

  constructor(backend: Backend, state: JournalState) {
    this.name = backend.name;
    this.can = backend.can;
    this.#backend = backend;
    this.#state = state;
  }

  async read(key: string): Promise<Versioned> {
    // Do not read the journal for the layout marker, because that marker says whether this release can read the
    // journal.
    const unappliedWrites = key === LAYOUT_MARKER || this.#state.retired
      ? []
      : await this.#finishOrGetUnappliedWrites();
    return unappliedWrites.find((write) => write.key === key) ?? await this.#backend.read(key);
  }

  async scan(prefix: string, options?: KvOptions): Promise<Versioned[]> {
    const unappliedWrites = await this.#finishOrGetUnappliedWrites();
    const hiddenKeys = new Set([JOURNAL_KEY, ...unappliedWrites.map(({ key }) => key)]);
    return [
      ...(await this.#backend.scan(prefix, options)).filter(({ key }) => !hiddenKeys.has(key)),
      ...unappliedWrites,
    ];
  }

  swap(steps: readonly Swap[], options: KvOptions = {}): Promise<number | undefined> {
    if (this.#state.retired) return this.#backend.swap(steps, options);
    const pendingCommit = this.#lastCommit.then(() => this.#commitSteps(steps, options)).catch((error) =>
      this.#deleteWhileFull(steps, error)
    );
    this.#lastCommit = pendingCommit.catch(() => {});
    return pendingCommit.then((version) =>
      version === "retired" ? this.#backend.swap(steps, options) : version
    );
  }

  /**
   * Migrates the store to format 2. A single swap of the journal changes the format, so no format 1 commit can take
   * effect afterwards.
   */
  async migrate({ dryRun, signal }: KvMigrateOptions = {}): Promise<KvMigration> {
    let emptyVersion = await this.#drainJournal();
    const fromFormat = emptyVersion === undefined || (emptyVersion === 0 && this.#state.isNew) ? 2 : 1;
    for (; !dryRun && emptyVersion !== undefined; emptyVersion = await this.#drainJournal()) {
      await this.#switchToFormat2(emptyVersion, signal);
    }
    return { from: fromFormat, to: 2 };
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

  async #switchToFormat2(emptyVersion: number, signal: AbortSignal | undefined): Promise<void> {
    await this.#backend.swap([{ key: JOURNAL_KEY, data: utf8(FORMAT_2_NOTICE), version: emptyVersion }], {
      signal,
    });
  }

  async #commitSteps(steps: readonly Swap[], { signal }: KvOptions): Promise<number | undefined | "retired"> {
    for (;;) {
      signal?.throwIfAborted();
      const emptyVersion = await this.#drainJournal();
      if (emptyVersion === undefined) return "retired";
      if (emptyVersion === 0 && this.#state.isNew) {
        await this.#switchToFormat2(emptyVersion, signal);
        continue;
      }
      // Keys change only through the journal. So if the journal still has the same version at the swap below, the keys
      // are still as they are read here.
      const currentEntries = await Promise.all(steps.map(({ key }) => this.#backend.read(key)));
      if (steps.some(({ version }, i) => version !== undefined && version !== currentEntries[i]!.version)) {
        return undefined;
      }
      const writes = steps.map((step, i) => ({ ...step, version: currentEntries[i]!.version }))
        .filter(({ data }) => data !== undefined);
      signal?.throwIfAborted();
      const version = await this.#backend.swap([{
        key: JOURNAL_KEY,
        data: encodeWrites(writes),
        version: emptyVersion,
      }], {
        signal,
      });
      if (version === undefined) continue;
      await this.#applyWrites(writes, version).catch(() => {}); // Ignore a failure: the commit has taken effect, and the next operation finishes it.
      return version;
    }
  }

  /**
   * Deletes a single key without the journal if the store is full, and otherwise rethrows the error. A full store has
   * no capacity for the journal, but deleting must still be possible.
   */
  async #deleteWhileFull([step, secondStep]: readonly Swap[], error: unknown): Promise<number | undefined> {
    if (failureOf(error) !== "full" || step?.data !== null || secondStep !== undefined) throw error;
    if ((await this.#finishOrGetUnappliedWrites()).some(({ key }) => key === step.key)) throw error;
    return await this.#backend.swap([step]);
  }

  /**
   * Finishes the commit in the journal, if any. If the store is too full for the commit's writes, returns those writes
   * instead.
   */
  async #finishOrGetUnappliedWrites(): Promise<Versioned[]> {
    try {
      await this.#drainJournal();
      return [];
    } catch (error) {
      if (failureOf(error) !== "full") throw error;
      const { data: bytes, version } = await this.#backend.read(JOURNAL_KEY);
      if (!bytes?.length || isFormat2Notice(bytes)) return [];
      return decodeWrites(bytes).map(({ key, data }) => ({
        key,
        data: data ? withRevision(data, version) : undefined,
        version,
      }));
    }
  }

  /**
   * Finishes the commit in the journal, if any. Returns a version that the journal can have only while it is empty, or
   * `undefined` in format 2.
   */
  async #drainJournal(): Promise<number | undefined> {
    if (this.#state.retired) return undefined;
    const { data, version } = await this.#backend.read(JOURNAL_KEY);
    if (data === undefined || data.length === 0) return version;
    if (isFormat2Notice(data)) {
      this.#state.retired = true;
      return undefined;
    }
    // If another process has finished the commit first, return the old version. That is safe, because the journal will
    // never have that version again.
    return await this.#applyWrites(decodeWrites(data), version) ?? version;
  }

  async #applyWrites(writes: readonly Swap[], version: number): Promise<number | undefined> {
    await Promise.all(writes.map((write) => this.#applyWrite(write, version)));
    return await this.#backend.swap([{ key: JOURNAL_KEY, data: new Uint8Array(), version }]);
  }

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

function isFormat2Notice(bytes: Uint8Array): boolean {
  return bytes.length === FORMAT_2_NOTICE.length && looseText(bytes) === FORMAT_2_NOTICE;
}

/** The description of one write in the journal. A write without a size deletes its key. */
type WriteHeader = Omit<Swap, "data"> & { readonly size: number | undefined };

/** Encodes writes for the journal: a line of JSON that lists the writes, followed by their bytes. */
function encodeWrites(writes: readonly Swap[]): Uint8Array {
  const headers = writes.map(({ key, version, data }): WriteHeader => ({ key, version, size: data?.length }));
  return concat([
    utf8(`${JSON.stringify(headers)}\n`),
    ...writes.map(({ data }) => data ?? new Uint8Array()),
  ]);
}

function decodeWrites(bytes: Uint8Array): Swap[] {
  let offset = bytes.indexOf(0x0a) + 1;
  return (JSON.parse(text(bytes.subarray(0, offset))) as WriteHeader[]).map(({ key, version, size }) => (
    { key, version, data: size === undefined ? null : bytes.subarray(offset, offset += size) }
  ));
}
