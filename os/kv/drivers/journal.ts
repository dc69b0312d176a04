/**
 * Transactions for a backend that can swap only one key at a time.
 *
 * A commit takes effect with one swap: it puts all its writes into the empty journal, a single entry. Then the writes are
 * copied to their keys, and the journal is emptied. Each read and each commit first finishes what it finds there, so a
 * writer that dies or freezes blocks nobody. Each write names the version that it replaces, so it is copied only once.
 *
 * @module
 */

import { concat, text, utf8 } from "../../../runtime/util/bytes.ts";
import { LAYOUT_MARKER } from "../formats.ts";
import type { KvAbilities, KvOptions } from "../kv.ts";
import { type Backend, type Swap, type Versioned, withRevision } from "../versioned.ts";

const JOURNAL = "muon.journal";
const STEPS = 64;

/** Adds commits of several keys to a backend. The commits of all processes run one after the other. */
export class Journal implements Backend {
  readonly name: string;
  readonly can: KvAbilities;
  readonly #backend: Backend;
  /** The last commit of this process. Commits that run at the same time would only make each other start again. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(backend: Backend) {
    this.name = backend.name;
    // The journal must have room for a value, and for an event that contains it in base64.
    this.can = { ...backend.can, steps: STEPS, maxValue: Math.floor(backend.can.maxValue / 3) };
    this.#backend = backend;
  }

  async read(key: string): Promise<Versioned> {
    // That marker says whether the journal can be read.
    if (key !== LAYOUT_MARKER) await this.#emptyVersion();
    return await this.#backend.read(key);
  }

  async scan(prefix: string): Promise<Versioned[]> {
    await this.#emptyVersion();
    return (await this.#backend.scan(prefix)).filter(({ key }) => key !== JOURNAL);
  }

  swap(steps: readonly Swap[], options: KvOptions = {}): Promise<number | undefined> {
    const commit = this.#last.then(() => this.#commit(steps, options));
    this.#last = commit.catch(() => {});
    return commit;
  }

  async *changes(prefix: string, signal: AbortSignal): AsyncGenerator<string | undefined, void> {
    for await (const key of this.#backend.changes(prefix, signal)) if (key !== JOURNAL) yield key;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#backend[Symbol.asyncDispose]();
  }

  async #commit(steps: readonly Swap[], { signal }: KvOptions): Promise<number | undefined> {
    for (;;) {
      signal?.throwIfAborted();
      const empty = await this.#emptyVersion();
      // Keys change only through the journal. If it still has this version at the swap, they are still as read here.
      const found = await Promise.all(steps.map(({ key }) => this.#backend.read(key)));
      if (steps.some(({ version }, i) => version !== undefined && version !== found[i]!.version)) {
        return undefined;
      }
      const writes = steps.map((step, i) => ({ ...step, version: found[i]!.version }))
        .filter(({ data }) => data !== undefined);
      signal?.throwIfAborted();
      const version = await this.#backend.swap([{ key: JOURNAL, data: encode(writes), version: empty }]);
      if (version === undefined) continue;
      await this.#finish(writes, version).catch(() => {}); // It is committed: the next operation finishes it.
      return version;
    }
  }

  /** Finishes the commit in the journal, if any. Returns a version that the journal can have only while it is empty. */
  async #emptyVersion(): Promise<number> {
    const { data, version } = await this.#backend.read(JOURNAL);
    if (data === undefined || data.length === 0) return version;
    // If another process was faster, the journal will never have `version` again.
    return await this.#finish(decode(data), version) ?? version;
  }

  async #finish(writes: readonly Swap[], version: number): Promise<number | undefined> {
    await Promise.all(
      writes.map((write) =>
        this.#backend.swap([{ ...write, data: write.data && withRevision(write.data, version) }])
      ),
    );
    return await this.#backend.swap([{ key: JOURNAL, data: new Uint8Array(), version }]);
  }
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
