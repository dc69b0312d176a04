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
/**
 * How many comments are in use. They repeat, because the package needs a further round trip for each new text. If more searches
 * run, those share the last comment, and are ended together.
 */
const COMMENTS = 16;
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

/** A comment, with the numbers of its statements without a response, and of their callers that still wait. */
interface Comment {
  readonly text: string;
  running: number;
  callers: number;
}

/** The searches of one store. */
export class RunningSearches implements AsyncDisposable {
  readonly #options: RunningSearchesOptions;
  /** The comments for new statements, and those with a statement whose caller has failed. */
  readonly #comments: Comment[] = [];
  readonly #retired = new Set<Comment>();
  #canceling: Promise<void> | undefined;

  constructor(options: RunningSearchesOptions) {
    this.#options = options;
  }

  /** Runs a statement. */
  async query<Row>(statement: string, parameters?: readonly unknown[], options?: KvOptions): Promise<Row[]> {
    const comment = this.#nextComment();
    let isWaiting = true;
    comment.callers++;
    try {
      return await this.#options.link.run(async (session) => {
        const send = (): Promise<Row[]> =>
          session.query<Row>(`${comment.text} ${statement}`, parameters, options);
        comment.running++;
        try {
          return await send();
        } catch (error) {
          // If a statement ends by itself just before the server's signal, that signal hits the next statement.
          const mayBeMistaken = isWaiting && this.#canceling !== undefined;
          if (mayBeMistaken && Object(error).code === QUERY_CANCELED) return await send();
          throw error;
        } finally {
          comment.running--;
        }
      }, options);
    } catch (error) {
      if (comment.running > 0) this.#retired.add(comment);
      throw error;
    } finally {
      isWaiting = false;
      if (--comment.callers === 0 && this.#retired.has(comment)) this.#canceling ??= this.#cancelAbandoned();
    }
  }

  /** The server would not notice during a search that its connection has closed. */
  async [Symbol.asyncDispose](): Promise<void> {
    const { link, system: { clock } } = this.#options;
    const running = [...this.#comments, ...this.#retired].filter(({ running }) => running > 0);
    await link[Symbol.asyncDispose]();
    if (running.length === 0) return;
    using deadline = deadlineIn(clock, CANCELING);
    while (await this.#cancel(running, deadline.signal)) await sleep(clock, NEXT_STATEMENT);
  }

  #nextComment(): Comment {
    const comments = this.#comments;
    const free = comments.findIndex(({ callers }) => callers === 0);
    const at = free >= 0 ? free : Math.min(comments.length, COMMENTS - 1);
    if (at === comments.length || this.#retired.has(comments[at]!)) {
      const id = toHex(this.#options.system.entropy.fill(new Uint8Array(8)));
      comments[at] = { text: `/*muon:${id}*/`, running: 0, callers: 0 };
    }
    return comments[at]!;
  }

  /** A statement may not have reached the server at the first attempt. */
  async #cancelAbandoned(): Promise<void> {
    for (;;) {
      const abandoned = [...this.#retired].filter(({ callers }) => callers === 0);
      if (abandoned.length === 0) break;
      const pause = await this.#cancel(abandoned) ? NEXT_STATEMENT : CANCELING;
      await sleep(this.#options.system.clock, pause, { background: true });
      for (const comment of abandoned) if (comment.running === 0) this.#retired.delete(comment);
    }
    this.#canceling = undefined;
  }

  /** Returns whether the server was running one of the statements. */
  async #cancel(comments: readonly Comment[], signal?: AbortSignal): Promise<boolean> {
    const { reader, log } = this.#options;
    const texts = JSON.stringify(comments.map(({ text }) => text));
    const ended = await reader.run((session) => session.query(CANCEL, [texts]), { signal })
      .catch((error) => log.debug("a search that nobody waits for could not be ended", { error }));
    return Boolean(ended?.length);
  }
}
