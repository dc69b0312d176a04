/**
 * The table of built-in stores. Each store's module is loaded only when the store is chosen.
 *
 * @module
 */

import type { PluginChoice } from "../../runtime/base/model/resource.ts";
import { KV_METHODS } from "../store/kv.ts";

/** A kind of plugin that creates stores. */
export type StoreKind = Omit<PluginChoice, "url"> & { readonly kind: "kv" | "db" };

/** Describes the stores of `--kv`: the methods that they must have, and the built-in drivers. */
export const KV_STORE_KIND: StoreKind = {
  kind: "kv",
  methods: KV_METHODS,
  builtIn: {
    memory: () => import("../store/drivers/memory.ts"),
    sqlite: () => import("../../engines/sqlite/store/sqlite.ts"),
    redis: () => import("../../engines/redis/store/redis.ts"),
    postgres: () => import("../../engines/postgres/store/postgres.ts"),
    mysql: () => import("../../engines/mysql/store/mysql.ts"),
    mariadb: () => import("../../engines/mysql/store/mysql.ts"),
    etcd: () => import("../../engines/etcd/store/etcd.ts"),
    consul: () => import("../../engines/consul/store/consul.ts"),
    nats: () => import("../../engines/nats/store/nats.ts"),
    deno: () => import("../../engines/denokv/store/deno.ts"),
    memcached: () => import("../../engines/memcached/store/memcached.ts"),
    ring: () => import("../ring/driver.ts"),
    muon: () => import("./service.ts"),
  },
  workerStore: () => import("../../edge/cloudflare/admin/remote_store.ts"),
};
