/**
 * The service `muon.db`, which gives other processes access to the tables of its process, and the store `muon`, which
 * calls that service.
 *
 * @module
 */

import type { Client } from "../../runtime/base/model/call.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import type { ServiceDefinition } from "../../runtime/base/model/definition.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { definePlugin } from "../../runtime/plugin/plugin.ts";
import { allowInOs } from "../auth/allow.ts";
import { osCredentials } from "../auth/credentials.ts";
import type { Entry } from "../kv/bucket.ts";
import { isRevisionConflict } from "../kv/bucket_writes.ts";
import {
  addIndex,
  addUnique,
  type AnyQuery,
  checkedField,
  checkStoreSupportsQuery,
  compileQuery,
  compoundFieldsOf,
  decompileQuery,
} from "../store/search.ts";
import { LOCKS_BUCKET } from "../store/fence.ts";
import type { KvEntry, KvOptions } from "../store/kv.ts";
import { isKey, isName, listFieldOf } from "../store/names.ts";
import { cachedOrRead, isolateCacheSlot } from "../shared/recent.ts";
import {
  ABILITIES_CACHE_TTL,
  callOptionsOf,
  rethrowAsStoreError,
  ServiceKv,
  type ServiceKvOptions,
} from "../kv/service_client.ts";
import {
  checkedWriteOptions,
  createStoreMethods,
  invalidInputError,
  STORE_ENDPOINTS,
  storeEndpointsOf,
  type StoreMethods,
} from "../kv/service_methods.ts";
import { stores } from "../kv/stores.ts";
import { CONFLICT } from "../kv/key_mutexes.ts";
import { asSearchableDb, databases } from "./databases.ts";
import type { Db, DbField, DbFilter, DbQuery } from "../store/db.ts";
import { TableCore } from "./table.ts";
import { TABLE_PAGE_SIZE } from "./internal/table_pages.ts";

/** A request that identifies one row. */
export interface RowRequest {
  /** Name of the table. */
  readonly table: string;
  /** Key of the row. */
  readonly key: string;
}

/** A request to write a row. */
export interface WriteRequest extends RowRequest {
  /** The whole row. */
  readonly value: object;
  /** The time after which the row expires, in ms. @default {never} */
  readonly ttl?: number;
}

/** A request to search a table. */
export type SearchRequest = AnyQuery & { readonly table: string };

/**
 * The methods of the service `muon.db`. Other programs use the first six, with JSON. The store `--db muon:` uses the
 * rest.
 */
export interface DbMethods extends StoreMethods {
  /** Returns a row. Fails with `not_found` if there is none. */
  read(input: RowRequest, ctx: Context): Promise<Entry<unknown>>;
  /** Adds a row. Fails with `already_exists` if the key is taken. */
  create(input: WriteRequest, ctx: Context): Promise<Entry<unknown>>;
  /** Replaces a row. Fails with `not_found` if there is none, or with `aborted` if its revision differs from `revision`. */
  update(input: WriteRequest & { readonly revision?: number }, ctx: Context): Promise<Entry<unknown>>;
  /** Deletes a row, if it exists. Fails with `aborted` if its revision differs from `revision`. */
  delete(input: RowRequest & { readonly revision?: number }, ctx: Context): Promise<void>;
  /** Returns a page of rows: 100 by default, 1,000 at most. Pass `next` as `after` for the next page. */
  search(
    input: SearchRequest,
    ctx: Context,
  ): Promise<{ readonly rows: readonly Entry<unknown>[]; readonly next?: string }>;
  /** Counts the rows that match a query. */
  count(input: SearchRequest, ctx: Context): Promise<{ readonly count: number }>;
  /** Returns up to 256 matching entries, in their stored format. */
  find(input: SearchRequest, ctx: Context): AsyncIterable<KvEntry>;
  /** Creates an index. The fields of a compound index are separated by commas, as in `customer,at`. */
  index(input: { readonly table: string; readonly field: string }, ctx: Context): Promise<void>;
  /** Makes a field unique. */
  unique(input: DbField, ctx: Context): Promise<void>;
}

/** Definition of the service `muon.db`. */
export const dbDefinition: ServiceDefinition<DbMethods> = {
  name: "muon.db",
  version: "1.0.0",
  handler: "DB",
  metadata: {},
  forward: [],
  uses: [databases],
  interceptors: [allowInOs],
  endpoints: storeEndpointsOf("DB", {
    read: "read",
    create: "write",
    update: "write",
    delete: "write",
    search: "read",
    count: "read",
    find: "stream",
    index: "write",
    unique: "write",
    ...STORE_ENDPOINTS,
  }),
  subscriptions: [],
};

/** A schema that accepts any object, because the service does not know the real schemas of tables. */
const ANY_OBJECT_SCHEMA: StandardSchemaV1 = {
  "~standard": {
    version: 1,
    vendor: "muon",
    validate: (value) =>
      typeof value === "object" && value !== null && !Array.isArray(value)
        ? { value }
        : { issues: [{ message: "expected an object" }] },
  },
};

