/**
 * Checks that the program's database client returns a text and bytes unchanged.
 *
 * The outbox recognizes a client by the names of its methods. Other clients have the same names, but may bind or return
 * values differently, and would damage each event.
 *
 * @module
 */

import { neverConnected } from "../../../runtime/system/fetch.ts";
import { isPromise } from "../../../runtime/util/async.ts";
import { hasAt } from "../../../runtime/util/bytes.ts";
import { unsuitableClient } from "../orm/unsuitable_client.ts";
import { isLate } from "./borrowed_pool.ts";
import { bytesOfBody, type Row } from "./rows.ts";

/** Has characters that a client could take for quotes or parameters, and characters that need several bytes. */
const TEXT = `' " \\ $1 ? ü 😀`;
/** Not valid UTF-8, so a client that decodes these bytes as a text changes them. */
const BYTES = /* @__PURE__ */ new Uint8Array([0, 255, 39, 128, 0]);

/** What a trial needs of an outbox. */
export interface TrialSubject {
  /** The program's database, which the error names. */
  readonly database: unknown;
  /** Selects a text as the column `topic` and bytes as the column `body`, and returns the client's rows or a promise of them. */
  echo(text: string, bytes: Uint8Array): unknown;
  /** Checks the outbox's tables, and creates those that are missing. */
  repair(): Promise<void>;
}

/** The trial of one client. It holds no connection, so the requests of an edge isolate can share it. */
export class ClientTrial {
  #isOver = false;
  #refusal: TypeError | undefined;

  /** @throws {TypeError} If the client has failed the trial. */
  throwIfRefused(): void {
    if (this.#refusal !== undefined) throw this.#refusal;
  }

  /**
   * Runs the trial, unless it is over, and then repairs the tables. The trial comes first, so that an unsuitable client
   * changes nothing.
   *
   * Only a wrong result refuses a client. An error may be an outage or a lock, so the trial is repeated after the repair has
   * reached the database. A second error has a lasting cause, such as a server encoding without emoji, and ends the trial.
   *
   * @throws {TypeError} If the client is refused.
   */
  async runBeforeRepair(subject: TrialSubject): Promise<void> {
    const attempt = this.#isOver ? undefined : this.#attempt(subject);
    // Do not await a synchronous client: in SQLite, a program can rely on the tables as soon as it has opened the outbox.
    if (attempt !== undefined) await attempt;
    this.throwIfRefused();
    await subject.repair().catch((cause) => {
      // A `TypeError` fails the start anyway. If the client has never returned a row, it probably lacks a method.
      if (this.#isOver || !(cause instanceof TypeError) || neverConnected(cause)) throw cause;
      throw unsuitableClient(subject.database, `it fails with "${cause.message}"`, { cause });
    });
    if (!this.#isOver) await this.#attempt(subject);
    this.#isOver = true;
    this.throwIfRefused();
  }

  /** Returns a promise only if the client has to be awaited. */
  #attempt({ database, echo }: TrialSubject): Promise<void> | void {
    const judge = (rows: unknown): void => {
      const problem = problemOf(rows);
      this.#isOver = true;
      if (problem !== undefined) this.#refusal = unsuitableClient(database, problem);
    };
    const ignoreUnlessLate = (error: unknown): void => {
      // Pass a timeout on, because the repair would only wait as long again.
      if (isLate(error)) throw error;
    };
    try {
      const rows = echo(TEXT, BYTES);
      return isPromise(rows) ? rows.then(judge, ignoreUnlessLate) : judge(rows);
    } catch {
      // A synchronous client throws if its file is locked.
    }
  }
}

function problemOf(rows: unknown): string | undefined {
  const row: Row = Object(Array.isArray(rows) ? rows[0] : undefined);
  if (!("topic" in row)) {
    return "it returns rows of another shape than the outbox has asked for, perhaps because of a setting that transforms rows";
  }
  if (row.topic !== TEXT) return "it does not return a text unchanged";
  const bytes = bytesOfBody(row.body);
  const isUnchanged = bytes?.length === BYTES.length && hasAt(bytes, 0, BYTES, BYTES.length);
  return isUnchanged ? undefined : "it does not return bytes unchanged";
}
