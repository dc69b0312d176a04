/**
 * Implements transactions on a backend that can compare-and-swap only one key at a time. Commits conflict only if they
 * share a key. A commit with one step is a single swap. Any other commit:
 *
 * 1. creates its own commit record,
 * 2. replaces each entry that it writes with an *intent*, which holds the old bytes, the new bytes, and the key of the
 *    commit record,
 * 3. reads its keys again, and aborts if any key has changed,
 * 4. takes effect with one swap of its commit record,
 * 5. replaces its intents with the new bytes, and deletes the commit record.
 *
 * A reader that finds an intent looks up the commit record. If the commit stays undecided for a second, the reader
 * deletes the record, which aborts the commit. So a writer that dies or freezes blocks others only briefly. Source:
 * {@link https://research.google/pubs/pub36726/ | Percolator}, without its timestamps.
 *
 * @module
 */

import { isUnavailable, type KvAbilities, type KvOptions } from "../../../os/store/kv.ts";
import { type Backend, type Swap, type Versioned, withRevision } from "../../../os/store/driver.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { uuid } from "../../../runtime/base/system/entropy.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { concat, text, utf8 } from "../../../runtime/base/util/bytes.ts";

/** The key prefix of all commit records. */
export const COMMIT_RECORD_PREFIX = "muon.journal/";
/**
 * The first bytes of an intent. A normal stored value cannot begin with them, because there a leading zero byte is
 * followed by `{`.
 */
const INTENT_MARKER = utf8("\0!");
const MAX_STEPS = 64;
/** The successive delays for which a reader waits for an undecided commit, in ms. */
const COMMIT_WAIT_DELAYS = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512] as const;
/** How often a committing process scans for commit records that dead writers have left behind, in ms. */
const SWEEP_INTERVAL = 600_000;

/** The stored record of a multi-key commit, which shows whether the commit has taken effect. */
interface CommitRecord {
  /** The keys at which the commit writes intents. */
  readonly keys: readonly string[];
  /** The revision of the commit's writes. It is set only once the commit has taken effect. */
  readonly revision?: number;
}

interface Intent {
  readonly record: string;
  /** The bytes of the entry before the commit, or `null` if there was no entry. */
  readonly before: Uint8Array | null;
  readonly after: Uint8Array | null;
}

type IntentDependencies = Pick<System, "clock" | "entropy" | "random">;

/** Wraps a backend that swaps single keys, and adds atomic commits of several keys. */
export class IntentBackend implements Backend {
  readonly name: string;
  readonly can: KvAbilities;
  readonly #backend: Backend;
  readonly #system: IntentDependencies;
  #lastSweepAt = -Infinity;

  constructor(backend: Backend, system: IntentDependencies) {
    this.name = backend.name;
    // Allow only a third of the backend's value size, because an intent holds two values, and an event contains a value
    // in base64.
    this.can = { ...backend.can, steps: MAX_STEPS, maxValue: Math.floor(backend.can.maxValue / 3) };
    this.#backend = backend;
    this.#system = system;
  }

  async read(key: string): Promise<Versioned> {
    return await this.#resolveIntent(await this.#backend.read(key));
  }

