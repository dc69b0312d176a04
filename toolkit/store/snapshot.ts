/**
 * Takes a consistent snapshot of a store while its services keep writing. The pages of entries, and the later changes
 * to them, go to two temporary files that are sorted by key. So memory use does not grow with the size of the store.
 *
 * @module
 */

import { join } from "node:path";
import { byUtf8, type KvDumped } from "../../os/store/kv.ts";
import type { LiveStore } from "../../os/store/driver.ts";
import { messageOf } from "../../runtime/base/model/errors.ts";
import { backupSource, writeBackup } from "./backup_file.ts";
import { temporaryFolder } from "./pipes.ts";
import type { TransferContext, TransferEntry } from "./internal/transfer_types.ts";

/**
 * The most bytes of changes that are buffered in memory, and the overhead that is counted for each change in addition
 * to its key and value.
 */
const CHANGE_BUFFER = { bytes: 16 * 2 ** 20, overhead: 256 } as const;

/** A snapshot of a store's entries. Disposing it removes its temporary files. */
export interface Snapshot extends AsyncDisposable {
  /** Whether some changes were unknown, so that the entries are not all from the same moment. */
  readonly lacksChanges: boolean;
  /** Reads the entries. Each call starts again from the first entry. */
  entries(): AsyncIterable<TransferEntry>;
}

/** What {@link takeSnapshot} needs. */
export interface SnapshotContext extends TransferContext {
  /** Called with the number of entries read so far. */
  readonly progress: (done: number) => void;
}

/**
 * Takes a snapshot of a store that is in use. Returns `undefined` if the temporary files cannot be written.
 */
export async function takeSnapshot(live: LiveStore, context: SnapshotContext): Promise<Snapshot | undefined> {
  const { signal, note } = context;
  let folder: Awaited<ReturnType<typeof temporaryFolder>> | undefined;
  let storeError: unknown;
  const readPages = async function* (): ReturnType<LiveStore["snapshot"]> {
    try {
      yield* live.snapshot({ signal });
    } catch (error) {
      throw storeError = error;
    }
  };
  try {
    folder = await temporaryFolder(signal);
    return { ...folder, ...await writeFiles(readPages(), folder.path, context) };
  } catch (error) {
    await folder?.[Symbol.asyncDispose]();
    if (error === storeError) throw error;
    note(`A snapshot needs temporary files: set TMPDIR. ${messageOf(error)}`);
    return undefined;
  }
}

async function writeFiles(
  pages: ReturnType<LiveStore["snapshot"]>,
  folder: string,
  { system: { clock }, progress }: SnapshotContext,
): Promise<Pick<Snapshot, "lacksChanges" | "entries">> {
  const filePaths = { pages: join(folder, "pages.jsonl"), changes: join(folder, "changes.jsonl") };
  const writeEntries = (path: string, entries: () => AsyncIterable<TransferEntry>): Promise<number> =>
    writeBackup(path, { entries, revision: () => Promise.resolve(0) }, {
      store: "",
      time: 0,
      progress: path === filePaths.pages ? progress : () => {},
    });
  const bufferedChanges = new Map<string, TransferEntry>();
  let bytes = 0;
  let hasChangesFile = false;
  let lacksChanges = false;
  const readChanges = (): AsyncIterable<TransferEntry> =>
    mergeSortedEntries(
      hasChangesFile ? backupSource(filePaths.changes).entries() : [],
      [...bufferedChanges.values()].sort((a, b) => byUtf8(a.key, b.key)),
    );
  await writeEntries(filePaths.pages, async function* () {
    for await (const page of pages) {
      const now = clock.wall();
      const toTransferEntry = ({ key, value, revision, ttl }: KvDumped): TransferEntry => ({
        key,
        value,
        revision,
        expires: typeof ttl === "number" ? ttl && Math.ceil(now + ttl) : undefined,
      });
      lacksChanges ||= page.lacksChanges;
      for (const entry of page.changed) {
        // Copy the value, because it may be a view that would keep the whole response in memory.
        bufferedChanges.set(entry.key, toTransferEntry({ ...entry, value: new Uint8Array(entry.value) }));
        bytes += entry.key.length + entry.value.length + CHANGE_BUFFER.overhead;
      }
      if (bytes >= CHANGE_BUFFER.bytes) {
        await writeEntries(filePaths.changes, readChanges);
        hasChangesFile = true;
        bufferedChanges.clear();
        bytes = 0;
      }
      yield* page.entries.map(toTransferEntry);
    }
  });
  const snapshotTime = clock.wall();
  return {
    lacksChanges,
    async *entries() {
      for await (const entry of mergeSortedEntries(backupSource(filePaths.pages).entries(), readChanges())) {
        if ((entry.expires ?? Infinity) > snapshotTime) yield entry;
      }
    },
  };
}

type Entries = AsyncIterable<TransferEntry> | Iterable<TransferEntry>;

/** Merges two sequences that are sorted by key. If both have a key, the entry from `newer` is used. */
async function* mergeSortedEntries(older: Entries, newer: Entries): AsyncGenerator<TransferEntry, void> {
  const newerEntries = (async function* (): AsyncGenerator<TransferEntry, undefined> {
    yield* newer;
  })();
  try {
    let nextNewerEntry = (await newerEntries.next()).value;
    for await (const entry of older) {
      let isReplaced = false;
      for (
        ;
        nextNewerEntry !== undefined && byUtf8(nextNewerEntry.key, entry.key) <= 0;
        nextNewerEntry = (await newerEntries.next()).value
      ) {
        isReplaced = nextNewerEntry.key === entry.key;
        yield nextNewerEntry;
      }
      if (!isReplaced) yield entry;
    }
    if (nextNewerEntry !== undefined) yield nextNewerEntry;
    yield* newerEntries;
  } finally {
    await newerEntries.return(undefined);
  }
}
