/**
 * Format 1 of the store `nats`: transactions with swaps of only one key at a time.
 *
 * A commit takes effect with one swap: it puts all its writes into the empty journal, a single entry. Then the writes are
 * copied to their keys, and the journal is emptied. Each read and each commit first finishes what it finds there, so a
 * writer that dies or freezes blocks nobody. Each write names the version that it replaces, so it is copied only once.
 *
 * In format 2, the journal has a notice that older releases cannot parse, and commits go straight to the backend.
 *
 * @module
 */

import { LAYOUT_MARKER } from "../../../os/store/formats.ts";
import type { KvAbilities, KvMigrateOptions, KvMigration, KvOptions } from "../../../os/store/kv.ts";
import { type Backend, type Swap, type Versioned, withRevision } from "../../../os/store/versioned.ts";
import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { concat, looseText, text, utf8 } from "../../../runtime/util/bytes.ts";

const JOURNAL = "muon.journal";
/** Older releases show it in their error, if it has at most 40 characters and is one word. */
const NOTICE = "Update_muon_this_store_has_format_2\n";

/** What a process knows of a store. Its backend corrects it if the store may have been replaced. */
export interface JournalState {
  /** Whether the store was created for format 2. It gets that with its first commit. */
  isNew: boolean;
  /** Whether the store is known to have format 2. */
  retired: boolean;
}

/** Runs the commits of all processes one after the other, until the store has format 2. */
export class Journal implements Backend {
  readonly name: string;
  readonly can: KvAbilities;
  readonly #backend: Backend;
  readonly #state: JournalState;
  /** The last commit of this process. Commits that run at the same time would only make each other start again. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(backend: Backend, state: JournalState) {
    this.name = backend.name;
    this.can = backend.can;
    this.#backend = backend;
    this.#state = state;
  }

  async read(key: string): Promise<Versioned> {
    // That marker says whether the journal can be read.
    const stuck = key === LAYOUT_MARKER || this.#state.retired ? [] : await this.#stuckWrites();
    return stuck.find((write) => write.key === key) ?? await this.#backend.read(key);
  }

  async scan(prefix: string, options?: KvOptions): Promise<Versioned[]> {
    const stuck = await this.#stuckWrites();
    const hidden = new Set([JOURNAL, ...stuck.map(({ key }) => key)]);
    return [...(await this.#backend.scan(prefix, options)).filter(({ key }) => !hidden.has(key)), ...stuck];
  }

  swap(steps: readonly Swap[], options: KvOptions = {}): Promise<number | undefined> {
    if (this.#state.retired) return this.#backend.swap(steps, options);
    const commit = this.#last.then(() => this.#commit(steps, options)).catch((error) =>
      this.#deleteWhileFull(steps, error)
    );
    this.#last = commit.catch(() => {});
    return commit.then((version) => version === "retired" ? this.#backend.swap(steps, options) : version);
  }

  /** One swap changes the format, so no commit of format 1 can take effect after it. */
  async migrate({ dryRun, signal }: KvMigrateOptions = {}): Promise<KvMigration> {
    let empty = await this.#emptyVersion();
    const from = empty === undefined || (empty === 0 && this.#state.isNew) ? 2 : 1;
    for (; !dryRun && empty !== undefined; empty = await this.#emptyVersion()) {
      await this.#retire(empty, signal);
    }
    return { from, to: 2 };
  }

  async isCreated(options?: KvOptions): Promise<boolean> {
    return await this.#backend.isCreated?.(options) ?? true;
  }

  async *changes(prefix: string, signal: AbortSignal): AsyncGenerator<string | undefined, void> {
    for await (const key of this.#backend.changes(prefix, signal)) if (key !== JOURNAL) yield key;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#backend[Symbol.asyncDispose]();
  }

  async #retire(empty: number, signal: AbortSignal | undefined): Promise<void> {
    await this.#backend.swap([{ key: JOURNAL, data: utf8(NOTICE), version: empty }], { signal });
  }

  async #commit(steps: readonly Swap[], { signal }: KvOptions): Promise<number | undefined | "retired"> {
    for (;;) {
      signal?.throwIfAborted();
      const empty = await this.#emptyVersion();
      if (empty === undefined) return "retired";
      if (empty === 0 && this.#state.isNew) {
        await this.#retire(empty, signal);
        continue;
      }
      // Keys change only through the journal. If it still has this version at the swap, they are still as read here.
      const found = await Promise.all(steps.map(({ key }) => this.#backend.read(key)));
      if (steps.some(({ version }, i) => version !== undefined && version !== found[i]!.version)) {
        return undefined;
      }
      const writes = steps.map((step, i) => ({ ...step, version: found[i]!.version }))
        .filter(({ data }) => data !== undefined);
      signal?.throwIfAborted();
      const version = await this.#backend.swap([{ key: JOURNAL, data: encode(writes), version: empty }], {
        signal,
      });
      if (version === undefined) continue;
      await this.#finish(writes, version).catch(() => {}); // It is committed: the next operation finishes it.
      return version;
    }
  }

