/**
 * What services need besides other services. Each part is a resource: declare it once, and reach it by `ctx.use`.
 *
 * @module
 */

export { type Bucket, type Change, type Entry, kv, type WriteOptions } from "./kv/bucket.ts";
export type { Fence } from "./kv/fence.ts";
export { lock, type LockOptions } from "./sync/lock.ts";
export { syncDefinition, type SyncMethods, syncService } from "./sync/service.ts";
export type { Lease, Lock, LockHolder, WaitOptions } from "./sync/sync.ts";
export { kvDefinition, type KvMethods, kvService } from "./kv/service.ts";
export type { Kv, KvAbilities, KvChange, KvEntry, KvOptions, KvStep } from "./kv/kv.ts";
export { event, type EventToPublish } from "./event/waiting_event.ts";
export {
  type Outbox,
  outbox,
  type OutboxPublishOptions,
  type PostgresPool,
  type PostgresTransaction,
  type SqliteDatabase,
} from "./event/outbox.ts";
export { accountOf, allow, allowAnyone } from "./auth/allow.ts";
export type {
  Account,
  AuthProvider,
  IssuedToken,
  IssueOptions,
  Login,
  NewAccount,
  VerifiedToken,
} from "./auth/auth.ts";
export { type Auth, auth } from "./auth/authenticator.ts";
export { osCredentials, serviceToken, type ServiceTokenOptions } from "./auth/credentials.ts";
export type { Rule } from "./auth/rules.ts";
export { type Config, config, type ConfigOptions } from "./config/config.ts";
export { livePolicy } from "./config/policy.ts";
export {
  type AuditEntry,
  type ChangeOptions,
  type ConfigChange,
  configChanged,
  type ConfigStore,
  configStore,
  type StoredConfig,
} from "./config/store.ts";
