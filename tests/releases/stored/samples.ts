/**
 * A sample of everything that muon stores. Any release can write it, and any release can check it.
 *
 * @module
 */

import type { MeshOptions } from "../../../mod.ts";
import {
  BLOCKED_KEY,
  DEAD_LETTER,
  FIRST_QUEUE_TIME,
  FOR_LATER,
  HISTORY,
  OWNED_QUEUE,
  QUEUE,
  RETRY,
  UNATTEMPTED,
} from "./broker_parts.ts";
import { DATES, DATES_IN_ROWS, DEFAULT_DATES } from "./date_parts.ts";
import { CHANGE_LOG, LEFT_TICKET } from "./deno_parts.ts";
import type { ENGINES } from "./engines.ts";
import { SHARED_RATES } from "./limit_parts.ts";
import { FIRST_TIME_OF_JOB, LOGOUT } from "./logout_and_job_parts.ts";
import { MESSAGES } from "./message_parts.ts";
import { RUN_WITH_NEW_KEY } from "./new_key_parts.ts";
import { RUN_TRIED_EARLY, RUN_WITH_TIME_LIMIT } from "./time_limit_parts.ts";
import {
  FOR_ONE_BROKER,
  HANDLED,
  HANDLED_BY_SERVICE,
  HANDLED_FOR_ALL,
  HANDLED_IN_TOPIC,
  LANES,
  MISDIRECTED,
  RECORDS,
  REFUSED,
  REPLACED_TIMER,
  TRANSACTION_EVENTS,
  WITHDRAWAL,
} from "./outbox_parts.ts";
import { LONG, type Part } from "./part.ts";
import { PAUSED_QUEUE, PAUSED_WORKFLOW } from "./pause_parts.ts";
import type { ReleaseName } from "./release.ts";
import { REMOTE_CHILDREN } from "./remote_child_parts.ts";
import { RUN_INDEX } from "./run_index_parts.ts";
import { CALLER_OF_KEY, ENTRIES, EXPIRY, IDEMPOTENCY_KEYS, LOCK, SCOPED, SESSIONS } from "./store_parts.ts";
import { COMPOUND_INDEX, CURSOR, indexedRows, PARSED_UNIQUE_FIELDS, UNIQUE_FIELD } from "./table_parts.ts";
import { VIEWS_AND_ASKS } from "./view_parts.ts";
import { CHILDREN, RESTARTED, RUNS_OF_ACCOUNTS } from "./workflow_format_2_parts.ts";
import { RUNS_OF_THE_EDITION } from "./workflow_format_3_parts.ts";
import { RUNS } from "./workflow_parts.ts";

/** The data of one store, broker or outbox. */
export interface Sample {
  /** Returns the options that choose the engine. */
  options(url: string): MeshOptions;
  readonly parts: readonly Part[];
}

/** A sample that has a fixture for each release. */
export interface RecordedSample extends Sample {
  readonly engine: keyof typeof ENGINES;
  /** The first release with a fixture of it. @default {"d510b07"} */
  readonly since?: ReleaseName;
}

/** Returns the sample of a store for `--kv`. */
export function store(parts: readonly Part[]): Sample {
  return { options: (url) => ({ settings: { kv: url } }), parts };
}

/** Returns the sample of a store for `--db`. */
export function database(parts: readonly Part[]): Sample {
  return { options: (url) => ({ settings: { kv: "memory:", db: url } }), parts };
}

/** Returns the sample of a broker. */
export function broker(parts: readonly Part[]): Sample {
  return {
    options: (url) => ({ broker: url.replace(/^nats/, "jetstream").replace(/^amqp/, "rabbitmq") }),
    parts,
  };
}

