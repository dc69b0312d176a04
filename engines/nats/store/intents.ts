/**
 * Transactions for a backend that can swap only one key at a time, in which only commits that share a key meet. A commit
 * of one step is one swap. Any other one:
 *
 * 1. creates a record of its own,
 * 2. replaces each entry that it writes by an *intent*, which has the old bytes, the new ones, and the record's key,
 * 3. reads its keys again, and gives up if any has changed,
 * 4. takes effect by one swap of its record,
 * 5. replaces its intents by the new bytes, and deletes the record.
 *
 * A reader that finds an intent asks the record. If the commit stays undecided for a second, the reader deletes the
 * record, which aborts it. So a writer that dies or freezes blocks nobody for long.
 * Source: {@link https://research.google/pubs/pub36726/ | Percolator}, without its timestamps.
 *
 * @module
 */

import { isUnavailable, type KvAbilities, type KvOptions } from "../../../os/store/kv.ts";
import { type Backend, type Swap, type Versioned, withRevision } from "../../../os/store/versioned.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import { uuid } from "../../../runtime/system/entropy.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { concat, text, utf8 } from "../../../runtime/util/bytes.ts";

/** The prefix of all records. */
export const RECORDS = "muon.journal/";
/** The first bytes of an intent. In a stored value, a first zero is followed by `{`. */
const MARK = utf8("\0!");
const STEPS = 64;
/** The pauses in which a reader waits for a commit, in ms. */
const PAUSES = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512] as const;
/** How often a process that commits looks for the records of dead writers, in ms. */
const SWEEP = 600_000;

/** What a commit has written about itself. */
interface CommitRecord {
  /** The keys of its intents. */
  readonly keys: readonly string[];
  /** The revision of its writes, once it has taken effect. */
  readonly revision?: number;
}

interface Intent {
  readonly record: string;
  /** `null`: no entry. */
  readonly before: Uint8Array | null;
  readonly after: Uint8Array | null;
}

type Machine = Pick<System, "clock" | "entropy" | "random">;

/** Adds commits of several keys to a backend. */
export class Intents implements Backend {
  readonly name: string;
  readonly can: KvAbilities;
  readonly #backend: Backend;
  readonly #system: Machine;
  #swept = -Infinity;

  constructor(backend: Backend, system: Machine) {
    this.name = backend.name;
    // An intent has two values, and an event contains one in base64.
    this.can = { ...backend.can, steps: STEPS, maxValue: Math.floor(backend.can.maxValue / 3) };
    this.#backend = backend;
    this.#system = system;
  }

  async read(key: string): Promise<Versioned> {
    return await this.#resolve(await this.#backend.read(key));
  }

