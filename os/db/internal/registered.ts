/**
 * The store `registry`: it looks up a database in the registry, and reconnects when the database moves. Source: the
 * record `go.micro.db.NAME` and its metadata `driver` are those of Micro's DB service.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import type { ServiceRecord } from "../../../runtime/base/model/record/record.ts";
import { RecordWatch, type RecordWatchOptions } from "../../../runtime/base/model/record/record_watch.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import {
  isUnavailable,
  type KvChange,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvMigrateOptions,
  type KvMigration,
  type KvOptions,
  type KvStep,
} from "../../store/kv.ts";
import { WatchRunner } from "../../store/driver.ts";
import { DB_STORE_KIND } from "../databases.ts";
import type { Db, DbField, DbFilter, DbQuery, OnRowsRead } from "../../store/db.ts";
import { addIndex, addUnique, checkStoreSupportsQuery } from "../../store/search.ts";
import { type DbNode, RegisteredDbAddress } from "./registered_address.ts";

interface RegisteredDbOptions extends Pick<RecordWatchOptions, "registry" | "clock" | "random" | "log"> {
  readonly address: RegisteredDbAddress;
  readonly open: (url: string) => Promise<Db>;
}

/** One location of the database: its nodes, the connection to them, and what has been set up there. */
interface DbLocation {
  readonly nodes: readonly DbNode[];
  /** The reason why none of the nodes may be used. */
  readonly refusal?: string;
  /** Aborted when the database has moved to another location. */
  readonly moved: AbortController;
  opening?: Promise<Db> | undefined;
  /** The indexes that have been requested at this location, by `table/field`. */
  readonly indexes: Map<string, Promise<void>>;
  /** The fields that are known to be unique at this location, as `table/field`. */
  readonly unique: Set<string>;
}

/** Forwards each operation to the store at the database's current location. */
class RegisteredDb implements Db {
  /** Compound indexes are always accepted: they are converted to a format that the store at each location supports. */
  readonly hasCompoundIndexes = true;
  readonly #options: RegisteredDbOptions;
  readonly #recordWatch: RecordWatch;
  readonly #watches: WatchRunner;
  /** The fields with an index, by table. */
  readonly #indexedFields = new Map<string, Set<string>>();
  /** The fields that this process has made unique, by `table/field`. */
  readonly #uniqueFields = new Map<string, DbField>();
  #location: DbLocation | undefined;
  /** The most recently opened store. */
  #latestDb!: Db;
  #lastWarnedRefusal = "";

