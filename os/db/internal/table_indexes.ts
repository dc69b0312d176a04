/**
 * Creates the indexes and unique constraints of a table, and checks that they still exist.
 *
 * @module
 */

import { processOf } from "../../../runtime/mesh/process.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { waitAtMost } from "../../../runtime/base/system/clock.ts";
import type { IsolateCacheSlot } from "../../shared/recent.ts";
import { addIndex, addUnique, notUniqueField, storedIndexesOf } from "../../store/search.ts";
import { longTextsField } from "../../store/sql.ts";
import type { StoreCall } from "../../kv/stores.ts";
import { asSearchableDb } from "../databases.ts";
import { digestFieldOf } from "./row_values.ts";
import type { TablePages, TableSearchState } from "./table_pages.ts";
import type { Db, DbAbilities } from "../../store/db.ts";
import { isUnavailable, type KvOptions } from "../../store/kv.ts";

/** How long an operation waits for an index to be built before it goes on without the index, in ms. */
const INDEX_WAIT_TIMEOUT = 2_000;
/** The time between two checks that a table's indexes still exist, in ms. Readiness is checked far more often. */
const INDEX_CHECK_INTERVAL = 60_000;
/** How long a readiness check waits for the check of the indexes if the table has been ready before, in ms. */
const REBUILD_WAIT_TIMEOUT = 250;

/** The warning about a unique field whose parsed values are not compared. */
export const UNPARSED_UNIQUE_WARNING = "a unique field is compared as it was given, not as it is read";

/** The state of a table that all handlers share. */
export interface SharedTableState extends TableSearchState {
  /** Until when the store is assumed to enforce the unique fields without a new check, in ms on the monotonic clock. */
  uniqueUntil?: number;
  /**
   * For each unique field: until when the unique index on its digests is assumed to exist, and the promise that writes
   * await while it is created.
   */
  digestChecks?: Map<string, { readonly until: number; readonly waited: Promise<void> }>;
  /** The most recently logged message about existing duplicates. */
  lastDuplicatesMessage?: string;
  /** Whether queries have stopped waiting for the indexes to be built. */
  indexed?: boolean;
  /** Until when readiness checks assume that the indexes are complete, in ms on the monotonic clock. */
  trustedUntil?: number;
  /** Whether a readiness check has passed, so that later checks need not wait for an index to be built. */
  wasReady?: boolean;
  /** The running check and rebuild of the indexes that a readiness check has started, if there is one. */
  rebuilding?: Promise<void> | undefined;
  /** The reasons of the warnings that have been logged, so that none is repeated. */
  warned?: Set<string>;
}

/** The indexes of a table, as one call sees them. Their state is in {@link SharedTableState}. */
export class TableIndexes {
  readonly #sharedState: SharedTableState;
  readonly #pages: TablePages;
  readonly #call: StoreCall | undefined;

  constructor(sharedState: SharedTableState, pages: TablePages, call: StoreCall | undefined) {
    this.#sharedState = sharedState;
    this.#pages = pages;
    this.#call = call;
  }

  /**
   * Checks readiness, and creates the indexes, also if the store has lost them. If the table has been ready before, a
   * build continues in the background. Otherwise all nodes would wait for the same build, and none would accept calls.
   */
  async ready(): Promise<void> {
    const sharedState = this.#sharedState;
    const { store } = sharedState;
    if (store.defersChecks) return await store.ready().then(() => this.#checkUnique());
    const abilities = await this.#probeTable();
    if (!sharedState.wasReady) {
      await this.#createIndexes();
      await this.#checkUnique();
      sharedState.wasReady = abilities.unindexed !== false;
      return;
    }
    store.throwIfEmptied();
    if (sharedState.rebuilding !== undefined) return;
    sharedState.rebuilding = this.#rebuildIndexes().finally(() => sharedState.rebuilding = undefined);
    await waitAtMost(store.system.clock, REBUILD_WAIT_TIMEOUT, sharedState.rebuilding);
  }

  /** Checks that the table can be read, and returns the abilities of its store. */
  #probeTable(): Promise<DbAbilities> {
    return this.#pages.use("index", async (db, options) => {
      await db.find({ table: this.#sharedState.name, where: [], limit: 1 }, options);
      return db.can;
    });
  }

