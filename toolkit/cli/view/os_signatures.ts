/**
 * The input and output types of the methods of `muon.db`, `muon.kv` and `muon.sync`, for display. These services check
 * their inputs without schemas, because schemas would appear in their registry records, and would there affect which
 * nodes the clients of earlier releases call.
 *
 * @module
 */

import type { DbMethods } from "../../../os/db/service.ts";
import type { KvMethods } from "../../../os/kv/service.ts";
import type { StoreMethods } from "../../../os/kv/service_methods.ts";
import type { SyncMethods } from "../../../os/sync/service.ts";

type Signature = readonly [input: string, output: string];

const ENTRY = "{ key: string, value: bytes, revision: integer }";
const ROW = "{ key: string, value: object, revision: integer }";
const SEARCH = "{ table: string, where?: object, order?: object, limit?: integer, after?: string }";
const FIELD = "{ table: string, field: string }";
const FENCE = "{ lock: string, token: integer }";

const STORE: Record<keyof StoreMethods, Signature> = {
  abilities: ["", "object"],
  get: ["{ key: string }", `${ENTRY} | nothing`],
  commit: [
    "{ steps: { key: string, value?: bytes | null, revision?: integer, ttl?: number, keepTtl?: boolean }[] }",
    "{ revision?: integer }",
  ],
  list: ["{ prefix: string, after?: string, limit?: integer }", ENTRY],
  watch: ["{ prefix: string }", "object"],
};

const DB: Record<keyof DbMethods, Signature> = {
  ...STORE,
  read: ["{ table: string, key: string }", ROW],
  create: ["{ table: string, key: string, value: object, ttl?: number }", ROW],
  update: ["{ table: string, key: string, value: object, ttl?: number, revision?: integer }", ROW],
  delete: ["{ table: string, key: string, revision?: integer }", "nothing"],
  search: [SEARCH, `{ rows: ${ROW}[], next?: string }`],
  count: ["{ table: string, where?: object }", "{ count: integer }"],
  find: [SEARCH, ENTRY],
  index: [FIELD, "nothing"],
  unique: [FIELD, "nothing"],
};

const KV: Record<keyof KvMethods, Signature> = {
  ...STORE,
  put: ["{ key: string, value: bytes, ttl?: number }", "nothing"],
  del: ["{ key: string }", "nothing"],
};

const SYNC: Record<keyof SyncMethods, Signature> = {
  acquire: [
    "{ lock: string, ttl?: number, wait?: boolean, node?: string }",
    "{ lock: string, token: integer, ttl: number, metadata: object }",
  ],
  renew: [FENCE, "{ ttl: number }"],
  release: [FENCE, "{ released: boolean }"],
};

/** The signatures, by `SERVICE METHOD`. */
export const OS_SIGNATURES: ReadonlyMap<string, Signature> = new Map(
  Object.entries({ "muon.db": DB, "muon.kv": KV, "muon.sync": SYNC }).flatMap(([service, methods]) =>
    Object.entries(methods).map(([method, signature]) => [`${service} ${method}`, signature] as const)
  ),
);
