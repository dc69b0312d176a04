/**
 * Checks that the program's database client returns a text and bytes unchanged.
 *
 * The outbox recognizes a client by the names of its methods. Other clients have the same names, but may bind or return
 * values differently, and would damage each event.
 *
 * @module
 */

import { neverConnected } from "../../../runtime/base/http/fetch.ts";
import { isPromise } from "../../../runtime/base/util/async.ts";
import { hasAt } from "../../../runtime/base/util/bytes.ts";
import { unsuitableClient } from "../orm/unsuitable_client.ts";
import { bytesOfBody, isUnexpectedRowsError, type Row } from "./rows.ts";

/**
 * The text that the trial selects. It has characters that a client could mistake for quotes or parameters, and
 * characters that need several bytes.
 */
const TRIAL_TEXT = `' " \\ $1 ? ü 😀`;
/** The bytes that the trial selects. They are not valid UTF-8, so a client that decodes them as a text changes them. */
const TRIAL_BYTES = /* @__PURE__ */ new Uint8Array([0, 255, 39, 128, 0]);

/**
 * The client is accepted after this many attempts have failed with an error. The cause is then probably permanent, such
 * as a server encoding without emoji.
 */
const MAX_ATTEMPTS = 2;

/** What a trial needs of an outbox. */
export interface TrialSubject {
  /** The program's database, which the error names. */
  readonly database: unknown;
  /** Whether `selectTestValues` returns its rows at once, unless the program has a transaction open. */
  readonly isSynchronous: boolean;
  /** Selects a text as the column `topic` and bytes as the column `body`, and returns the client's rows or a promise of them. */
  selectTestValues(text: string, bytes: Uint8Array): unknown;
  /** Checks the outbox's tables, and creates those that are missing. */
  repair(): Promise<void>;
}

/** The trial of one client. It holds no connection, so the requests of an edge isolate can share it. */
export class ClientTrial {
  #attemptsLeft = MAX_ATTEMPTS;
  #refusalError: TypeError | undefined;

  /** @throws {TypeError} If the client has failed the trial. */
  throwIfRefused(): void {
    if (this.#refusalError !== undefined) throw this.#refusalError;
  }

  /**
   * Repairs the tables, and runs the trial unless it is over. Only a wrong result refuses a client, because an error may be an
   * outage or a lock.
   *
   * A client of a server is tried after the repair has reached the database, so an outage costs no attempt. A client of SQLite
   * is tried first: if it is asynchronous after all, nobody would handle the failures of the repair's statements.
   *
   * @throws {TypeError} If the client is refused.
   */
  repairAndTry(subject: TrialSubject): Promise<void> {
    const pendingTrial = subject.isSynchronous ? this.#tryClient(subject) : undefined;
    // Add no wait for a synchronous client: a program can rely on the tables as soon as it has opened the outbox.
    if (pendingTrial !== undefined) return pendingTrial.then(() => this.#repairAndTry(subject));
    return this.#repairAndTry(subject);
  }

  #repairAndTry(subject: TrialSubject): Promise<void> {
    if (this.#refusalError !== undefined) return Promise.reject(this.#refusalError);
    if (this.#attemptsLeft === 0) return subject.repair();
    return subject.repair().then(async () => {
      await this.#tryClient(subject);
      this.throwIfRefused();
    }, (cause) => {
      // These errors fail the start anyway. Before the client has passed the trial, they show that it is of another kind.
      const isUnsuitable = isUnexpectedRowsError(cause) ||
        (cause instanceof TypeError && !neverConnected(cause));
      throw isUnsuitable
        ? unsuitableClient(subject.database, `it fails with "${cause.message}"`, { cause })
        : cause;
    });
  }

  /** Returns a promise only if the client has to be awaited. */
  #tryClient({ database, selectTestValues }: TrialSubject): Promise<void> | void {
    if (this.#attemptsLeft === 0) return;
    this.#attemptsLeft--;
    const checkEchoedRows = (echoResult: unknown): void => {
      // Accept an empty result, which a program's fake client returns for a statement that it does not know.
      const problem = Array.isArray(echoResult) && echoResult.length === 0
        ? undefined
        : problemOf(echoResult);
      this.#attemptsLeft = 0;
      if (problem !== undefined) this.#refusalError = unsuitableClient(database, problem);
    };
    try {
      const echoResult = selectTestValues(TRIAL_TEXT, TRIAL_BYTES);
      return isPromise(echoResult) ? echoResult.then(checkEchoedRows, () => {}) : checkEchoedRows(echoResult);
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
  if (row.topic !== TRIAL_TEXT) return "it does not return a text unchanged";
  const bytes = bytesOfBody(row.body);
  const isUnchanged = bytes?.length === TRIAL_BYTES.length &&
    hasAt(bytes, 0, TRIAL_BYTES, TRIAL_BYTES.length);
  return isUnchanged ? undefined : "it does not return bytes unchanged";
}
