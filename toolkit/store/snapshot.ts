/**
 * Reads the entries of one moment from a store whose services go on writing. The pages and their later changes wait in two
 * temporary files, both in the order of their keys, so the memory does not grow with the store.
 *
 * @module
 */

import { join } from "node:path";
import { byUtf8, type KvDumped } from "../../os/store/kv.ts";
import type { LiveStore } from "../../os/store/live_store.ts";
import { messageOf, MuonError } from "../../runtime/model/errors.ts";
import { backupSource, writeBackup } from "./backup_file.ts";
import { temporaryFolder } from "./pipes.ts";
import type { Copied, TransferContext } from "./transfer_types.ts";

/** The size of the changes that are kept in memory, and what each counts beside its key and its value, in bytes. */
const CHANGES = { bytes: 16 * 2 ** 20, overhead: 256 } as const;

/** The entries of a store. Disposing it removes the files. */
export interface Snapshot extends AsyncDisposable {
  /** Whether some changes were not known, so that the entries are from different moments. */
  readonly lacksChanges: boolean;
  /** Reads the entries, each time anew. */
  entries(): AsyncIterable<Copied>;
}

/** What {@link takeSnapshot} needs. */
export interface SnapshotContext extends TransferContext {
  /** Receives the number of entries. */
  readonly progress: (done: number) => void;
}

/** Returns `undefined` if the store belongs to an earlier release, or if the files cannot be written. */
export async function takeSnapshot(live: LiveStore, context: SnapshotContext): Promise<Snapshot | undefined> {
  const { signal, note } = context;
  let folder: Awaited<ReturnType<typeof temporaryFolder>> | undefined;
  let storeError: unknown;
  const pages = async function* (): ReturnType<LiveStore["snapshot"]> {
    try {
      yield* live.snapshot({ signal });
    } catch (error) {
      throw storeError = error;
    }
  };
  try {
    folder = await temporaryFolder(signal);
    return { ...folder, ...await writeFiles(pages(), folder.path, context) };
  } catch (error) {
    await folder?.[Symbol.asyncDispose]();
    if (error !== storeError) note(`A snapshot needs temporary files: set TMPDIR. ${messageOf(error)}`);
    else if (!(error instanceof MuonError && error.status === "unimplemented")) throw error;
    return undefined;
  }
}

async function writeFiles(
  pages: ReturnType<LiveStore["snapshot"]>,
  folder: string,
  { system: { clock }, progress }: SnapshotContext,
): Promise<Pick<Snapshot, "lacksChanges" | "entries">> {
  const files = { pages: join(folder, "pages.jsonl"), changes: join(folder, "changes.jsonl") };
  const write = (path: string, entries: () => AsyncIterable<Copied>): Promise<number> =>
    writeBackup(path, { entries, revision: () => Promise.resolve(0) }, {
      store: "",
      time: 0,
      progress: path === files.pages ? progress : () => {},
    });
  const recent = new Map<string, Copied>();
  let bytes = 0;
  let hasFile = false;
  let lacksChanges = false;
  const changes = (): AsyncIterable<Copied> =>
    overlay(
      hasFile ? backupSource(files.changes).entries() : [],
      [...recent.values()].sort((a, b) => byUtf8(a.key, b.key)),
    );
  await write(files.pages, async function* () {
    for await (const page of pages) {
      const now = clock.wall();
      const copied = ({ key, value, revision, ttl }: KvDumped): Copied => ({
        key,
        value,
        revision,
        expires: typeof ttl === "number" ? ttl && Math.ceil(now + ttl) : undefined,
      });
      lacksChanges ||= page.lacksChanges;
      for (const entry of page.changed) {
        // The value may be a view that would keep the whole response in memory.
        recent.set(entry.key, copied({ ...entry, value: new Uint8Array(entry.value) }));
        bytes += entry.key.length + entry.value.length + CHANGES.overhead;
      }
      if (bytes >= CHANGES.bytes) {
        await write(files.changes, changes);
        hasFile = true;
        recent.clear();
        bytes = 0;
      }
      yield* page.entries.map(copied);
    }
  });
  const moment = clock.wall();
  return {
    lacksChanges,
    async *entries() {
      for await (const entry of overlay(backupSource(files.pages).entries(), changes())) {
        if ((entry.expires ?? Infinity) > moment) yield entry;
      }
    },
  };
}

type Entries = AsyncIterable<Copied> | Iterable<Copied>;

/** Merges two sequences that are in the order of their keys. Of two entries with one key, the newer remains. */
async function* overlay(older: Entries, newer: Entries): AsyncGenerator<Copied, void> {
  const rest = (async function* (): AsyncGenerator<Copied, undefined> {
    yield* newer;
  })();
  try {
    let next = (await rest.next()).value;
    for await (const entry of older) {
      let isReplaced = false;
      for (; next !== undefined && byUtf8(next.key, entry.key) <= 0; next = (await rest.next()).value) {
        isReplaced = next.key === entry.key;
        yield next;
      }
      if (!isReplaced) yield entry;
    }
    if (next !== undefined) yield next;
    yield* rest;
  } finally {
    await rest.return(undefined);
  }
}
