/**
 * What services need apart from other services, such as storage, locks, auth and settings. Each of these is a resource:
 * declare it once, and access it with `ctx.use`.
 *
 * @module
 */

export {
  type Bucket,
  type Change,
  type Entry,
  type InvalidEntry,
  kv,
  type ScanOptions,
  type WriteOptions,
} from "./kv/bucket.ts";
export { DELETE_ENTRY } from "./kv/bucket_types.ts";
export type {
  Db,
  DbAbilities,
  DbCondition,
  DbField,
  DbFilter,
  DbItem,
  DbQuery,
  DbValue,
} from "./store/db.ts";
export { type Condition, duplicateField, type Field, type ListField, type Query } from "./store/search.ts";
export { type Row, type Table, table, type TableOptions } from "./db/table.ts";
export { deleteMany } from "./db/delete_many.ts";
export { rewrite } from "./db/rewrite.ts";
export { transaction } from "./kv/transaction.ts";
export type { Fence } from "./store/fence.ts";
export { Every, type EveryDecorator } from "./sync/every.ts";
export type { EveryOptions, Tick } from "./sync/schedule.ts";
export { lock, type LockOptions } from "./sync/lock.ts";
export type { Lease, Lock, LockHolder, WaitOptions } from "./sync/sync.ts";
export { kvDefinition, type KvMethods, kvService } from "./kv/service.ts";
export type {
  Kv,
  KvAbilities,
  KvChange,
  KvDumped,
  KvEntry,
  KvListOptions,
  KvMigrateOptions,
  KvMigration,
  KvOptions,
  KvStep,
  KvWatchOptions,
} from "./store/kv.ts";
export { type Backend, type Swap, type Versioned, VersionedKv } from "./store/driver.ts";
export { event, type EventToPublish } from "./outbox/waiting_event.ts";
export type { FirstOptions } from "./outbox/first.ts";
export { type Outbox, outbox, type OutboxOptions, type OutboxPublishOptions } from "./outbox/outbox.ts";
export type {
  EmbeddedDatabase,
  MysqlPool,
  MysqlTransaction,
  OrmTransaction,
  PostgresLayer,
  PostgresPool,
  PostgresTransaction,
  ServerDatabase,
  ServerTransaction,
  SqliteDatabase,
} from "./outbox/driver.ts";
export { accountOf, allow, allowAnyone } from "./auth/allow.ts";
export { allowPublic } from "./auth/allow_public.ts";
export { describeGuard } from "./auth/describe_guard.ts";
export type { GuardCredential, GuardDescription } from "../runtime/base/model/guard_description.ts";
export { clearTokenCookie, setTokenCookie, tokenOf } from "./auth/token_cookie.ts";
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
export { type EndAllOptions, type ExtendOptions, type Sessions, sessions } from "./auth/sessions.ts";
export { authChanged } from "./auth/layout.ts";
export type { AuthorOptions, RecordedChange } from "./shared/changes.ts";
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
export type {
  EventFilter,
  EventHistory,
  EventKey,
  EventQuery,
  EventRecord,
  EventSetFilter,
  EventSetQuery,
  NewEvent,
} from "./event/event.ts";
export { eventHistory } from "./event/history.ts";
export { type ServiceChange, serviceChanged } from "./event/service_changes.ts";
export type { LogBatch, LogEntry, LogQuery, Logs } from "./log/log.ts";
export { logs } from "./log/service.ts";
export type {
  Monitor,
  NodeChange,
  NodeHealth,
  NodeState,
  NodeStats,
  ServiceHealth,
} from "./monitor/monitor.ts";
export { monitor, nodeChanged } from "./monitor/service.ts";
export type { NodeName } from "./shared/registered_nodes.ts";
export type { UnreadNode } from "./shared/recordings.ts";
export { cached, type CacheOptions } from "./responses/cached.ts";
export { once, type OnceOptions } from "./responses/once.ts";
export { limit, type LimitOptions, type SharedLimitOptions } from "./limits/limit.ts";
export { routed } from "./router/routed.ts";
export type { Load, NewRoute, Route, RouteKey, Router, Selection, SelectRequest } from "./router/router.ts";
export { router } from "./router/service.ts";
export { routeChanged } from "./router/store.ts";
export { traces } from "./trace/service.ts";
export type { FoundTraces, Trace, TraceQuery, Traces, TraceSpan } from "./trace/trace.ts";
export {
  pauseWorkflow,
  resumeWorkflow,
  type WorkflowMethods,
  type WorkflowRun,
  type Workflows,
  workflows,
} from "./workflow/client.ts";
export { starterOf, type WorkflowCall, workflowCallOf } from "./workflow/endpoints.ts";
export type {
  ChildOptions,
  ChildRun,
  Flow,
  OpenTask,
  Recorded,
  Restart,
  RunOptions,
  RunState,
  RunStatus,
  RunUpdate,
  StepAttempt,
  StepOptions,
} from "./workflow/flow.ts";
export { race } from "./workflow/flow.ts";
export type { PauseWorkflowOptions } from "./workflow/inspect/operator_call.ts";
export type { WorkflowLimit, WorkflowOperation, WorkflowOptions } from "./workflow/options.ts";
export { reportProgress } from "./workflow/progress.ts";
export { Workflow, type WorkflowDecorator } from "./workflow/workflow.ts";

// Loads the names that declaration files need for inferred types.
export type {} from "./inferred.ts";
