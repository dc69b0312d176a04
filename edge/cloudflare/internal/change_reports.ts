/**
 * Reports to isolates what has changed in the entries that they cache: keys, revocations, rules, settings and routes.
 * The number of rows that a report reads depends neither on the number of cached entries nor on the writes to other
 * keys.
 *
 * @module
 */

import type { SqlRunner } from "../../../runtime/base/system/database.ts";
import { type ChangeQuery, type ChangeReport, NO_REVISION } from "../../../os/store/driver.ts";
import type { SqliteKvTable } from "../../../engines/sqlite/store/table.ts";
import type { KvChange, KvEntry } from "../../../os/store/kv.ts";

/**
 * The key prefixes that isolates cache. A partial index covers their changes. Existing Durable Objects keep that index,
 * so give the index a new name if you change this list.
 */
const CACHED_PREFIXES: readonly string[] = [
  "muon.auth/keys/",
  "muon.auth/revoked/",
  "muon.auth/rules/",
  "muon.config/",
  "muon.load/",
  "muon.router/",
];
const IS_CACHED_KEY_SQL = `(${CACHED_PREFIXES.map((prefix) => `key GLOB '${prefix}*'`).join(" OR ")})`;

/** The entries that had one prefix at a given revision. */
interface Snapshot {
  readonly entries: Map<string, KvEntry>;
  readonly revision: number;
}

/** Returns the changes that a query asks for, or `undefined` if the change log cannot provide them. */
type ChangesOf = (query: ChangeQuery) => readonly KvChange[] | undefined;

/** Creates the change reports of one Durable Object. */
export class ChangeReports {
  readonly #database: SqlRunner;
  readonly #table: SqliteKvTable;
  readonly #listEntries: (prefix: string) => Iterable<KvEntry>;
  /**
   * The latest snapshot of each prefix. While the Durable Object stays in memory, new isolates get their entries from
   * this cache.
   */
  readonly #snapshotsByPrefix = new Map<string, Snapshot>();

  /** @param list Reads all entries with a prefix. */
  constructor(database: SqlRunner, table: SqliteKvTable, list: (prefix: string) => Iterable<KvEntry>) {
    this.#database = database;
    this.#table = table;
    this.#listEntries = list;
    // SQLite itself maintains the index, so it stays complete whoever writes to the table.
    database.exec(`CREATE INDEX IF NOT EXISTS change_copied ON change(revision) WHERE ${IS_CACHED_KEY_SQL}`);
  }

  /**
   * Returns the changes for each query, or all entries of its prefix if the changes are unknown. `now` is in ms since
   * the epoch.
   */
  report(queries: readonly ChangeQuery[], now: number): ChangeReport {
    const revision = this.#table.revision();
    const keysSince = new Map<number, readonly string[] | undefined>([[revision, []], [
      NO_REVISION,
      undefined,
    ]]);
    const changesOf: ChangesOf = ({ prefix, since }) => {
      if (!CACHED_PREFIXES.some((cachedPrefix) => prefix.startsWith(cachedPrefix))) return undefined;
      if (!keysSince.has(since)) keysSince.set(since, this.#keysChangedSince(since));
      return keysSince.get(since)?.filter((key) => key.startsWith(prefix))
        .map((key) => this.#table.changeOf(key, now));
    };
    const changes = queries.map((query): readonly KvChange[] =>
      changesOf(query) ?? [{ type: "sync", entries: this.#entriesOf(query.prefix, revision, changesOf) }]
    );
    return { changes, revision };
  }

  /**
   * Returns the cached keys that have changed after a revision. Returns `undefined` if the change log lacks that
   * revision, because it was pruned or the Durable Object was restored to an earlier time.
   */
  #keysChangedSince(since: number): readonly string[] | undefined {
    const revisionRow = this.#database.prepare(
      "SELECT 1 FROM change WHERE revision=? UNION ALL SELECT 1 FROM forgotten WHERE revision=? LIMIT 1",
    ).get(since, since);
    if (revisionRow === undefined) return undefined;
    return this.#database.prepare(
      `SELECT DISTINCT key FROM change INDEXED BY change_copied WHERE revision>? AND ${IS_CACHED_KEY_SQL}`,
    ).all(since).map(({ key }) => String(key));
  }

  #entriesOf(prefix: string, revision: number, changesOf: ChangesOf): readonly KvEntry[] {
    const snapshot = this.#snapshotsByPrefix.get(prefix);
    const changes = snapshot && changesOf({ prefix, since: snapshot.revision });
    const entries = snapshot && changes
      ? snapshot.entries
      : new Map(Array.from(this.#listEntries(prefix), (entry) => [entry.key, entry]));
    for (const change of changes ?? []) {
      if (change.type === "set") entries.set(change.entry.key, change.entry);
      if (change.type === "delete") entries.delete(change.key);
    }
    this.#snapshotsByPrefix.set(prefix, { entries, revision });
    return [...entries.values()];
  }
}