  constructor(options: RegisteredDbOptions) {
    this.#options = options;
    this.#watches = new WatchRunner(options.clock, { keepsAlive: true });
    const { service } = options.address;
    this.#recordWatch = new RecordWatch({
      ...options,
      service,
      changed: (_, records) => this.#onRecordsChanged(records),
    });
  }

  get name(): string {
    return this.#latestDb.name;
  }

  get can(): Db["can"] {
    return this.#latestDb.can;
  }

  get queryOptions(): Db["queryOptions"] {
    return this.#latestDb.queryOptions;
  }

  get dump(): Db["dump"] {
    return this.#latestDb.dump &&
      ((options): AsyncIterable<KvDumped> => this.#readItems((db) => db.dump!(options)));
  }

  get migrate(): Db["migrate"] {
    return this.#latestDb.migrate &&
      ((options?: KvMigrateOptions): Promise<KvMigration> =>
        this.#withDb((db) => db.migrate!(options), options));
  }

  /** Resolves when the database has been found and opened. */
  async start(): Promise<void> {
    await this.#recordWatch.first.catch((cause) => {
      throw this.#unavailableError(`cannot be looked up: ${messageOf(cause)}`);
    });
    await this.#withDb(() => Promise.resolve());
  }

  get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    return this.#withDb((db) => db.get(key, options), options);
  }

  commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    return this.#withDb(async (db, location) => {
      // Create any missing unique index before the write, because a new location may have the rows but not their unique
      // indexes.
      for (const [id, unique] of this.#uniqueFields) {
        if (
          location.unique.has(id) ||
          !steps.some(({ key, value }) => value && key.startsWith(`${unique.table}/`))
        ) continue;
        await this.addUnique(unique);
      }
      return await db.commit(steps, options);
    }, options);
  }

  list(prefix: string, options?: KvListOptions): AsyncIterable<KvEntry> {
    return this.#readItems((db) => db.list(prefix, options));
  }

  /**
   * Watches a prefix across moves of the database. Closing the old store ends its watch, and the watch on the new store
   * begins by reporting all entries.
   */
  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watches.run(({ signal }) => this.#readItems((db) => db.watch(prefix, { signal })), options);
  }

  find(query: DbQuery, options?: KvOptions, onRowsRead?: OnRowsRead): Promise<readonly KvEntry[]> {
    return this.#runSearch(query, (db) => db.find(query, options, onRowsRead), options);
  }

  count(filter: DbFilter, options?: KvOptions): Promise<number> {
    return this.#runSearch(filter, (db) => db.count(filter, options), options);
  }

  addUnique(unique: DbField): Promise<void> {
    const id = `${unique.table}/${unique.field}`;
    return this.#withDb(async (db, location) => {
      await addUnique(db, unique);
      this.#uniqueFields.set(id, unique);
      location.unique.add(id);
    });
  }

  listUnique(): Promise<readonly DbField[]> {
    return this.#withDb(async (db) => await db.listUnique?.() ?? []);
  }

  dropUnique(unique: DbField): Promise<boolean> {
    this.#uniqueFields.delete(`${unique.table}/${unique.field}`);
    return this.#withDb(async (db) => await db.dropUnique?.(unique) ?? false);
  }

  index(table: string, field: string): Promise<void> {
    this.#indexedFields.set(table, (this.#indexedFields.get(table) ?? new Set<string>()).add(field));
    return this.#withDb((db, { indexes }) => {
      const pendingIndex = addIndex(db, { table, field });
      indexes.set(`${table}/${field}`, pendingIndex);
      // Forget the attempt if the store was unavailable, so that it is repeated. Any other error is final.
      pendingIndex.catch((error) => isUnavailable(error) && indexes.delete(`${table}/${field}`));
      return pendingIndex;
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    await this.#recordWatch[Symbol.asyncDispose]();
    await closeLocation(this.#location);
  }

  /**
   * Switches to a new location if the registry's records require it. The location stays while all nodes in use are
   * still listed, so that an added node does not split the processes between servers. It also stays if no node is
   * listed, because a record may expire while its database runs.
   */
  #onRecordsChanged(records: readonly ServiceRecord[]): void {
    const { address, log } = this.#options;
    const { nodes, refusals } = address.nodesIn(records);
    const [oldLocation, refusalReason] = [this.#location, refusals.join("; ")];
    const logFields = { database: address.service };
    if (refusalReason !== "" && refusalReason !== this.#lastWarnedRefusal) {
      log.warn("a node is not used", { ...logFields, reason: refusalReason });
    }
    this.#lastWarnedRefusal = refusalReason;
    if (nodes.length === 0 && refusalReason === "") {
      if (oldLocation !== undefined) {
        log.warn("the database is no longer registered, so its last nodes are used", logFields);
      }
      return;
    }
    const isListed = (usedNode: DbNode) =>
      nodes.some((listedNode) =>
        listedNode.address === usedNode.address && listedNode.driver === usedNode.driver
      );
    const mayStay = oldLocation?.opening !== undefined || oldLocation?.nodes.length === nodes.length;
    if (mayStay && oldLocation!.nodes.length > 0 && oldLocation!.nodes.every(isListed)) return;
    this.#location = {
      nodes,
      ...(nodes.length === 0 && { refusal: refusalReason }),
      moved: new AbortController(),
      indexes: new Map(),
      unique: new Set(),
    };
    if (oldLocation !== undefined && nodes.length > 0) {
      log.info("the database has moved", { ...logFields, to: nodes.map((node) => node.address).join() });
    }
    oldLocation?.moved.abort(this.#unavailableError("has moved. If this was a write, it may have happened"));
    closeLocation(oldLocation).catch((error) =>
      log.debug("a database did not close", { ...logFields, error })
    );
  }

  #currentLocation(): DbLocation {
    const location = this.#location;
    if (location === undefined) {
      throw this.#unavailableError("is not in the registry. See: muon help register");
    }
    if (location.refusal !== undefined) throw this.#options.address.refusal(location.refusal);
    if (this.#watches.closed) throw new MuonError("canceled", "The store is closed", { id: "muon.db" });
    return location;
  }

  #openDbAt(location: DbLocation): Promise<Db> {
    const { address, open } = this.#options;
    const url = location.opening === undefined ? address.urlOf(location.nodes) : "";
    return location.opening ??= open(url).then(
      (db) => location === this.#location ? this.#latestDb = db : db,
      (error) => {
        location.opening = undefined;
        throw error?.cause instanceof MuonError ? error.cause : address.refusal(messageOf(error));
      },
    );
  }

  async #withDb<T>(
    work: (db: Db, location: DbLocation) => Promise<T>,
    { signal }: KvOptions = {},
  ): Promise<T> {
    const location = this.#currentLocation();
    try {
      const db = await untilAborted(this.#openDbAt(location), signal);
      // Do the work only if the database has not moved meanwhile. Otherwise starting again is safe, because nothing has
      // been sent yet.
      if (location === this.#location) return await work(db, location);
    } catch (error) {
      throw location.moved.signal.reason ?? error;
    }
    return await this.#withDb(work, { signal });
  }

  async *#readItems<T>(items: (db: Db) => AsyncIterable<T>): AsyncGenerator<T, void> {
    const [db, { moved: left }] = await this.#withDb((db, location) =>
      Promise.resolve([db, location] as const)
    );
    try {
      yield* items(db);
    } catch (error) {
      throw left.signal.reason ?? error;
    }
  }

  /** Runs a search, after requesting from a new location the indexes that the table had at the old one. */
  #runSearch<T>(filter: DbFilter, work: (db: Db) => Promise<T>, options?: KvOptions): Promise<T> {
    const { table } = filter;
    return this.#withDb(async (db, { indexes }) => {
      // Check the query again, because the new location may have a different driver than the one that it was checked
      // for.
      checkStoreSupportsQuery(db, filter);
      for (const field of this.#indexedFields.get(table) ?? []) {
        const pendingIndex = indexes.get(`${table}/${field}`) ?? this.index(table, field);
        if (db.can.unindexed === false) await untilAborted(pendingIndex, options?.signal);
        else pendingIndex.catch(() => {}); // The table's readiness check reports the error.
      }
      return await work(db);
    }, options);
  }

  #unavailableError(problem: string): MuonError {
    return new MuonError("unavailable", `The database ${this.#options.address.service} ${problem}`, {
      id: "muon.db",
    });
  }
}

async function closeLocation(location: DbLocation | undefined): Promise<void> {
  const db = await location?.opening?.catch((): undefined => undefined);
  await db?.[Symbol.asyncDispose]();
}

export default definePlugin({
  kind: "db",
  name: "registry",
  namespaces: true,
  async create({ address = "", namespace = "", resources, registry, system: { clock, random }, log }) {
    const { setting, plugin } = resources!;
    const { builtIn, methods } = DB_STORE_KIND;
    const db = new RegisteredDb({
      ...{ registry, clock, random, log },
      address: new RegisteredDbAddress(address, { setting, builtIn: Object.keys(builtIn) }),
      open: (url) => plugin<Db>("db", { url, builtIn, methods, namespace }),
    });
    try {
      await db.start();
      return db;
    } catch (error) {
      await db[Symbol.asyncDispose]();
      throw error;
    }
  },
});