  /**
   * Builds an index in a store that has just responded. A timeout is therefore reported as an unfinished index, and not
   * as an unhealthy store.
   */
  #buildIndex(work: (db: Db) => Promise<void>): Promise<void> {
    let runningOptions: KvOptions | undefined;
    return this.#pages.use("index", (db, options) => (runningOptions = options, work(db))).catch((error) => {
      if (!runningOptions?.aborted) throw error;
      const message =
        `An index of the table ${this.#sharedState.name} is not complete yet. The store is building it, ` +
        "or the build waits for the end of an open transaction in the database";
      throw new MuonError("unavailable", message, { id: "muon.db" });
    });
  }

  /** Builds the missing indexes. Fails only if the table cannot accept writes until an operator has acted. */
  async #rebuildIndexes(): Promise<void> {
    await this.#createIndexes().catch((error) => {
      if (!isUnavailable(error)) this.#warnOfMissingIndex(MuonError.from(error));
    });
    await this.#checkUnique().catch((error) => {
      if (isUnavailable(error)) return;
      this.#sharedState.wasReady = false;
      throw error;
    });
  }

  async #checkUnique(): Promise<void> {
    const { context } = this.#sharedState;
    if (this.#areUniqueFieldsConfirmed) return;
    await this.#buildIndex((db) => this.#makeUnique(db)).catch((error) => {
      // Show the keys of duplicates only in the start error of a process, which an operator reads. On the edge, the
      // start is part of a request, so a caller would see them.
      const isForOperator = context!.isolate === undefined && processOf(context!).isStarting?.();
      throw isForOperator ? error : this.withoutKeys(error);
    });
  }

  /** Makes a write wait until the store enforces the unique fields. */
  prepareWrite(): Promise<void> | undefined {
    return this.#areUniqueFieldsConfirmed
      ? undefined
      : this.#pages.use("index", (db) => this.#makeUnique(db));
  }

  /**
   * Adds a unique index on the digests of a field. Writes go on if this fails or is slow, because the field itself is
   * already unique.
   */
  async makeDigestsUnique(field: string): Promise<void> {
    const { name: table, store, context } = this.#sharedState;
    const { clock } = context!.system;
    const digestChecks = this.#sharedState.digestChecks ??= new Map();
    if (clock.now() >= (digestChecks.get(field)?.until ?? -Infinity)) {
      // Pass no call, so that the end of this call does not cancel the work for other writes.
      const pendingConstraint = store.use((kv) =>
        addUnique(asSearchableDb(kv), { table, field: digestFieldOf(field) })
      )
        .catch((error) => this.warnOnce(UNPARSED_UNIQUE_WARNING, MuonError.from(error).detail));
      const waitEnded = Promise.withResolvers<void>();
      const timer = clock.after(INDEX_WAIT_TIMEOUT, waitEnded.resolve);
      void pendingConstraint.finally(() => (timer.cancel(), waitEnded.resolve()));
      digestChecks.set(field, { until: clock.now() + INDEX_CHECK_INTERVAL, waited: waitEnded.promise });
    }
    await digestChecks.get(field)!.waited;
  }

  /**
   * If existing rows prevent a field from being made unique, logs the error, and returns an error without their keys.
   * The callers of a handler or of `/readyz` must not learn the keys.
   */
  withoutKeys(error: MuonError): MuonError {
    const { name, context } = this.#sharedState;
    const field = notUniqueField(error) ?? longTextsField(error);
    if (field === undefined) return error;
    if (this.#sharedState.lastDuplicatesMessage !== error.detail) {
      context?.log.error("a table takes no writes", { table: name, reason: error.detail });
    }
    this.#sharedState.lastDuplicatesMessage = error.detail;
    const problem = notUniqueField(error) === undefined ? "texts that prevent the index of" : "duplicates in";
    const message =
      `The table ${name} has ${problem} its unique field ${field}. The service's log has their keys`;
    return new MuonError("failed_precondition", message, { id: "muon.db" });
  }

  /** Whether the store has recently confirmed that it enforces all unique fields. */
  get #areUniqueFieldsConfirmed(): boolean {
    const { unique, uniqueUntil = -Infinity, context } = this.#sharedState;
    return !unique?.length || context!.system.clock.now() < uniqueUntil ||
      this.#isolateUniqueFlag?.get() !== undefined;
  }

  async #makeUnique(db: Db): Promise<void> {
    const { name: table, unique = [], context } = this.#sharedState;
    for (const field of unique) await addUnique(db, { table, field });
    this.#sharedState.uniqueUntil = context!.system.clock.now() + INDEX_CHECK_INTERVAL;
    this.#isolateUniqueFlag?.set(true);
  }

  /** The isolate's cached flag that the fields are unique. On the edge, it saves later requests the check. */
  get #isolateUniqueFlag(): IsolateCacheSlot<true> | undefined {
    const { name, unique, store } = this.#sharedState;
    return store.recent(`unique ${name} ${unique?.join()}`, INDEX_CHECK_INTERVAL);
  }

  async #createIndexes(): Promise<void> {
    const { name, context, trustedUntil = 0 } = this.#sharedState;
    const clock = context?.system.clock;
    await this.#buildIndex(async (db) => {
      if (clock !== undefined && clock.now() < trustedUntil) return;
      for (const field of this.#storedIndexes) {
        await addIndex(db, { table: name, field }).catch((error) => this.#onIndexRefused(db, error));
      }
      if (clock !== undefined) this.#sharedState.trustedUntil = clock.now() + INDEX_CHECK_INTERVAL;
    });
    this.#sharedState.indexed = true;
    this.#isolateIndexedFlag?.set(true);
    this.#sharedState.store.throwIfEmptied();
  }

  /** The indexes that the store needs, in the format that `addIndex` takes. */
  get #storedIndexes(): string[] {
    const { index, compound = [] } = this.#sharedState;
    return [...new Set([...index, ...compound.flatMap(storedIndexesOf).map((fields) => fields.join())])];
  }

  /** The isolate's cached flag that the indexes exist. On the edge, it saves later requests the check. */
  get #isolateIndexedFlag(): IsolateCacheSlot<true> | undefined {
    const { name, store } = this.#sharedState;
    return store.recent(`indexes ${name} ${this.#storedIndexes.join(" ")}`, Infinity);
  }

  /**
   * Logs a warning, instead of failing, if the database user may not create an index or the existing rows do not fit
   * it. The table works without the index, and the logged error says what to do.
   */
  #onIndexRefused({ can }: Db, error: unknown): void {
    if (can.unindexed === false) throw error;
    if (!(error instanceof MuonError && error.status === "failed_precondition")) throw error;
    this.#warnOfMissingIndex(error);
  }

  #warnOfMissingIndex({ detail }: MuonError): void {
    if (!this.#sharedState.store.closed) {
      this.warnOnce("an index is missing, so queries read more rows", detail);
    }
  }

  /** Logs a warning about the table, once for each reason. */
  warnOnce(message: string, reason: string): void {
    const { name, context } = this.#sharedState;
    if ((this.#sharedState.warned ??= new Set()).has(reason)) return;
    this.#sharedState.warned.add(reason);
    context?.log.warn(message, { table: name, reason });
  }

  /** Creates the indexes before the first query. If the store can search without indexes, waits only briefly for them. */
  async indexBeforeFirstQuery(): Promise<void> {
    const sharedState = this.#sharedState;
    if (sharedState.context === undefined || this.#isolateIndexedFlag?.get()) return;
    const abilities = await sharedState.store.use(
      (kv) => Promise.resolve(asSearchableDb(kv).can),
      this.#call,
    );
    if (abilities.unindexed === false) return await this.ready();
    const { log, system: { clock } } = sharedState.context;
    const waitEnded = Promise.withResolvers<void>();
    const timer = clock.after(INDEX_WAIT_TIMEOUT, () => {
      sharedState.indexed = true;
      waitEnded.resolve();
    });
    const pendingIndexCreation = sharedState.store.isBilled
      ? this.#createIndexes()
      : this.#probeTable().then(() => this.#createIndexes());
    void pendingIndexCreation.catch((error) => {
      log.debug("the indexes of a table are not ready", { table: sharedState.name, error });
    }).finally(waitEnded.resolve);
    await waitEnded.promise;
    timer.cancel();
  }
}