/** Implements the service `muon.db` with the store that `--db` chooses. */
export const dbService: DbMethods = {
  ...createStoreMethods(databases),
  async read(input, ctx) {
    const entry = await tableOf(input, ctx).entry(checkedKey(input));
    if (entry !== undefined) return entry;
    throw new MuonError("not_found", `The table ${input.table} has no row ${input.key}`, { id: "muon.db" });
  },
  async create(input, ctx) {
    const table = tableOf(input, ctx);
    return await table.set(checkedKey(input), input.value ?? null, {
      ...checkedWriteOptions(input),
      revision: 0,
    })
      .catch((error) => {
        throw isRevisionConflict(error)
          ? new MuonError("already_exists", error.detail, { id: "muon.db" })
          : error;
      });
  },
  async update(input, ctx) {
    const name = checkedTableName(input);
    return await ctx.use(databases).of(name).keyMutexes.run(`${name}/${checkedKey(input)}`, async () => {
      const { key, revision } = await dbService.read(input, ctx);
      const options = { revision, keepTtl: false, ...checkedWriteOptions(input) };
      return await tableOf(input, ctx).set(key, input.value ?? null, options).catch(
        (error): typeof CONFLICT => {
          if (input.revision === undefined && isRevisionConflict(error)) return CONFLICT;
          throw error;
        },
      );
    }, ctx);
  },
  delete: (input, ctx) =>
    tableOf(input, ctx).delete(checkedKey(input), checkedWriteOptions({ revision: input.revision })),
  async search(input, ctx) {
    const table = tableOf(input, ctx);
    const { limit = 100, ...query } = queryOf(input);
    if (!Number.isInteger(limit) || limit < 1 || limit > 1_000) {
      throw invalidInputError("limit must be 1 to 1000");
    }
    const foundRows = await Array.fromAsync(table.find({ ...query, limit: limit + 1 }));
    const rows = foundRows.slice(0, limit).map(({ key, value, revision }) => ({ key, value, revision }));
    return foundRows.length > limit ? { rows, next: foundRows[limit - 1]!.cursor } : { rows };
  },
  count: async (input, ctx) => ({ count: await tableOf(input, ctx).count(queryOf(input)) }),
  async *find(input, ctx) {
    const query = compileQuery(checkedTableName(input), queryOf(input));
    if (query.limit > TABLE_PAGE_SIZE) throw invalidInputError(`limit must be at most ${TABLE_PAGE_SIZE}`);
    yield* await ctx.use(databases).of(query.table).use(
      (kv, options) => {
        checkStoreSupportsQuery(kv, query);
        return asSearchableDb(kv).find(query, options);
      },
      ctx,
    );
  },
  index: (input, ctx) =>
    ctx.use(databases).of(checkedTableName(input)).use(
      (kv) => {
        if (compoundFieldsOf(input.field) === undefined) {
          checkedField(listFieldOf(input.field) ?? input.field);
        }
        return addIndex(asSearchableDb(kv), input);
      },
      ctx,
    ),
  unique: (input, ctx) =>
    ctx.use(databases).of(checkedTableName(input)).use(
      (kv) => addUnique(asSearchableDb(kv), { table: input.table, field: checkedField(input.field) }),
      ctx,
    ),
};

function checkedTableName(input: { readonly table: string } | undefined): string {
  if (isName(input?.table) && !input.table.startsWith("muon.")) return input.table;
  throw invalidInputError(
    'table must be 1 to 128 letters, digits, ".", "-" or "_", and not begin with "muon."',
  );
}

function checkedKey({ key }: RowRequest): string {
  if (isKey(key)) return key;
  throw invalidInputError("key must be a text of 1 to 512 bytes without control characters");
}

function queryOf({ table: _, ...query }: SearchRequest): AnyQuery {
  return query;
}

function tableOf(input: { readonly table: string }, ctx: Context): TableCore {
  const name = checkedTableName(input);
  const [store, locksStore] = [ctx.use(databases).of(name), ctx.use(stores).of(LOCKS_BUCKET)];
  return new TableCore({
    name,
    schema: ANY_OBJECT_SCHEMA,
    index: [],
    indexed: true,
    hasCallersValues: true,
    store,
    locks: locksStore,
  }, ctx);
}

class ServiceDb extends ServiceKv implements Db {
  /** All query options are offered here. The service refuses a query if the table's store does not support it. */
  readonly queryOptions = ["has", "offset"] as const;
  readonly hasCompoundIndexes = true;
  readonly #client: Client<DbMethods>;

  constructor(client: Client<DbMethods>, options: ServiceKvOptions) {
    super(client, options);
    this.#client = client;
  }

  find(query: DbQuery, options?: KvOptions): Promise<KvEntry[]> {
    return Array.fromAsync(
      this.#client.find({ table: query.table, ...decompileQuery(query) }, callOptionsOf(options)),
      (entry) => {
        options?.progressed?.();
        return entry;
      },
    ).catch(rethrowAsStoreError);
  }

  async count(filter: DbFilter, options?: KvOptions): Promise<number> {
    const input = { table: filter.table, ...decompileQuery({ ...filter, limit: 0 }) };
    return (await this.#client.count(input, callOptionsOf(options)).catch(
      rethrowAsStoreError,
    ))
      .count;
  }

  async index(table: string, field: string): Promise<void> {
    await this.#client.index({ table, field }).catch(rethrowAsStoreError);
  }

  async addUnique(unique: DbField): Promise<void> {
    await this.#client.unique(unique).catch(rethrowAsStoreError);
  }
}

export default definePlugin({
  kind: "db",
  name: "muon",
  // The store finds its service in the registry, so both already have the same namespace.
  namespaces: true,
  takesAddress: false,
  async create({ caller, system, limits, resources }) {
    const client = caller.client(dbDefinition, { credentials: caller.use(osCredentials) });
    const abilities = await cachedOrRead(
      isolateCacheSlot<Db["can"]>({ ...resources, system }, "abilities of muon.db", ABILITIES_CACHE_TTL),
      () => client.abilities().catch(rethrowAsStoreError),
    );
    return new ServiceDb(client, { can: abilities, limits, clock: system.clock });
  },
});
