/**
 * The store `registry`: a database that is found in the registry, and followed when it moves.
 * Source: the record `go.micro.db.NAME` and its metadata `driver` are those of Micro's DB service.
 *
 * @module
 */

import { messageOf, MuonError } from "../../runtime/model/errors.ts";
import type { ServiceRecord } from "../../runtime/model/record/record.ts";
import { RecordWatch, type RecordWatchOptions } from "../../runtime/model/record/record_watch.ts";
import { definePlugin } from "../../runtime/plugin/plugin.ts";
import { untilAborted } from "../../runtime/util/async.ts";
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
} from "../store/kv.ts";
import { Watches } from "../store/watches.ts";
import { KIND } from "./databases.ts";
import { COMPOUND_INDEXES } from "../store/compound_index.ts";
import type { Db, DbField, DbFilter, DbQuery } from "../store/db.ts";
import { addIndex, addUnique, checkQuery } from "../store/query_abilities.ts";
import { type DbNode, RegisteredAddress } from "./registered_address.ts";

interface Options extends Pick<RecordWatchOptions, "registry" | "clock" | "random" | "log"> {
  readonly address: RegisteredAddress;
  readonly open: (url: string) => Promise<Db>;
}

/** Where the database is at a time. */
interface Place {
  readonly nodes: readonly DbNode[];
  /** Why no node may be used. */
  readonly refusal?: string;
  /** Aborted when the database has moved on. */
  readonly left: AbortController;
  opening?: Promise<Db> | undefined;
  /** The indexes that were asked for here, by `table/field`. */
  readonly indexes: Map<string, Promise<void>>;
  /** The fields that are known to be unique here, as `table/field`. */
  readonly unique: Set<string>;
}

/** Passes each operation to the store at the current place. */
class RegisteredDb implements Db {
  /** The store at each place gets such an index in the form that it can take. */
  readonly [COMPOUND_INDEXES] = true;
  readonly #options: Options;
  readonly #records: RecordWatch;
  readonly #watches: Watches;
  /** The fields with an index, by table. */
  readonly #indexed = new Map<string, Set<string>>();
  /** The fields that this process has made unique, by `table/field`. */
  readonly #unique = new Map<string, DbField>();
  #place: Place | undefined;
  /** The store that was opened last. */
  #latest!: Db;
  #warned = "";

  constructor(options: Options) {
    this.#options = options;
    this.#watches = new Watches(options.clock, { keepsAlive: true });
    const { service } = options.address;
    this.#records = new RecordWatch({ ...options, service, changed: (_, records) => this.#changed(records) });
  }

  get name(): string {
    return this.#latest.name;
  }

  get can(): Db["can"] {
    return this.#latest.can;
  }

  get queryOptions(): Db["queryOptions"] {
    return this.#latest.queryOptions;
  }

  get dump(): Db["dump"] {
    return this.#latest.dump && ((options): AsyncIterable<KvDumped> => this.#read((db) => db.dump!(options)));
  }