  async scan(prefix: string, options?: KvOptions): Promise<Versioned[]> {
    const found = (await this.#backend.scan(prefix, options)).filter(({ key }) => !key.startsWith(RECORDS));
    return await Promise.all(found.map((one) => this.#resolve(one)));
  }

  async swap(steps: readonly Swap[], options: KvOptions = {}): Promise<number | undefined> {
    if (steps.length <= 1) return await this.#backend.swap(steps, options);
    if (steps.every(({ data }) => data === undefined)) return await this.#areCurrent(steps) ? 0 : undefined;
    const { clock, random } = this.#system;
    const began = clock.now();
    if (began - this.#swept >= SWEEP) {
      this.#swept = began;
      this.#sweep().catch(() => {}); // Until the next one, readers resolve what is left.
    }
    const revision = await this.#commit(steps, options);
    // Commits that have aborted each other must not start again together.
    if (revision === undefined) await sleep(clock, random.next() * Math.min(2 * (clock.now() - began), 250));
    return revision;
  }

  async isCreated(options?: KvOptions): Promise<boolean> {
    return await this.#backend.isCreated?.(options) ?? true;
  }

  async *changes(prefix: string, signal: AbortSignal): AsyncGenerator<string | undefined, void> {
    for await (const key of this.#backend.changes(prefix, signal)) if (!key?.startsWith(RECORDS)) yield key;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#backend[Symbol.asyncDispose]();
  }

  async #commit(steps: readonly Swap[], options: KvOptions): Promise<number | undefined> {
    // Of several writes to one key, the last counts.
    const writes = [
      ...new Map(steps.filter(({ data }) => data !== undefined).map((step) => [step.key, step])).values(),
    ];
    const keys = writes.map(({ key }) => key);
    const found = await Promise.all(keys.map((key) => this.read(key)));
    const differs = ({ key, version }: Swap) =>
      version !== undefined && version !== found[keys.indexOf(key)]!.version;
    if (steps.some((step) => keys.includes(step.key) && differs(step))) return undefined;
    const record = RECORDS + uuid(this.#system.entropy);
    const pending = await this.#backend.swap([{
      key: record,
      data: utf8(JSON.stringify({ keys })),
      version: 0,
    }], options);
    if (pending === undefined) return undefined;
    const intents = found.map(({ data, version }, i): Intent => (
      { record, before: data ? withRevision(data, version) : null, after: writes[i]!.data ?? null }
    ));
    const results = await Promise.allSettled(
      found.map(({ key, version }, i) =>
        this.#backend.swap([{ key, version, data: encode(intents[i]!) }], options)
      ),
    );
    const placed = results.flatMap((result, i) =>
      result.status === "fulfilled" && result.value !== undefined
        ? [{ key: keys[i]!, version: result.value, intent: intents[i]! }]
        : []
    );
    let isValid = false;
    try {
      for (const result of results) if (result.status === "rejected") throw result.reason;
      // A write without a condition may have replaced an intent. With only one, that write simply comes after this one.
      const checks = [...steps.filter(({ key }) => !keys.includes(key)), ...writes.length > 1 ? placed : []];
      isValid = placed.length === writes.length && await this.#areCurrent(checks);
    } finally {
      if (!isValid) await this.#finish({ key: record, version: pending }, { placed, revision: undefined });
    }
    if (!isValid) return undefined;
    // Whatever replaces an intent from now on has a higher version.
    const last = Math.max(...placed.map(({ version }) => version));
    const data = utf8(JSON.stringify({ keys, revision: last }));
    const version = await this.#backend.swap([{ key: record, data, version: pending }], options);
    const revision = version === undefined ? undefined : last;
    await this.#finish({ key: record, version: version ?? pending }, { placed, revision });
    return revision;
  }

  async #areCurrent(checks: readonly Omit<Swap, "data">[]): Promise<boolean> {
    const conditions = checks.filter(({ version }) => version !== undefined);
    const found = await Promise.all(conditions.map(({ key }) => this.#backend.read(key)));
    return conditions.every(({ version }, i) => version === found[i]!.version);
  }

  /** Removes what is left of a decided commit. Without its record, an intent counts as aborted, so that goes last. */
  async #finish(
    record: Omit<Swap, "data">,
    { placed, revision }: {
      readonly placed: readonly (Omit<Swap, "data"> & { readonly intent: Intent })[];
      readonly revision: number | undefined;
    },
  ): Promise<void> {
    try {
      await Promise.all(
        placed.map(({ intent, ...entry }) => this.#replace(entry, outcomeOf(intent, revision))),
      );
      await this.#backend.swap([{ ...record, data: null }]);
    } catch {
      // Readers get the same result as it is, and a sweep removes it.
    }
  }

  /** Replaces an intent, unless another write has. A conflict alone does not show that: the other one may still fail. */
  async #replace({ key, version }: Omit<Swap, "data">, data: Uint8Array | null): Promise<void> {
    while (await this.#backend.swap([{ key, version, data }]) === undefined) {
      const now = await this.#backend.read(key);
      if (now.version === 0 || now.version > version!) return;
    }
  }

  /** Returns an entry as it is after the commit whose intent it is, if any. */
  async #resolve(found: Versioned): Promise<Versioned> {
    for (;;) {
      const intent = decode(found.data);
      if (intent === undefined) return found;
      const { key, version } = found;
      const revision = (await this.#decide(intent.record))?.revision;
      const data = outcomeOf(intent, revision);
      const resolved = { key, version, data: data ?? undefined };
      if (revision !== undefined) return resolved;
      // The record is also missing if the commit has been finished meanwhile.
      found = await this.#backend.read(key);
      if (found.version !== version) continue;
      try {
        if (await this.#isGone(intent.record)) await this.#backend.swap([{ key, version, data }]);
      } catch (error) {
        if (isUnavailable(error)) throw error;
        return resolved; // The store is full, or may only be read.
      }
      found = await this.#backend.read(key);
    }
  }

  /** Proves by a write that a record is missing. A server that has just lost its lead may read an older state. */
  async #isGone(key: string): Promise<boolean> {
    const { data, version } = await this.#backend.read(key);
    if (data !== undefined) return false;
    const probe = await this.#backend.swap([{ key, version, data: utf8(JSON.stringify({ keys: [] })) }]);
    if (probe !== undefined) await this.#backend.swap([{ key, version: probe, data: null }]);
    return probe !== undefined;
  }

  /** Waits until a commit is decided, or aborts it. Returns its record if it has taken effect and is not finished. */
  async #decide(key: string): Promise<(CommitRecord & { readonly version: number }) | undefined> {
    for (let waits = 0;; waits++) {
      const { data, version } = await this.#backend.read(key);
      if (data === undefined) return undefined;
      const record: CommitRecord = JSON.parse(text(data));
      if (record.revision !== undefined) return { ...record, version };
      if (waits < PAUSES.length) await sleep(this.#system.clock, PAUSES[waits]!);
      else if (await this.#backend.swap([{ key, version, data: null }]) !== undefined) return undefined;
    }
  }

  async #sweep(): Promise<void> {
    for (const { key: record, data } of await this.#backend.scan(RECORDS)) {
      if (data === undefined || !record.startsWith(RECORDS)) continue;
      const decided = await this.#decide(record);
      const { keys }: CommitRecord = JSON.parse(text(data));
      // Reading them undoes aborted intents.
      if (decided === undefined) await Promise.all(keys.map((key) => this.read(key)));
      else {
        const placed = (await Promise.all(keys.map((key) => this.#backend.read(key)))).flatMap(
          ({ key, version, data }) => {
            const intent = decode(data);
            return intent?.record === record ? [{ key, version, intent }] : [];
          },
        );
        await this.#finish({ key: record, version: decided.version }, { placed, revision: decided.revision });
      }
    }
  }
}

/** `revision`: that of the commit, or `undefined` if it was aborted. */
function outcomeOf({ before, after }: Intent, revision: number | undefined): Uint8Array | null {
  return revision === undefined ? before : after && withRevision(after, revision);
}

/** Returns the mark, a line of JSON with the record's key and the two sizes, and then the old and the new bytes. */
function encode({ record, before, after }: Intent): Uint8Array {
  const head = utf8(`${JSON.stringify({ record, before: before?.length, after: after?.length })}\n`);
  return concat([MARK, head, ...[before, after].filter((bytes) => bytes !== null)]);
}

function decode(data: Uint8Array | undefined): Intent | undefined {
  if (data === undefined || data[0] !== MARK[0] || data[1] !== MARK[1]) return undefined;
  let at = data.indexOf(0x0a) + 1;
  const { record, before, after } = JSON.parse(text(data.subarray(MARK.length, at)));
  const take = (size: number | undefined) => size === undefined ? null : data.subarray(at, at += size);
  return { record, before: take(before), after: take(after) };
}
