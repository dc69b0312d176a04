/**
 * Warns of the ways to set up an outbox that work in every test, and fail only after a restart.
 *
 * @module
 */

import type { Resource, ResourceContext } from "../../runtime/model/resource.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { clientOf, hasMethods, untrackedOrmOf } from "./orm/layers.ts";

const NOT_LISTED =
  "the outbox is not in uses, so after a restart its timers and waiting events are not published until it is used " +
  "again. List it in the uses of the service";

const UNTRACKED =
  "the outbox has not seen this ORM before its first transaction, so it may publish an event of an early transaction " +
  "that was rolled back. Pass the resource of the ORM, as in outbox(client, { orm: db }), and list the outbox in uses";

/** How an outbox is set up. */
export interface SetUp {
  /** Gets the warnings. */
  readonly log: Logger;
  /** Whether a service has opened the outbox at its first use, and not at the start. */
  readonly isOpenedLate: boolean;
  /** Whether the program runs the statements. The outbox then tracks no transactions. */
  readonly hasOwnLayer: boolean;
}

/** Logs each warning once, when it begins to matter. */
export class SetUpWarnings {
  readonly #setUp: SetUp;
  #hasPublished = false;
  #hasWarnedOfOrm = false;

  constructor(setUp: SetUp) {
    this.#setUp = setUp;
  }

  /** Call it before the outbox looks at a transaction. */
  gets(transaction: unknown): void {
    const orm = this.#hasWarnedOfOrm || this.#setUp.hasOwnLayer ? undefined : untrackedOrmOf(transaction);
    if (orm === undefined) return;
    this.#hasWarnedOfOrm = true;
    this.#setUp.log.warn(UNTRACKED, { orm });
  }

  /** Call it when an event is written. An outbox that serves only `first` has nothing to publish. */
  publishes(): void {
    if (this.#setUp.isOpenedLate && !this.#hasPublished) this.#setUp.log.warn(NOT_LISTED);
    this.#hasPublished = true;
  }
}

/** Whether a database is Cloudflare's D1, which looks like SQLite, but has batches instead of transactions. */
export function isD1(database: Resource<unknown>, { isolate, use }: ResourceContext): boolean {
  return isolate !== undefined && hasMethods(clientOf(use(database)), "prepare", "exec", "batch");
}

/** Warns once in an isolate that an outbox cannot work on D1. */
export function warnOfD1(database: Resource<unknown>, { isolate, log }: ResourceContext): void {
  if (isolate === undefined || isolate.memory.has(warnOfD1)) return;
  isolate.memory.set(warnOfD1, true);
  log.warn("an outbox cannot work on D1, which has no transactions", {
    resource: database.name,
    hint: "keep these rows in a table of muon, and write them with the option publish; or use PostgreSQL",
  });
}
