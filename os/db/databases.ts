/**
 * Opens the stores that hold tables: those that `--db` chooses, and by default those of `--kv`.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { BuiltInResource, Resource, ResourceContext } from "../../runtime/base/model/resource.ts";
import { definePlugin, type Plugin } from "../../runtime/plugin/plugin.ts";
import { type Kv, KV_METHODS } from "../store/kv.ts";
import type { StoreKind } from "../kv/kinds.ts";
import { type Store, type Stores, stores } from "../kv/stores.ts";
import { parseStoreUrls } from "../kv/urls.ts";
import { type Db, DB_METHODS } from "../store/db.ts";
import { getOrCreate } from "../../runtime/base/util/maps.ts";

const asDbPlugin = ({ default: plugin }: { readonly default: Plugin<"kv", Record<never, never>> }) => ({
  default: definePlugin({ ...plugin, name: plugin.name, kind: "db" }),
});

/** Describes the stores of `--db`: the methods that they must have, and the built-in drivers. */
export const DB_STORE_KIND: StoreKind = {
  kind: "db",
  methods: [...KV_METHODS, ...DB_METHODS],
  builtIn: {
    memory: () => import("../store/drivers/memory.ts").then(asDbPlugin),
    sqlite: () => import("../../engines/sqlite/store/sqlite.ts").then(asDbPlugin),
    postgres: () => import("../../engines/postgres/store/postgres.ts").then(asDbPlugin),
    mysql: () => import("../../engines/mysql/store/mysql.ts").then(asDbPlugin),
    mariadb: () => import("../../engines/mysql/store/mysql.ts").then(asDbPlugin),
    cassandra: () => import("../../engines/cassandra/store/cassandra.ts"),
    elasticsearch: () => import("../../engines/elasticsearch/store/elasticsearch.ts"),
    opensearch: () => import("../../engines/elasticsearch/store/elasticsearch.ts"),
    registry: () => import("./internal/registered.ts"),
    muon: () => import("./service.ts"),
  },
  workerStore: () => import("../../edge/cloudflare/admin/remote_store.ts"),
};

/** The stores that hold the tables of a mesh or a service. */
export class Databases implements AsyncDisposable {
  readonly #kvStores: Stores;
  readonly #urls: ReadonlyMap<string, string>;
  readonly #dbStores = new Map<string, Store>();

  /** @throws {TypeError} If the setting `db` is invalid. */
  constructor(context: ResourceContext) {
    this.#kvStores = context.use(stores);
    this.#urls = parseStoreUrls(context, "db");
  }

  /** Returns the URL of a table's store, including its password. */
  urlOf(table: string): string {
    return this.#urls.get(table) ?? this.#urls.get("") ?? this.#kvStores.urlOf(table);
  }

  /** Returns the store of a table. */
  of(table: string): Store {
    const kvUrl = this.#kvStores.urlOf(table);
    const url = this.urlOf(table);
    // Reuse the key-value store if it has the same URL. `muon:` is the exception, because for a table it means the
    // service `muon.db`, and not `muon.kv`.
    const isNamedOnlyForTables = (this.#urls.has(table) || this.#urls.has("")) &&
      this.#kvStores.mustNameStoreFor(table);
    if (url === kvUrl && !/^muon(:|$)/.test(url) && !isNamedOnlyForTables) return this.#kvStores.of(table);
    return getOrCreate(this.#dbStores, url, () => this.#kvStores.create(url, DB_STORE_KIND));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#dbStores.values()].map((store) => store.close()));
  }
}

/** The stores of tables, as a resource that other resources use. */
export const databases: Resource<Databases> & BuiltInResource = {
  name: "db",
  isBuiltIn: true,
  open: (context) => new Databases(context),
  ready: (tableStores) => tableStores.of("").ready(),
};

/**
 * Returns a store as a {@link Db}, after checking that it can search tables.
 *
 * @throws {MuonError} `unimplemented`, if the store cannot search.
 */
export function asSearchableDb(kv: Kv): Db {
  if (DB_METHODS.every((method) => method in kv)) return kv as Db;
  throw new MuonError(
    "unimplemented",
    `The store ${kv.name} cannot search tables. Choose one that can: --db postgres://HOST/DATABASE` +
      (kv.isMultiHost ? "" : ", or --db sqlite:") +
      (kv.name === "deno" ? ' (on Deno Deploy, use denoDeploy of "@muon/muon/deno")' : ""),
    { id: "muon.db" },
  );
}
