/**
 * Runs the statements of searches, and cancels a statement when no caller waits for it any longer.
 *
 * Each statement begins with an SQL comment as a tag, by which a `pg_cancel_backend` query finds it even behind a
 * pooler. The protocol's own cancel request is not an option: PgBouncer 1.18 crashes if the connection of such a
 * request closes early.
 *
 * @module
 */

import type { KvOptions } from "../../../os/store/kv.ts";
import { deadlineIn } from "../../../runtime/base/system/phases.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { toHex } from "../../../runtime/base/util/bytes.ts";
import type { PostgresStoreClient } from "./schema.ts";

/**
 * The time between two attempts to cancel a statement, in ms. It is also how long closing the store waits for the
 * cancellations.
 */
const CANCEL_RETRY_DELAY = 500;
/** The pause after a statement was canceled, in which the server can start the next pipelined statement, in ms. */
const NEXT_STATEMENT_DELAY = 10;
/** The error code of a canceled statement. */
const QUERY_CANCELED = "57014";
/**
 * The maximum number of distinct tags in use. Tags are reused, because the driver needs an extra round trip for each
 * new SQL text. If more searches run at once, the additional searches share the last tag, and are canceled together.
 */
const MAX_TAGS = 16;
const CANCEL_SQL = `SELECT pg_cancel_backend(pid) FROM pg_stat_activity
  WHERE state = 'active' AND backend_type = 'client backend' AND $1::text::jsonb ? split_part(query, ' ', 1)`;

/** Options of {@link RunningSearches}. */
export interface RunningSearchesOptions {
  /** The client that runs the searches. */
  readonly link: PostgresStoreClient;
  /** The client that sends the cancellations. */
  readonly reader: PostgresStoreClient;
  /** Provides the clock, and the randomness for the tags. */
  readonly system: Pick<System, "clock" | "entropy">;
  /** Receives a message when an attempt to cancel a search fails. */
  readonly log: Logger;
}

/**
 * An SQL comment that tags statements. `running` counts its statements that await a response, and `callers` counts the
 * callers that still wait for them.
 */
interface StatementTag {
  readonly text: string;
  running: number;
  callers: number;
}

/** Runs and cancels the searches of one store. */
export class RunningSearches implements AsyncDisposable {
  readonly #options: RunningSearchesOptions;
  /** The tags for new statements. `#retiredTags` has the tags with a running statement whose caller has failed. */
  readonly #tags: StatementTag[] = [];
  readonly #retiredTags = new Set<StatementTag>();
  #pendingCancellation: Promise<void> | undefined;

  constructor(options: RunningSearchesOptions) {
    this.#options = options;
  }

  /** Runs a statement. */
  async query<Row>(statement: string, parameters?: readonly unknown[], options?: KvOptions): Promise<Row[]> {
    const tag = this.#nextTag();
    let isWaiting = true;
    tag.callers++;
    try {
      return await this.#options.link.run(async (session) => {
        const sendStatement = (): Promise<Row[]> =>
          session.query<Row>(`${tag.text} ${statement}`, parameters, options);
        tag.running++;
        try {
          return await sendStatement();
        } catch (error) {
          // Retry if a cancellation may have hit the wrong statement. If a statement ends by itself just before the
          // cancel signal arrives, the signal hits the next statement.
          const mayBeCanceledByMistake = isWaiting && this.#pendingCancellation !== undefined;
          if (mayBeCanceledByMistake && Object(error).code === QUERY_CANCELED) return await sendStatement();
          throw error;
        } finally {
          tag.running--;
        }
      }, options);
    } catch (error) {
      if (tag.running > 0) this.#retiredTags.add(tag);
      throw error;
    } finally {
      isWaiting = false;
      if (--tag.callers === 0 && this.#retiredTags.has(tag)) {
        this.#pendingCancellation ??= this.#cancelAbandonedStatements();
      }
    }
  }

  /**
   * Closes the connections and cancels the running searches, because the server would not notice during a search that
   * its connection has closed.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    const { link: client, system: { clock } } = this.#options;
    const running = [...this.#tags, ...this.#retiredTags].filter(({ running }) => running > 0);
    await client[Symbol.asyncDispose]();
    if (running.length === 0) return;
    using deadline = deadlineIn(clock, CANCEL_RETRY_DELAY);
    while (await this.#cancelStatements(running, deadline.signal)) await sleep(clock, NEXT_STATEMENT_DELAY);
  }

  #nextTag(): StatementTag {
    const tags = this.#tags;
    const freeIndex = tags.findIndex(({ callers }) => callers === 0);
    const tagIndex = freeIndex >= 0 ? freeIndex : Math.min(tags.length, MAX_TAGS - 1);
    if (tagIndex === tags.length || this.#retiredTags.has(tags[tagIndex]!)) {
      const id = toHex(this.#options.system.entropy.fill(new Uint8Array(8)));
      tags[tagIndex] = { text: `/*muon:${id}*/`, running: 0, callers: 0 };
    }
    return tags[tagIndex]!;
  }

  /**
   * Cancels the statements that no caller waits for, until they have ended. It must retry, because a statement may not
   * have reached the server at the first attempt.
   */
  async #cancelAbandonedStatements(): Promise<void> {
    for (;;) {
      const abandonedTags = [...this.#retiredTags].filter(({ callers }) => callers === 0);
      if (abandonedTags.length === 0) break;
      const retryDelay = await this.#cancelStatements(abandonedTags)
        ? NEXT_STATEMENT_DELAY
        : CANCEL_RETRY_DELAY;
      await sleep(this.#options.system.clock, retryDelay, { background: true });
      for (const tag of abandonedTags) if (tag.running === 0) this.#retiredTags.delete(tag);
    }
    this.#pendingCancellation = undefined;
  }

  /** Cancels the statements with these tags. Returns whether the server was running any of them. */
  async #cancelStatements(tags: readonly StatementTag[], signal?: AbortSignal): Promise<boolean> {
    const { reader, log } = this.#options;
    const tagTextsJson = JSON.stringify(tags.map(({ text }) => text));
    const canceledRows = await reader.run((session) => session.query(CANCEL_SQL, [tagTextsJson]), { signal })
      .catch((error): undefined =>
        void log.debug("a search that nobody waits for could not be ended", { error })
      );
    return Boolean(canceledRows?.length);
  }
}
