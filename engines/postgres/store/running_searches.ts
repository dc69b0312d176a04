/**
 * Runs the statements of searches, and ends those that nobody waits for.
 *
 * A statement begins with a comment, by which `pg_cancel_backend` finds it also behind a pooler. The protocol's own request to
 * cancel is no choice: PgBouncer 1.18 crashes if the connection of such a request closes early.
 *
 * @module
 */

import type { KvOptions } from "../../../os/store/kv.ts";
import { deadlineIn } from "../../../runtime/mesh/phases.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { System } from "../../../runtime/system/platform.ts";
import { toHex } from "../../../runtime/util/bytes.ts";
import type { Link } from "./schema.ts";

/** The time between two attempts to end a statement, and how long closing waits for an attempt, in ms. */
const CANCELING = 500;
/** How long the server gets to begin the statement behind one that was ended, in ms. */
const NEXT_STATEMENT = 10;
/** The error of a statement that was ended. */
const QUERY_CANCELED = "57014";
const CANCEL = `SELECT pg_cancel_backend(pid) FROM pg_stat_activity
  WHERE state = 'active' AND backend_type = 'client backend' AND $1::text::jsonb ? split_part(query, ' ', 1)`;

/** Options of {@link RunningSearches}. */
export interface RunningSearchesOptions {
  /** Runs the searches. */
  readonly link: Link;
  /** Ends them. */
  readonly reader: Link;
  /** The clock, and the randomness of the comments. */
  readonly system: Pick<System, "clock" | "entropy">;
  /** Gets the failed attempts to end a search. */
  readonly log: Logger;
}

/** The searches of one store. */
export class RunningSearches implements AsyncDisposable {
  readonly #options: RunningSearchesOptions;
  /** The comments of the statements without a response, and of those whose callers have failed. */
  readonly #running = new Set<string>();
  readonly #abandoned = new Set<string>();
  #canceling: Promise<void> | undefined;

  constructor(options: RunningSearchesOptions) {
    this.#options = options;
  }

  /** Runs a statement. */
  async query<Row>(statement: string, parameters?: readonly unknown[], options?: KvOptions): Promise<Row[]> {
    const { link, system: { entropy } } = this.#options;
    const comment = `/*muon:${toHex(entropy.fill(new Uint8Array(8)))}*/`;
    try {
      return await link.run(async (session) => {
        const send = (): Promise<Row[]> => session.query<Row>(`${comment} ${statement}`, parameters, options);
        this.#running.add(comment);
        try {
          return await send();
        } catch (error) {
          // If a statement ends by itself just before the server's signal, that signal hits the next statement.
          const mayBeMistaken = this.#canceling !== undefined && !this.#abandoned.has(comment);
          if (mayBeMistaken && Object(error).code === QUERY_CANCELED) return await send();
          throw error;
        } finally {
          this.#running.delete(comment);
        }
      }, options);
    } catch (error) {
      if (this.#running.has(comment)) {
        this.#abandoned.add(comment);
        this.#canceling ??= this.#cancelAbandoned();
      }
      throw error;
    }
  }

  /** The server would not notice during a search that its connection has closed. */
  async [Symbol.asyncDispose](): Promise<void> {
    const { link, system: { clock } } = this.#options;
    const running = [...this.#running];
    await link[Symbol.asyncDispose]();
    if (running.length === 0) return;
    using deadline = deadlineIn(clock, CANCELING);
    while (await this.#cancel(running, deadline.signal)) await sleep(clock, NEXT_STATEMENT);
  }

  /** A statement may not have reached the server at the first attempt. */
  async #cancelAbandoned(): Promise<void> {
    while (this.#abandoned.size > 0) {
      const pause = await this.#cancel([...this.#abandoned]) ? NEXT_STATEMENT : CANCELING;
      await sleep(this.#options.system.clock, pause, { background: true });
      for (const comment of this.#abandoned) if (!this.#running.has(comment)) this.#abandoned.delete(comment);
    }
    this.#canceling = undefined;
  }

  /** Returns whether the server was running one of the statements. */
  async #cancel(comments: readonly string[], signal?: AbortSignal): Promise<boolean> {
    const { reader, log } = this.#options;
    const ended = await reader.run((session) => session.query(CANCEL, [JSON.stringify(comments)]), { signal })
      .catch((error) => log.debug("a search that nobody waits for could not be ended", { error }));
    return Boolean(ended?.length);
  }
}