/** The sample of a store without tables. */
export const STORE: Sample = store([
  MISDIRECTED,
  REFUSED,
  ENTRIES,
  LOCK,
  EXPIRY,
  IDEMPOTENCY_KEYS,
  SCOPED,
  FOR_ONE_BROKER,
  CALLER_OF_KEY,
  SHARED_RATES,
  SESSIONS,
  MESSAGES,
  TRANSACTION_EVENTS,
  DATES,
  DEFAULT_DATES,
  LOGOUT,
  FIRST_TIME_OF_JOB,
  RECORDS,
  WITHDRAWAL,
  REPLACED_TIMER,
]);

/** The parts that are in the bucket `muon.flow`. */
export const ALL_RUNS: readonly Part[] = [
  RUNS,
  RESTARTED,
  CHILDREN,
  RUNS_OF_ACCOUNTS,
  RUNS_OF_THE_EDITION,
  RUN_WITH_NEW_KEY,
  RUN_WITH_TIME_LIMIT,
  RUN_TRIED_EARLY,
  REMOTE_CHILDREN,
  VIEWS_AND_ASKS,
  RUN_INDEX,
  PAUSED_WORKFLOW,
];

/** The sample of a store that can run workflows. */
export const STORE_WITH_RUNS: Sample = store([...STORE.parts, ...ALL_RUNS]);

/** The sample of a store with tables. */
export const STORE_WITH_TABLES: Sample = store([
  ...STORE_WITH_RUNS.parts,
  CURSOR,
  indexedRows("citySales", LONG),
  UNIQUE_FIELD,
  PARSED_UNIQUE_FIELDS,
  DATES_IN_ROWS,
  COMPOUND_INDEX,
]);

/** The sample of a backup, which leaves out locks. */
export const BACKUP: Sample = store(STORE_WITH_TABLES.parts.filter((part) => part !== LOCK));

/** The sample of a broker that has all abilities. */
export const BROKER: Sample = broker([
  HISTORY,
  QUEUE,
  DEAD_LETTER,
  RETRY,
  BLOCKED_KEY,
  FOR_LATER,
  PAUSED_QUEUE,
  OWNED_QUEUE,
  UNATTEMPTED,
  FIRST_QUEUE_TIME,
]);

/** The sample of an outbox in a program's own database. */
export const OUTBOX: Sample = {
  options: (url) => ({ settings: { sql: url } }),
  parts: [
    MISDIRECTED,
    REFUSED,
    HANDLED,
    HANDLED_FOR_ALL,
    FOR_ONE_BROKER,
    HANDLED_IN_TOPIC,
    HANDLED_BY_SERVICE,
    LANES,
    RECORDS,
    WITHDRAWAL,
    REPLACED_TIMER,
  ],
};

/** The samples, by the names of their fixtures. */
export const SAMPLES: Readonly<Record<string, RecordedSample>> = {
  store_sqlite: { ...STORE_WITH_TABLES, engine: "sqlite" },
  store_deno: { ...store([...STORE.parts, CHANGE_LOG, LEFT_TICKET]), engine: "deno" },
  store_postgres: { ...STORE_WITH_TABLES, engine: "postgres" },
  store_mysql: { ...STORE_WITH_TABLES, engine: "mariadb", since: "7c65f33" },
  store_redis: { ...STORE_WITH_RUNS, engine: "redis" },
  store_etcd: { ...STORE_WITH_RUNS, engine: "etcd" },
  store_consul: { ...STORE, engine: "consul" },
  store_nats: { ...STORE, engine: "nats" },
  broker_sqlite: { ...BROKER, engine: "sqlite" },
  broker_redis: { ...BROKER, engine: "redis" },
  broker_postgres: { ...BROKER, engine: "postgres", since: "7c65f33" },
  // No client can restore how far a consumer has come. tests/releases/nats_long_test.ts has the other parts.
  broker_jetstream: { ...broker([HISTORY, FIRST_QUEUE_TIME, FOR_LATER]), engine: "nats" },
  outbox_sqlite: { ...OUTBOX, engine: "sqlite" },
  outbox_postgres: { ...OUTBOX, engine: "postgres" },
  outbox_mysql: { ...OUTBOX, engine: "mariadb", since: "7c65f33" },
};
