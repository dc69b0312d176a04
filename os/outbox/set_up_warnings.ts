/**
 * Warns about ways to set up an outbox that pass every test, and fail only after a restart.
 *
 * @module
 */

import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { hasMethods, underlyingClientOf, untrackedOrmOf } from "./orm/layers.ts";

const NOT_IN_USES_WARNING =
  "the outbox is not in uses, so after a restart its timers and waiting events are not published until it is used " +
  "again. List it in the uses of the service";

const UNTRACKED_ORM_WARNING =
  "the outbox has not seen this ORM before its first transaction, so it may publish an event of an early transaction " +
  "that was rolled back. Pass the resource of the ORM, as in outbox(client, { orm: db }), and list the outbox in uses";

/** The facts about an outbox's set-up that decide which warnings apply. */
export interface OutboxSetUp {
  /** The logger for the warnings. */
  readonly log: Logger;
  /** Whether a service has opened the outbox at its first use, and not at the start. */
  readonly isOpenedLate: boolean;
  /**
   * Whether the program supplies a custom database layer that runs the statements. The outbox then tracks no
   * transactions.
   */
  readonly hasCustomDatabaseLayer: boolean;
}

/** Logs each set-up warning once, at the moment when the mistake first has an effect. */
export class SetUpWarnings {
  readonly #setUp: OutboxSetUp;
  #hasPublished = false;
  #hasWarnedOfOrm = false;

  constructor(setUp: OutboxSetUp) {
    this.#setUp = setUp;
  }

  /**
   * Warns if the transaction comes from an ORM that the outbox does not track yet. Call this before the outbox inspects
   * the transaction, which starts the tracking.
   */
  onTransaction(transaction: unknown): void {
    const untrackedOrm = this.#hasWarnedOfOrm || this.#setUp.hasCustomDatabaseLayer
      ? undefined
      : untrackedOrmOf(transaction);
    if (untrackedOrm === undefined) return;
    this.#hasWarnedOfOrm = true;
    this.#setUp.log.warn(UNTRACKED_ORM_WARNING, { orm: untrackedOrm });
  }

  /**
   * Warns if the outbox is not listed in `uses`. Call this when an event is written: an outbox that is used only for
   * `first` has nothing to publish, and needs no warning.
   */
  onPublish(): void {
    if (this.#setUp.isOpenedLate && !this.#hasPublished) this.#setUp.log.warn(NOT_IN_USES_WARNING);
    this.#hasPublished = true;
  }
}

/** Whether a database is Cloudflare's D1, which looks like SQLite, but has batches instead of transactions. */
export function isD1(database: Resource<unknown>, { isolate, use }: ResourceContext): boolean {
  return isolate !== undefined && hasMethods(underlyingClientOf(use(database)), "prepare", "exec", "batch");
}

/** Warns, once for each isolate, that an outbox cannot work on D1. */
export function warnOfD1(database: Resource<unknown>, { isolate, log }: ResourceContext): void {
  if (isolate === undefined || isolate.memory.has(warnOfD1)) return;
  isolate.memory.set(warnOfD1, true);
  log.warn("an outbox cannot work on D1, which has no transactions", {
    resource: database.name,
    hint: "keep these rows in a table of muon, and write them with the option publish; or use PostgreSQL",
  });
}
