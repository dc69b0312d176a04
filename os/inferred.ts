/**
 * Types that appear in the inferred types of the `os` API. The compiler refers to them in your declaration files; you
 * do not need to import them.
 *
 * @module
 */

export type { ClientRequest } from "./auth/accounts.ts";
export type { Rule } from "./auth/rules.ts";
export type { AuditEntry, ConfigChange, ConfigStore, StoredConfig } from "./config/store.ts";
export type { Tree } from "./config/tree.ts";
export type { StoreMethods } from "./kv/service_methods.ts";
export type { MysqlQueries, PostgresQueries } from "./outbox/driver.ts";
export type { By } from "./responses/shortcut.ts";
export type { FieldValue } from "./store/search.ts";
export type { RunFinders, RunResult } from "./workflow/client.ts";
export type { RunFinder, RunList, RunQuery } from "./workflow/inspect/run_query.ts";
export type { DeclaredView, OutputOf, Received, RemoteWorkflow, Signals, TaskType } from "./workflow/flow.ts";
export type { RecordedLine, RecordedValues, Span, SpanKind } from "../runtime/base/model/span.ts";
export type { RewriteOptions, RewriteProgress } from "./db/rewrite.ts";
export type { Transaction, TransactionBucket } from "./kv/transaction.ts";
export type { PerKey } from "./limits/numbers.ts";
export type {
  ChangeQuery,
  ChangeReport,
  LiveStore,
  RecentWrites,
  RecentWritesQuery,
  SnapshotPage,
} from "./store/driver.ts";