  async scan(prefix: string, options?: KvOptions): Promise<Versioned[]> {
    const foundEntries = (await this.#backend.scan(prefix, options)).filter(({ key }) =>
      !key.startsWith(COMMIT_RECORD_PREFIX)
    );
    return await Promise.all(foundEntries.map((entry) => this.#resolveIntent(entry)));
  }

  async swap(steps: readonly Swap[], options: KvOptions = {}): Promise<number | undefined> {
    if (steps.length <= 1) return await this.#backend.swap(steps, options);
    if (steps.every(({ data }) => data === undefined)) {
      return await this.#areVersionsCurrent(steps) ? 0 : undefined;
    }
    const { clock, random } = this.#system;
    const startedAt = clock.now();
    if (startedAt - this.#lastSweepAt >= SWEEP_INTERVAL) {
      this.#lastSweepAt = startedAt;
      this.#sweepCommitRecords().catch(() => {}); // If the sweep fails, readers resolve the remaining intents until the next sweep.
    }
    const revision = await this.#commitSteps(steps, options);
    // Wait a random time after a conflict, so that commits that have aborted each other do not retry at the same
    // moment.
    if (revision === undefined) {
      await sleep(clock, random.next() * Math.min(2 * (clock.now() - startedAt), 250));
    }
    return revision;
  }

  async isCreated(options?: KvOptions): Promise<boolean> {
    return await this.#backend.isCreated?.(options) ?? true;
  }

  async *changes(prefix: string, signal: AbortSignal): AsyncGenerator<string | undefined, void> {
    for await (const key of this.#backend.changes(prefix, signal)) {
      if (!key?.startsWith(COMMIT_RECORD_PREFIX)) yield key;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#backend[Symbol.asyncDispose]();
  }

  async #commitSteps(steps: readonly Swap[], options: KvOptions): Promise<number | undefined> {
    // If several steps write the same key, only the last write is applied.
    const writes = [
      ...new Map(steps.filter(({ data }) => data !== undefined).map((step) => [step.key, step])).values(),
    ];
    const keys = writes.map(({ key }) => key);
    const currentEntries = await Promise.all(keys.map((key) => this.read(key)));
    const hasVersionConflict = ({ key, version }: Swap) =>
      version !== undefined && version !== currentEntries[keys.indexOf(key)]!.version;
    if (steps.some((step) => keys.includes(step.key) && hasVersionConflict(step))) return undefined;
    const recordKey = COMMIT_RECORD_PREFIX + uuid(this.#system.entropy);
    const pendingRecordVersion = await this.#backend.swap([{
      key: recordKey,
      data: utf8(JSON.stringify({ keys })),
      version: 0,
    }], options);
    if (pendingRecordVersion === undefined) return undefined;
    const intents = currentEntries.map(({ data, version }, i): Intent => (
      { record: recordKey, before: data ? withRevision(data, version) : null, after: writes[i]!.data ?? null }
    ));
    const results = await Promise.allSettled(
      currentEntries.map(({ key, version }, i) =>
        this.#backend.swap([{ key, version, data: encodeIntent(intents[i]!) }], options)
      ),
    );
    const placedIntents = results.flatMap((result, i) =>
      result.status === "fulfilled" && result.value !== undefined
        ? [{ key: keys[i]!, version: result.value, intent: intents[i]! }]
        : []
    );
    let isValid = false;
    try {
      for (const result of results) if (result.status === "rejected") throw result.reason;
      // Check the intents too, because an unconditional write may have replaced one. A single intent needs no check:
      // the other write then simply counts as coming after this commit.
      const checks = [
        ...steps.filter(({ key }) => !keys.includes(key)),
        ...writes.length > 1 ? placedIntents : [],
      ];
      isValid = placedIntents.length === writes.length && await this.#areVersionsCurrent(checks);
    } finally {
      if (!isValid) {
        await this.#cleanUpCommit({ key: recordKey, version: pendingRecordVersion }, {
          placed: placedIntents,
          revision: undefined,
        });
      }
    }
    if (!isValid) return undefined;
    // Use the highest version of the intents as the commit's revision. Every write that replaces an intent afterwards
    // has a higher version.
    const highestVersion = Math.max(...placedIntents.map(({ version }) => version));
    const data = utf8(JSON.stringify({ keys, revision: highestVersion }));
    const version = await this.#backend.swap(
      [{ key: recordKey, data, version: pendingRecordVersion }],
      options,
    );
    const revision = version === undefined ? undefined : highestVersion;
    await this.#cleanUpCommit({ key: recordKey, version: version ?? pendingRecordVersion }, {
      placed: placedIntents,
      revision,
    });
    return revision;
  }

  async #areVersionsCurrent(checks: readonly Omit<Swap, "data">[]): Promise<boolean> {
    const conditions = checks.filter(({ version }) => version !== undefined);
    const currentEntries = await Promise.all(conditions.map(({ key }) => this.#backend.read(key)));
    return conditions.every(({ version }, i) => version === currentEntries[i]!.version);
  }

  /**
   * Cleans up a decided commit: replaces its intents with their outcome, and then deletes its record. The record is
   * deleted last, because an intent without a record counts as aborted.
   */
  async #cleanUpCommit(
    record: Omit<Swap, "data">,
    { placed: placedIntents, revision }: {
      readonly placed: readonly (Omit<Swap, "data"> & { readonly intent: Intent })[];
      readonly revision: number | undefined;
    },
  ): Promise<void> {
    try {
      await Promise.all(
        placedIntents.map(({ intent, ...entry }) => this.#replaceIntent(entry, outcomeOf(intent, revision))),
      );
      await this.#backend.swap([{ ...record, data: null }]);
    } catch {
      // Ignore the error. Readers get the same result without the cleanup, and a later sweep completes it.
    }
  }

  /**
   * Replaces an intent with `data`, and retries until this write or another write has replaced it. A conflict alone
   * does not prove that, because the conflicting write may still fail.
   */
  async #replaceIntent({ key, version }: Omit<Swap, "data">, data: Uint8Array | null): Promise<void> {
    while (await this.#backend.swap([{ key, version, data }]) === undefined) {
      const currentEntry = await this.#backend.read(key);
      if (currentEntry.version === 0 || currentEntry.version > version!) return;
    }
  }

  /**
   * If an entry is an intent, returns the entry as it is after the outcome of the intent's commit. Returns any other
   * entry unchanged.
   */
  async #resolveIntent(found: Versioned): Promise<Versioned> {
    for (;;) {
      const intent = decodeIntent(found.data);
      if (intent === undefined) return found;
      const { key, version } = found;
      const revision = (await this.#waitForDecision(intent.record))?.revision;
      const data = outcomeOf(intent, revision);
      const resolvedEntry = { key, version, data: data ?? undefined };
      if (revision !== undefined) return resolvedEntry;
      // Read the key again before treating the commit as aborted, because the record is also missing if the commit has
      // just been cleaned up.
      found = await this.#backend.read(key);
      if (found.version !== version) continue;
      try {
        if (await this.#isRecordDeleted(intent.record)) await this.#backend.swap([{ key, version, data }]);
      } catch (error) {
        if (isUnavailable(error)) throw error;
        return resolvedEntry; // The intent cannot be undone, because the store is full or read-only.
      }
      found = await this.#backend.read(key);
    }
  }

  /**
   * Proves with a conditional write that a commit record is missing. A read is not enough, because a server that has
   * just lost its leadership may return stale data.
   */
  async #isRecordDeleted(key: string): Promise<boolean> {
    const { data, version } = await this.#backend.read(key);
    if (data !== undefined) return false;
    const probeResult = await this.#backend.swap([{
      key,
      version,
      data: utf8(JSON.stringify({ keys: [] })),
    }]);
    if (probeResult !== undefined) await this.#backend.swap([{ key, version: probeResult, data: null }]);
    return probeResult !== undefined;
  }

  /**
   * Waits until a commit is decided, and aborts the commit if that takes too long. Returns the commit's record if the
   * commit has taken effect but is not cleaned up yet.
   */
  async #waitForDecision(key: string): Promise<(CommitRecord & { readonly version: number }) | undefined> {
    for (let waitCount = 0;; waitCount++) {
      const { data, version } = await this.#backend.read(key);
      if (data === undefined) return undefined;
      const record: CommitRecord = JSON.parse(text(data));
      if (record.revision !== undefined) return { ...record, version };
      if (waitCount < COMMIT_WAIT_DELAYS.length) {
        await sleep(this.#system.clock, COMMIT_WAIT_DELAYS[waitCount]!);
      } else if (await this.#backend.swap([{ key, version, data: null }]) !== undefined) return undefined;
    }
  }

  async #sweepCommitRecords(): Promise<void> {
    for (const { key: recordKey, data } of await this.#backend.scan(COMMIT_RECORD_PREFIX)) {
      if (data === undefined || !recordKey.startsWith(COMMIT_RECORD_PREFIX)) continue;
      const committedRecord = await this.#waitForDecision(recordKey);
      const { keys }: CommitRecord = JSON.parse(text(data));
      // Read the keys of an aborted commit, because reading a key undoes its aborted intent.
      if (committedRecord === undefined) await Promise.all(keys.map((key) => this.read(key)));
      else {
        const placedIntents = (await Promise.all(keys.map((key) => this.#backend.read(key)))).flatMap(
          ({ key, version, data }) => {
            const intent = decodeIntent(data);
            return intent?.record === recordKey ? [{ key, version, intent }] : [];
          },
        );
        await this.#cleanUpCommit({ key: recordKey, version: committedRecord.version }, {
          placed: placedIntents,
          revision: committedRecord.revision,
        });
      }
    }
  }
}

/**
 * Returns the bytes that replace an intent. `revision` is the commit's revision, or `undefined` if the commit was
 * aborted.
 */
function outcomeOf({ before, after }: Intent, revision: number | undefined): Uint8Array | null {
  return revision === undefined ? before : after && withRevision(after, revision);
}

/**
 * Encodes an intent as the intent marker, a line of JSON with the record's key and the two sizes, and then the old and
 * the new bytes.
 */
function encodeIntent({ record, before, after }: Intent): Uint8Array {
  const header = utf8(`${JSON.stringify({ record, before: before?.length, after: after?.length })}\n`);
  return concat([INTENT_MARKER, header, ...[before, after].filter((bytes) => bytes !== null)]);
}

function decodeIntent(data: Uint8Array | undefined): Intent | undefined {
  if (data === undefined || data[0] !== INTENT_MARKER[0] || data[1] !== INTENT_MARKER[1]) return undefined;
  let offset = data.indexOf(0x0a) + 1;
  const { record, before, after } = JSON.parse(text(data.subarray(INTENT_MARKER.length, offset)));
  const takeBytes = (size: number | undefined) =>
    size === undefined ? null : data.subarray(offset, offset += size);
  return { record, before: takeBytes(before), after: takeBytes(after) };
}