  /** A full store has no room for the journal, and must still be emptied. */
  async #deleteWhileFull([step, other]: readonly Swap[], error: unknown): Promise<number | undefined> {
    if (failureOf(error) !== "full" || step?.data !== null || other !== undefined) throw error;
    if ((await this.#stuckWrites()).some(({ key }) => key === step.key)) throw error;
    return await this.#backend.swap([step]);
  }

  /** Finishes the commit in the journal. If the store has no room for its writes, returns them instead. */
  async #stuckWrites(): Promise<Versioned[]> {
    try {
      await this.#emptyVersion();
      return [];
    } catch (error) {
      if (failureOf(error) !== "full") throw error;
      const { data: bytes, version } = await this.#backend.read(JOURNAL);
      if (!bytes?.length || isNotice(bytes)) return [];
      return decode(bytes).map(({ key, data }) => ({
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
  async #emptyVersion(): Promise<number | undefined> {
    if (this.#state.retired) return undefined;
    const { data, version } = await this.#backend.read(JOURNAL);
    if (data === undefined || data.length === 0) return version;
    if (isNotice(data)) {
      this.#state.retired = true;
      return undefined;
    }
    // If another process was faster, the journal will never have `version` again.
    return await this.#finish(decode(data), version) ?? version;
  }

  async #finish(writes: readonly Swap[], version: number): Promise<number | undefined> {
    await Promise.all(writes.map((write) => this.#copy(write, version)));
    return await this.#backend.swap([{ key: JOURNAL, data: new Uint8Array(), version }]);
  }

  async #copy({ key, data, version: replaced }: Swap, journal: number): Promise<void> {
    const write = { key, data: data && withRevision(data, journal) };
    // A conflict need not mean that another process has copied it: a compaction may have removed the delete marker.
    while (await this.#backend.swap([{ ...write, version: replaced }]) === undefined) {
      ({ version: replaced } = await this.#backend.read(key));
      if (replaced > journal || (await this.#backend.read(JOURNAL)).version !== journal) return;
    }
  }
}

function isNotice(bytes: Uint8Array): boolean {
  return bytes.length === NOTICE.length && looseText(bytes) === NOTICE;
}

/** A write in the journal. One without a size deletes its key. */
type Head = Omit<Swap, "data"> & { readonly size: number | undefined };

/** Returns a line of JSON that lists the writes, followed by their bytes. */
function encode(writes: readonly Swap[]): Uint8Array {
  const heads = writes.map(({ key, version, data }): Head => ({ key, version, size: data?.length }));
  return concat([utf8(`${JSON.stringify(heads)}\n`), ...writes.map(({ data }) => data ?? new Uint8Array())]);
}

function decode(bytes: Uint8Array): Swap[] {
  let at = bytes.indexOf(0x0a) + 1;
  return (JSON.parse(text(bytes.subarray(0, at))) as Head[]).map(({ key, version, size }) => (
    { key, version, data: size === undefined ? null : bytes.subarray(at, at += size) }
  ));
}