  get migrate(): Db["migrate"] {
    return this.#latest.migrate &&
      ((options?: KvMigrateOptions): Promise<KvMigration> =>
        this.#use((db) => db.migrate!(options), options));
  }

  /** Resolves when the database is found and open. */
  async start(): Promise<void> {
    await this.#records.first.catch((cause) => {
      throw this.#unavailable(`cannot be looked up: ${messageOf(cause)}`);
    });
    await this.#use(() => Promise.resolve());
  }

  get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    return this.#use((db) => db.get(key, options), options);
  }

  commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    return this.#use(async (db, place) => {
      // A new place may have the rows without their unique indexes.
      for (const [id, unique] of this.#unique) {
        if (
          place.unique.has(id) || !steps.some(({ key, value }) => value && key.startsWith(`${unique.table}/`))
        ) continue;
        await this.addUnique(unique);
      }
      return await db.commit(steps, options);
    }, options);
  }

  list(prefix: string, options?: KvListOptions): AsyncIterable<KvEntry> {
    return this.#read((db) => db.list(prefix, options));
  }

  /** The watch of a store ends when that is closed. The next one begins with all entries. */
  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watches.run(({ signal }) => this.#read((db) => db.watch(prefix, { signal })), options);
  }

  find(query: DbQuery, options?: KvOptions): Promise<readonly KvEntry[]> {
    return this.#search(query, (db) => db.find(query, options), options);
  }

  count(filter: DbFilter, options?: KvOptions): Promise<number> {
    return this.#search(filter, (db) => db.count(filter, options), options);
  }

  addUnique(unique: DbField): Promise<void> {
    const id = `${unique.table}/${unique.field}`;
    return this.#use(async (db, place) => {
      await addUnique(db, unique);
      this.#unique.set(id, unique);
      place.unique.add(id);
    });
  }

  listUnique(): Promise<readonly DbField[]> {
    return this.#use(async (db) => await db.listUnique?.() ?? []);
  }

  dropUnique(unique: DbField): Promise<boolean> {
    this.#unique.delete(`${unique.table}/${unique.field}`);
    return this.#use(async (db) => await db.dropUnique?.(unique) ?? false);
  }

  index(table: string, field: string): Promise<void> {
    this.#indexed.set(table, (this.#indexed.get(table) ?? new Set<string>()).add(field));
    return this.#use((db, { indexes }) => {
      const indexing = addIndex(db, { table, field });
      indexes.set(`${table}/${field}`, indexing);
      // Only a refusal is final.
      indexing.catch((error) => isUnavailable(error) && indexes.delete(`${table}/${field}`));
      return indexing;
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    await this.#records[Symbol.asyncDispose]();
    await close(this.#place);
  }

  /**
   * Stays while all nodes in use are listed, so that a new node beside them divides no processes. It also stays if none is
   * listed: a record may have expired while its database runs.
   */
  #changed(records: readonly ServiceRecord[]): void {
    const { address, log } = this.#options;
    const { nodes, refusals } = address.nodesIn(records);
    const [old, refusal] = [this.#place, refusals.join("; ")];
    const about = { database: address.service };
    if (refusal !== "" && refusal !== this.#warned) {
      log.warn("a node is not used", { ...about, reason: refusal });
    }
    this.#warned = refusal;
    if (nodes.length === 0 && refusal === "") {
      if (old !== undefined) {
        log.warn("the database is no longer registered, so its last nodes are used", about);
      }
      return;
    }
    const isListed = (own: DbNode) =>
      nodes.some((one) => one.address === own.address && one.driver === own.driver);
    const isKept = old?.opening !== undefined || old?.nodes.length === nodes.length;
    if (isKept && old!.nodes.length > 0 && old!.nodes.every(isListed)) return;
    this.#place = {
      nodes,
      ...(nodes.length === 0 && { refusal }),
      left: new AbortController(),
      indexes: new Map(),
      unique: new Set(),
    };
    if (old !== undefined && nodes.length > 0) {
      log.info("the database has moved", { ...about, to: nodes.map((node) => node.address).join() });
    }
    old?.left.abort(this.#unavailable("has moved. If this was a write, it may have happened"));
    close(old).catch((error) => log.debug("a database did not close", { ...about, error }));
  }

  #current(): Place {
    const place = this.#place;
    if (place === undefined) throw this.#unavailable("is not in the registry. See: muon help register");
    if (place.refusal !== undefined) throw this.#options.address.refusal(place.refusal);
    if (this.#watches.closed) throw new MuonError("canceled", "The store is closed", { id: "muon.db" });
    return place;
  }

  #open(place: Place): Promise<Db> {
    const { address, open } = this.#options;
    const url = place.opening === undefined ? address.urlOf(place.nodes) : "";
    return place.opening ??= open(url).then(
      (db) => place === this.#place ? this.#latest = db : db,
      (error) => {
        place.opening = undefined;
        throw error?.cause instanceof MuonError ? error.cause : address.refusal(messageOf(error));
      },
    );
  }

  async #use<T>(work: (db: Db, place: Place) => Promise<T>, { signal }: KvOptions = {}): Promise<T> {
    const place = this.#current();
    try {
      const db = await untilAborted(this.#open(place), signal);
      // Nothing is sent yet.
      if (place === this.#place) return await work(db, place);
    } catch (error) {
      throw place.left.signal.reason ?? error;
    }
    return await this.#use(work, { signal });
  }

  async *#read<T>(items: (db: Db) => AsyncIterable<T>): AsyncGenerator<T, void> {
    const [db, { left }] = await this.#use((db, place) => Promise.resolve([db, place] as const));
    try {
      yield* items(db);
    } catch (error) {
      throw left.signal.reason ?? error;
    }
  }

  /** Asks a new place for the indexes that the table had at the old one. */
  #search<T>(filter: DbFilter, work: (db: Db) => Promise<T>, options?: KvOptions): Promise<T> {
    const { table } = filter;
    return this.#use(async (db, { indexes }) => {
      // The new place may have another driver than the one that the query was checked for.
      checkQuery(db, filter);
      for (const field of this.#indexed.get(table) ?? []) {
        const indexing = indexes.get(`${table}/${field}`) ?? this.index(table, field);
        if (db.can.unindexed === false) await untilAborted(indexing, options?.signal);
        else indexing.catch(() => {}); // The table's readiness check reports it.
      }
      return await work(db);
    }, options);
  }

  #unavailable(problem: string): MuonError {
    return new MuonError("unavailable", `The database ${this.#options.address.service} ${problem}`, {
      id: "muon.db",
    });
  }
}

async function close(place: Place | undefined): Promise<void> {
  const db = await place?.opening?.catch((): undefined => undefined);
  await db?.[Symbol.asyncDispose]();
}

export default definePlugin({
  kind: "db",
  name: "registry",
  namespaces: true,
  async create({ address = "", namespace = "", resources, registry, system: { clock, random }, log }) {
    const { setting, plugin } = resources!;
    const { builtIn, methods } = KIND;
    const db = new RegisteredDb({
      ...{ registry, clock, random, log },
      address: new RegisteredAddress(address, { setting, builtIn: Object.keys(builtIn) }),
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
