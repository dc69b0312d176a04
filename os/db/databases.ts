/**
 * The stores of tables: those that `--db` chooses, and by default those of `--kv`.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import {
  type BuiltIn,
  type Resource,
  type ResourceContext,
  WORKER_STORE,
} from "../../runtime/model/resource.ts";
import { definePlugin, type Plugin } from "../../runtime/plugin/plugin.ts";
import { type Kv, KV_METHODS } from "../store/kv.ts";
import type { StoreKind } from "../kv/kinds.ts";
import { type Store, type Stores, stores } from "../kv/stores.ts";
import { parseUrls } from "../kv/urls.ts";
import { type Db, DB_METHODS } from "../store/db.ts";
import { unsharedFilesOf } from "../../runtime/system/unshared_files.ts";

const asDb = ({ default: plugin }: { readonly default: Plugin<"kv", Record<never, never>> }) => ({
  default: definePlugin({ ...plugin, name: plugin.name, kind: "db" }),
});

/** The stores of `--db`. */
export const KIND: StoreKind = {
  kind: "db",
  methods: [...KV_METHODS, ...DB_METHODS],
  builtIn: {
    memory: () => import("../store/drivers/memory.ts").then(asDb),
    sqlite: () => import("../store/drivers/sqlite/sqlite.ts").then(asDb),
    postgres: () => import("../../engines/postgres/store/postgres.ts").then(asDb),
    mysql: () => import("../../engines/mysql/store/mysql.ts").then(asDb),
    mariadb: () => import("../../engines/mysql/store/mysql.ts").then(asDb),
    cassandra: () => import("../../engines/cassandra/store/cassandra.ts"),
    elasticsearch: () => import("../../engines/elasticsearch/store/elasticsearch.ts"),
    opensearch: () => import("../../engines/elasticsearch/store/elasticsearch.ts"),
    registry: () => import("./registered.ts"),
    muon: () => import("./service.ts"),
    [WORKER_STORE]: () => import("../cloudflare/admin/remote_store.ts"),
  },
};

/** The stores of the tables of a mesh or a service. */
export class Databases implements AsyncDisposable {
  readonly #kv: Stores;
  readonly #urls: ReadonlyMap<string, string>;
  readonly #own = new Map<string, Store>();

  /** @throws {TypeError} If the setting is invalid. */
  constructor(context: ResourceContext) {
    this.#kv = context.use(stores);
    this.#urls = parseUrls(context, "db");
  }

  /** Returns the URL of a table's store, with its password. */
  urlOf(table: string): string {
    return this.#urls.get(table) ?? this.#urls.get("") ?? this.#kv.urlOf(table);
  }

  /** Returns the store of a table. */
  of(table: string): Store {
    const shared = this.#kv.urlOf(table);
    const url = this.urlOf(table);
    // For a table, `muon:` is the service muon.db, not muon.kv.
    if (url === shared && !/^muon(:|$)/.test(url)) return this.#kv.of(table);
    if (!this.#own.has(url)) this.#own.set(url, this.#kv.create(url, KIND));
    return this.#own.get(url)!;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#own.values()].map((store) => store.close()));
  }
}

/** The stores of tables, as a resource that other resources use. */
export const databases: Resource<Databases> & BuiltIn = {
  name: "db",
  isBuiltIn: true,
  open: (context) => new Databases(context),
  ready: (all) => all.of("").ready(),
};

/** @throws {MuonError} `unimplemented`, if the store cannot search. */
export function searchable(kv: Kv): Db {
  if (DB_METHODS.every((method) => method in kv)) return kv as Db;
  throw new MuonError(
    "unimplemented",
    `The store ${kv.name} cannot search tables. Choose one that can: --db postgres://HOST/DATABASE` +
      (unsharedFilesOf(kv) === undefined ? ", or --db sqlite:" : "") +
      (kv.name === "deno" ? ' (on Deno Deploy, use denoDeploy of "@muon/muon/deno")' : ""),
    { id: "muon.db" },
  );
}
