/**
 * The input and output types of the methods of `muon.db`, `muon.kv` and `muon.sync`, for display. These services check
 * their inputs without schemas, because schemas would appear in their registry records, by which clients choose
 * nodes.
 *
 * @module
 */

import type { DbMethods } from "../../../os/db/service.ts";
import type { KvMethods } from "../../../os/kv/service.ts";
import type { StoreMethods } from "../../../os/kv/service_methods.ts";
import type { SyncMethods } from "../../../os/sync/service.ts";

type Signature = readonly [input: string, output: string];

const ENTRY_TYPE_TEXT = "{ key: string, value: bytes, revision: integer }";
const ROW_TYPE_TEXT = "{ key: string, value: object, revision: integer }";
const SEARCH_INPUT_TYPE_TEXT =
  "{ table: string, where?: object, order?: object, limit?: integer, after?: string }";
const TABLE_FIELD_TYPE_TEXT = "{ table: string, field: string }";
const LOCK_TOKEN_TYPE_TEXT = "{ lock: string, token: integer }";

const STORE_SIGNATURES: Record<keyof StoreMethods, Signature> = {
  abilities: ["", "object"],
  get: ["{ key: string }", `${ENTRY_TYPE_TEXT} | nothing`],
  commit: [
    "{ steps: { key: string, value?: bytes | null, revision?: integer, ttl?: number, keepTtl?: boolean }[] }",
    "{ revision?: integer }",
  ],
  list: ["{ prefix: string, after?: string, limit?: integer }", ENTRY_TYPE_TEXT],
  watch: ["{ prefix: string }", "object"],
};

const DB_SIGNATURES: Record<keyof DbMethods, Signature> = {
  ...STORE_SIGNATURES,
  read: ["{ table: string, key: string }", ROW_TYPE_TEXT],
  create: ["{ table: string, key: string, value: object, ttl?: number }", ROW_TYPE_TEXT],
  update: ["{ table: string, key: string, value: object, ttl?: number, revision?: integer }", ROW_TYPE_TEXT],
  delete: ["{ table: string, key: string, revision?: integer }", "nothing"],
  search: [SEARCH_INPUT_TYPE_TEXT, `{ rows: ${ROW_TYPE_TEXT}[], next?: string }`],
  count: ["{ table: string, where?: object }", "{ count: integer }"],
  find: [SEARCH_INPUT_TYPE_TEXT, ENTRY_TYPE_TEXT],
  index: [TABLE_FIELD_TYPE_TEXT, "nothing"],
  unique: [TABLE_FIELD_TYPE_TEXT, "nothing"],
};

const KV_SIGNATURES: Record<keyof KvMethods, Signature> = {
  ...STORE_SIGNATURES,
  put: ["{ key: string, value: bytes, ttl?: number }", "nothing"],
  del: ["{ key: string }", "nothing"],
};

const SYNC_SIGNATURES: Record<keyof SyncMethods, Signature> = {
  acquire: [
    "{ lock: string, ttl?: number, wait?: boolean, node?: string }",
    "{ lock: string, token: integer, ttl: number, metadata: object }",
  ],
  renew: [LOCK_TOKEN_TYPE_TEXT, "{ ttl: number }"],
  release: [LOCK_TOKEN_TYPE_TEXT, "{ released: boolean }"],
};

/** The signatures, by `SERVICE METHOD`. */
export const OS_SIGNATURES: ReadonlyMap<string, Signature> = new Map(
  Object.entries({ "muon.db": DB_SIGNATURES, "muon.kv": KV_SIGNATURES, "muon.sync": SYNC_SIGNATURES })
    .flatMap(([serviceName, signatureByMethod]) =>
      Object.entries(signatureByMethod).map(([methodName, signature]) =>
        [`${serviceName} ${methodName}`, signature] as const
      )
    ),
);
